//! Databases that have rows and no records.

use std::time::Duration;

use futures::future::join_all;
use synod::FailureKind::{self, ExistingData, LostData};
use synod::test::MemoryCluster;
use synod::{Admin, AdminError, Divergence, Protocol, Server, ServerBuilder};
use synod_testkit::wait::eventually;

use super::{add, rows, single, start, submit};
use crate::fake::{Disk, Fake};
use crate::support::{
    Counters, PATIENCE, PROTOCOLS, all_ready, as_learner, as_voter, assert_says, soon,
};

fn filled(rows: &str) -> Disk {
    let disk = Disk::default();
    disk.lock().committed.rows = Vec::from_iter(rows.split_whitespace().map(String::from));
    disk
}

fn declared(rows: &str, has_data: bool) -> Disk {
    let disk = filled(rows);
    disk.lock().has_data = Some(has_data);
    disk
}

/// Returns the contents of the files in which a data directory keeps an origin.
fn copies_in(directory: &std::path::Path) -> Vec<String> {
    let files = directory.read_dir().unwrap().map(Result::unwrap);
    let files = files.filter(|it| it.file_name().to_string_lossy().starts_with("origin-"));
    Vec::from_iter(files.map(|it| std::fs::read_to_string(it.path()).unwrap()))
}

async fn end_of(server: &Server<Fake>) -> FailureKind {
    FailureKind::from(&soon(server.stopped()).await.unwrap_err())
}

/// Has the replicas compared until a majority outvotes a node, and returns the reason why it stops.
/// A comparison leaves out a node that catches up, or that hashes its state for another one.
async fn end_of_minority(admin: &Admin, server: &Server<Fake>) -> FailureKind {
    let is_outvoted = async || match admin.verify().await {
        Err(AdminError::Diverged(found)) => found.minority() == [server.node().node()],
        _ => false,
    };
    tokio::select! {
        () = eventually(is_outvoted) => {}
        _ = server.stopped() => {}
    }
    end_of(server).await
}

/// Returns the reason why a node stops, which must leave its database unchanged.
async fn refusal(disk: Disk, start: impl AsyncFnOnce(&Disk) -> Server<Fake>) -> FailureKind {
    let before = disk.lock().committed.clone();
    let kind = end_of(&start(&disk).await).await;
    assert_eq!(disk.lock().committed, before);
    kind
}

fn repairing(node: ServerBuilder) -> ServerBuilder {
    node.on_divergence(Divergence::Repair)
}

async fn learner(
    cluster: &MemoryCluster,
    k: u64,
    node: ServerBuilder,
    disk: &Disk,
) -> Server<Fake> {
    let admin = cluster.client().build_admin().unwrap();
    as_learner(&admin, k, start(node, disk)).await
}

async fn compacted(server: &Server<Fake>) {
    eventually(async || server.node().status().await.unwrap().compacted.0 > 0).await;
}

/// Starts three founders. The first two have `content`, and one of them leads.
/// They take no snapshot, so the last one gets the log.
async fn beside_majority(
    cluster: &MemoryCluster,
    content: &str,
    last: ServerBuilder,
    disk: &Disk,
) -> [Server<Fake>; 3] {
    let disks = [filled(content), filled(content)];
    disks.iter().for_each(|it| it.lock().failing = "export");
    let last = last.raft(|it| it.election_timeout(PATIENCE..=2 * PATIENCE));
    let servers = tokio::join!(
        start(cluster.node(1), &disks[0]),
        start(cluster.node(2), &disks[1]),
        start(last, disk),
    );
    submit(&servers.0, add("a")).await;
    servers.into()
}

