//! The room that tables take on a disk, and what leaves their files.
//!
//! The threads of the tables run in real time, so these tests do, too.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use synod::bytes::Bytes;
use synod::durable::Durable as _;
use synod::node::wal::WalConfig;
use synod::tables::{Error, OnTables, Reader, Schema, Table, Tables, Transaction, View};
use synod::test::MemoryCluster;
use synod::{Context, FailureKind, LogIndex, Protocol, RequestError, Server, ServerBuilder};
use synod_testkit::wait::{PATIENCE, eventually};

const MB: u64 = 1_000_000;

/// The rows of 4 kB that a command writes.
const BATCH: u64 = 50;
const BATCH_BYTES: u64 = BATCH * 4000;

const PAGES: Table<u64, Bytes> = Table::new("pages");

/// A node of `Pages<true>` applies nothing while this is locked.
static BRAKE: futures::lock::Mutex<()> = futures::lock::Mutex::new(());

struct Pages<const IS_SLOW: bool = false>;

impl<const IS_SLOW: bool> OnTables for Pages<IS_SLOW> {
    type Command = Vec<(u64, Bytes)>;
    type Response = ();
    type Error = String;
    type Query = ();
    type Answer = u64;

    const TABLES: Schema = &[&PAGES];

    fn apply(
        tx: &mut Transaction,
        rows: Self::Command,
        _: &mut Context<Tables<Self>>,
    ) -> Result<(), String> {
        if IS_SLOW {
            drop(futures::executor::block_on(BRAKE.lock()));
        }
        Ok((rows.iter()).try_for_each(|(key, value)| PAGES.insert(tx, key, value))?)
    }

    fn query(view: &View, (): &()) -> Result<u64, Error> {
        PAGES.range(view, ..).map(|row| row.map(|_| 1)).sum()
    }
}

/// Returns a command that writes all over a table of `table_bytes`.
fn batch(number: u64, table_bytes: u64) -> Vec<(u64, Bytes)> {
    let value = Bytes::from(vec![number as u8; 4000]);
    let key = |it: u64| (number * BATCH + it) * 7919 % (table_bytes / 4000);
    Vec::from_iter((0..BATCH).map(|it| (key(it), value.clone())))
}

fn commit(tables: &mut Tables<Pages>, rows: Vec<(u64, Bytes)>) {
    let cx = &mut Context::new(LogIndex(1), UNIX_EPOCH);
    tables.begin().unwrap();
    tables.apply(rows, cx).unwrap().unwrap();
    tables.commit(&[]).unwrap();
}

fn size(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|it| size(&it.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |it| it.len()),
    }
}

fn has_text(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|it| has_text(&it.path(), text)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text),
    }
}

/// Puts the log and the tables of a node into a directory.
fn place<S: OnTables>(node: ServerBuilder, at: &Path, limit: u64) -> (ServerBuilder, Tables<S>) {
    let wal = WalConfig::builder().limit_bytes(limit).build().unwrap();
    let tables = Tables::open(at.join("tables")).unwrap();
    (node.data(at.join("log")).wal(wal), tables)
}

/// Nodes that each have their log and their tables in a directory `0`, `1` and so on.
struct Nodes {
    cluster: MemoryCluster,
    servers: Vec<Server<Tables<Pages>>>,
    readers: Vec<Reader>,
}

impl Nodes {
    async fn start(root: &Path, count: u64, limit_bytes: u64) -> Self {
        let (cluster, mut readers) = (MemoryCluster::new(count), Vec::new());
        let started = cluster.start(|id, node| {
            let (node, tables) = place(node, &root.join((id - 1).to_string()), limit_bytes);
            readers.push(tables.reader());
            node.start_durable(tables)
        });
        let servers = started.await.unwrap();
        Self {
            cluster,
            servers,
            readers,
        }
    }

    async fn submit(&self, rows: Vec<(u64, Bytes)>) -> Result<(), RequestError> {
        let client = self.servers[0].client().with_timeout(PATIENCE);
        client.submit(rows).await.map(Result::unwrap)
    }

    /// Writes so many MB into a table of `table_bytes`. It repeats a command that is refused.
    async fn write(&self, mb: Range<u64>, table_bytes: u64) {
        for number in mb.start * MB / BATCH_BYTES..mb.end * MB / BATCH_BYTES {
            eventually(async || self.submit(batch(number, table_bytes)).await.is_ok()).await;
        }
    }

    async fn view(&self, node: usize) -> View {
        let view = self.readers[node].view(&self.servers[node], PATIENCE);
        view.await.unwrap()
    }

    fn level(&self, name: &str) -> u64 {
        let metrics = self.servers[0].node().metrics();
        let level = metrics.levels().find(|it| it.0 == name);
        level.unwrap().1
    }

