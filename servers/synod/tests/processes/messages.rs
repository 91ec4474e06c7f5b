//! Every message in the tables of the manual and in `unlisted` is provoked on real servers.
//!
//! A scene adds lines to its log: events, and errors after `start: ` or `stopped: `.

mod damage;
mod directories;
mod large;
mod names;
mod peers;
mod tls;
mod unlisted;
mod waits;

use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join_all, select_all};
use synod::{FailureKind, Server, ServerBuilder};
use synod_testkit::wait::eventually;

use crate::fake::Disk;
use crate::pods::Log;
use crate::support::{Counters, PATIENCE, Site, all_founded, join_clusters};

type Scene = fn(Log) -> LocalBoxFuture<'static, ()>;

/// Errors with their kinds.
const KINDS: &[&str] = &[
    "has no data…[LostData]",
    "but the storage is empty…[LostData]",
    "it belongs to the cluster…[Other]",
    "by another process…[DirectoryLocked]",
    "cannot listen…[AddressInUse]",
    "no space left…[DiskFull]",
];

macro_rules! scenes {
    ($($scene:path),* $(,)?) => {
        [$((|log| $scene(log).boxed_local()) as Scene),*]
    };
}

#[tokio::test]
async fn a_server_prints_every_message_of_its_page() {
    let scenes = scenes![
        large::stalled_transfer,
        large::lost_database,
        waits::init,
        waits::silent_peer,
        directories::wrong_directories,
        directories::damaged_directories,
        directories::failing_storages,
        directories::failing_state_machines,
        directories::full_disk,
        directories::slow_disk,
        directories::backups,
        damage::cut_log,
        damage::wrong_bit,
        damage::rotten_snapshot,
        damage::deleted_files,
        damage::lost_write,
        peers::unresolved_name,
        peers::wrong_lists,
        peers::other_weights,
        peers::other_protocol,
        peers::clones,
        peers::lost_volume,
        peers::lost_volume_replaced,
        peers::same_name,
        peers::lost_majority,
        peers::old_site,
        peers::removed_node,
        peers::older_copy,
        peers::other_clusters,
        peers::missing_address,
        peers::checked_port,
        slow_query,
        query_beyond_shutdown,
        crate::tables::schema::one_name,
        // Last, because it sends a part at each heartbeat, and other scenes delay those.
        large::slow_transfer,
    ];
    let further = [KINDS, unlisted::MESSAGES].concat();
    assert_printed("reference/messages.md", &scenes, &further).await;
}

#[tokio::test]
async fn a_server_prints_every_message_about_tls() {
    let scenes = scenes![tls::wrong_certificates, tls::clients, tls::crowded];
    assert_printed("operating/tls.md", &scenes, &[]).await;
}

async fn slow_query(log: Log) {
    let disk = Disk::default();
    disk.hold("query");
    let node = log.of(synod::test::MemoryCluster::new(1).node(1), "event");
    let server = node.start_durable(disk.open()).await.unwrap();
    let client = server.client().with_timeout(Duration::from_millis(200));
    let is_slow = |error: synod::RequestError| error.to_string().contains("slow query");
    eventually(async || client.query(&()).await.is_err_and(is_slow)).await;

    disk.hold("");
    eventually(async || log.has(&["because of the query"])).await;
}

async fn query_beyond_shutdown(log: Log) {
    let disk = Disk::default();
    disk.hold("query");
    let node = log.of(synod::test::MemoryCluster::new(1).node(1), "event");
    let node = node.node(|it| it.shutdown_grace(Duration::ZERO));
    let server = node.start_durable(disk.open()).await.unwrap();
    let client = server.client().with_timeout(Duration::from_millis(200));
    let is_slow = |error: synod::RequestError| error.to_string().contains("slow query");
    eventually(async || client.query(&()).await.is_err_and(is_slow)).await;

    // Unlike a group, this server does not wait for its database.
    server.shutdown().await.unwrap();
    disk.hold("");
}

