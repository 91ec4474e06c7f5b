//! A state in tables: transactions against a map, limits, restarts, restores and damage.

mod files;
mod migration;
mod room;
pub(crate) mod schema;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

use futures::StreamExt as _;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use synod::bytes::Bytes;
use synod::core::machine::Rng;
use synod::durable::Durable as _;
use synod::tables::{Error, OnTables, Schema, Table, Tables, Transaction, View};
use synod::test::MemoryCluster;
use synod::{AdminError, Context, Divergence, LogIndex, Server, ServerBuilder};
use synod_testkit::wait::eventually;

use crate::support::{PATIENCE, Site, assert_says, patient, soon, stop_all};

type Pair = (Bytes, u8);
type Rows = Vec<(Pair, Bytes)>;

const ROWS: Table<Pair, Bytes> = Table::new("rows");
/// Their names begin as that of `ROWS` does.
const NEIGHBOURS: [Table<u8, ()>; 2] = [SHORTER, LONGER];
const SHORTER: Table<u8, ()> = Table::new("row");
const LONGER: Table<u8, ()> = Table::new("rows\0");
const LOSSY: Table<(), Lossy> = Table::new("lossy");

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Step {
    Insert(Pair, Bytes),
    Remove(Pair),
    Get(Pair),
    /// The rows of a range, each from the back if its bit is set.
    Range(Bound<Pair>, Bound<Pair>, u64),
    Of(Bytes),
    Later(String, Vec<Self>),
    /// Reads a row as another type, and ignores the error.
    Misread(Pair),
    /// Inserts a value that serde cannot read.
    Unreadable,
    Fail,
}

#[derive(Serialize, Deserialize)]
struct Lossy(
    #[serde(skip_serializing_if = "Option::is_none")] Option<u8>,
    u8,
);

struct Steps;

fn both_ends<T>(mut rows: impl DoubleEndedIterator<Item = T>, ends: u64) -> Vec<T> {
    let take = |turn: u64| match ends >> (turn % 64) & 1 {
        0 => rows.next(),
        _ => rows.next_back(),
    };
    (0..).map_while(take).collect()
}

/// The number of reads of the rows whose first part is `watched`.
static WATCHED: AtomicU32 = AtomicU32::new(0);

fn read(view: &View, step: &Step) -> Result<Rows, Error> {
    match step {
        Step::Get(key) => Ok(Vec::from_iter(
            ROWS.get(view, key)?.map(|it| (key.clone(), it)),
        )),
        Step::Range(from, to, ends) => {
            let rows = ROWS.range(view, (from.clone(), to.clone()));
            both_ends(rows, *ends).into_iter().collect()
        }
        Step::Of(first) => {
            WATCHED.fetch_add((first == "watched").into(), Relaxed);
            let rows = ROWS.of(first).range(view, ..);
            (rows.map(|row| row.map(|(rest, value)| ((first.clone(), rest), value)))).collect()
        }
        Step::Misread(key) => {
            _ = ROWS.retyped::<Pair, bool>().get(view, key);
            Ok(Vec::new())
        }
        _ => unreachable!(),
    }
}

impl OnTables for Steps {
    type Command = Vec<Step>;
    type Response = Rows;
    type Error = String;
    type Query = Step;
    type Answer = Rows;

    const TABLES: Schema = &[&ROWS, &SHORTER, &LONGER, &LOSSY];
    const VERSION: u32 = 1;

