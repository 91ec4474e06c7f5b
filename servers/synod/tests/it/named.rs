//! Nodes that start with the same settings every time, while their volumes come and go.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::{Protocol, ReadLevel, Server, ServerBuilder};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::support::{Counters, PATIENCE, Site, assert_says, free_address};

pub(crate) const PROTOCOLS: [Protocol; 3] = [Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab];

/// The events of all nodes of a test.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub(crate) fn of(&self, builder: ServerBuilder, node: impl ToString) -> ServerBuilder {
        let (log, node) = (self.clone(), node.to_string());
        builder.on_event(move |event| log.push(format!("{node}: {event}")))
    }

    pub(crate) fn push(&self, line: String) {
        self.0.lock().unwrap().push(line);
    }

    pub(crate) fn has(&self, parts: &[&str]) -> bool {
        let lines = self.0.lock().unwrap();
        lines
            .iter()
            .any(|line| parts.iter().all(|part| line.contains(part)))
    }

    /// Waits for a line with all of these parts.
    pub(crate) async fn says(&self, parts: &[&str]) {
        let began = std::time::Instant::now();
        while !self.has(parts) {
            assert!(
                began.elapsed() < PATIENCE,
                "no {parts:?} in {}",
                self.text()
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub(crate) fn text(&self) -> String {
        self.0.lock().unwrap().join("\n")
    }

    pub(crate) fn clear(&self) {
        self.0.lock().unwrap().clear();
    }
}

/// The pods `p0`, `p1` and so on.
pub(crate) struct Pods {
    root: TempDir,
    protocol: Protocol,
    pub(crate) addresses: Vec<[String; 2]>,
    pub(crate) listed: usize,
    pub(crate) replaces_lost: bool,
    pub(crate) log: Log,
    starting: BTreeMap<usize, JoinHandle<Server<Counters>>>,
    running: BTreeMap<usize, Server<Counters>>,
}

impl Pods {
    pub(crate) fn new(protocol: Protocol) -> Self {
        Self {
            root: TempDir::new().unwrap(),
            protocol,
            addresses: Vec::from_iter((0..5).map(|_| [free_address(), free_address()])),
            listed: 3,
            replaces_lost: true,
            log: Log::default(),
            starting: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// Returns three pods that have counted `a` once.
    pub(crate) async fn with_data(protocol: Protocol) -> Self {
        let mut pods = Self::new(protocol);
        (0..3).for_each(|k| pods.start(k));
        assert_eq!(pods.ready(0).await.client().submit("a".into()).await, Ok(1));
        for k in 0..3 {
            pods.ready(k).await;
        }
        pods
    }

    pub(crate) fn builder(&self, k: usize) -> ServerBuilder {
        let list = (0..self.listed).map(|k| format!("p{k}={},", self.addresses[k][0]));
        let builder = Server::named("orders", format!("p{k}"))
            .peers(String::from_iter(list))
            .clients(&self.addresses[k][1])
            .data(self.root.path().join(k.to_string()))
            .protocol(self.protocol)
            .replace_lost(self.replaces_lost);
        self.log.of(builder, format!("p{k}"))
    }

    pub(crate) fn start(&mut self, k: usize) {
        let start = self.builder(k).start(Counters::default());
        self.starting
            .insert(k, tokio::spawn(async { start.await.unwrap() }));
    }

    pub(crate) async fn started(&mut self, k: usize) -> &Server<Counters> {
        if let Some(start) = self.starting.remove(&k) {
            let started = tokio::time::timeout(PATIENCE, start).await;
            let started = started.unwrap_or_else(|_| panic!("{}", self.log.text()));
            self.running.insert(k, started.unwrap());
        }
        &self.running[&k]
    }

    pub(crate) async fn ready(&mut self, k: usize) -> &Server<Counters> {
        let ready = self.started(k).await.ready(PATIENCE).await;
        ready.unwrap_or_else(|error| panic!("{error}: {}", self.log.text()));
        &self.running[&k]
    }

    pub(crate) async fn stop(&mut self, k: usize) {
        self.started(k).await.shutdown().await.unwrap();
        self.running.remove(&k);
    }

    pub(crate) async fn empty(&mut self, k: usize) {
        self.stop(k).await;
        std::fs::remove_dir_all(self.root.path().join(k.to_string())).unwrap();
    }

    /// Waits until pod `k` votes, and the cluster has `count` members.
    pub(crate) async fn votes(&mut self, k: usize, count: usize) {
        let node = self.ready(k).await.node().clone();
        let votes = |now: &synod::core::Status| {
            now.voters.contains(&now.node)
                && (now.voters.len(), now.learners.len()) == (count, 0)
                && now.committed == now.last
        };
        let voted = node.wait_for_status(votes, PATIENCE).await;
        voted.unwrap_or_else(|error| panic!("{error}: {}", self.log.text()));
    }
}

/// Runs a test on all protocols at the same time.
pub(crate) async fn on_all<F: Future<Output = ()>>(test: impl Fn(Protocol) -> F) {
    futures::future::join_all(PROTOCOLS.map(test)).await;
}

#[tokio::test]
async fn pods_found_when_all_are_present_and_replace_lost_volumes() {
    on_all(|protocol| async move {
        let mut pods = Pods::new(protocol);
        pods.start(2);
        pods.start(1);
        pods.log
            .says(&[
                "p1: is empty, and founds a cluster when",
                "p0 at",
                "does not answer",
            ])
            .await;
        assert!(pods.starting.values().all(|start| !start.is_finished()));
        pods.start(0);
        for (count, k) in (1..).zip([1, 0]) {
            let client = pods.ready(k).await.client();
            let counted = client.submit("a".into()).await;
            assert_eq!(counted, Ok(count), "{}", pods.log.text());
            pods.ready(2).await;
            pods.ready(1 - k).await;
            let former = pods.ready(k).await.node().node();
            pods.empty(k).await;
            pods.start(k);
            pods.votes(k, 3).await;
            let new = pods.ready(k).await;
            assert_ne!(new.node().node(), former);
            assert_eq!(
                new.client().query_at("a", ReadLevel::Stale).await,
                Ok(count)
            );
            pods.log
                .says(&[
                    "p2: knows these members",
                    &format!("removed: p{k} (node {})", former.0),
                ])
                .await;
        }
    })
    .await;
}

#[tokio::test]
async fn two_empty_pods_wait_beside_the_third_and_found_when_it_is_empty_too() {
    let mut pods = Pods::with_data(Protocol::Raft).await;
    pods.empty(0).await;
    pods.empty(1).await;
    pods.start(0);
    pods.start(1);
    for pod in ["p0:", "p1:"] {
        pods.log
            .says(&[pod, "is empty, and a member has its name"])
            .await;
    }
    pods.log.clear();
    pods.stop(2).await;
    pods.log.says(&["p0:", "p2 at", "does not answer"]).await;
    assert!(pods.starting.values().all(|start| !start.is_finished()));
    std::fs::remove_dir_all(pods.root.path().join("2")).unwrap();
    pods.start(2);
    assert_eq!(pods.ready(0).await.client().submit("a".into()).await, Ok(1));
}

#[tokio::test]
async fn a_lost_log_makes_a_new_node_even_if_the_other_files_remain() {
    let mut pods = Pods::with_data(Protocol::Raft).await;
    let (former, data) = (
        pods.ready(1).await.node().node(),
        pods.root.path().join("1"),
    );
    pods.stop(1).await;
    for file in std::fs::read_dir(&data).unwrap().map(Result::unwrap) {
        if !["members", "cluster"].contains(&file.file_name().to_str().unwrap()) {
            std::fs::remove_file(file.path()).unwrap();
        }
    }
    pods.start(1);
    assert_ne!(pods.started(1).await.node().node(), former);
}

#[tokio::test]
async fn two_pods_that_have_moved_find_each_other_with_outdated_lists() {
    let mut pods = Pods::with_data(Protocol::Raft).await;
    pods.stop(1).await;
    pods.stop(2).await;
    pods.log.clear();
    for k in [1, 2] {
        let earlier = std::mem::replace(&mut pods.addresses[k][0], free_address());
        pods.start(k);
        pods.addresses[k][0] = earlier;
    }
    let id = pods.ready(2).await.node().node();
    pods.log
        .says(&["p1: link", &format!("to {id} at"), "is up"])
        .await;
    pods.stop(0).await;
    assert_eq!(pods.ready(1).await.client().submit("a".into()).await, Ok(2));
}

#[tokio::test]
async fn bad_names_and_the_directory_of_another_pod_are_refused() {
    let mut pods = Pods::with_data(Protocol::Raft).await;
    pods.stop(0).await;
    for (builder, text) in [
        (Server::named("orders", "7"), "name: \"7\" must have a name"),
        (
            Server::named("orders", "p0").peers("a:1"),
            "must be NAME=HOST:PORT",
        ),
        (
            Server::named("orders", "p0").peers("p0=a:1, P0=b:1"),
            "names node p0 twice",
        ),
        (
            Server::named("orders", "P0\n").peers("p1=a:1"),
            "lacks this node; add p0=HOST:PORT",
        ),
        (
            pods.builder(0).found(true),
            "a named node decides by itself",
        ),
        (
            Site::new(1).node(1).replace_lost(true),
            "needs nodes with names",
        ),
        (
            pods.builder(1).data(pods.root.path().join("0")),
            "it belongs to the node p0, not p1",
        ),
    ] {
        assert_says(builder.start(Counters::default()).await, text);
    }
}

#[tokio::test]
async fn a_numbered_cluster_takes_names_at_a_restart() {
    let (site, mut pods) = (Site::new(3), Pods::new(Protocol::Raft));
    for (k, address) in site.peers.values().enumerate() {
        pods.addresses[k][0].clone_from(address);
    }
    let servers = site.found(|builder| builder).await;
    assert_eq!(servers[0].client().submit("a".into()).await, Ok(1));
    for (k, server) in servers.iter().enumerate() {
        server.ready(PATIENCE).await.unwrap();
        server.shutdown().await.unwrap();
        std::fs::rename(
            site.data(k as u64 + 1),
            pods.root.path().join(k.to_string()),
        )
        .unwrap();
        pods.start(k);
        assert_eq!(pods.ready(k).await.node().node(), server.node().node());
    }
    pods.log.clear();
    pods.empty(0).await;
    pods.start(0);
    pods.votes(0, 3).await;
    assert_eq!(pods.ready(0).await.client().query("a").await, Ok(1));
}

#[tokio::test]
async fn two_emptied_numbered_nodes_found_nothing_beside_the_third() {
    on_all(|protocol| async move {
        let (site, log) = (Site::new(3), Log::default());
        let servers = site
            .found(|builder| log.of(builder.protocol(protocol), "old"))
            .await;
        let count = servers[0].client().submit("a".into()).await;
        assert_eq!(count, Ok(1), "{}", log.text());
        // Node 3 notices a lost disk only if it has met the node. A leader has met its followers.
        let admin = synod::ClientBuilder::new("orders", &site.servers).build_admin();
        let admin = admin.unwrap().with_timeout(PATIENCE);
        admin.transfer(3).await.unwrap();
        for server in &servers {
            server.ready(PATIENCE).await.unwrap();
        }
        let mut emptied = Vec::new();
        for (id, server) in (1..).zip(&servers[..2]) {
            server.shutdown().await.unwrap();
            std::fs::remove_dir_all(site.data(id)).unwrap();
        }
        for id in 1..=2 {
            let builder = log.of(site.node(id).protocol(protocol).found(true), id);
            emptied.push(builder.start(Counters::default()).await.unwrap());
        }
        log.says(&["old: n2 came back with storage", "instead of"])
            .await;
        log.says(&["1: n3 knows this node with storage"]).await;
        let client = emptied[0].client().with_timeout(Duration::from_secs(1));
        assert_says(
            client.query_at("a", ReadLevel::Stale).await,
            "no leader has confirmed that it has caught up",
        );
        assert!(!log.has(&["1: ", "to n2", "is up"]));
    })
    .await;
}

#[tokio::test]
async fn one_call_recovers_from_the_survivor_of_two_lost_volumes() {
    on_all(|protocol| async move {
        let mut pods = Pods::with_data(protocol).await;
        let admin = synod::ClientBuilder::new("orders", &pods.addresses[2][1])
            .build_admin()
            .unwrap();
        let survivor = admin.find("p2").await.unwrap();
        assert_says(admin.recover(survivor).await, "recovery");
        for k in 0..2 {
            pods.empty(k).await;
        }
        (0..2).for_each(|k| pods.start(k));
        let began = std::time::Instant::now();
        while let Err(error) = admin.recover(survivor).await {
            assert!(began.elapsed() < PATIENCE, "{error}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        pods.started(2).await.stopped().await.unwrap();
        pods.start(2);
        pods.votes(0, 3).await;
        assert_eq!(pods.ready(1).await.client().submit("a".into()).await, Ok(2));
        pods.stop(2).await;
        pods.start(2);
        assert_eq!(pods.ready(2).await.client().query("a").await, Ok(2));
    })
    .await;
}

#[tokio::test]
async fn an_emptied_pod_is_a_learner_and_not_ready_until_one_call_replaces_its_former_self() {
    let mut pods = Pods::new(Protocol::Raft);
    pods.replaces_lost = false;
    (0..3).for_each(|k| pods.start(k));
    for k in 0..3 {
        pods.ready(k).await;
    }
    pods.empty(1).await;
    pods.start(1);
    let client = pods.started(1).await.client().with_timeout(PATIENCE);
    assert_eq!(client.query_at("a", ReadLevel::Stale).await, Ok(0));
    let began = std::time::Instant::now();
    loop {
        let ready = pods.started(1).await.ready(Duration::from_secs(1)).await;
        let why = ready.unwrap_err().to_string();
        if why.contains("has not replaced") {
            break;
        }
        assert!(began.elapsed() < PATIENCE, "{why}");
    }
    let admin = synod::ClientBuilder::new("orders", &pods.addresses[0][1])
        .build_admin()
        .unwrap();
    admin.add_named("p1").await.unwrap();
    pods.votes(1, 3).await;
}

#[tokio::test]
async fn three_emptied_pods_found_nothing_while_a_pod_beyond_their_list_has_data() {
    let mut pods = Pods::with_data(Protocol::Raft).await;
    pods.listed = 4;
    pods.start(3);
    let admin = synod::ClientBuilder::new("orders", &pods.addresses[0][1])
        .build_admin()
        .unwrap();
    admin.add_named("p3").await.unwrap();
    pods.votes(3, 4).await;
    for k in 0..3 {
        pods.empty(k).await;
    }
    pods.listed = 3;
    pods.log.clear();
    (0..3).for_each(|k| pods.start(k));
    for pod in ["p0:", "p1:", "p2:"] {
        pods.log.says(&[pod, "a member has its name"]).await;
    }
    assert!(pods.starting.values().all(|start| !start.is_finished()));
}

#[tokio::test]
async fn a_node_forgets_the_members_to_which_a_wrong_list_has_led_it() {
    let (wrong, right, log) = (Site::new(1), Site::new(2), Log::default());
    let other = wrong.found(|builder| builder).await.remove(0);
    for _ in 0..20 {
        other.client().submit("a".into()).await.unwrap();
    }
    let node = |first: &Site| {
        let [one, two] =
            [(first, 1), (&right, 2)].map(|(site, id)| &site.peers[&synod::NodeId(id)]);
        log.of(
            right.node(2).join(true).peers(format!("1={one}, 2={two}")),
            2,
        )
    };
    let misled = node(&wrong).start(Counters::default()).await.unwrap();
    log.says(&["2: is not a member"]).await;
    misled.shutdown().await.unwrap();
    let first = right
        .node(1)
        .found(true)
        .peers(format!("1={}", right.peers[&synod::NodeId(1)]));
    let _first = first.start(Counters::default()).await.unwrap();
    let second = node(&right).start(Counters::default()).await.unwrap();
    let admin = synod::ClientBuilder::new("orders", &right.servers)
        .build_admin()
        .unwrap();
    admin
        .add_voter(2, &right.peers[&synod::NodeId(2)])
        .await
        .unwrap();
    second.ready(PATIENCE).await.unwrap();
}

#[tokio::test]
async fn a_learner_that_has_not_replaced_its_former_self_can_be_the_survivor() {
    let mut pods = Pods::new(Protocol::Raft);
    pods.replaces_lost = false;
    (0..3).for_each(|k| pods.start(k));
    assert_eq!(pods.ready(0).await.client().submit("a".into()).await, Ok(1));
    pods.ready(1).await;
    pods.ready(2).await;
    pods.empty(0).await;
    pods.start(0);
    let client = pods.started(0).await.client().with_timeout(PATIENCE);
    assert_eq!(client.query("a").await, Ok(1));
    for k in 1..3 {
        pods.empty(k).await;
    }
    (1..3).for_each(|k| pods.start(k));
    let admin = synod::ClientBuilder::new("orders", &pods.addresses[0][1])
        .build_admin()
        .unwrap();
    let (survivor, began) = (
        pods.started(0).await.node().node().0,
        std::time::Instant::now(),
    );
    while let Err(error) = admin.recover(survivor).await {
        assert!(began.elapsed() < PATIENCE, "{error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    pods.started(0).await.stopped().await.unwrap();
    pods.start(0);
    pods.votes(2, 3).await;
    assert_eq!(pods.ready(2).await.client().query("a").await, Ok(1));
}

#[tokio::test]
async fn a_witness_is_no_survivor() {
    let mut pods = Pods::new(Protocol::Raft);
    (0..2).for_each(|k| pods.start(k));
    let witness = pods
        .builder(2)
        .raft(|raft| raft.witness(true))
        .start(Counters::default());
    let witness = witness.await.unwrap();
    witness.ready(PATIENCE).await.unwrap();
    let admin = synod::ClientBuilder::new("orders", &pods.addresses[2][1])
        .build_admin()
        .unwrap();
    assert_says(
        admin.recover(witness.node().node().0).await,
        "a witness cannot",
    );
}