async fn assert_printed(page: &str, scenes: &[Scene], further: &[&str]) {
    let logs = Vec::from_iter(scenes.iter().map(|_| Log::default()));
    let play = async |(scene, log): (&Scene, &Log)| {
        let played = tokio::time::timeout(4 * PATIENCE, scene(log.clone())).await;
        assert!(played.is_ok(), "a scene hangs: {}", log.text());
    };
    join_clusters(scenes.iter().zip(&logs).map(play)).await;
    let printed = Vec::from_iter(logs.iter().map(Log::text)).join("\n");

    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    // A package has no manual. There, each scene still waits for the events that it provokes.
    if root.join("Cargo.toml.orig").exists() {
        return;
    }
    let page = std::fs::read_to_string(root.join("../../docs").join(page)).unwrap();
    let mut missing = listed(&page);
    assert!(missing.len() > 10, "the tables are not found");
    missing.extend(further.iter().map(ToString::to_string));
    missing.retain(|message| !printed.lines().any(|line| matches(line, message)));
    assert!(missing.is_empty(), "{printed}\nnot printed: {missing:#?}");
}

/// Returns the messages in the tables of a page, each after the source that its heading names.
fn listed(page: &str) -> Vec<String> {
    let (mut messages, mut source, mut is_in_table) = (Vec::new(), "", false);
    for line in page.lines() {
        match line {
            "## Messages of a node that does not start" => source = "start: ",
            "## Messages of a node that stops" => source = "stopped: ",
            "## Messages" => source = "",
            _ if line.starts_with("## ") => source = "event: ",
            _ => {}
        }
        let cell = line.strip_prefix('|').and_then(|row| row.split('|').next());
        match cell.map(str::trim) {
            None => is_in_table = false,
            Some("message") => is_in_table = true,
            Some(cell) if is_in_table && !cell.starts_with("---") => {
                assert!(cell.starts_with('`'), "no message in {line}");
                let texts = cell.split('`').skip(1).step_by(2);
                messages.extend(texts.map(|text| format!("{source}…{text}")));
            }
            Some(_) => {}
        }
    }
    messages
}

/// Returns whether `line` has the parts of `message` between its wildcards, in their order.
fn matches(line: &str, message: &str) -> bool {
    let mut parts = message.split('…').map(str::trim);
    let rest = parts.try_fold(line, |rest, part| Some(rest.split_once(part)?.1));
    rest.is_some()
}

/// Starts a server whose events go to the log.
async fn start(log: &Log, builder: ServerBuilder) -> Server<Counters> {
    log.start(builder, Counters::default()).await
}

async fn refused(log: &Log, builder: ServerBuilder) {
    let start = log.of(builder, "event").start(Counters::default());
    let error = start.await.unwrap_err();
    log.push(format!("start: {error} [{:?}]", error.kind()));
}

/// Starts empty nodes, and ends them when the log has all of these reasons to wait.
async fn wait(log: &Log, builders: Vec<ServerBuilder>, reasons: &[&str]) {
    let start = |builder| Box::pin(log.of(builder, "event").start(Counters::default()));
    let starts = select_all(builders.into_iter().map(start));
    tokio::select! {
        (started, ..) = starts => panic!("{started:?} instead of {reasons:?}"),
        _ = join_all(reasons.iter().map(async |it| log.says(&[it]).await)) => {}
    }
}

async fn stops<S>(log: &Log, server: Server<S>) {
    let error = server.stopped().await.unwrap_err();
    assert!(log.has(&[&format!("event: has ended: {error}")]));
    log.push(format!(
        "stopped: {error} [{:?}]",
        FailureKind::from(&error)
    ));
}

/// Returns the servers of a new cluster once all are ready, and have its key and their links.
async fn cluster(log: &Log, site: &Site) -> Vec<Server<Counters>> {
    let servers = site.found(|builder| log.of(builder, "event")).await;
    for server in &servers {
        let ready = server.ready(PATIENCE).await;
        ready.unwrap_or_else(|error| panic!("{error}: {}", log.text()));
    }
    all_founded(&servers).await;
    servers
}

/// Copies the files of a directory into a new one.
pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for file in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}