    /// Fails if a node has stopped by itself.
    async fn stop(self) {
        for server in &self.servers {
            server.ready(PATIENCE).await.unwrap();
        }
        for server in &self.servers {
            server.shutdown().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_long_view_keeps_only_its_own_files() {
    let root = tempfile::tempdir().unwrap();
    let nodes = Nodes::start(root.path(), 1, u64::MAX).await;
    nodes.write(0..1, MB).await;
    nodes.servers[0].node().snapshot().await.unwrap();
    let view = nodes.view(0).await;
    let first = PAGES.get(&view, &0).unwrap();
    for mb in 1..16 {
        nodes.write(mb..mb + 1, MB).await;
        // This flushes the tables.
        nodes.servers[0].node().snapshot().await.unwrap();
    }
    // The view has one copy of the rows, level 0 at most three, and the last level one.
    eventually(async || size(&root.path().join("0/tables")) < 6 * MB).await;
    assert_eq!(<Pages>::query(&view, &()), Ok(250));
    assert_eq!(PAGES.get(&view, &0).unwrap(), first);
    nodes.stop().await;
}

#[tokio::test]
async fn the_limit_counts_the_files_of_the_tables_and_the_node_tells_what_it_reserves() {
    const LIMIT: u64 = 8 * MB;
    let root = tempfile::tempdir().unwrap();
    let nodes = Nodes::start(root.path(), 2, LIMIT).await;
    let mut written = 0;
    while (nodes.submit(batch(written, 100 * MB)).await.err())
        .is_none_or(|it| it.kind() != FailureKind::DiskFull)
    {
        written += 1;
        // The other half is for a snapshot.
        assert!(written * BATCH_BYTES < LIMIT / 2);
    }
    let rows = written * BATCH_BYTES;
    assert!(rows > LIMIT / 4, "{rows} bytes");
    // This node may be a follower that lags, or that compacts.
    eventually(async || {
        let levels = ["disk_used_bytes", "disk_reserved_bytes"].map(|it| nodes.level(it));
        levels.iter().all(|it| *it > rows) && size(&root.path().join("0")) < LIMIT
    })
    .await;
    nodes.stop().await;
}

#[tokio::test]
async fn the_oldest_views_end_when_the_node_needs_their_room() {
    let root = tempfile::tempdir().unwrap();
    let nodes = Nodes::start(root.path(), 2, 8 * MB).await;
    nodes.write(0..2, MB).await;
    let oldest = nodes.view(1).await;
    let mut unfinished = PAGES.range(&oldest, ..);
    unfinished.next().unwrap().unwrap();
    let mut views = Vec::new();
    for mb in 2..12 {
        nodes.write(mb..mb + 1, MB).await;
        views.push(nodes.view(1).await);
    }
    eventually(async || size(&root.path().join("1")) < 8 * MB).await;
    let why = unfinished.find_map(Result::err).unwrap().to_string();
    assert!(why.contains("needs the room"), "{why}");
    for view in &views {
        let rows = <Pages>::query(view, &()).map_err(|it| it.to_string());
        assert!(rows == Ok(250) || rows == Err(why.clone()), "{rows:?}");
    }
    let client = nodes.servers[1].client().with_timeout(PATIENCE);
    assert_eq!(client.query(&()).await, Ok(250));
    nodes.stop().await;
}

#[tokio::test]
async fn the_log_of_a_slow_follower_stays_within_its_room() {
    const LIMIT: u64 = 4 * MB;
    for protocol in [Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab] {
        let (root, cluster) = (tempfile::tempdir().unwrap(), MemoryCluster::new(3));
        let node = |id| cluster.node(id).protocol(protocol);
        let directory = |id: u64| root.path().join(id.to_string());
        let quick = |id| {
            let (node, tables) = place::<Pages>(node(id), &directory(id), u64::MAX);
            node.start_durable(tables)
        };
        let (slow, tables) = place::<Pages<true>>(node(3), &directory(3), LIMIT);
        let started = futures::try_join!(quick(1), quick(2), slow.start_durable(tables));
        let (first, second, slow) = started.unwrap();
        let admin = cluster.client().build_admin().unwrap();
        eventually(async || admin.transfer(first.node().node().0).await.is_ok()).await;

        let (brake, client) = (BRAKE.lock().await, first.client());
        for number in 0..LIMIT * 5 / 4 / BATCH_BYTES {
            let rows = batch(number, BATCH_BYTES);
            eventually(async || client.submit(rows.clone()).await.is_ok()).await;
            // A follower that lags gets a whole window of entries at once, which exceeds this limit.
            let last = first.node().status().await.unwrap().committed;
            let has_it = async || slow.node().status().await.unwrap().durable >= last;
            eventually(async || has_it().await || slow.node().metrics().disk_full == 1).await;
        }
        let taken = size(&directory(3));
        drop(brake);
        assert!(taken < LIMIT, "{protocol}: {taken} bytes");
        let rows = slow.client().with_timeout(PATIENCE).query(&()).await;
        assert_eq!(rows, Ok(BATCH), "{protocol}");
        futures::try_join!(first.shutdown(), second.shutdown(), slow.shutdown()).unwrap();
    }
}

#[tokio::test]
async fn a_snapshot_on_request_removes_overwritten_values_from_the_files() {
    const SECRET: &str = "correct-horse";
    let root = tempfile::tempdir().unwrap();
    let nodes = Nodes::start(root.path(), 2, u64::MAX).await;
    let admin = nodes.cluster.client().build_admin().unwrap();
    let admin = admin.with_timeout(PATIENCE);
    let has_secret = |node: &str| has_text(&root.path().join(node).join("tables"), SECRET);
    nodes.submit(vec![(1, SECRET.into())]).await.unwrap();
    admin.snapshot().await.unwrap();
    eventually(async || has_secret("0") && has_secret("1")).await;

    let view = nodes.view(1).await;
    nodes.submit(vec![(1, "withdrawn".into())]).await.unwrap();
    let snapshot = async {
        admin.snapshot().await.unwrap();
        assert!(!has_secret("0") && !has_secret("1"));
    };
    // The command waits for the view that can still read the value.
    let reader = async {
        eventually(async || has_text(&root.path().join("1/tables"), "withdrawn")).await;
        // A command that did not wait would end meanwhile. No other result depends on this time.
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(PAGES.get(&view, &1), Ok(Some(SECRET.into())));
        drop(view);
    };
    futures::join!(snapshot, reader);
    nodes.stop().await;
}

#[tokio::test]
async fn a_whole_snapshot_gives_its_room_back_to_the_compactions() {
    let root = tempfile::tempdir().unwrap();
    let nodes = Nodes::start(root.path(), 2, 14 * MB).await;
    nodes.write(0..5, 5 * MB).await;
    let admin = nodes.cluster.client().build_admin().unwrap();
    admin.with_timeout(PATIENCE).snapshot().await.unwrap();
    // A marker needs two further entries.
    for _ in 0..2 {
        eventually(async || nodes.submit(Vec::new()).await.is_ok()).await;
    }
    for node in ["0", "1"] {
        eventually(async || size(&root.path().join(node).join("log")) < 5 * MB).await;
    }
    nodes.stop().await;
}

#[test]
fn stray_files_among_the_sorted_ones_are_moved_aside() {
    let root = tempfile::tempdir().unwrap();
    let sorted = root.path().join("fjall-0/version/tables");
    commit(&mut Tables::open(&root).unwrap(), batch(0, MB));
    for _ in 0..2 {
        for name in ["Thumbs.db", ".nfs0001", "01"] {
            fs::write(sorted.join(name), format!("notes in {name}")).unwrap();
        }
        for name in ["@eaDir/inner", "999"] {
            fs::create_dir_all(sorted.join(name)).unwrap();
        }
        let tables = Tables::<Pages>::open(&root).unwrap();
        assert_eq!(tables.query(&()).unwrap(), BATCH);
        assert!(has_text(root.path(), "notes in Thumbs.db"));
    }
}

/// Runs the test `name` again in a process with volumes `0`, `1` and `2` of so many bytes. Only
/// in that process does it return their parent.
fn on_volumes(name: &str, bytes: u64) -> Option<std::path::PathBuf> {
    const SCRIPT: &str = r#"for it in 0 1 2; do
        mkdir "$SYNOD_VOLUMES/$it" && mount -t tmpfs -o "size=$0" none "$SYNOD_VOLUMES/$it" || exit
    done; exec "$@""#;
    if let Some(root) = std::env::var_os("SYNOD_VOLUMES") {
        return Some(root.into());
    }
    let run = |options: &str, program: &Path, arguments: &[&str]| {
        let root = tempfile::tempdir().unwrap();
        let mut command = Command::new("unshare");
        command.args([options, "sh", "-c", SCRIPT, &bytes.to_string()]);
        command.arg(program).args(arguments);
        command.env("SYNOD_VOLUMES", root.path()).output()
    };
    // This needs root, or root in a user namespace.
    let works = |it: &&str| run(it, Path::new("true"), &[]).is_ok_and(|it| it.status.success());
    let options = ["-m", "-mUr"].into_iter().find(works);
    let options = options.expect("this machine may mount a tmpfs");
    let (_, module) = module_path!().split_once("::").unwrap();
    let name = format!("{module}::{name}");
    let arguments = ["--include-ignored", "--nocapture", "--exact", &name];
    let output = run(options, &std::env::current_exe().unwrap(), &arguments).unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("ok. 1 passed"), "{text}");
    None
}

/// With `SYNOD_VOLUME_MB=400`, the table has 120 MB.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts volumes, and runs a process for a minute"]
async fn overwrites_and_a_view_on_small_volumes_stop_no_node() {
    let mb = std::env::var("SYNOD_VOLUME_MB").map_or(60, |it| it.parse().unwrap());
    let name = "overwrites_and_a_view_on_small_volumes_stop_no_node";
    let Some(root) = on_volumes(name, mb * MB) else {
        return;
    };
    let table_bytes = mb * MB * 3 / 10;
    let nodes = Nodes::start(&root, 3, u64::MAX).await;
    nodes.write(0..mb, table_bytes).await;
    let _views = [nodes.view(1).await, nodes.view(2).await];
    nodes.write(mb..2 * mb, table_bytes).await;
    for server in &nodes.servers {
        let rows = server.client().with_timeout(PATIENCE).query(&()).await;
        assert_eq!(rows, Ok(table_bytes / 4000));
    }
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts volumes"]
async fn a_node_that_has_stopped_for_room_starts_again_and_catches_up() {
    const TABLE_BYTES: u64 = 9 * MB;
    let name = "a_node_that_has_stopped_for_room_starts_again_and_catches_up";
    let Some(root) = on_volumes(name, 30 * MB) else {
        return;
    };
    let mut nodes = Nodes::start(&root, 3, u64::MAX).await;
    let admin = nodes.cluster.client().build_admin().unwrap();
    let admin = admin.with_timeout(PATIENCE);
    eventually(async || {
        admin
            .transfer(nodes.servers[0].node().node().0)
            .await
            .is_ok()
    })
    .await;
    nodes.write(0..4, TABLE_BYTES).await;
    // This leaves no compaction that could take room later.
    admin.snapshot().await.unwrap();

    // Another program takes all room for some time.
    let mut other = fs::File::create(root.join("2/other")).unwrap();
    std::io::copy(&mut std::io::repeat(0), &mut other).unwrap_err();
    nodes.write(4..30, TABLE_BYTES).await;
    let why = nodes.servers[2].stopped().await.unwrap_err().to_string();
    assert!(why.contains("no space") || why.contains("is full"), "{why}");
    _ = nodes.servers.pop().unwrap().shutdown().await;

    // It leaves room for the leader's snapshot and its rows, but not for the old tables, too. Its
    // present size varies, because the node may have deleted a snapshot while the file grew.
    let room = 2 * TABLE_BYTES + 23 * MB / 10;
    other.set_len(30 * MB - room).unwrap();
    let (node, tables) = place(nodes.cluster.node(3), &root.join("2"), u64::MAX);
    let server = node.start_durable(tables).await.unwrap();
    let client = server.client().with_timeout(PATIENCE);
    eventually(async || client.query(&()).await == Ok(TABLE_BYTES / 4000)).await;
    assert!(server.node().metrics().restores > 0);
    nodes.servers.push(server);
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts volumes"]
async fn a_snapshot_on_request_needs_room_for_only_one_more_copy() {
    let name = "a_snapshot_on_request_needs_room_for_only_one_more_copy";
    let Some(root) = on_volumes(name, 28 * MB) else {
        return;
    };
    let nodes = Nodes::start(&root, 2, u64::MAX).await;
    nodes.write(0..10, 10 * MB).await;
    let admin = nodes.cluster.client().build_admin().unwrap();
    admin.with_timeout(PATIENCE).snapshot().await.unwrap();
    nodes.stop().await;
}

#[test]
#[ignore = "mounts volumes"]
fn a_restore_takes_the_room_of_the_tables_that_it_replaces() {
    let name = "a_restore_takes_the_room_of_the_tables_that_it_replaces";
    let Some(root) = on_volumes(name, 10 * MB) else {
        return;
    };
    let open = || Tables::<Pages>::open(root.join("0")).unwrap();
    let (mut tables, mut snapshot) = (open(), Vec::new());
    (0..30).for_each(|it| commit(&mut tables, batch(it, 6 * MB)));
    tables.snapshot().unwrap()(&mut snapshot).unwrap();
    for is_interrupted in [false, true] {
        tables.syncer().unwrap().unwrap()().unwrap();
        if is_interrupted {
            assert!(tables.restore(&mut &snapshot[..5_500_000]).is_err());
            assert!(tables.query(&()).is_err() && tables.commit(&[]).is_err());
            drop(tables);
            tables = open();
            assert_eq!(tables.query(&()).unwrap(), 0, "they count as lost");
        }
        tables.restore(&mut &snapshot[..]).unwrap();
        tables.records().unwrap();
        tables.commit(&[]).unwrap();
        assert_eq!(tables.query(&()).unwrap(), 1500);
    }
    drop(tables);
    assert_eq!(open().query(&()).unwrap(), 1500);
}
