//! `Server::admin`, on nodes that accept no clients.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use synod::test::MemoryCluster;
use synod::{FailureKind, Protocol, ReadLevel, Role, Server, ServerBuilder};
use synod_testkit::wait::eventually;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::support::{
    Counters, PATIENCE, Site, all_founded, as_voter, assert_members, assert_says, id, index_of,
    name, on_each_log, patient, serve, stop_all, wait_for, with_tls,
};

/// The networks and directories of three founders and further nodes.
struct Peers {
    cluster: MemoryCluster,
    root: TempDir,
    protocol: Protocol,
}

impl Peers {
    fn new(protocol: Protocol) -> Self {
        Self {
            cluster: MemoryCluster::new(3),
            root: TempDir::new().unwrap(),
            protocol,
        }
    }

    fn node(&self, k: u64) -> ServerBuilder {
        let peers = (1..=k.max(3)).map(|it| format!("{}={},", name(it), self.cluster.address(it)));
        Server::named("orders", name(k))
            .peers(String::from_iter(peers))
            .peer_network(self.cluster.network(k))
            .trusted_network(true)
            .data(self.root.path().join(name(k)))
            .protocol(self.protocol)
            .join(k > 3)
            .wait_for_init(false)
            .replace_lost(false)
    }

    async fn found(&self) -> Vec<Server<Counters>> {
        let servers = join_all((1..=3).map(|k| serve(self.node(k)))).await;
        all_founded(&servers).await;
        servers
    }
}

/// Returns the indexes of the leader and of a follower.
async fn leader_and_follower(servers: &[Server<Counters>]) -> (usize, usize) {
    let led = wait_for(servers[0].node(), |it| it.leader.is_some()).await;
    let leader = index_of(servers, led.leader.unwrap());
    (leader, (leader + 1) % 3)
}

fn ids(servers: &[Server<Counters>]) -> Vec<u64> {
    servers.iter().map(id).collect()
}

