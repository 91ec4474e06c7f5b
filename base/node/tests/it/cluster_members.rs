//! Tests of changes of the voters and of the leader, on Raft, mostly in virtual time.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::mem::{MemNetwork, MemStorage};
use synod_core::{Change, NodeId, Refusal};
use synod_node::{Config, Handle, MembershipError, TransferError};
use synod_raft::Message;
use tokio::time::{Instant, timeout};

use crate::cluster::{SOON, Wire, any_leader, introduce, raft, retry, start};
use crate::driver_support::{Ledger, in_virtual_time};

const NEW: NodeId = NodeId(4);

/// A time that is shorter than an election time-out.
const AT_ONCE: Duration = Duration::from_millis(50);

struct Cluster {
    network: MemNetwork<Message>,
    nodes: BTreeMap<NodeId, Handle>,
}

impl Cluster {
    /// Starts three voters. Returns the cluster, its leader and the followers.
    async fn three() -> (Self, Handle, [NodeId; 2]) {
        let mut cluster = Self {
            network: MemNetwork::new(1024),
            nodes: BTreeMap::new(),
        };
        for id in 1..=3 {
            cluster.start(NodeId(id), &[1, 2, 3]).await;
        }
        let leader = cluster.leader().await;
        leader.propose("first".into()).await.unwrap();
        let followers = [0, 1].map(|k| NodeId((leader.node().0 + k) % 3 + 1));
        (cluster, leader, followers)
    }

    async fn start(&mut self, id: NodeId, voters: &[u64]) {
        let raft = raft(id.0, voters);
        let started = in_virtual_time(&self.network, raft, Ledger::default(), Config::builder());
        self.nodes.insert(id, started.await.0);
    }

    async fn leader(&self) -> Handle {
        any_leader(self.nodes.values().collect()).await.clone()
    }

