//! Upgrades and skipped entries on nodes that have markers.

use futures::FutureExt as _;
use futures::future::{join, select_all};
use synod::bytes::Bytes;
use synod::core::Encode as _;
use synod::core::session::SessionCommand;
use synod::durable::{Durable, Export, Result, Syncer};
use synod::{Api, Context, Protocol};
use synod_testkit::wait::eventually;

use super::{Marked, configure};
use crate::durable::{add, start};
use crate::fake::{Command, Fake, Tables};
use crate::support::{patient, soon, stop_all, wait_for};

/// The next version of the application.
struct Next(Fake);

impl Api for Next {
    type Command = Command;
    type Response = usize;
    type Query = ();
    type Answer = String;
    const VERSION: u32 = 2;
}

impl Durable for Next {
    fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.0.records()
    }

    fn begin(&mut self) -> Result<()> {
        self.0.begin()
    }

    fn apply(&mut self, command: Command, cx: &mut Context<Self>) -> Result<usize> {
        (self.0).apply(command, &mut Context::new(cx.index(), cx.now()))
    }

    fn upgrade(&mut self, cx: &mut Context<Self>) -> Result<()> {
        self.apply(add(&format!("v{}", cx.version())), cx).map(drop)
    }

    fn commit(&mut self, records: &[(Vec<u8>, Option<Bytes>)]) -> Result<()> {
        self.0.commit(records)
    }

    fn query(&self, (): &()) -> Result<String> {
        self.0.query(&())
    }

    fn syncer(&self) -> Result<Option<Syncer>> {
        self.0.syncer()
    }

    fn snapshot(&self) -> Result<Export> {
        self.0.snapshot()
    }

    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<()> {
        self.0.restore(snapshot)
    }

    fn digest(&self) -> Result<Export> {
        self.0.digest()
    }
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_outlasts_a_power_cut_and_the_loss_of_a_database() {
    let marked = Marked::new(Protocol::Raft).await;
    let start = |id: u64, node| {
        let next = Next(marked.disks[id as usize - 1].open());
        configure(node, Protocol::Raft).start_durable(next)
    };
    let mut servers = Vec::new();
    for (id, old) in (1..).zip(&marked.servers) {
        old.shutdown().await.unwrap();
        servers.push(start(id, marked.cluster.node(id)).await.unwrap());
    }
    eventually(async || servers.iter().all(|it| it.cluster_version() == 2)).await;
    stop_all(&servers).await;
    marked.lose_unsynced_commits();

    let mut servers = soon(marked.cluster.start(start)).await.unwrap();
    let mut expected = format!("{} v2", marked.expected);
    let last = servers[2].node().status().await.unwrap().last;
    eventually(async || {
        patient(&servers[2]).submit(add("y")).await.unwrap();
        expected += " y";
        let report = servers[2].node().report().await.unwrap();
        report.status.compacted > last && report.snapshot.size_bytes == Some(0)
    })
    .await;
    servers[2].shutdown().await.unwrap();
    marked.disks[2].lock().committed = Tables::default();
    servers[2] = start(3, marked.cluster.node(3)).await.unwrap();
    for server in &servers {
        assert_eq!(patient(server).query(&()).await.unwrap(), expected);
        assert_eq!(server.cluster_version(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_skipped_entry_stays_skipped_after_a_power_cut() {
    let mut marked = Marked::new(Protocol::Raft).await;
    marked.assert_agreement().await;
    (marked.disks.iter()).for_each(|disk| disk.lock().failing = "apply");
    // The retries of a client would be further entries.
    let poison = SessionCommand::Plain(synod::encoding::encode(&add("poison")).unwrap());
    let proposed = marked.servers[0].node().propose(poison.to_bytes());
    let stopped = select_all(marked.servers.iter().map(|it| it.stopped().boxed_local()));
    let stop = async {
        let error = stopped.await.0.unwrap_err().to_string();
        for server in &marked.servers {
            _ = server.shutdown().await;
        }
        error
    };
    let (_, error) = soon(join(proposed, stop)).await;
    let (_, rest) = error.split_once("entry ").unwrap();
    let index = rest.split(',').next().unwrap().parse().unwrap();

    // These nodes take no regular snapshot, which would also cover the entry.
    for (node, disk) in marked.disks.iter().enumerate() {
        disk.lock().failing = "";
        let builder = marked.cluster.node(node as u64 + 1).skip_entry(index);
        marked.servers[node] = start(builder, disk).await;
    }
    for server in &marked.servers {
        wait_for(server.node(), |it| it.snapshot.0 >= index).await;
    }
    stop_all(&marked.servers).await;
    marked.lose_unsynced_commits();
    for node in 0..3 {
        marked.restart(node).await;
    }
    marked.compact(&[0, 1, 2]).await;
    marked.assert_agreement().await;
}
