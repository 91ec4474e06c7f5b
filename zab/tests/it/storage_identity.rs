//! The identity of a node: its id, and the id of its storage.

use synod_core::machine::{Link, LinkId, Output, StorageId};
use synod_core::replicated_log::MemoryLog;
use synod_core::{Change, Instant, LogIndex, Machine, NodeId, ReplicatedLog, Role};
use synod_zab::{Body, Config, ConfigBuilder, Session, Zab};

use crate::solo::{Peers, Solo, ack, looking, vote};

fn observed(builder: ConfigBuilder) -> ConfigBuilder {
    builder.learners([NodeId(7)])
}

fn other(known: u64) -> Body {
    let known = StorageId(known);
    Body::Stranger { known }
}

/// Delivers a message of `peer` with another storage id than before, and returns the answers.
fn answer(solo: &mut Solo, peer: u64, body: Body) -> Vec<Body> {
    solo.take();
    let mut envelope = solo.envelope(peer, body);
    envelope.message.generation = StorageId(peer * 10);
    solo.deliver(envelope);
    solo.take_to(peer)
}

/// Peers remember the storage id of a node. So the node sends nothing until the id is durable: after a crash it would
/// return with another one.
#[test]
fn a_node_sends_nothing_before_its_storage_id_is_durable() {
    let now = Instant::START;
    let config = Config::builder(NodeId(1))
        .voters([1, 2].map(NodeId))
        .identities(synod_core::replication::IdentitySource::Silent);
    let restored = MemoryLog::new().restored(0);
    let mut zab = Zab::new(config.build().unwrap(), restored, now).unwrap();
    zab.link(now, NodeId(2), Link::Up(LinkId(1)));
    let mut write = None;
    while let Some(output) = zab.poll() {
        match output {
            Output::Persist(id, _) => write = Some(id),
            Output::Send(envelope) => panic!("sent before the write is durable: {envelope:?}"),
            Output::Event(_) | Output::Load(..) => {}
        }
    }
    zab.persisted(now, write.expect("the node writes its storage id"));
    let says = |output| matches!(output, Output::Send(_));
    assert!(core::iter::from_fn(|| zab.poll()).any(says));
}

/// A node with another storage may have lost an epoch that it had accepted.
#[test]
fn a_voter_stops_if_its_peers_know_another_storage() {
    let mut solo = Solo::new(1);
    assert!(solo.drops(9, other(5)), "node 9 is not a member");
    assert_eq!(solo.stopped(), None);
    // One member may be wrong about a node that has stored nothing yet. Two of three are not.
    solo.say(2, other(5));
    assert_eq!(solo.stopped(), None);
    solo.say(3, other(5));
    assert_eq!(solo.stopped(), Some("a node keeps its storage"));
    assert_eq!(solo.status().role, Role::Stopped);
    assert_eq!(solo.machine.deadline(), None);
    assert!(solo.drops(2, looking(1, vote(2))));
    let (mut solo, _) = Solo::following(|builder| builder);
    solo.say(2, other(5));
    solo.say(3, other(5));
    assert!(
        solo.stopped().is_some(),
        "a quorum of members overrides the leader"
    );
}

/// Messages and writes that were not handed out yet are dropped as well.
#[test]
fn a_stopped_node_sends_and_writes_nothing() {
    let mut solo = Solo::leading(|builder| builder);
    solo.say(1, other(5));
    solo.machine.propose(solo.now, "a".into()).unwrap();
    solo.say(2, other(5));
    assert!(solo.stopped().is_some());
    assert_eq!(solo.take(), []);
    assert!(solo.writing.is_empty());
}

/// A peer may have missed that the observer was removed, and added again with a new disk. Its leader cannot have missed
/// it.
#[test]
fn an_observer_stops_if_its_leader_knows_another_storage() {
    let mut solo = Solo::with(7, observed);
    solo.follow();
    assert_eq!(solo.status().role, Role::Learner);
    assert!(solo.drops(2, other(5)));
    assert_eq!(solo.stopped(), None);
    solo.say(3, other(5));
    assert!(solo.stopped().is_some());
    let mut solo = Solo::with(7, observed);
    solo.say(2, other(5));
    solo.say(3, other(5));
    assert!(solo.stopped().is_some(), "the observer has no leader");
}

#[test]
fn a_peer_with_another_storage_is_told_and_does_not_count() {
    let mut solo = Solo::leading(|builder| builder);
    solo.propose("a");
    solo.settle();
    let known = StorageId(2);
    let told = answer(&mut solo, 2, ack(1, 1, 0));
    assert_eq!(told, [Body::Stranger { known }]);
    assert_eq!(solo.status().committed, LogIndex(0));
    let told = answer(&mut solo, 2, other(5));
    assert_eq!(
        told,
        [],
        "two such nodes would answer each other without end"
    );
}

/// The node returns as a new learner. The storage id of the removed one is forgotten, also after a restart.
#[test]
fn a_removed_node_may_return_with_another_storage() {
    let mut solo = Solo::leading(observed);
    let join = |session| Body::Join {
        session: Session(session),
        accepted: synod_zab::Epoch(0),
    };
    let stranger = |said: &[Body]| matches!(said, [Body::Stranger { .. }]);
    assert!(stranger(&answer(&mut solo, 7, join(1))));
    let change = Change::RemoveLearner(NodeId(7));
    solo.machine.reconfigure(solo.now, change).unwrap();
    solo.settle();
    solo.say(2, ack(1, 1, 0));
    solo.settle();
    assert!(!stranger(&answer(&mut solo, 7, join(1))));
    assert!(
        stranger(&answer(&mut solo, 2, join(2))),
        "node 2 is still a member"
    );
    let mut solo = Solo::started(3, solo.disk, observed);
    assert!(!stranger(&answer(&mut solo, 7, join(1))));
    assert!(stranger(&answer(&mut solo, 2, join(2))));
}
