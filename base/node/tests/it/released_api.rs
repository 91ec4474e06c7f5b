//! Programs that were written against earlier versions keep compiling: every public name of the
//! first version is imported here, and the central ones are used as its examples used them.

#![allow(deprecated)]
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::executor::block_on;
use synod_core::mem::{MemNetwork, MemStorage};
use synod_core::{
    Chunks, Client, ClientConfig, Clock, ClusterId, LogIndex, MachineError, NodeId, ReadLevel,
    Role, StateMachine, StorageError,
};
use synod_node::clock::AsyncIoClock;
use synod_node::stream::{BrokenRule, StreamConfig};
use synod_node::wal::{Disk, Engine, File, Files, Held, WalConfig};
use synod_node::{
    Answered, Applied, Config, Driver, Handle, Limits, Node, NodeError, NodeEvent, Observed, Parts,
    Remote,
};
use synod_raft::Raft;

#[expect(unused_imports, reason = "these must only be there")]
mod names {
    use synod_node::client::{
        AskError, ClientCallError, ClientDone, ClientDriver, ClientHandle, ClientLimits,
        ClientTransport, Local, Requested, connect, connect_within,
    };
    use synod_node::clock::{AsyncIoClock, TokioClock};
    use synod_node::driver::{
        Call, CallError, Driver, Limits, MachineEvents, NodeError, Parts, Remote,
    };
    use synod_node::handle::{
        Answered, AnyDetail, Applied, CommittedEntry, CommittedError, CommittedStream, Events,
        Handle, Metrics, NodeEvent, Observed, Proposal, Proposals, ProposeError, ReadError,
        Reading, SnapshotError, Stopped, TransferError, WaitError,
    };
    use synod_node::stream::{
        AsyncIoTcp, BoxStream, BrokenRule, ByteStream, Connections, Greeting, Groups,
        HandshakeError, Hello, Identity, Incoming, InsecurePlaintext, LinkEnd, Network, PROTOCOL,
        Refusal, Secured, Security, StreamConfig, StreamConfigBuilder, StreamConfigError,
        StreamStats, StreamTransport, TokioTcp, TransportEvent,
    };
    use synod_node::tls::{Tls, TlsError, TlsMaterial, node_name};
    use synod_node::wal::sim_files::{Fault, Moment, Operation, SimFiles};
    use synod_node::wal::{
        Disk, Engine, File, Files, Held, OpenReport, Plant, Reader, Repair, Wal, WalConfig,
        WalConfigBuilder, WalConfigError, WalStats,
    };
    use synod_node::{
        Answered as _, Applied as _, ApplyOn, CommittedError as _, Config, ConfigBuilder,
        ConfigError, Driver as _, Events as _, Handle as _, Limits as _, Metrics as _, Node,
        NodeError as _, NodeEvent as _, Observed as _, Parts as _, ProposeError as _,
        ReadError as _, Remote as _, SnapshotError as _, Stopped as _, TransferError as _,
        WaitError as _,
    };
}

/// Adds up lengths.
#[derive(Default)]
struct Total(u64);

impl StateMachine for Total {
    fn apply(&mut self, _: LogIndex, command: &Bytes) -> Bytes {
        self.0 += command.len() as u64;
        Bytes::new()
    }

    fn query(&self, _: &Bytes) -> Bytes {
        Bytes::from(self.0.to_string())
    }

    fn snapshot(&self) -> Result<Chunks, MachineError> {
        Ok(Chunks::from(Bytes::copy_from_slice(&self.0.to_be_bytes())))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), MachineError> {
        let bytes = snapshot.collect_bytes()?;
        let number = bytes[..].try_into();
        self.0 = u64::from_be_bytes(number.map_err(|_| MachineError::new("not 8 bytes"))?);
        Ok(())
    }
}

