//! A cluster on tables as a release has stored it. All its snapshots are markers, so only the
//! tables have the early rows. The tests make no assumption about the files of the tables.

use std::path::PathBuf;
use std::time::Duration;

use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use synod::bytes::Bytes;
use synod::core::Encode as _;
use synod::core::session::SessionCommand;
use synod::durable::Durable as _;
use synod::store::Store as _;
use synod::tables::{Error, OnTables, Schema, Table, Tables, Transaction, View};
use synod::{BuiltIn, Context, LogIndex, Server};
use synod_testkit::recorded;
use synod_testkit::recording::unpack;
use synod_testkit::wait::eventually;

use super::{Cluster, WITH_TABLES};
use crate::support::*;

/// The rounds of the recording, in the order of their keys.
const ROUNDS: [&str; 3] = ["early", "late", "middle"];

/// The notes by their round and number.
const NOTES: Table<(String, i32), Note> = Table::new("notes");

/// The number of notes that each round has put.
const COUNTS: Table<String, u64> = Table::new("counts");

#[derive(PartialEq, Debug, Serialize, Deserialize)]
struct Note {
    title: String,
    body: Bytes,
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum Command {
    Put(String, i32),
    Remove(String, i32),
    /// Sets a lease that removes the note.
    RemoveAfter(String, i32, Duration),
}

/// The rows of [`NOTES`] and of [`COUNTS`].
type Rows = (Vec<((String, i32), Note)>, Vec<(String, u64)>);

struct Notes;

impl OnTables for Notes {
    type Command = Command;
    type Response = ();
    type Error = String;
    type Query = ();
    type Answer = Rows;

    const TABLES: Schema = &[&NOTES, &COUNTS];

