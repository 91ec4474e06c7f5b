//! Time without a leader, in virtual time. The bounds follow from the configuration and the round-trip time.

use std::time::Duration;

use crate::cluster::{Actions, Cluster, ms, n};

/// The default configuration.
const SYNC_LIMIT: Duration = ms(1_000);
const FINALISE_WAIT: Duration = ms(200);
const HEARTBEAT: Duration = ms(50);

/// The latencies in one direction.
const LATENCIES: [Duration; 3] = [Duration::from_micros(100), ms(1), ms(10)];

fn running(voters: u64, latency: Duration) -> (Cluster, u64) {
    let mut cluster = Cluster::new(voters);
    cluster.latency = latency;
    let leader = cluster.elect().0;
    cluster.commit(leader, "a b c");
    cluster.run(ms(500));
    (cluster, leader)
}

/// The cluster needs one round trip for the votes, one for the epoch and one for the history. The last vote may arrive
/// up to one latency later.
#[test]
fn a_crashed_leader_is_replaced_within_four_round_trips() {
    for voters in [3, 5, 7] {
        for latency in LATENCIES {
            let (mut cluster, old) = running(voters, latency);
            cluster.crash(old);
            let took = cluster.wait("another leader", |cluster| cluster.leader().is_some());
            assert!(took <= latency * 8, "{took:?} at a latency of {latency:?}");
        }
    }
}

/// The followers time out at most one heartbeat apart. The hung leader might still vote, so the others wait for its
/// vote.
#[test]
fn a_hung_leader_is_replaced_within_the_sync_limit_and_an_election() {
    for voters in [3, 5, 7] {
        for latency in LATENCIES {
            let (mut cluster, old) = running(voters, latency);
            cluster.hung = vec![n(old)];
            let took = cluster.wait("another leader", |cluster| cluster.leader().is_some());
            let bound = SYNC_LIMIT + HEARTBEAT + FINALISE_WAIT + latency * 8;
            assert!(took <= bound, "{took:?} at a latency of {latency:?}");
        }
    }
}

#[test]
fn a_crashed_candidate_delays_recovery_by_one_election() {
    for latency in LATENCIES {
        let (start, old) = running(5, latency);
        for fifths in 0..40 {
            let mut cluster = start.clone();
            cluster.crash(old);
            cluster.run(latency * fifths / 5);
            cluster.crash(old - 1);
            let took = cluster.wait("another leader", |cluster| cluster.leader().is_some());
            assert!(took <= latency * 8, "{took:?} at a latency of {latency:?}");
        }
    }
}

/// The hung voter might have a better vote, so the others wait for it once.
#[test]
fn a_hung_voter_delays_an_election_by_the_finalise_wait() {
    for latency in LATENCIES {
        let (mut cluster, old) = running(5, latency);
        cluster.hung = vec![n(1)];
        cluster.crash(old);
        let took = cluster.wait("another leader", |cluster| cluster.leader().is_some());
        let bound = FINALISE_WAIT + latency * 8;
        assert!(took <= bound, "{took:?} at a latency of {latency:?}");
    }
}
