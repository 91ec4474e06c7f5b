//! Changes of the members, backups and restores.

use std::time::Duration;

use synod::node::backup::BackupError;
use synod::{
    Admin, AdminError, ClientBuilder, NodeId, Protocol, ReadLevel, RestoreOptions, Server,
    StartError,
};

use crate::balancer::Balancer;
use crate::support::{Counters, PATIENCE, Site, assert_says};

pub(crate) const PROTOCOLS: [Protocol; 4] = [
    Protocol::Raft,
    Protocol::MultiPaxos,
    Protocol::FastPaxos,
    Protocol::Zab,
];

pub(crate) fn admin(site: &Site) -> Admin {
    ClientBuilder::new("orders", &site.servers)
        .build_admin()
        .unwrap()
}

pub(crate) fn address(site: &Site, id: u64) -> &str {
    &site.peers[&NodeId(id)]
}

/// Starts a node whose peers lack all higher ids. Node 1 founds the cluster alone.
pub(crate) async fn start(site: &Site, protocol: Protocol, id: u64) -> Server<Counters> {
    let peers = String::from_iter((1..=id).map(|peer| format!("{peer}={},", address(site, peer))));
    let builder = site
        .node(id)
        .peers(peers)
        .protocol(protocol)
        .found(id == 1)
        .join(id > 1);
    builder.start(Counters::default()).await.unwrap()
}

pub(crate) async fn assert_members(admin: &Admin, voters: &[u64], learners: &[u64]) {
    let status = admin.leader().await.unwrap();
    let ids = |nodes: Vec<NodeId>| Vec::from_iter(nodes.iter().map(|node| node.0));
    assert_eq!(
        [status.voters, status.learners].map(ids),
        [voters, learners]
    );
}

async fn count(site: &Site) -> u64 {
    site.client::<Counters>()
        .await
        .submit("n".into())
        .await
        .unwrap()
}

#[tokio::test]
async fn members_change_idempotently_and_restart_with_outdated_peers() {
    futures::future::join_all(PROTOCOLS.map(|protocol| Box::pin(change_members(protocol)))).await;
}

async fn change_members(protocol: Protocol) {
    let (site, name) = (Site::new(4), protocol.as_str());
    let (admin, mut servers) = (admin(&site), Vec::new());
    for id in 1..=4 {
        servers.push(start(&site, protocol, id).await);
    }
    assert_eq!(count(&site).await, 1);
    for id in [2, 2, 3] {
        assert!(
            admin
                .add_voter(id, address(&site, id))
                .await
                .expect(name)
                .is_empty()
        );
    }
    admin.transfer(2).await.expect(name);
    for _ in 0..2 {
        admin.replace(2, 4, address(&site, 4)).await.expect(name);
        assert_members(&admin, &[1, 3, 4], &[]).await;
    }
    for server in servers {
        server.shutdown().await.unwrap();
    }
    // Node 1 has only itself as a peer, and needs node 4 for a majority.
    let _servers = futures::join!(start(&site, protocol, 1), start(&site, protocol, 4));
    assert_eq!(count(&site).await, 2);
    for _ in 0..2 {
        admin.remove(3).await.expect(name);
        admin.demote(4).await.expect(name);
        assert_members(&admin, &[1], &[4]).await;
    }
    let stored = std::fs::read_to_string(site.data(1).join("addresses")).unwrap();
    assert_eq!(
        stored,
        format!("synod addresses 1\n4={}\n", address(&site, 4))
    );
    assert_eq!(admin.details(4).await.unwrap().protocol, name);
    assert!(matches!(
        admin.remove_learner(1).await,
        Err(AdminError::Refused { .. })
    ));
}

#[tokio::test]
async fn mistakes_are_explained_and_keep_the_voters() {
    let site = Site::new(2);
    let (server, admin) = (start(&site, Protocol::Raft, 1).await, admin(&site));
    let absent = address(&site, 2);
    assert_says(admin.add_voter(2, "no port").await, "must end with a port");
    assert_says(admin.add_learner(1, absent).await, "already, and votes");
    assert_says(admin.replace(9, 2, absent).await, "the voters are 1");
    assert_says(admin.replace(9, 1, absent).await, "node 9 is not a voter");
    let taken = address(&site, 1);
    assert_says(admin.add_learner(2, taken).await, "of node 1, which runs");
    assert_says(admin.replace(1, 2, taken).await, "of node 1, which runs");
    assert_says(admin.find("orders-9").await, "no node has the name");
    assert_says(admin.demote(9).await, "not a member");
    assert_says(admin.remove(1).await, "the only voter");
    assert_says(admin.status(9).await, "not among the servers");
    assert_members(&admin, &[1], &[]).await;
    admin.add_learner(2, absent).await.unwrap();
    let hasty = admin.with_timeout(Duration::from_secs(1));
    assert_says(hasty.add_voter(2, absent).await, "timed out");
    assert_members(&admin, &[1], &[2]).await;

    let swapped = ClientBuilder::any_cluster(format!("2={}", site.servers[&NodeId(1)]));
    assert_says(swapped.build_admin().unwrap().status(2).await, "is node 1");
    server.shutdown().await.unwrap();
    std::fs::write(site.data(1).join("addresses"), "damaged").unwrap();
    assert_says(
        site.node(1).join(true).start(Counters::default()).await,
        "delete it",
    );
}

