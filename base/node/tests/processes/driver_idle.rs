//! A test that idle nodes are polled only for events and deadlines.

use core::time::Duration;

use futures::executor::block_on;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use synod_core::NodeId;
use synod_core::mem::{ManualClock, MemNetwork, MemStorage};
use synod_node::{ApplyOn, Handle};

use crate::cluster::{open, raft};
use crate::driver_support::{Ledger, applying_on};

const NODES: u64 = 10_000;
const SOONEST: Duration = Duration::from_millis(1000);

fn turns(handles: &[Handle]) -> Vec<u64> {
    handles.iter().map(|h| h.metrics().turns).collect()
}

#[test]
fn ten_thousand_nodes_at_rest_are_not_polled_before_a_deadline() {
    let clock = ManualClock::new();
    let config = applying_on(ApplyOn::Driver);
    let (mut handles, mut running) = (Vec::new(), FuturesUnordered::new());
    for id in 1..=NODES {
        // These are followers without a leader, which wait for their election time-out.
        let raft = raft(id, &[id, id + NODES]).election_timeout(SOONEST..=2 * SOONEST);
        let raft = raft.build().unwrap();
        let transport = MemNetwork::new(16).join(NodeId(id));
        let parts = (MemStorage::new(), transport, clock.clone());
        let (run, handle) = block_on(open(raft, parts, Ledger::default(), config.clone()));
        handles.push(handle);
        running.push(run);
    }
    // Polls all woken nodes until none is woken.
    let mut rest = || assert_eq!(running.next().now_or_never(), None);
    let mut settle = || (0..1000).for_each(|_| rest());
    settle();
    let before = turns(&handles);
    assert!(before.iter().all(|turns| *turns > 0), "all of them run");

    for _ in 0..9 {
        clock.advance(SOONEST / 10);
        settle();
    }
    assert_eq!(turns(&handles), before, "nobody was polled in vain");

    // A request wakes only the node that it is for.
    let _status = handles[7].status().now_or_never();
    settle();
    let mut asked = turns(&handles);
    assert!(asked[7] > before[7]);
    asked[7] = before[7];
    assert_eq!(asked, before);

    clock.advance(2 * SOONEST);
    settle();
    for (after, before) in turns(&handles).iter().zip(&before) {
        assert!(after > before, "a deadline is met");
    }
}
