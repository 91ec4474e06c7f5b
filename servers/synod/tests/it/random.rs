//! A client cannot compute the random numbers of a command.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use synod::test::MemoryCluster;
use synod::{Context, LogIndex, Replicated, Server, ServerBuilder, Typed};
use synod_testkit::wait::eventually;

use crate::support::{PATIENCE, Site, all_ready, on_all, patient, soon, stop_all};

/// What a client sees of a command: its index, its time, and its first random number.
type Draw = (u64, SystemTime, u64);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Vouchers<const VERSION: u32 = 0>(Vec<Draw>);

impl<const VERSION: u32> Replicated for Vouchers<VERSION> {
    /// Whether a timer draws again.
    type Command = bool;
    type Response = ();
    type Query = ();
    type Answer = Vec<Draw>;
    const VERSION: u32 = VERSION;

    fn apply_with(&mut self, repeats: bool, cx: &mut Context<Self>) {
        self.upgrade(cx);
        if repeats {
            cx.set_timer("again", Duration::from_secs(60), &false);
        }
    }

    fn upgrade(&mut self, cx: &mut Context<Self>) {
        self.0.push((cx.index().0, cx.now(), cx.random()));
    }

    fn query(&self, (): &()) -> Vec<Draw> {
        self.0.clone()
    }
}

async fn start(node: ServerBuilder) -> Server<Vouchers> {
    soon(node.start(Vouchers::default())).await.unwrap()
}

async fn drawn<const VERSION: u32>(server: &Server<Vouchers<VERSION>>) -> Vec<Draw> {
    patient(server).query(&()).await.unwrap()
}

/// Returns for each draw whether it follows from its index and its time.
pub(crate) fn guessed(draws: &[Draw]) -> Vec<bool> {
    let guess = |index, time| Context::<Vouchers>::new(LogIndex(index), time).random();
    Vec::from_iter((draws.iter()).map(|&(index, time, code)| guess(index, time) == code))
}

#[tokio::test(start_paused = true)]
async fn the_first_commands_on_all_nodes_get_numbers_that_only_the_replicas_know() {
    on_all(async |protocol| {
        let cluster = MemoryCluster::new(3);
        let first = async |k| {
            let server = start(cluster.node(k).protocol(protocol)).await;
            patient(&server).submit(false).await.unwrap();
            server
        };
        let servers = futures::future::join_all([1, 2, 3].map(first)).await;
        let draws = drawn(&servers[0]).await;
        assert_eq!(guessed(&draws), [false; 3]);
        for server in &servers {
            assert_eq!(drawn(server).await, draws);
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_first_upgrade_gets_such_a_number() {
    let cluster = MemoryCluster::new(3);
    let servers = cluster.start(|_, node| node.start(Vouchers::<1>::default()));
    let servers = soon(servers).await.unwrap();
    assert_eq!(guessed(&drawn(&servers[0]).await), [false]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_from_a_snapshot_or_a_backup_has_the_secret() {
    let site = Site::new(1);
    let server = start(site.node(1).verify_every(None)).await;
    patient(&server).submit(false).await.unwrap();
    let file = site.root.path().join("backup");
    site.admin().backup(&file).await.unwrap();
    patient(&server).submit(false).await.unwrap();
    let draws = drawn(&server).await;
    server.shutdown().await.unwrap();
    assert_eq!(drawn(&start(site.node(1)).await).await, draws);

    let other = Site::new(1);
    other.node(1).restore(&file).await.unwrap();
    let server = start(other.node(1)).await;
    patient(&server).submit(false).await.unwrap();
    assert_eq!(guessed(&drawn(&server).await), [false; 2]);
}

/// A state over bytes does not announce that it uses the secret.
#[tokio::test(start_paused = true)]
async fn the_secret_waits_for_all_members_and_earlier_entries_replay_without_it() {
    let cluster = MemoryCluster::new(3);
    let node = |k| cluster.node(k).verify_every(None);
    let raw = node(3).start_raw(Typed(Vouchers::<0>::default()));
    let (first, second, raw) = tokio::join!(start(node(1)), start(node(2)), raw);
    patient(&first).submit(false).await.unwrap();
    raw.unwrap().shutdown().await.unwrap();
    // A member that is down counts as it has last run.
    patient(&first).submit(true).await.unwrap();
    assert_eq!(guessed(&drawn(&first).await), [true; 2]);

    let servers = [first, second, start(node(3)).await];
    all_ready(&servers).await;
    tokio::time::sleep(2 * PATIENCE).await;
    eventually(async || drawn(&servers[0]).await.len() == 3).await;
    let draws = drawn(&servers[2]).await;
    assert_eq!(guessed(&draws), [true, true, false]);

    stop_all(&servers).await;
    let (first, _second) = tokio::join!(start(node(1)), start(node(2)));
    assert_eq!(drawn(&first).await, draws);
}

#[test]
fn the_numbers_repeat_with_the_seed_of_a_test() {
    let run = |seed| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let cluster = MemoryCluster::new(1).seed(seed);
            let server = start(cluster.node(1)).await;
            patient(&server).submit(false).await.unwrap();
            drawn(&server).await[0].2
        })
    };
    assert_eq!(run(1), run(1));
    assert_eq!(BTreeSet::from([1, 2, 3].map(run)).len(), 3);
}