#[tokio::test(start_paused = true)]
async fn a_follower_adds_a_node_and_the_leader_removes_itself() {
    on_each_log(async |protocol| {
        let peers = Peers::new(protocol);
        let mut servers = peers.found().await;
        let (_, follower) = leader_and_follower(&servers).await;
        let admin = servers[follower].admin();
        assert_says(admin.init().await, "the cluster exists already");
        servers.push(as_voter(&admin, 4, serve(peers.node(4))).await);
        assert_members(&servers[3].admin(), &ids(&servers), &[]).await;

        let leader = admin.leader().await.unwrap().node;
        let removed = servers.remove(index_of(&servers, leader));
        for _ in 0..2 {
            removed.admin().remove(leader.0).await.unwrap();
        }
        assert_members(&servers[0].admin(), &ids(&servers), &[]).await;
        wait_for(removed.node(), |it| it.role == Role::Removed).await;
        let own = removed.admin().status(leader.0).await.unwrap();
        assert_eq!(own.role, "removed");

        let refused = removed.admin().demote(id(&servers[0])).await;
        assert_says(refused, "is not a member; repeat the call on a member");
        removed.shutdown().await.unwrap();
        assert_says(removed.admin().members().await, "shut down");
        assert_eq!(patient(&servers[0]).submit("a".into()).await, Ok(1));
        stop_all(&servers).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_demotes_itself_succeeds_and_is_a_learner() {
    on_each_log(async |protocol| {
        let peers = Peers::new(protocol);
        let servers = peers.found().await;
        let (leader, follower) = leader_and_follower(&servers).await;
        let node = servers[leader].node();
        node.demote(node.node(), PATIENCE).await.unwrap();
        let status = servers[follower].admin().leader().await.unwrap();
        assert_eq!(status.learners, [node.node()]);
        wait_for(node, |it| it.role == Role::Learner).await;
        stop_all(&servers).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_is_replaced() {
    on_each_log(async |protocol| {
        let peers = Peers::new(protocol);
        let mut servers = peers.found().await;
        patient(&servers[0]).submit("a".into()).await.unwrap();
        servers[2].shutdown().await.unwrap();
        std::fs::remove_dir_all(peers.root.path().join(name(3))).unwrap();

        let admin = servers[0].admin();
        servers[2] = as_voter(&admin, 3, serve(peers.node(3))).await;
        assert_members(&admin, &ids(&servers), &[]).await;
        assert_eq!(patient(&servers[2]).query("a").await, Ok(1));
        admin.verify().await.unwrap();
        admin.snapshot().await.unwrap();
        stop_all(&servers).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_several_chunks_is_restored() {
    on_each_log(async |protocol| {
        let peers = Peers::new(protocol);
        let servers = peers.found().await;
        let long = "x".repeat(900_000);
        patient(&servers[0]).submit(long.clone()).await.unwrap();
        // For a stale backup all ask the same node, so two of the three cross the network.
        sleep(Duration::from_secs(1)).await;
        let files = [1, 2, 3].map(|k| peers.root.path().join(format!("{k}.backup")));
        for (server, file) in servers.iter().zip(&files) {
            let admin = server.admin();
            admin.backup(file).await.unwrap();
            std::fs::remove_file(file).unwrap();
            admin.backup_at(file, ReadLevel::Stale).await.unwrap();
        }
        stop_all(&servers).await;

        for file in &files[..2] {
            let new = Peers::new(protocol);
            let alone = || new.node(1).peers("node-1=node-1:1");
            alone().restore(file).await.unwrap();
            let server = serve(alone()).await;
            assert_eq!(patient(&server).query(&long).await, Ok(1));
            server.shutdown().await.unwrap();
        }
    })
    .await;
}

/// The events of some nodes.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<Vec<String>>>);

impl Events {
    fn of(&self, node: ServerBuilder) -> ServerBuilder {
        let events = self.clone();
        node.on_event(move |event| events.0.lock().unwrap().push(event.to_string()))
    }

    /// Waits for an event with these words, and returns it.
    async fn with(&self, words: &str) -> String {
        let find = || {
            let events = self.0.lock().unwrap();
            events.iter().find(|it| it.contains(words)).cloned()
        };
        eventually(async || find().is_some()).await;
        find().unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn advice_for_synod_ctl_names_the_way_without_a_port() {
    let (peers, events) = (Peers::new(Protocol::Raft), Events::default());
    let servers = peers.found().await;
    let _joiner = tokio::spawn(serve(events.of(peers.node(4))));
    let advice = events.with("members add").await;
    assert!(advice.contains("`Server::admin`"), "{advice}");
    stop_all(&servers).await;

    let new = Peers::new(Protocol::Raft);
    let alone = new.node(1).peers("node-1=node-1:1").wait_for_init(true);
    let _founder = tokio::spawn(serve(events.of(alone)));
    let advice = events.with("has no port for clients").await;
    assert!(advice.contains("create the empty file"), "{advice}");
}

#[tokio::test(start_paused = true)]
async fn a_refused_recovery_says_that_a_voter_does_not_answer() {
    let peers = Peers::new(Protocol::Raft);
    let servers = peers.found().await;
    stop_all(&servers[1..]).await;
    sleep(Duration::from_secs(30)).await;
    assert_says(servers[0].recover().await, "does not answer: start it");
    stop_all(&servers[..1]).await;
}

#[tokio::test(start_paused = true)]
async fn a_recovery_reports_its_risks_in_one_line() {
    let (peers, events) = (Peers::new(Protocol::Raft), Events::default());
    let servers = peers.found().await;
    stop_all(&servers[1..]).await;
    let _emptied = [2, 3].map(|k| {
        std::fs::remove_dir_all(peers.root.path().join(name(k))).unwrap();
        tokio::spawn(serve(peers.node(k)))
    });
    eventually(async || servers[0].recover().await.is_ok()).await;
    stop_all(&servers[..1]).await;

    let _survivor = tokio::spawn(serve(events.of(peers.node(1))));
    let report = events.with("from its own log").await;
    assert!(report.contains("a recovery: acknowledged"), "{report}");
    assert!(
        !report.contains("; -") && !report.contains('\n'),
        "{report}"
    );
}

#[tokio::test]
async fn with_a_list_of_rights_members_have_those_of_the_name_nodes() {
    for (rights, may) in [
        (None, true),
        (Some("ops=read+admin"), false),
        (Some("nodes=read+admin"), true),
    ] {
        let site = Site::new(2);
        let [files] = site.certificates(["nodes"]);
        let configure = |node| match rights {
            Some(rights) => with_tls(node, &files).rights(rights),
            None => with_tls(node, &files),
        };
        let servers = site.found(configure).await;
        all_founded(&servers).await;
        for (server, file) in servers.iter().zip(["a", "b"]) {
            server.ready(PATIENCE).await.unwrap();
            let admin = server.admin();
            let saved = admin.backup(site.root.path().join(file)).await;
            for outcome in [saved.map(drop), admin.promote(id(server)).await] {
                if may {
                    outcome.unwrap();
                } else {
                    let kind = outcome.as_ref().unwrap_err().kind();
                    assert_eq!(kind, FailureKind::PermissionDenied);
                    assert_says(outcome, "add nodes=read+admin");
                }
            }
        }
        stop_all(&servers).await;
    }
}