    fn apply(
        tx: &mut Transaction,
        steps: Vec<Step>,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<Rows, String> {
        let mut rows = Vec::new();
        for step in steps {
            match step {
                Step::Insert(key, value) => ROWS.insert(tx, &key, &value)?,
                Step::Remove(key) => ROWS.remove(tx, &key),
                Step::Later(name, steps) => cx.set_timer(name, Duration::ZERO, &steps),
                Step::Unreadable => LOSSY.insert(tx, &(), &Lossy(None, 0))?,
                Step::Fail => return Err("fails".into()),
                step => rows.extend(read(tx, &step)?),
            }
        }
        Ok(rows)
    }

    fn query(view: &View, step: &Step) -> Result<Rows, Error> {
        read(view, step)
    }

    fn upgrade(tx: &mut Transaction, _: &mut Context<Tables<Self>>) -> Result<(), Error> {
        NEIGHBOURS.iter().try_for_each(|it| it.insert(tx, &7, &()))
    }
}

const ALL: Step = Step::Range(Bound::Unbounded, Bound::Unbounded, 0);

fn row(name: &str) -> (Pair, Bytes) {
    ((name.to_owned().into(), 0), name.repeat(3).into())
}

fn insert(name: &str) -> Step {
    Step::Insert(row(name).0, row(name).1)
}

fn open(directory: &Path) -> Tables<Steps> {
    Tables::open(directory).unwrap()
}

async fn start(node: ServerBuilder, directory: &Path) -> Server<Tables<Steps>> {
    soon(node.start_durable(open(directory))).await.unwrap()
}

async fn submit(server: &Server<Tables<Steps>>, steps: Vec<Step>) -> Result<Rows, String> {
    patient(server).submit(steps).await.unwrap()
}

async fn all(server: &Server<Tables<Steps>>) -> Rows {
    patient(server).query(&ALL).await.unwrap()
}

fn exported(export: synod::durable::Result<synod::durable::Export>) -> Vec<u8> {
    let mut bytes = Vec::new();
    export.unwrap()(&mut bytes).unwrap();
    bytes
}

fn draw(rng: &mut Rng) -> Step {
    let first =
        |rng: &mut Rng| Bytes::from_static([&b""[..], b"\0", b"a", b"\xff"][rng.below(4) as usize]);
    let key = |rng: &mut Rng| (first(rng), [0, 1, 0xff][rng.below(3) as usize]);
    let bound = |rng: &mut Rng| match rng.below(5) {
        0 => Bound::Unbounded,
        1 | 2 => Bound::Included(key(rng)),
        _ => Bound::Excluded(key(rng)),
    };
    match rng.below(20) {
        0..6 => Step::Insert(key(rng), rng.below(99).to_string().into()),
        6..10 => Step::Remove(key(rng)),
        10..12 => Step::Get(key(rng)),
        12..17 => Step::Range(bound(rng), bound(rng), rng.below(u64::MAX)),
        17..19 => Step::Of(first(rng)),
        _ => Step::Fail,
    }
}

/// Applies a command to a map.
fn expected(map: &mut BTreeMap<Pair, Bytes>, steps: &[Step]) -> Result<Rows, String> {
    let (mut changed, mut rows) = (map.clone(), Vec::new());
    for step in steps {
        let all = changed.clone().into_iter();
        match step.clone() {
            Step::Insert(key, value) => _ = changed.insert(key, value),
            Step::Remove(key) => _ = changed.remove(&key),
            Step::Get(key) => rows.extend(all.filter(|it| it.0 == key)),
            Step::Of(first) => rows.extend(all.filter(|it| it.0.0 == first)),
            Step::Range(from, to, ends) => {
                let range = (from, to);
                let is_within = |it: &(Pair, _)| std::ops::RangeBounds::contains(&range, &it.0);
                rows.extend(both_ends(all.filter(is_within), ends));
            }
            _ => return Err("fails".into()),
        }
    }
    *map = changed;
    Ok(rows)
}

#[test]
fn tables_act_as_a_map_across_commits_restarts_and_restores() {
    let (directory, rng) = (tempfile::tempdir().unwrap(), &mut Rng::new(1));
    let (mut tables, mut map) = (open(directory.path()), BTreeMap::new());
    let cx = &mut Context::new(LogIndex(1), UNIX_EPOCH);
    let mut saved = (exported(tables.snapshot()), map.clone());
    for batch in 0..400 {
        tables.begin().unwrap();
        let mut changed = map.clone();
        if batch % 40 == 39 {
            let cut = rng.below(saved.0.len() as u64) as usize;
            assert!(tables.restore(&mut &saved.0[..cut]).is_err());
            tables.restore(&mut &saved.0[..]).unwrap();
            changed = saved.1.clone();
        }
        tables.upgrade(cx).unwrap();
        for _ in 0..rng.below(4) {
            let steps = Vec::from_iter((0..rng.below(8)).map(|_| draw(rng)));
            let response = tables.apply(steps.clone(), cx).unwrap();
            assert_eq!(
                response,
                expected(&mut changed, &steps),
                "{batch} {steps:?}"
            );
        }
        if rng.below(30) == 0 || batch == 79 {
            drop(tables);
            tables = open(directory.path());
        } else {
            tables.commit(&[]).unwrap();
            map = changed;
        }

        assert_eq!(tables.query(&ALL).unwrap(), Vec::from_iter(map.clone()));
        let kept = tables.quick_digest().unwrap();
        assert_eq!(Some(exported(tables.digest())), kept);
        if batch % 40 == 20 {
            saved = (exported(tables.snapshot()), map.clone());
        }
    }
}

#[test]
fn a_restore_counts_after_others_were_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let mut tables = open(directory.path());
    let cx = &mut Context::new(LogIndex(1), UNIX_EPOCH);
    let empty = exported(tables.snapshot());
    tables.begin().unwrap();
    tables.apply(vec![insert("a")], cx).unwrap().unwrap();
    tables.commit(&[]).unwrap();
    let saved = exported(tables.snapshot());
    for (snapshot, commits, expected) in [
        (&empty, false, vec![row("a")]),
        (&empty, true, vec![]),
        (&saved, false, vec![]),
        (&saved, true, vec![row("a")]),
    ] {
        tables.begin().unwrap();
        tables.restore(&mut &snapshot[..]).unwrap();
        commits.then(|| tables.commit(&[]).unwrap());
        for _ in 0..2 {
            drop(tables);
            tables = open(directory.path());
            assert_eq!(tables.query(&ALL).unwrap(), expected);
        }
    }
    let entries = std::fs::read_dir(&directory).unwrap();
    let mut names = Vec::from_iter(entries.map(|it| it.unwrap().file_name()));
    names.sort();
    assert_eq!(names, ["fjall-2", "lock"]);
}

