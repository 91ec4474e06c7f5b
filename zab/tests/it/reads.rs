//! Reads at each level, on the leader and on followers.

use synod_core::{ReadLevel, Refusal, SessionToken};
use synod_testkit::with_limits;

use crate::cluster::{Actions, Cluster, i, ms, n};

#[test]
fn a_linearizable_read_sees_all_earlier_commits() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.held = vec![(n(3), n(1))];
    cluster.commit(3, "a b");
    assert_eq!(cluster.applied(1), "", "the follower has received nothing");
    let reads = [1, 2, 3].map(|id| (id, cluster.read(id, ReadLevel::Linearizable).unwrap()));
    cluster.run(ms(1));
    assert_eq!(cluster.outcome(1, reads[0].1), "");
    cluster.held.clear();
    cluster.run(ms(1));
    for (id, read) in reads {
        assert_eq!(cluster.outcome(id, read), "read i2", "n{id}");
        assert_eq!(cluster.applied(id), "a b", "n{id}");
    }
}

#[test]
pub(crate) fn an_isolated_leader_answers_no_linearizable_read() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.held = vec![(n(3), n(1)), (n(3), n(2))];
    let read = cluster.read(3, ReadLevel::Linearizable).unwrap();
    cluster.run(ms(500));
    assert_eq!(cluster.outcome(3, read), "");
    cluster.run(ms(1_000));
    let refused = "refused: this node is not the leader";
    assert_eq!(cluster.outcome(3, read), refused);
}

#[test]
fn a_stale_read_needs_no_leader() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.commit(3, "a");
    cluster.crash(3);
    cluster.crash(2);
    let read = cluster.read(1, ReadLevel::Stale).unwrap();
    let before = cluster.sent.len();
    cluster.settle();
    assert_eq!(cluster.outcome(1, read), "read i1");
    let asked = |(_, body): &(_, synod_zab::Body)| matches!(body, synod_zab::Body::Read { .. });
    assert!(!cluster.said(1, before).iter().any(asked));
}

#[test]
fn a_session_reads_its_own_writes() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.commit(3, "a");
    cluster.held = vec![(n(3), n(1))];
    cluster.commit(3, "b");
    let level = ReadLevel::Session(SessionToken(i(2)));
    let (there, here) = (
        cluster.read(3, level).unwrap(),
        cluster.read(1, level).unwrap(),
    );
    cluster.run(ms(100));
    assert_eq!(cluster.outcome(3, there), "read i2");
    assert_eq!(cluster.outcome(1, here), "", "the read waits for b");
    cluster.held.clear();
    cluster.run(ms(1));
    assert_eq!(cluster.outcome(1, here), "read i2");
    let far = ReadLevel::Session(SessionToken(i(99)));
    let far = cluster.read(1, far).unwrap();
    cluster.run(ms(2_100));
    assert_eq!(cluster.outcome(1, far), "refused: no answer came in time");
}

#[test]
fn reads_without_a_possible_answer_are_refused() {
    let mut cluster = Cluster::with(3, with_limits!(pending_reads: 2));
    let refusal = |cluster: &mut Cluster, id, level| cluster.read(id, level).unwrap_err().refusal;
    let nobody = refusal(&mut cluster, 1, ReadLevel::Linearizable);
    assert_eq!(nobody, Refusal::NoLeader);
    cluster.elect();
    let lease = refusal(&mut cluster, 3, ReadLevel::Lease);
    assert_eq!(lease, Refusal::Unsupported("a read by lease"));
    let far = ReadLevel::Session(SessionToken(i(99)));
    cluster.read(1, far).unwrap();
    cluster.read(1, far).unwrap();
    let what = "the pending reads";
    assert_eq!(
        refusal(&mut cluster, 1, far),
        Refusal::Busy { what, limit: 2 }
    );
}