    fn apply(
        tx: &mut Transaction,
        command: Command,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<(), String> {
        match command {
            Command::Put(round, number) => {
                let count = COUNTS.get(tx, &round)?.unwrap_or(0);
                COUNTS.insert(tx, &round, &(count + 1))?;
                let (key, note) = note(&round, number);
                NOTES.insert(tx, &key, &note)?;
            }
            Command::Remove(round, number) => NOTES.remove(tx, &(round, number)),
            Command::RemoveAfter(round, number, after) => {
                let name = format!("{round} {number}");
                cx.set_lease(name, after, &Command::Remove(round, number));
            }
        }
        Ok(())
    }

    fn query(view: &View, (): &()) -> Result<Rows, Error> {
        let notes = NOTES.range(view, ..).collect::<Result<_, _>>()?;
        let counts = COUNTS.range(view, ..).collect::<Result<_, _>>()?;
        Ok((notes, counts))
    }
}

/// Returns the row that [`Command::Put`] writes.
fn note(round: &str, number: i32) -> ((String, i32), Note) {
    let note = Note {
        title: format!("{round} {number}"),
        body: Bytes::copy_from_slice(&number.to_be_bytes()),
    };
    ((round.into(), number), note)
}

/// Returns the recorded rows, as they are once the short lease has removed its note.
fn recorded_rows() -> Rows {
    let notes_of = |round| [-3, -2, -1, 1, 2, 3].map(|number| note(round, number));
    let mut notes = Vec::from_iter(ROUNDS.into_iter().flat_map(notes_of));
    notes.retain(|row| *row != note("early", 1));
    (notes, ROUNDS.map(|round| (round.into(), 7)).into())
}

pub(super) fn directory(cluster: &Cluster, id: u64) -> PathBuf {
    cluster.site.root.path().join(format!("tables-{id}"))
}

/// Unpacks all data directories, and the tables of these nodes.
fn unpack_cluster(release: &str, with_tables: &[u64]) -> Cluster {
    let recording = recorded!(release, "tables.txt");
    let cluster = Cluster::unpack(&recording, "logs");
    for id in with_tables {
        let directory = directory(&cluster, *id);
        unpack(&recording, &format!("tables/{id}"), &directory);
        let prefix = format!("directory tables/{id}/");
        for empty in recording.lines().filter_map(|it| it.strip_prefix(&prefix)) {
            std::fs::create_dir_all(directory.join(empty)).unwrap();
        }
    }
    cluster
}

async fn start(cluster: &Cluster) -> Vec<Server<Tables<Notes>>> {
    let started = cluster.start(|id, node| {
        let tables = Tables::open(directory(cluster, id)).unwrap();
        let node = node.service(BuiltIn::Store).keep_feed(1 << 20);
        node.start_durable(tables)
    });
    started.await
}

/// Checks the rows, the feed and the store of each node. Then adds a note, and restarts all nodes.
async fn continue_on(cluster: Cluster) {
    let servers = start(&cluster).await;
    let mut expected = recorded_rows();
    for server in &servers {
        let client = patient(server);
        eventually(async || client.query(&()).await.is_ok_and(|it| it == expected)).await;
        let first = soon(server.feed(LogIndex::START).next()).await.unwrap();
        assert_eq!(first.unwrap().command, Command::Put("early".into(), -3));
        for round in ROUNDS {
            assert_eq!(client.store().read(round).await.unwrap().value, round);
        }
    }

    let put = Command::Put("new".into(), 0);
    assert_eq!(patient(&servers[2]).submit(put).await, Ok(Ok(())));
    expected.0.push(note("new", 0));
    expected.1.push(("new".into(), 1));
    cluster.assert_agreement().await;
    stop_all(&servers).await;
    drop(servers);

    for client in start(&cluster).await.iter().map(patient) {
        assert_eq!(client.query(&()).await.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_limit_of_keys_rises_at_one_entry_after_the_last_member_is_upgraded() {
    let cluster = unpack_cluster("0d6dc23b", &[1, 2, 3]);
    let start = async |id| {
        let tables = Tables::<Notes>::open(directory(&cluster, id)).unwrap();
        soon(cluster.node(id).start_durable(tables)).await.unwrap()
    };
    let (first, _second) = tokio::join!(start(1), start(2));
    let put = async |letter: &str| {
        let command = Command::Put(letter.repeat(1024), 0);
        patient(&first).submit(command).await.unwrap()
    };
    assert_says(put("a").await, "the limit is 256");

    // This node must fail that command, too.
    let third = start(3).await;
    eventually(async || put("b").await.is_ok()).await;
    cluster.assert_agreement().await;

    // It has stored the limit, so it applies a command that it has missed.
    third.shutdown().await.unwrap();
    drop(third);
    assert_eq!(put("c").await, Ok(()));
    let third = start(3).await;
    third.ready(PATIENCE).await.unwrap();
    cluster.assert_agreement().await;
}

#[test]
fn a_recovery_without_a_node_refuses_the_keys_that_the_cluster_has_refused() {
    let cluster = unpack_cluster("0d6dc23b", &[1]);
    let tables = Tables::<Notes>::open(directory(&cluster, 1)).unwrap();
    let node = Server::named("test", "a");
    let mut machine = node.durable_state_machine(tables).unwrap();
    let command = synod::encoding::encode(&Command::Put("a".repeat(1024), 0)).unwrap();
    let command = SessionCommand::Plain(command).to_bytes();
    let response = machine.apply(machine.applied().next(), &command);
    let response = String::from_utf8_lossy(&response);
    assert!(response.contains("the limit is 256"), "{response}");
}

/// In a cluster, a node could hide unreadable tables by a repair from a peer.
#[test]
fn the_tables_of_each_node_have_the_rows_before_its_marker() {
    for release in WITH_TABLES {
        assert_early_rows(release);
    }
}

fn assert_early_rows(release: &str) {
    let cluster = unpack_cluster(release, &[1, 2, 3]);
    for id in 1..=3 {
        let tables = Tables::<Notes>::open(directory(&cluster, id)).unwrap();
        let (notes, _) = tables.query(&()).unwrap();
        for row in recorded_rows().0.iter().filter(|(key, _)| key.0 != "late") {
            assert!(notes.contains(row), "node {id} lacks {row:?}");
        }
    }
}

#[tokio::test]
async fn a_cluster_keeps_its_rows_leases_feed_and_store() {
    join_clusters(WITH_TABLES.map(async |it| continue_on(unpack_cluster(it, &[1, 2, 3])).await))
        .await;
}

#[tokio::test]
async fn a_node_with_a_marker_and_no_tables_gets_them_from_a_peer() {
    join_clusters(WITH_TABLES.map(async |it| continue_on(unpack_cluster(it, &[2, 3])).await)).await;
}

#[tokio::test]
async fn a_backup_fills_new_tables() {
    join_clusters(WITH_TABLES.map(restore)).await;
}

async fn restore(release: &str) {
    let cluster = Cluster::unpack(&recorded!(release, "tables.txt"), "backup");
    let file = cluster.site.root.path().join("notes");
    cluster.node(1).restore(file).await.unwrap();
    let servers = start(&cluster).await;
    let expected = recorded_rows();
    for client in servers.iter().map(patient) {
        eventually(async || client.query(&()).await.is_ok_and(|it| it == expected)).await;
        assert_eq!(client.store().read("late").await.unwrap().value, "late");
    }
    cluster.assert_agreement().await;
}
