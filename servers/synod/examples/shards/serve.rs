//! The process of a host: its two ports, and its tasks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::encoding::encode;
use synod_core::ClusterId;
use synod_hashring::KeyHash;
use synod_node::clock::TokioClock;
use synod_node::multiplex::{MultiplexConfig, Multiplexer, Packet};
use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport, TokioTcp};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::database::{Database, Storages};
use crate::host::Host;
use crate::layout::{Address, REPLICAS};
use crate::replicas::Replicas;
use crate::{Result, moves, wire};

/// Runs a host until one of its parts fails. It is safe to kill the process at any time.
pub(crate) async fn run(
    own: Address,
    mut founders: Vec<Address>,
    database: Arc<Database>,
    storages: Storages,
) -> Result<()> {
    founders.sort();
    let count = founders.chunk_by(|one, other| one.id == other.id).count();
    if count < founders.len().max(REPLICAS) {
        return Err("--founders needs three or more hosts, with different ids".into());
    }
    let listener = TcpListener::bind(&own.clients).await;
    let listener = listener.map_err(|error| format!("{}: {error}", own.clients))?;
    let transport = connect(&own, &founders).await?;
    let config = MultiplexConfig::builder(own.id).build()?;
    let (multiplexer, routing) = Multiplexer::new(config, transport.clone());
    tokio::spawn(routing);

    let (failures, mut failure) = mpsc::unbounded_channel();
    let replicas = Replicas {
        id: own.id,
        database,
        storages,
        multiplexer,
        running: Mutex::default(),
        failures,
    };
    let host = Arc::new(Host::start(replicas, founders, transport).await?);

    tokio::select! {
        biased;
        Some(error) = failure.recv() => Err(error.into()),
        outcome = moves::run(&host) => outcome,
        outcome = accept(&host, listener) => outcome,
    }
}

/// Opens the one port that all groups use.
async fn connect(own: &Address, founders: &[Address]) -> Result<StreamTransport<Packet>> {
    // Hosts with different founders refuse each other.
    let cluster = ClusterId(KeyHash::of(&encode(founders)?).0);
    // After a restart, a host may need the newer hosts to read the layout that names them.
    let mut config = StreamConfig::builder(own.id, cluster).accept_unknown(true);
    for founder in founders.iter().filter(|it| it.id != own.id) {
        config = config.peer(founder.id, &founder.peers);
    }
    let tcp = TokioTcp::bind(&own.peers).await;
    let tcp = tcp.map_err(|error| format!("{}: {error}", own.peers))?;
    let clock = Arc::new(TokioClock::new());
    let (transport, links) = StreamTransport::new(config.build()?, clock, tcp, InsecurePlaintext);
    tokio::spawn(links);
    Ok(transport)
}

async fn accept(host: &Arc<Host>, listener: TcpListener) -> Result<()> {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process may be out of files until a client leaves.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let host = Arc::clone(host);
        tokio::spawn(async move { wire::serve(stream, |request| host.answer(request)).await });
    }
}
