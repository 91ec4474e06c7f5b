//! Clusters whose clocks differ. All nodes of a test have one clock, so the tests shift the
//! readings from which the nodes learn the time of a majority.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_time::lockstep;

use super::MemoryCluster;
use crate::Protocol::{self, MultiPaxos, Raft, Zab};
use crate::api::unix_ms;
use crate::membership::AHEAD;
use crate::{Context, Replicated, Server};

const YEAR_MS: i64 = 365 * 86_400_000;

/// A state whose commands return their time.
#[derive(Serialize, Deserialize)]
struct Stamps<const VERSION: u32>;

impl<const VERSION: u32> Replicated for Stamps<VERSION> {
    type Command = ();
    type Response = u64;
    type Query = ();
    type Answer = ();

    const VERSION: u32 = VERSION;

    fn apply_with(&mut self, (): (), cx: &mut Context<Self>) -> u64 {
        unix_ms(cx.now())
    }

    fn query(&self, (): &()) {}
}

/// Asserts that the next command has the time of the test plus `ahead_ms`.
async fn assert_time<const VERSION: u32>(server: &Server<Stamps<VERSION>>, ahead_ms: i64) {
    let time = server.client().submit(()).await.unwrap();
    let now = unix_ms(lockstep::system_time());
    let error_ms = time.abs_diff(now.saturating_add_signed(ahead_ms));
    assert!(error_ms < 1000, "{error_ms}");
}

#[tokio::test(start_paused = true)]
async fn one_wrong_clock_at_the_founding_does_not_set_the_time() {
    async fn found<const VERSION: u32>(protocol: Protocol, others_ms: i64) {
        AHEAD.set(vec![("node-2", others_ms), ("node-3", others_ms)]);
        let cluster = MemoryCluster::new(3);
        let servers = cluster.start(|_, node| node.protocol(protocol).start(Stamps::<VERSION>));
        assert_time(&servers.await.unwrap()[0], others_ms).await;
    }
    for protocol in [Raft, MultiPaxos, Zab] {
        for others_ms in [-YEAR_MS, YEAR_MS] {
            found::<0>(protocol, others_ms).await;
            // The leader's upgrade is the first entry with a time.
            found::<1>(protocol, others_ms).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_is_corrected_before_the_first_command_of_one_voter_counts() {
    for ms in [-YEAR_MS, YEAR_MS] {
        AHEAD.set(vec![("node-1", ms)]);
        let cluster = MemoryCluster::new(1);
        let server = cluster.node(1).start(Stamps::<0>).await.unwrap();
        server.ready(Duration::from_secs(5)).await.unwrap();
        AHEAD.take();
        assert_time(&server, 0).await;
    }
}

#[cfg(feature = "lock")]
#[tokio::test(start_paused = true)]
async fn one_wrong_clock_does_not_raise_the_fencing_tokens() {
    // Node 1 gets the command, and its clock is a year ahead of the others.
    AHEAD.set(vec![("node-2", -YEAR_MS), ("node-3", -YEAR_MS)]);
    let cluster = MemoryCluster::new(3);
    let start =
        |_, node: crate::ServerBuilder| node.service(crate::BuiltIn::Locks).start(Stamps::<0>);
    let servers = cluster.start(start).await.unwrap();
    let locks = crate::lock::Locks::start(servers[0].client().locks()).unwrap();
    let held = locks.acquire("job", Duration::from_secs(10)).await.unwrap();
    let agreed_ms = unix_ms(lockstep::system_time()).saturating_add_signed(-YEAR_MS);
    let error_ms = agreed_ms.abs_diff(held.fence().token().0 / 1000);
    assert!(error_ms < 5000, "{error_ms}");
}
