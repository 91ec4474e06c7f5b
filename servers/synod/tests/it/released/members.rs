//! What a node knows from its file `members` and its tables while a peer is down.

use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use synod::lock::backend::LockServer as _;
use synod::lock::protocol::{Operation, Outcome};
use synod::store::Store as _;
use synod::tables::{Error, OnTables, Schema, Table, Tables, Transaction, View};
use synod::{BuiltIn, Context, Protocol, Server, ServerBuilder};
use synod_testkit::recorded;
use tokio::sync::watch;

use super::Cluster;
use super::built_in::units_left;
use super::tables::directory;
use crate::support::*;

/// The random number of each entry.
const DRAWS: Table<u64, u64> = Table::new("draws");

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Draw,
    Panic,
    /// Inserts another type of key.
    Mistake,
    /// The recorded build lacks this variant.
    Later,
}

struct Lottery;

impl OnTables for Lottery {
    type Command = Command;
    /// Whether the number follows from a secret.
    type Response = bool;
    type Error = String;
    type Query = ();
    /// The number of draws.
    type Answer = usize;

    const TABLES: Schema = &[&DRAWS];
    const VERSION: u32 = 1;

    fn apply(
        tx: &mut Transaction,
        command: Command,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<bool, String> {
        let number = cx.random();
        match command {
            Command::Draw | Command::Later => DRAWS.insert(tx, &cx.index().0, &number)?,
            Command::Panic => panic!("planted"),
            Command::Mistake => DRAWS.retyped::<i64, u64>().insert(tx, &-1, &number)?,
        }
        Ok(number != Context::<Tables<Self>>::new(cx.index(), cx.now()).random())
    }

    fn query(view: &View, (): &()) -> Result<usize, Error> {
        Ok(DRAWS.range(view, ..).count())
    }
}

async fn start(cluster: &Cluster, id: u64, node: ServerBuilder) -> Server<Tables<Lottery>> {
    let services = [BuiltIn::Locks, BuiltIn::Limits, BuiltIn::Store];
    let node = services.into_iter().fold(node, ServerBuilder::service);
    let tables = Tables::open(directory(cluster, id)).unwrap();
    soon(node.start_durable(tables)).await.unwrap()
}

/// Node 3 is down. Each step needs the support of all members, and none is in the log yet.
#[tokio::test(start_paused = true)]
async fn a_member_that_is_down_counts_with_its_stored_flags() {
    let cluster = Cluster::unpack(&recorded!("0d6dc23b", "members.txt"), "unused");
    let (events, mut seen) = watch::channel(String::new());
    let node = cluster.node(1).protocol(Protocol::Zab);
    let node = node.on_event(move |event| events.send_modify(|all| *all += &event.to_string()));
    let peer = cluster.node(2).protocol(Protocol::Zab);
    let (server, _peer) = tokio::join!(start(&cluster, 1, node), start(&cluster, 2, peer));
    let client = patient(&server);

    let ordered = client.submit_all([Command::Draw]).collect::<Vec<_>>().await;
    assert_eq!(ordered, [Ok(Ok(true))]);
    for event in ["uses format 2", "checks the types of its tables"] {
        soon(seen.wait_for(|all| all.contains(event)))
            .await
            .unwrap();
    }
    assert_says(
        client.submit(Command::Later).await,
        "does not know the command",
    );

    assert_eq!(client.store().write("new", 0, "".into()).await, Ok(true));
    let inspection = lock_request("new", 0, Operation::Inspect);
    let leases = client.locks().execute(&inspection).await;
    assert_eq!(leases, Ok(Outcome::Leases(Vec::new())));
    assert_eq!(
        units_left(&client, "ada").await,
        format!("{:?}", [Some(10); 5])
    );
}

/// Node 1 is a quorum by its stored weight. The log does not list the build of this test, so a
/// failure that is not recorded would stop the node.
#[tokio::test(start_paused = true)]
async fn commands_that_have_failed_on_tables_fail_again_and_stop_no_later_build() {
    let cluster = Cluster::unpack(&recorded!("0d6dc23b", "members.txt"), "failed");
    let node = cluster.node(1).protocol(Protocol::MultiPaxos);
    let server = start(&cluster, 1, node).await;
    let client = patient(&server);
    assert_says(client.submit(Command::Panic).await, "has panicked");
    let mistake = client.submit(Command::Mistake).await.unwrap();
    assert_says(mistake, "its keys are stored as (u64)");
    assert_eq!(client.submit(Command::Draw).await, Ok(Ok(true)));
    assert_eq!(client.query(&()).await, Ok(2));
}

/// A list with only `0.0.0.0` tells nothing by itself. The node takes itself for a copy, and forgets
/// the addresses of its peers, only if it knows that its list has been another one.
#[tokio::test(start_paused = true)]
async fn a_node_knows_its_former_list_if_the_release_has_stored_it() {
    for (release, address) in [("92fbec9e", "node-2:1"), ("0d6dc23b", "0.0.0.0:1")] {
        let cluster = Cluster::unpack(&recorded!(release, "named.txt"), "raft");
        let server = soon(serve(cluster.node(1).peers("node-1=0.0.0.0:1"))).await;
        let mut roster = server.roster().into_iter();
        let peer = roster.find(|it| it.name == Some(name(2))).unwrap();
        assert_eq!(peer.address, address, "{release}");
    }
}