#[test]
fn a_snapshot_has_these_bytes() {
    let directory = tempfile::tempdir().unwrap();
    let mut tables = open(directory.path());
    let cx = &mut Context::new(LogIndex(1), UNIX_EPOCH);
    tables.begin().unwrap();
    tables.apply(vec![insert("a")], cx).unwrap().unwrap();
    tables.commit(&[]).unwrap();
    let golden = "7461626c65732031 09000000 04726f7773 610000 00
        0e000000 98199af9cee295e2 01c403616161 00000000 98199af9cee295e2";
    let snapshot = Bytes::from(exported(tables.snapshot()));
    assert_eq!(
        format!("{snapshot:x}"),
        String::from_iter(golden.split_whitespace())
    );
}

#[tokio::test(start_paused = true)]
async fn a_command_that_fails_or_exceeds_a_limit_has_no_effect_and_stops_no_node() {
    let (directory, cluster) = (tempfile::tempdir().unwrap(), MemoryCluster::new(1));
    let server = start(cluster.node(1), directory.path()).await;
    let long = || (Bytes::from(vec![1; 70_000]), 0);
    let timer = |name: &str| Step::Later(name.into(), vec![insert("timer")]);
    for (last, text) in [
        (Step::Fail, "fails"),
        (Step::Unreadable, "cannot insert into the table \"lossy\""),
        (
            Step::Insert(long(), Bytes::new()),
            "the key has 70008 bytes, and the limit is 1280",
        ),
        (
            timer(&"n".repeat(70_000)),
            "the name of a timer has 70000 bytes",
        ),
    ] {
        assert_says(
            submit(&server, vec![insert("a"), timer("t"), last]).await,
            text,
        );
    }
    let beyond = Step::Range(Bound::Included(long()), Bound::Unbounded, 0);
    let steps = vec![insert("b"), Step::Get(long()), Step::Remove(long()), beyond];
    assert_eq!(submit(&server, steps).await, Ok(vec![row("b")]));

    submit(&server, vec![Step::Later("u".into(), vec![insert("c")])])
        .await
        .unwrap();
    eventually(async || all(&server).await.len() > 1).await;
    assert_eq!(all(&server).await, [row("b"), row("c")]);

    // Neither a query nor a command goes on without this row, although both ignore the error.
    let misread = Step::Misread(row("b").0);
    assert_says(server.client().query(&misread).await, "the table \"rows\"");
    let steps = vec![insert("d"), misread];
    assert_says(submit(&server, steps).await, "the table \"rows\"");
    assert_eq!(all(&server).await, [row("b"), row("c")]);
}

#[tokio::test(start_paused = true)]
async fn tables_outlast_restarts_their_deletion_and_a_restore() {
    let site = Site::new(3);
    // Also within the data directory.
    let directory = |id: u64| site.data(id).join("tables");
    let node = |id| site.node(id).node(|it| it.snapshot_every_entries(5));
    let mut servers =
        join_all([1, 2, 3].map(async |id| start(node(id), &directory(id)).await)).await;
    let names = Vec::from_iter((10..40).map(|it| it.to_string()));
    for name in &names {
        submit(&servers[0], vec![insert(name)]).await.unwrap();
    }
    let rows = Vec::from_iter(names.iter().map(|name| row(name)));
    assert_says(Tables::<Steps>::open(directory(1)), "another process");

    for (id, is_deleted) in [(1, false), (2, true)] {
        servers[id as usize - 1].shutdown().await.unwrap();
        if is_deleted {
            std::fs::remove_dir_all(directory(id)).unwrap();
        }
        let tables = open(&directory(id));
        let reader = tables.reader();
        let server = soon(node(id).start_durable(tables)).await.unwrap();
        let view = reader.view(&server, PATIENCE).await.unwrap();
        assert_eq!(read(&view, &ALL).unwrap(), rows);
        servers[id as usize - 1] = server;
    }
    let file = site.root.path().join("backup");
    site.admin().backup(&file).await.unwrap();
    stop_all(&servers).await;

    let site = Site::new(1);
    site.node(1).restore(&file).await.unwrap();
    assert_eq!(
        all(&start(site.node(1), &site.data(1).join("tables")).await).await,
        rows
    );
}