#[tokio::test(start_paused = true)]
async fn a_founder_with_other_data_stops_and_keeps_it() {
    for (others, own) in [("", filled("x")), ("x y", declared("z", true))] {
        let (cluster, before) = (MemoryCluster::new(3), own.lock().committed.clone());
        let last = || repairing(cluster.node(3));
        let servers = beside_majority(&cluster, others, last(), &own).await;
        assert_eq!(end_of(&servers[2]).await, ExistingData);
        assert_eq!(own.lock().committed, before);
        let again = refusal(own, async |disk| start(last(), disk).await);
        assert_eq!(again.await, ExistingData);

        let cured = start(cluster.node(3), &filled(others)).await;
        assert_eq!(rows(&cured).await, rows(&servers[0]).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_without_an_origin_is_not_applied_to_existing_data() {
    // Like release 0.1.1, a state in memory names no origin.
    let cluster = MemoryCluster::new(1);
    let founder = cluster.node(1).start(Counters::default()).await.unwrap();
    founder.client().submit("a".to_owned()).await.unwrap();

    let join = async |disk: &Disk| learner(&cluster, 2, repairing(cluster.node(2)), disk).await;
    assert_eq!(refusal(declared("x", true), join).await, ExistingData);
}

#[tokio::test(start_paused = true)]
async fn a_founder_with_more_than_the_schema_runs_and_refuses_a_repair() {
    let (cluster, disk) = (MemoryCluster::new(3), filled("schema x"));
    let [_first, _second, server] =
        beside_majority(&cluster, "schema", cluster.node(3), &disk).await;
    assert_eq!(rows(&server).await, "schema x v1 a");
    server.shutdown().await.unwrap();

    let server = start(cluster.node(3).on_divergence(Divergence::Repair), &disk).await;
    let admin = cluster.client().build_admin().unwrap();
    assert_eq!(end_of_minority(&admin, &server).await, ExistingData);
    assert_eq!(disk.lock().committed.rows[1], "x");
}

#[tokio::test(start_paused = true)]
async fn a_majority_with_only_the_schema_does_not_repair_the_origin_away() {
    // A schema may be as large as the import, or larger.
    join_all(["schema", "schema _", "schema __"].map(origin_outlasts)).await;
}

async fn origin_outlasts(schema: &str) {
    let cluster = MemoryCluster::new(1);
    let admin = cluster.client().build_admin().unwrap();
    let node = |id| cluster.node(id).verify_every(None);
    let disk = filled("schema x");
    // Without a snapshot the others get the log, as founders do.
    disk.lock().failing = "export";
    let first = start(node(1).on_divergence(Divergence::Repair), &disk).await;
    submit(&first, add("a")).await;

    let mut others = Vec::new();
    for id in [2, 3] {
        others.push(as_voter(&admin, id, start(node(id), &filled(schema))).await);
    }
    all_ready(&others).await;
    disk.lock().failing = "";

    assert_eq!(end_of_minority(&admin, &first).await, ExistingData);
    assert_eq!(disk.lock().committed.rows[1], "x");
}

#[tokio::test(start_paused = true)]
async fn a_schema_is_repaired_before_its_first_comparison_and_keeps_its_copy() {
    let cluster = MemoryCluster::new(3);
    let (root, log) = (tempfile::tempdir().unwrap(), crate::pods::Log::default());
    let node = |id| {
        cluster
            .node(id)
            .verify_every(None)
            .on_divergence(Divergence::Repair)
    };
    let nodes = [node(1), node(2), log.of(node(3).data(root.path()), "event")];
    let disks = [(); 3].map(|()| filled("schema"));
    // The last node may start late. A snapshot would then replace its schema before the repair.
    for disk in &disks[..2] {
        disk.lock().failing = "export";
    }
    let servers = join_all(
        nodes
            .into_iter()
            .zip(&disks)
            .map(|(node, it)| start(node, it)),
    )
    .await;
    submit(&servers[0], add("a")).await;
    eventually(async || disks[2].lock().committed.rows == ["schema", "v1", "a"]).await;

    disks.iter().for_each(|it| it.lock().failing = "");
    disks[2].lock().committed.rows.push("damage".into());
    let admin = cluster.client().build_admin().unwrap();
    eventually(async || {
        _ = admin.verify().await;
        disks[2].lock().committed.rows == ["schema", "v1", "a"]
    })
    .await;
    eventually(async || log.has(&["is repaired before", "origin-"])).await;
    assert_eq!(copies_in(root.path()), ["schema"]);
}

#[tokio::test(start_paused = true)]
async fn an_empty_node_that_cannot_wait_for_a_donor_stops() {
    let cluster = MemoryCluster::new(3);
    let node = cluster
        .node(3)
        .node(|it| it.apply_on(synod::node::ApplyOn::Driver));
    let servers = beside_majority(&cluster, "x", node, &Disk::default()).await;
    assert_eq!(end_of(&servers[2]).await, LostData);
}

#[tokio::test(start_paused = true)]
async fn the_only_filled_founder_gives_its_data_to_the_others() {
    for protocol in PROTOCOLS {
        let (disks, servers) = with_filled_founder(protocol, 2).await;
        submit(&servers[2], add("a")).await;
        for disk in &disks {
            eventually(async || disk.lock().committed.rows == ["x", "v1", "a"]).await;
        }
        assert_eq!(rows(&servers[0]).await, "x v1 a");

        // An empty founder proposes its origin first.
        let (disks, servers) = with_filled_founder(protocol, 0).await;
        assert_eq!(end_of(&servers[0]).await, ExistingData);
        assert_eq!(disks[0].lock().committed, filled("x").lock().committed);
    }
}

/// Founds a cluster that its last node leads.
async fn with_filled_founder(protocol: Protocol, at: usize) -> ([Disk; 3], Vec<Server<Fake>>) {
    let cluster = MemoryCluster::new(3);
    let node = |id| {
        let delay = Duration::from_secs(if id == 3 { 1 } else { 5 });
        (cluster.node(id).protocol(protocol))
            .raft(move |it| it.election_timeout(delay..=2 * delay))
            // A priority counts only once its node has links, which takes less than such a round.
            .paxos(move |it| it.priority((id == 3).into()).election_round(Duration::from_secs(1)))
    };
    let mut disks = <[Disk; 3]>::default();
    disks[at] = declared("x", true);
    let servers = join_all((1..).zip(&disks).map(|(id, it)| start(node(id), it))).await;
    let leader = || servers.iter().find_map(|it| it.node().leader());
    eventually(async || leader().is_some()).await;
    // ZAB has no priorities. It elects the highest of the random ids that have started in time.
    if protocol == Protocol::Zab && leader() != Some(servers[2].node().node()) {
        join_all(servers.iter().map(Server::shutdown)).await;
        return Box::pin(with_filled_founder(protocol, at)).await;
    }
    (disks, servers)
}

/// Texts with the words of errors that have a kind.
const LOOKALIKES: [&str; 7] = [
    "the disk is full: commands are refused until an operator makes room, and reads go on",
    r#"\"; upgrade or remove it"#,
    r#"the client "a" lacks the right "b""#,
    "Ann lacks the right",
    "it is not a member: it was removed, or is not added yet",
    "no space left while writing a file that is in use by another process",
    "\x006\0the mark of a full disk",
];

#[tokio::test(start_paused = true)]
async fn a_text_of_the_application_has_no_kind() {
    let (cluster, server, _) = single().await;
    let remote = cluster.client().connect::<Fake>().await.unwrap();
    for client in [server.client().clone(), remote] {
        let submit = |text| client.submit(add(&format!("refuse {text}")));
        let together = join_all(LOOKALIKES.map(submit)).await;
        for (text, joined) in LOOKALIKES.into_iter().zip(together) {
            for error in [submit(text).await, joined].map(Result::unwrap_err) {
                assert_eq!(error.kind(), FailureKind::Other, "{text}");
                assert_eq!(error.to_string(), format!("refused: {text}"));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_of_the_database_has_no_kind() {
    for text in LOOKALIKES {
        let (cluster, server, disk) = single().await;
        disk.lock().failure = text;
        disk.lock().failing = "commit";
        server.client().submit(add("b")).await.unwrap_err();
        let end = soon(server.stopped()).await.unwrap_err();
        assert_eq!(FailureKind::from(&end), FailureKind::Other, "{end}");
        assert!(end.to_string().ends_with(text), "{end}");
        let stopped = server.client().query(&()).await.unwrap_err();
        assert_eq!(stopped.kind(), FailureKind::Other, "{stopped}");

        disk.lock().failing = "records";
        let start = cluster
            .node(1)
            .start_durable(disk.open())
            .await
            .unwrap_err();
        assert_eq!(start.kind(), FailureKind::Other, "{start}");
        assert!(start.to_string().ends_with(text), "{start}");
    }
}

#[tokio::test(start_paused = true)]
async fn copies_on_all_founders_are_imported_and_reach_empty_databases() {
    let import = async |protocol| {
        let cluster = MemoryCluster::new(3);
        let node = |id| cluster.node(id).protocol(protocol);
        let disks = [(); 3].map(|()| filled("x y"));
        let servers = join_all((1..).zip(&disks).map(|(id, it)| start(node(id), it))).await;
        submit(&servers[0], add("a")).await;
        join_all(servers.iter().map(compacted)).await;

        let later = learner(&cluster, 4, node(4), &Disk::default()).await;
        assert_eq!(rows(&later).await, "x y v1 a", "{protocol}");
        servers[0].shutdown().await.unwrap();
        let emptied = start(node(1), &Disk::default()).await;
        assert_eq!(rows(&emptied).await, "x y v1 a", "{protocol}");
    };
    join_all(PROTOCOLS.map(import)).await;
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_import_continues_and_its_snapshot_erases_no_data() {
    let cluster = MemoryCluster::new(1);
    let disk = filled("x y");
    disk.lock().failing = "export";
    let server = start(cluster.node(1), &disk).await;
    submit(&server, add("a")).await;
    server.shutdown().await.unwrap();

    disk.lock().failing = "";
    let server = start(cluster.node(1), &disk).await;
    compacted(&server).await;

    let join = async |disk: &Disk| learner(&cluster, 2, repairing(cluster.node(2)), disk).await;
    assert_eq!(refusal(declared("z", true), join).await, ExistingData);

    let large = "z".repeat(2 << 20);
    for (id, disk, copies) in [
        (3, declared("schema", false), vec![]),
        (4, filled("z"), vec!["z"]),
        (5, filled(&large), vec![&large]),
    ] {
        let root = tempfile::tempdir().unwrap();
        let log = crate::pods::Log::default();
        let node = cluster.node(id).data(root.path());
        let later = learner(&cluster, id, log.of(node, "event"), &disk).await;
        assert_eq!(rows(&later).await, "x y v1 a");

        eventually(async || log.has(&["has a copy"]) != copies.is_empty()).await;
        assert!(copies_in(root.path()) == copies);
    }
}

#[tokio::test(start_paused = true)]
async fn data_that_no_snapshot_can_hold_is_not_imported() {
    let disk = declared("x", true);
    disk.lock().failing = "export";
    let started = MemoryCluster::new(1).node(1).start_durable(disk.open());
    assert_says(started.await, "cannot be imported: export fails");
}

#[tokio::test(start_paused = true)]
async fn a_backup_replaces_no_existing_data() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("backup");
    let (cluster, _server, _) = single().await;
    let admin = cluster.client().build_admin().unwrap();
    admin.backup(&file).await.unwrap();

    let node = || MemoryCluster::new(1).node(1).data(root.path().join("new"));
    node().restore(file).await.unwrap();
    let restored = async |disk: &Disk| start(repairing(node()), disk).await;
    assert_eq!(refusal(filled("x"), restored).await, ExistingData);
}