    async fn assert_members(&self, voters: &[NodeId], learners: &[NodeId]) {
        let status = self.leader().await.status().await.unwrap();
        let mut voters = voters.to_vec();
        voters.sort_unstable();
        assert_eq!((status.voters, &status.learners[..]), (voters, learners));
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_voter_is_replaced_and_a_second_call_changes_nothing() {
    let (mut cluster, leader, [dead, other]) = Cluster::three().await;
    cluster.network.leave(dead);
    cluster.start(NEW, &[]).await;
    leader.replace_voter(dead, NEW, SOON).await.unwrap();
    cluster
        .assert_members(&[leader.node(), other, NEW], &[])
        .await;
    let last = leader.status().await.unwrap().last;
    leader.replace_voter(dead, NEW, SOON).await.unwrap();
    assert_eq!(leader.status().await.unwrap().last, last);
    cluster.network.leave(other);
    leader.propose("needs the new voter".into()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_completes_the_replacement_of_a_leader() {
    let (mut cluster, old, [a, b]) = Cluster::three().await;
    cluster.start(NEW, &[]).await;
    let first = old.replace_voter(old.node(), NEW, SOON).await;
    assert!(
        matches!(first, Err(MembershipError::NotLeader { .. })),
        "{first:?}"
    );
    let next = cluster.leader().await;
    next.replace_voter(old.node(), NEW, SOON).await.unwrap();
    cluster.assert_members(&[a, b, NEW], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn an_absent_replacement_stays_a_learner_until_it_runs() {
    let (mut cluster, leader, [a, b]) = Cluster::three().await;
    let began = Instant::now();
    let error = leader.replace_voter(a, NEW, SOON).await.unwrap_err();
    assert_eq!(error, MembershipError::NotCaughtUp(NEW));
    assert!(error.may_have_effect());
    assert!(began.elapsed() < SOON + AT_ONCE);
    cluster.assert_members(&[leader.node(), a, b], &[NEW]).await;
    cluster.start(NEW, &[]).await;
    leader.replace_voter(a, NEW, SOON).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_uncommitted_step_is_not_reported_as_done() {
    let (cluster, leader, followers) = Cluster::three().await;
    for follower in followers {
        cluster.network.mute(leader.node(), follower, true);
    }
    let added = timeout(AT_ONCE, leader.reconfigure(Change::AddLearner(NEW)));
    added.await.unwrap_err();
    for _ in 0..2 {
        assert_eq!(
            leader.demote(NEW, AT_ONCE).await,
            Err(MembershipError::TimedOut { within: AT_ONCE })
        );
        assert_eq!(leader.status().await.unwrap().learners, [NEW]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_promotion_does_not_undo_a_demotion() {
    let (mut cluster, leader, [a, b]) = Cluster::three().await;
    leader.reconfigure(Change::AddLearner(NEW)).await.unwrap();
    let (promoted, ()) = tokio::join!(leader.promote(NEW, SOON), async {
        leader.demote(a, SOON).await.unwrap();
        cluster.start(NEW, &[]).await;
    });
    promoted.unwrap();
    cluster.assert_members(&[leader.node(), b, NEW], &[a]).await;
}

#[tokio::test(start_paused = true)]
async fn mistaken_requests_change_nothing() {
    use MembershipError::{AlreadyAVoter, NoQuorum, NotALearner, NotAVoter, NotLeader};

    let (cluster, leader, [a, b]) = Cluster::three().await;
    let unknown = NodeId(9);
    assert_eq!(
        leader.replace_voter(a, b, SOON).await,
        Err(AlreadyAVoter(b))
    );
    assert_eq!(
        leader.replace_voter(unknown, NEW, SOON).await,
        Err(NotAVoter(unknown))
    );
    assert_eq!(leader.promote(NEW, SOON).await, Err(NotALearner(NEW)));
    assert_eq!(leader.demote(unknown, SOON).await, Err(NotAVoter(unknown)));
    assert_eq!(
        cluster.nodes[&a].demote(b, SOON).await,
        Err(NotLeader {
            leader: Some(leader.node())
        })
    );
    cluster.network.mute(a, leader.node(), true);
    assert_eq!(
        leader.demote(b, SOON).await,
        Err(NoQuorum {
            ready: 1,
            voters: 2
        })
    );
    cluster.assert_members(&[leader.node(), a, b], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_keeps_its_role_and_stops_at_once() {
    let (_cluster, leader, followers) = Cluster::three().await;
    for follower in followers {
        leader.demote(follower, SOON).await.unwrap();
    }
    let id = leader.node();
    assert_eq!(
        leader.demote(id, SOON).await,
        Err(MembershipError::LastVoter(id))
    );
    assert_eq!(
        leader.step_down(SOON).await,
        Err(TransferError::NoSuccessor)
    );
    let began = Instant::now();
    leader.shutdown().await;
    assert!(began.elapsed() < AT_ONCE);
}

#[tokio::test(start_paused = true)]
async fn a_leader_steps_down_for_the_voter_with_the_most_entries() {
    for lagging in 0..2 {
        let (cluster, leader, followers) = Cluster::three().await;
        cluster
            .network
            .mute(leader.node(), followers[lagging], true);
        leader.propose("second".into()).await.unwrap();
        assert_eq!(leader.step_down(AT_ONCE).await, Ok(followers[1 - lagging]));
        let again = leader.step_down(AT_ONCE).await;
        assert!(
            matches!(again, Err(TransferError::Rejected(why)) if why.refusal == Refusal::NotLeader)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_answers_its_requests_and_hands_over() {
    let (cluster, leader, _) = Cluster::three().await;
    let began = Instant::now();
    let under_way = leader.propose("second".into());
    leader.shutdown().await;
    under_way.await.unwrap();
    let next = cluster.leader().await;
    next.propose("third".into()).await.unwrap();
    assert!(began.elapsed() < AT_ONCE);
}

#[tokio::test(start_paused = true)]
async fn a_leader_stops_even_if_its_successor_hangs() {
    let (cluster, leader, followers) = Cluster::three().await;
    for follower in followers {
        cluster.network.mute(follower, leader.node(), true);
    }
    let began = Instant::now();
    leader.shutdown().await;
    assert!((500..550).contains(&began.elapsed().as_millis()));
}

#[tokio::test(start_paused = true)]
async fn of_two_conditional_changes_from_one_status_the_second_is_refused() {
    let (cluster, leader, [a, b]) = Cluster::three().await;
    let seen = cluster.nodes[&a].status().await.unwrap();
    let keep = |other| leader.reconfigure_if(&seen, Change::Voters(vec![leader.node(), other]));
    keep(a).await.unwrap();
    assert_eq!(
        keep(b).await,
        Err(synod_node::ProposeError::Refused(Refusal::MembersChanged))
    );
    cluster.assert_members(&[leader.node(), a], &[b]).await;
}

#[tokio::test(start_paused = true)]
async fn a_conditional_change_distinguishes_joint_configurations_of_the_same_voters() {
    let (_cluster, leader, [a, b]) = Cluster::three().await;
    let enter = |other| leader.reconfigure(Change::EnterJoint(vec![leader.node(), other]));
    enter(a).await.unwrap();
    let seen = leader.status().await.unwrap();
    leader
        .reconfigure_if(&seen, Change::RevertJoint)
        .await
        .unwrap();
    enter(b).await.unwrap();
    assert!(
        leader
            .reconfigure_if(&seen, Change::LeaveJoint)
            .await
            .is_err()
    );
}

/// A transport that had entered the second cluster would refuse the call.
#[tokio::test]
async fn a_sole_founder_without_its_disk_stops_when_a_former_peer_calls_over_tcp() {
    let empty = async |id, voters: &[u64]| {
        let wire = Wire::start(id, |it| it).await;
        let (storage, ledger) = (MemStorage::new(), Ledger::default());
        start(wire, raft(id, voters), storage, ledger, Config::default()).await
    };
    let nodes = [empty(1, &[1]).await, empty(2, &[]).await];
    introduce(&nodes);
    let add = Change::AddLearner(NodeId(2));
    retry(async || nodes[0].handle.reconfigure(add.clone()).await).await;
    retry(async || nodes[0].handle.promote(NodeId(2), SOON).await).await;
    let [founder, peer] = nodes;
    founder.kill().await;

    let founder = empty(1, &[1]).await;
    retry(async || founder.handle.propose("alone".into()).await).await;
    let nodes = [founder, peer];
    introduce(&nodes);
    let [founder, peer] = nodes;
    let stop = timeout(SOON, founder.running).await.unwrap().unwrap();
    let why = stop.unwrap_err().to_string();
    assert!(why.contains("the disk was lost or replaced"), "{why}");
    assert!(!peer.running.is_finished());
}