#[tokio::test]
async fn a_member_that_was_down_is_named_and_can_be_told_later() {
    let site = Site::new(3);
    let (_first, admin) = (start(&site, Protocol::Raft, 1).await, admin(&site));
    admin.add_learner(2, address(&site, 2)).await.unwrap();
    let uninformed = admin.add_learner(3, address(&site, 3)).await.unwrap();
    assert_eq!(Vec::from_iter(uninformed.into_keys()), [NodeId(2)]);
    let _second = start(&site, Protocol::Raft, 2).await;
    let third = start(&site, Protocol::Raft, 3).await;
    assert!(
        admin
            .set_address(3, address(&site, 3))
            .await
            .unwrap()
            .is_empty()
    );
    admin.replace(1, 2, address(&site, 2)).await.unwrap();
    assert_eq!(
        third
            .client()
            .with_timeout(PATIENCE)
            .submit("n".into())
            .await,
        Ok(1)
    );
}

#[tokio::test]
async fn a_backup_of_several_chunks_is_restored_on_every_protocol() {
    let old = Site::new(1);
    let servers = old.found(|builder| builder).await;
    let (long, file) = ("x".repeat(600_000), old.root.path().join("backup"));
    servers[0]
        .client()
        .with_timeout(PATIENCE)
        .submit(long.clone())
        .await
        .unwrap();
    admin(&old).backup(&file).await.unwrap();
    assert!(matches!(
        admin(&old).backup(&file).await,
        Err(AdminError::Backup(BackupError::Exists(_)))
    ));
    let restore_on = async |protocol| {
        let (site, mut servers) = (Site::new(2), Vec::new());
        for id in [1, 2] {
            let node = || site.node(id).protocol(protocol);
            let restore = || node().restore(&file, RestoreOptions::new("second"));
            restore().await.unwrap();
            assert!(matches!(
                restore().await,
                Err(StartError::Restore(BackupError::NotEmpty { .. }))
            ));
            servers.push(node().start(Counters::default()).await.unwrap());
        }
        assert_eq!(
            site.client::<Counters>().await.submit(long.clone()).await,
            Ok(2)
        );
    };
    futures::future::join_all(PROTOCOLS.map(restore_on)).await;
}

#[tokio::test]
async fn hints_name_added_members_and_omit_removed_ones() {
    let site = Site::new(3);
    let (first, admin) = (start(&site, Protocol::Raft, 1).await, admin(&site));
    let second = start(&site, Protocol::Raft, 2).await;
    admin.add_learner(3, address(&site, 3)).await.unwrap();
    admin.add_voter(2, address(&site, 2)).await.unwrap();
    admin.remove(3).await.unwrap();
    second.shutdown().await.unwrap();
    let client = first.client().with_timeout(Duration::from_millis(100));
    let hint = async || client.query("n").await.unwrap_err().to_string();
    let is_named = async { while !hint().await.contains("node 2 at") {} };
    tokio::time::timeout(PATIENCE, is_named).await.unwrap();
    assert!(!hint().await.contains("node 3 at"));
}

#[tokio::test]
async fn a_change_outlasts_a_leader_that_fails_at_its_start() {
    let site = Site::new(2);
    let _server = start(&site, Protocol::Raft, 1).await;
    // The proxy closes the connection at the address of the new node.
    let proxy = Balancer::lacking(&[2], &[&site.servers[&NodeId(1)]]).await;
    let (waits, mut reasons) = futures::channel::mpsc::unbounded();
    let admin = ClientBuilder::new("orders", format!("1={}", proxy.address));
    let admin = admin.build_admin().unwrap();
    let admin = admin.on_wait(move |why| drop(waits.unbounded_send(why.to_owned())));
    tokio::select! {
        outcome = admin.replace(1, 2, address(&site, 2)) => panic!("{outcome:?}"),
        why = futures::StreamExt::next(&mut reasons) => assert!(why.unwrap().contains(&proxy.address)),
    }
}

#[tokio::test]
async fn a_stale_backup_is_not_taken_from_a_removed_node() {
    let site = Site::new(3);
    let often = |builder: synod::ServerBuilder| builder.node(|it| it.snapshot_every_entries(20));
    let (servers, admin) = (site.found(often).await, admin(&site));
    let client = site.client::<Counters>().await;
    for _ in 0..30 {
        client.submit("n".into()).await.unwrap();
    }
    admin.transfer(1).await.unwrap();
    admin.remove(3).await.unwrap();
    for server in &servers[..2] {
        server.shutdown().await.unwrap();
    }
    // Without a majority, node 1 applies only its snapshot.
    let _first = site.node(1).start(Counters::default()).await.unwrap();
    let applied = async |id| admin.status(id).await.unwrap().applied;
    assert!(applied(1).await < applied(3).await);
    let file = site.root.path().join("backup");
    let info = admin.backup_at(file, ReadLevel::Stale).await.unwrap();
    assert_eq!(info.node, NodeId(1));
}