#[test]
fn a_service_on_one_node() {
    smol::block_on(async {
        let clock = AsyncIoClock::new();
        let parts = Parts {
            storage: MemStorage::new(),
            transport: MemNetwork::new(16).join(NodeId(1)),
            clock,
        };
        let raft = synod_raft::Config::builder(NodeId(1))
            .voters([NodeId(1)])
            .build()
            .unwrap();
        let config = Config::builder()
            .piece_bytes(1 << 10)
            .max_answer_bytes(1 << 20)
            .build()
            .unwrap();
        let opened = Node::open(parts, Total::default(), config, |restored| {
            Raft::new(raft, restored, clock.now()).map_err(|e| StorageError::Failed(e.to_string()))
        });
        let (node, handle): (_, Handle) = opened.await.unwrap();
        let mut events = handle.events();
        let running = smol::spawn(node.run());

        let leads = handle.wait(
            |status| status.role == Role::Leader,
            Duration::from_secs(60),
        );
        leads.await.unwrap();
        let Applied { index, response } = handle.propose(Bytes::from("hello")).await.unwrap();
        assert!(index > LogIndex::START && response.is_empty());
        let total = handle.read(Bytes::new(), ReadLevel::Linearizable);
        let total: Answered = total.await.unwrap();
        assert_eq!(total.response, "5");
        handle.shutdown().await;
        running.await.unwrap();
        let mut last = None;
        while let Some(event) = events.next().await {
            last = Some(event);
        }
        assert!(matches!(
            last,
            Some(Observed::Event(NodeEvent::Ended(None)))
        ));
    });
}

#[test]
fn a_machine_under_a_driver() {
    let clock = AsyncIoClock::new();
    let parts = Parts {
        storage: MemStorage::new(),
        transport: MemNetwork::new(16).join(NodeId(1)),
        clock,
    };
    let raft = synod_raft::Config::builder(NodeId(1))
        .voters([NodeId(1)])
        .build()
        .unwrap();
    let restored = block_on(synod_core::Storage::restore(&parts.storage)).unwrap();
    let raft = Raft::new(raft, restored, clock.now()).unwrap();
    let (driver, remote, events) = Driver::new(raft, parts, Limits::default());
    let _: &Remote<Raft> = &remote;
    drop(events);
    let running = async { driver.run().await };
    let (ended, ()): (Result<(), NodeError>, _) =
        smol::block_on(async { futures::join!(running, remote.shutdown()) });
    ended.unwrap();
}

#[test]
fn a_client_of_nodes_in_this_process() {
    use synod_node::client::{ClientCallError, ClientDone, Local, connect};

    let machine = Client::new(ClientConfig::new(vec![NodeId(1)], 7)).unwrap();
    let (driver, client) = connect(machine, Local(Vec::new()), AsyncIoClock::new());
    let ask = async {
        let asked = client.submit(Bytes::from("put"), Duration::from_millis(20));
        let done: Result<ClientDone, ClientCallError> = asked.await;
        assert!(done.is_err(), "there is no node");
        client.close().await;
    };
    smol::block_on(async { futures::join!(driver.run(), ask) });
}

/// Files of a disk without syncs of the directory.
#[derive(Debug)]
struct Decorated(Disk);

impl Files for Decorated {
    fn place(&self, name: &str) -> String {
        self.0.place(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.0.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.0.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, name: &str) -> io::Result<Option<Held>> {
        self.0.lock(name)
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}

#[test]
fn a_log_on_decorated_files() {
    let directory = tempfile::tempdir().unwrap();
    let files: Arc<dyn Files> = Arc::new(Decorated(Disk::new(directory.path()).unwrap()));
    let (engine, report) = Engine::open(files, WalConfig::default()).unwrap();
    assert!(report.created && engine.restored().is_ok());
}

#[test]
fn settings_of_the_transport() {
    let config = StreamConfig::builder(NodeId(1), ClusterId(7)).max_strangers(8);
    assert!(config.clone().build().is_ok());
    let error = config.peer(NodeId(1), "here").build().unwrap_err();
    assert_eq!(error.rules, [BrokenRule::OwnId(NodeId(1))]);
}