#[tokio::test(start_paused = true)]
async fn only_a_replica_opens_a_view() {
    let (directory, cluster) = (tempfile::tempdir().unwrap(), MemoryCluster::new(3));
    let mut readers = Vec::new();
    let started = cluster.start(|id, node| {
        let tables = open(&directory.path().join(id.to_string()));
        readers.push(tables.reader());
        node.witness(id == 3).start_durable(tables)
    });
    let servers = soon(started).await.unwrap();
    submit(&servers[0], vec![insert("a")]).await.unwrap();
    let view = readers[1].view(&servers[1], PATIENCE).await.unwrap();
    assert_eq!(read(&view, &ALL).unwrap(), [row("a")]);
    assert_says(readers[2].view(&servers[2], PATIENCE).await, "has no state");
}

#[tokio::test(start_paused = true)]
async fn a_watch_runs_again_only_after_a_write_to_the_range_that_it_has_read() {
    let (directory, cluster) = (tempfile::tempdir().unwrap(), MemoryCluster::new(1));
    let server = start(cluster.node(1), directory.path()).await;
    submit(&server, vec![insert("a")]).await.unwrap();
    let mut watch = patient(&server).watch(&Step::Of("watched".into()));
    assert_eq!(watch.next().await, Some(Ok(vec![])));
    let next = tokio::spawn(async move { watch.next().await });

    let before = WATCHED.load(Relaxed);
    for name in ["watch", "watched2", "z"]
        .repeat(5)
        .into_iter()
        .chain(["watched"])
    {
        submit(&server, vec![insert(name)]).await.unwrap();
    }
    assert_eq!(soon(next).await.unwrap(), Some(Ok(vec![row("watched")])));
    assert_eq!(WATCHED.load(Relaxed), before + 1);
}

/// Returns the files of sorted rows.
fn row_files(directory: &Path) -> Vec<std::path::PathBuf> {
    let files = std::fs::read_dir(directory.join("fjall-1/version/tables")).unwrap();
    files.map(|it| it.unwrap().path()).collect()
}

#[tokio::test(start_paused = true)]
async fn verify_finds_a_rotten_row_and_a_repair_replaces_it() {
    let (root, cluster) = (tempfile::tempdir().unwrap(), MemoryCluster::new(3));
    let directory = |id: u64| root.path().join(id.to_string());
    let node = |id| cluster.node(id).on_divergence(Divergence::Repair);
    let started = cluster.start(|id, _| node(id).start_durable(open(&directory(id))));
    let mut servers = soon(started).await.unwrap();
    let names = Vec::from_iter((1000..3000).map(|it| format!("row {it}")));
    let steps = Vec::from_iter(names.iter().map(|name| insert(name)));
    submit(&servers[0], steps).await.unwrap();
    let rows = all(&servers[2]).await;

    // A restore writes all rows into sorted files.
    servers[2].node().snapshot().await.unwrap();
    servers[2].shutdown().await.unwrap();
    std::fs::remove_dir_all(directory(3)).unwrap();
    let server = start(node(3), &directory(3)).await;
    server.ready(PATIENCE).await.unwrap();
    server.shutdown().await.unwrap();
    let mut flipped = 0;
    for file in row_files(&directory(3)) {
        let mut bytes = std::fs::read(&file).unwrap();
        if let Some(at) = bytes.windows(16).position(|it| it == b"row 2000row 2000") {
            bytes[at] ^= 1;
            std::fs::write(file, bytes).unwrap();
            flipped += 1;
        }
    }
    assert_eq!(flipped, 1);

    let log = crate::pods::Log::default();
    servers[2] = start(log.of(node(3), 3), &directory(3)).await;
    servers[2].ready(PATIENCE).await.unwrap();
    assert_says(servers[2].client().query(&ALL).await, "damaged");
    let admin = cluster.client().build_admin().unwrap();
    assert!(matches!(
        admin.with_timeout(PATIENCE).verify().await,
        Err(AdminError::Diverged(found)) if found.minority() == [servers[2].node().node()]
    ));
    log.says(&["has a damaged database"]).await;
    log.says(&["asks for the state of node"]).await;
    eventually(async || {
        servers[2]
            .client()
            .query(&ALL)
            .await
            .is_ok_and(|it| it == rows)
    })
    .await;
}
