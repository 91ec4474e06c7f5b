//! Reads with bounded staleness on a follower.

use synod_core::machine::Ticket;
use synod_core::replicated_log::BoundedReads;

use crate::cluster::{Cluster, led, ms};

/// Starts a read on node 2 with a bound of 100 ms. Returns its ticket and the number of messages that it causes.
fn read(cluster: &mut Cluster, reads: &mut BoundedReads) -> (Ticket, usize) {
    for event in std::mem::take(&mut cluster.node_mut(2).events) {
        reads.observe(&event);
    }
    let (now, before) = (cluster.now, cluster.sent.len());
    let ticket = reads.read(cluster.machine(2), now, ms(100)).unwrap();
    cluster.pump(2);
    (ticket, cluster.sent.len() - before)
}

fn is_answered_at_once(cluster: &mut Cluster, reads: &mut BoundedReads) -> bool {
    let (ticket, _) = read(cluster, reads);
    !cluster.outcome(2, ticket).is_empty()
}

#[test]
fn frequent_reads_wait_only_once_and_ask_twice_in_each_bound() {
    let (mut cluster, mut reads) = (led(3, 0), BoundedReads::default());
    assert!(!is_answered_at_once(&mut cluster, &mut reads));
    let mut asked = 0;
    for _ in 0..100 {
        cluster.run(ms(10));
        let (ticket, messages) = read(&mut cluster, &mut reads);
        assert!(cluster.outcome(2, ticket).starts_with("read"));
        asked += messages;
    }
    assert_eq!(asked, 20);
}

#[test]
fn the_bound_counts_from_the_request_and_holds_in_a_partition() {
    let (mut cluster, mut reads) = (led(3, 0), BoundedReads::default());
    read(&mut cluster, &mut reads);
    cluster.now = cluster.now + ms(40);
    cluster.settle();
    cluster.isolate(2);
    cluster.run(ms(59));
    assert!(is_answered_at_once(&mut cluster, &mut reads));
    assert_eq!(read(&mut cluster, &mut reads).1, 0, "one request at a time");
    cluster.run(ms(1));
    assert!(!is_answered_at_once(&mut cluster, &mut reads));

    cluster.run(ms(1_000));
    cluster.heal();
    cluster.run(ms(100));
    assert!(
        !is_answered_at_once(&mut cluster, &mut reads),
        "a refusal confirms nothing"
    );
    cluster.settle();
    assert!(is_answered_at_once(&mut cluster, &mut reads));
}
