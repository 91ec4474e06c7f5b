//! Nodes that have not applied the log, are no longer members, or have other lists than the cluster.

use std::time::Duration;

use futures::channel::oneshot::{Receiver, Sender, channel};
use futures::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use synod::{Admin, NodeId, Protocol, ReadLevel, Server, ServerBuilder};

use crate::pods::Log;
use crate::support::{
    PATIENCE, Site, all_ready, assert_says, fails_with, on_all, patient, replicated, stop_all,
    wait_for,
};

const SHORT: Duration = Duration::from_millis(200);

/// A counter whose second command waits until the sender of its gate is dropped.
#[derive(Default, Serialize, Deserialize)]
struct Gated {
    count: u64,
    #[serde(skip)]
    gate: Option<Receiver<()>>,
}

replicated!(Gated, () => u64, () => u64,
    fn apply(&mut self, (): ()) -> u64 {
        if let Some(gate) = self.gate.take_if(|_| self.count == 1) {
            synod::test::block_on(gate).ok();
        }
        self.count += 1;
        self.count
    }

    fn query(&self, (): &()) -> u64 {
        self.count
    }
);

struct Cluster {
    site: Site,
    protocol: Protocol,
    log: Log,
}

impl Cluster {
    /// Returns a site with addresses for five nodes.
    fn new(protocol: Protocol) -> Self {
        Self {
            site: Site::new(5),
            protocol,
            log: Log::default(),
        }
    }

    /// Founds a cluster of the nodes 1 to 3.
    async fn found(protocol: Protocol) -> (Self, Vec<Server<Gated>>) {
        let cluster = Self::new(protocol);
        let servers = join_all((1..=3).map(|id| cluster.founder(id, &[1, 2, 3]))).await;
        assert_eq!(count(&servers[0]).await, 1);
        all_ready(&servers).await;
        (cluster, servers)
    }

    fn node(&self, id: u64, list: &[u64]) -> ServerBuilder {
        let list = list
            .iter()
            .map(|id| format!("{id}={},", self.site.address(*id)));
        let builder = self.site.node(id).peers(String::from_iter(list));
        self.log.of(builder.protocol(self.protocol), id)
    }

    async fn founder(&self, id: u64, list: &[u64]) -> Server<Gated> {
        let builder = self.node(id, list).found(true);
        builder.start(Gated::default()).await.unwrap()
    }

    fn admin(&self) -> Admin {
        self.site.admin().with_timeout(PATIENCE)
    }

    async fn add(&self, id: u64) {
        let added = self.admin().add_voter(id, self.site.address(id)).await;
        let log = self.log.text();
        assert!(added.is_ok(), "{}: {added:?}\n{log}", self.protocol);
    }

    #[track_caller]
    fn assert_fourth_has_waited(&self) {
        let has_waited = self.log.has(&["4: ", "joins once it is added"]);
        assert!(has_waited, "{}", self.log.text());
    }
}

async fn count(server: &Server<Gated>) -> u64 {
    patient(server).submit(()).await.unwrap()
}

async fn count_to_201(server: &Server<Gated>) {
    join_all((0..200).map(|_| count(server))).await;
}

async fn start_gated(builder: ServerBuilder) -> (Sender<()>, Server<Gated>) {
    let (sender, gate) = channel();
    let gate = Some(gate);
    let server = builder.start(Gated { count: 0, gate }).await.unwrap();
    (sender, server)
}

/// Waits until `server` has the whole log of `other`, so that only its state machine lags.
async fn has_the_log(server: &Server<Gated>, other: &Server<Gated>) {
    let goal = other.node().status().await.unwrap().committed;
    wait_for(server.node(), |status| status.committed >= goal).await;
}

async fn stale(server: &Server<Gated>) -> Result<u64, synod::RequestError> {
    let client = server.client().with_timeout(SHORT);
    client.query_at(&(), ReadLevel::Stale).await
}

