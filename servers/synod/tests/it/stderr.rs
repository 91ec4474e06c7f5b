//! What a program without a logger prints. Each test runs itself again in a process of its own.

use std::io::{BufRead as _, Write as _};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use std::{env, fs, io, thread};

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use synod::test::MemoryCluster;
use synod::{Admin, AdminError, Replicated, Server, ServerBuilder};
use synod_testkit::capture::Capture;

use crate::support::{PATIENCE, Site, all_founded, patient, serve, stop_all};

const CHILD: &str = "SYNOD_STDERR_CHILD";

/// A state that differs on each node.
#[derive(Default, Serialize, Deserialize)]
struct Fickle(u64);

impl Replicated for Fickle {
    type Command = ();
    type Response = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): ()) {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        self.0 = CALLS.fetch_add(1, Relaxed);
    }

    fn query(&self, (): &()) {}
}

/// Returns the command that runs this test again. In that process, it runs `program` instead.
fn child(program: impl Future<Output = ()>) -> Option<Command> {
    if env::var_os(CHILD).is_some() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(Box::pin(program));
        return None;
    }
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", thread::current().name().unwrap()]);
    command.env(CHILD, "1");
    Some(command)
}

/// Checks that `program` prints each of the texts, or nothing if there is none.
fn assert_prints(texts: &[&str], program: impl Future<Output = ()>) {
    let Some(mut command) = child(program) else {
        return;
    };
    let output = command.output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
    let printed = String::from_utf8_lossy(&output.stderr);
    // The disk of a busy machine may really be slow.
    let is_silent = printed.lines().all(|it| it.contains("the disk is slow"));
    assert_eq!(is_silent, texts.is_empty(), "{printed}");
    assert!(texts.iter().all(|it| printed.contains(it)), "{printed}");
}

async fn compare(nodes: [ServerBuilder; 3], admin: Admin) {
    let starts = nodes.map(|node| async { node.start(Fickle::default()).await.unwrap() });
    let servers = join_all(starts).await;
    all_founded(&servers).await;
    patient(&servers[0]).submit(()).await.unwrap();
    assert!(matches!(admin.verify().await, Err(AdminError::Diverged(_))));
    stop_all(&servers).await;
}

/// Starts a node that warns of an old file `init`, serves a command and stops.
async fn warn(adjust: impl FnOnce(ServerBuilder) -> ServerBuilder) {
    let site = Site::new(1);
    fs::create_dir(site.data(1)).unwrap();
    fs::write(site.data(1).join("init"), "").unwrap();
    let node = adjust(site.node(1).wait_for_init(true));
    let admin = site.admin();
    let init = async {
        while admin.init().await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let (server, ()) = tokio::join!(serve(node), init);
    assert_eq!(patient(&server).submit("a".into()).await, Ok(1));
    server.shutdown().await.unwrap();
}

#[test]
fn replicas_that_differ_are_printed() {
    assert_prints(&["synod: orders, node ", "differ"], async {
        let site = Site::new(3);
        compare([1, 2, 3].map(|k| site.node(k)), site.admin()).await;
    });
}

#[test]
fn a_node_beyond_loopback_prints_why_it_waits() {
    let program = async {
        let (cluster, site) = (MemoryCluster::new(2), Site::new(2));
        let start = async |k, name| {
            let node = Server::named("orders", name).peers("a=node-1:1, b=node-2:1");
            let node = node.trusted_network(true);
            serve(node.peer_network(cluster.network(k)).data(site.data(k))).await
        };
        let next_step = || tokio::task::spawn_blocking(|| io::stdin().lines().next());
        let init = async {
            next_step().await.unwrap();
            fs::write(site.data(1).join("init"), "").unwrap();
        };
        let later = async {
            next_step().await.unwrap();
            tokio::join!(start(2, "b"), init)
        };
        let both = async { tokio::join!(start(1, "a"), later) };
        if tokio::time::timeout(PATIENCE, both).await.is_err() {
            // A panic would wait for the thread that reads.
            std::process::exit(1);
        }
    };
    let Some(mut command) = child(program) else {
        return;
    };
    let command = command.stdin(Stdio::piped()).stdout(Stdio::null());
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = io::BufReader::new(child.stderr.take().unwrap()).lines();
    let mut printed = String::new();
    for texts in [
        &["b at node-2:1 does not answer"][..],
        &["waits for `synod-ctl init`", "create the empty file"],
    ] {
        while !texts.iter().all(|it| printed.contains(it)) {
            printed += &lines.next().expect(&printed).unwrap();
        }
        writeln!(child.stdin.as_ref().unwrap()).unwrap();
    }
    assert!(child.wait().unwrap().success());
}

#[test]
fn a_healthy_cluster_on_loopback_prints_nothing() {
    assert_prints(&[], async {
        let site = Site::new(3);
        let start = async |k, delay| {
            tokio::time::sleep(Duration::from_secs(delay)).await;
            let node = Server::named("orders", crate::support::name(k));
            serve(node.peers(site.peers(3)).data(site.data(k))).await
        };
        let mut servers = join_all([start(1, 0), start(2, 1), start(3, 3)]).await;
        all_founded(&servers).await;
        servers[0].shutdown().await.unwrap();
        assert_eq!(patient(&servers[1]).submit("a".into()).await, Ok(1));
        servers[0] = start(1, 0).await;
        assert_eq!(patient(&servers[0]).query("a").await, Ok(1));
        stop_all(&servers).await;
    });
}

#[test]
fn a_memory_cluster_prints_nothing() {
    assert_prints(&[], async {
        let cluster = MemoryCluster::new(3);
        let admin = cluster.client().build_admin().unwrap();
        compare([1, 2, 3].map(|k| cluster.node(k)), admin).await;
    });
}

#[test]
fn a_receiver_or_a_subscriber_replaces_standard_error() {
    assert_prints(&[], async {
        warn(|node| node.on_log(|_| {})).await;
        warn(|node| node.on_event(|_| {})).await;
        let _capture = Capture::start();
        warn(|node| node).await;
    });
}

#[test]
fn a_warning_is_printed_before_the_program_exits() {
    assert_prints(&["has deleted the file `init`"], warn(|node| node));
}

#[test]
fn standard_error_that_nobody_reads_blocks_no_node() {
    let program = async {
        let (locked, is_locked) = tokio::sync::oneshot::channel();
        thread::spawn(|| {
            let mut stderr = io::stderr().lock();
            locked.send(()).unwrap();
            stderr.write_all(&vec![b'.'; 4 << 20])
        });
        is_locked.await.unwrap();
        warn(|node| node).await;
    };
    if let Some(mut command) = child(program) {
        let command = command.stdout(Stdio::null()).stderr(Stdio::piped());
        assert!(command.spawn().unwrap().wait().unwrap().success());
    }
}