#[tokio::test(start_paused = true)]
async fn a_restarted_follower_is_not_ready_before_it_has_applied_the_log() {
    on_all(|protocol| async move {
        let (cluster, servers) = Cluster::found(protocol).await;
        servers[2].shutdown().await.unwrap();
        count_to_201(&servers[0]).await;
        let (gate, third) = start_gated(cluster.node(3, &[1, 2, 3])).await;
        has_the_log(&third, &servers[0]).await;

        let admin = cluster.admin();
        futures::join!(
            fails_with(async || third.ready(SHORT).await, "has not applied entry"),
            fails_with(async || admin.ready(3).await, "has not applied entry"),
            fails_with(async || stale(&third).await.map(drop), "has caught up"),
        );
        drop(gate);
        third.ready(PATIENCE).await.unwrap();
        let client = third.client().with_timeout(PATIENCE);
        assert_eq!(client.query_at(&(), ReadLevel::Stale).await, Ok(201));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_says_so_and_answers_no_stale_query() {
    on_all(|protocol| async move {
        let (cluster, servers) = Cluster::found(protocol).await;
        let (admin, third) = (cluster.admin(), &servers[2]);
        let client = third.client().with_timeout(PATIENCE);
        assert_eq!(client.query_at(&(), ReadLevel::Stale).await, Ok(1));
        // Multi-Paxos removes a voter to demote it, and the node may warn of that, too.
        admin.demote(3).await.unwrap();
        cluster.log.says(&["3: knows", "learners: node 3"]).await;
        cluster.log.clear();
        admin.remove(3).await.unwrap();
        cluster.log.says(&["3: is not a member"]).await;
        assert_eq!(count(&servers[0]).await, 2);
        assert_says(third.ready(SHORT).await, "it was removed");
        fails_with(async || admin.ready(3).await, "it was removed").await;
        assert_says(stale(third).await, "it was removed");
        assert_eq!(
            stale(third).await.unwrap_err().kind(),
            synod::FailureKind::NotAMember
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_is_not_promoted_before_it_has_applied_the_log() {
    on_all(|protocol| async move {
        let (cluster, servers) = Cluster::found(protocol).await;
        count_to_201(&servers[0]).await;
        let (gate, fourth) = start_gated(cluster.node(4, &[1, 2, 3, 4]).join(true)).await;
        let admin = cluster.admin();
        admin.add_learner(4, cluster.site.address(4)).await.unwrap();
        has_the_log(&fourth, &servers[0]).await;

        let hasty = admin.with_timeout(Duration::from_secs(2));
        assert!(hasty.promote(4).await.is_err(), "{protocol:?}");
        assert_eq!(admin.members().await.unwrap().learners, [NodeId(4)]);
        drop(gate);
        admin.promote(4).await.unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn old_and_new_nodes_start_with_the_list_of_five() {
    on_all(|protocol| async move {
        let (cluster, mut servers) = Cluster::found(protocol).await;
        let start = |id| cluster.founder(id, &[1, 2, 3, 4, 5]);
        let new = join_all([start(4), start(5)]).await;
        servers[0].shutdown().await.unwrap();
        servers[0] = start(1).await;
        servers[0].ready(PATIENCE).await.unwrap();
        let admin = cluster.admin();
        assert_eq!(admin.members().await.unwrap().voters.len(), 3);
        for id in [4, 5] {
            cluster.add(id).await;
        }
        stop_all(&servers[1..]).await;
        assert_eq!(count(&new[0]).await, 2);
    })
    .await;
}

/// An announcement lags the log, so the members of a cluster with data may answer as node 1 does
/// here.
#[tokio::test(start_paused = true)]
async fn a_further_node_joins_founders_that_show_no_data_yet() {
    on_all(|protocol| async move {
        let cluster = Cluster::new(protocol);
        let start = |id, list: &'static [u64]| cluster.founder(id, list);
        let _first = start(1, &[1, 2, 3]).await;
        let fourth = start(4, &[1, 2, 3, 4, 5]).await;
        let _others = futures::join!(start(2, &[1, 2, 3]), start(3, &[1, 2, 3]));
        cluster.add(4).await;
        cluster.assert_fourth_has_waited();
        assert_eq!(count(&fourth).await, 1);
    })
    .await;
}

/// A directory of release 0.1.0 has no file `members`, and node 1 alone commits nothing.
#[tokio::test(start_paused = true)]
async fn a_further_node_joins_an_upgraded_cluster_that_has_no_leader_yet() {
    on_all(|protocol| async move {
        let (cluster, servers) = Cluster::found(protocol).await;
        for (id, server) in (1..).zip(&servers) {
            server.shutdown().await.unwrap();
            std::fs::remove_file(cluster.site.data(id).join("members")).ok();
        }
        let start = |id| cluster.founder(id, &[1, 2, 3, 4, 5]);
        let _first = start(1).await;
        let fourth = start(4).await;
        let _others = futures::join!(start(2), start(3));
        cluster.add(4).await;
        cluster.assert_fourth_has_waited();
        assert_eq!(count(&fourth).await, 2);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_further_node_joins_a_cluster_that_restarts_after_it() {
    on_all(|protocol| async move {
        let (cluster, servers) = Cluster::found(protocol).await;
        stop_all(&servers).await;
        let start = |id| cluster.founder(id, &[1, 2, 3, 4, 5]);
        let first = async {
            // Node 4 now accepts a link from node 1, which precedes its next inquiry.
            cluster.log.says(&["4: no link to n1"]).await;
            start(1).await
        };
        let _servers = futures::join!(start(4), first);

        cluster.assert_fourth_has_waited();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn two_new_nodes_that_do_not_list_each_other_form_a_quorum() {
    on_all(|protocol| async move {
        let (cluster, servers) = Cluster::found(protocol).await;
        let start = |id| {
            let builder = cluster.node(id, &[1, 2, 3, id]).join(true);
            builder.start(Gated::default())
        };
        let new = try_join_all([start(4), start(5)]).await.unwrap();
        let admin = cluster.admin();
        for (old, id) in [(1, 4), (2, 5)] {
            admin
                .replace(old, id, cluster.site.address(id))
                .await
                .unwrap();
            servers[old as usize - 1].shutdown().await.unwrap();
        }
        servers[2].shutdown().await.unwrap();
        assert_eq!(count(&new[0]).await, 2);
    })
    .await;
}
