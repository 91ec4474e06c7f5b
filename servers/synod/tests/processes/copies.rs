//! Copies of a volume at other addresses, and the moves that look the same.

use std::fs;
use std::time::Duration;

use bytes::BytesMut;
use synod::core::GroupId;
use synod::core::frame::{read_frame, write_frame};
use synod::{Protocol, ReadLevel};
use tokio::time::sleep;

use crate::messages::copy;
use crate::pods::Pods;
use crate::sites::{MEETING, recovered, without_power};
use crate::support::{PROTOCOLS, free_address, join_clusters, patient};

/// The content of the file `members`.
#[derive(Clone, Copy)]
enum Members {
    WithList,
    /// Release 0.1.6 has written only the first frame, and no version in its header.
    WithoutList,
}

const BOTH: [Members; 2] = [Members::WithList, Members::WithoutList];

async fn stop(pods: &mut Pods, k: usize, members: Members) {
    // The pod stores what it has learnt.
    sleep(MEETING).await;
    pods.stop(k).await;
    if matches!(members, Members::WithoutList) {
        let path = pods.data(k).join("members");
        let bytes = fs::read(&path).unwrap();
        let (_, positional) = read_frame(&mut bytes.into(), usize::MAX >> 1).unwrap();
        let mut file = BytesMut::new();
        write_frame(GroupId(0), &mut file, |out| out.extend(&positional));
        fs::write(path, file).unwrap();
    }
}

/// Starts a pod at a new address, which only its own list has.
fn start_moved(pods: &mut Pods, k: usize) {
    let earlier = std::mem::replace(&mut pods.addresses[k][0], free_address());
    pods.start(k);
    pods.addresses[k][0] = earlier;
}

async fn assert_counts(pods: &mut Pods, k: usize, count: u64) {
    let client = patient(pods.ready(k).await);
    assert_eq!(client.submit("a".into()).await, Ok(count));
}

#[tokio::test(start_paused = true)]
async fn a_copy_in_staging_leaves_production_alone() {
    // The shorter list lacks a member.
    for (members, listed) in BOTH.into_iter().flat_map(|it| [(it, 3), (it, 2)]) {
        let mut production = Pods::with_data(Protocol::Raft).await;
        let peer = production.ready(2).await.node().node().0;
        stop(&mut production, 0, members).await;
        let mut staging = Pods::new(Protocol::Raft);
        staging.listed = listed;
        copy(&production.data(0), &staging.data(0));
        let book = format!("synod addresses 1\n{peer}={}\n", production.addresses[2][0]);
        fs::write(staging.data(0).join("addresses"), book).unwrap();

        // The second start has an unchanged list.
        for _ in 0..2 {
            staging.start(0);
            let client = staging.started(0).await.client();
            let client = client.with_timeout(Duration::from_secs(10));
            assert!(client.submit("a".into()).await.is_err());
            staging.stop(0).await;
        }
        assert!(!production.log.has(&[&staging.addresses[0][0]]));
        staging.start(0);
        production.start(0);
        assert_counts(&mut production, 0, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn copies_of_all_volumes_run_beside_production() {
    let mut production = Pods::with_data(Protocol::Raft).await;
    let mut staging = Pods::new(Protocol::Raft);
    for k in 0..3 {
        stop(&mut production, k, Members::WithList).await;
        copy(&production.data(k), &staging.data(k));
    }
    production.found().await;
    staging.found().await;
    assert_counts(&mut staging, 0, 2).await;
    assert_counts(&mut production, 0, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_drill_does_not_find_an_emptied_node_of_production() {
    for members in BOTH {
        let mut production = Pods::with_data(Protocol::Raft).await;
        for k in 0..3 {
            stop(&mut production, k, members).await;
        }
        fs::remove_dir_all(production.data(0)).unwrap();
        production.log.clear();
        production.start(0);

        // A node tries the stored addresses only while the listed ones fail.
        let mut drill = Pods::new(Protocol::Raft);
        copy(&production.data(2), &drill.data(2));
        drill.start(2);
        sleep(2 * MEETING).await;
        assert!(!production.log.has(&["a member has its name"]));
        (0..2).for_each(|k| drill.start(k));
        drill.recover(2).await;
        drill.votes(0, 3).await;
        assert_counts(&mut drill, 2, 2).await;
        sleep(MEETING).await;
        assert!(!production.starting[&0].is_finished());

        (1..3).for_each(|k| production.start(k));
        production.votes(0, 3).await;
        let client = patient(production.ready(0).await);
        assert_eq!(client.query_at("a", ReadLevel::Stale).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_emptied_node_whose_peers_are_silent_does_not_join_a_drill_that_calls_it() {
    let mut production = without_power(Protocol::Raft).await;
    let mut drill = recovered(&production, Protocol::Raft, false).await;
    sleep(MEETING).await;
    for k in 0..3 {
        drill.stop(k).await;
    }
    fs::remove_dir_all(production.data(0)).unwrap();
    production.start(0);
    drill.addresses[0].clone_from(&production.addresses[0]);
    (1..3).for_each(|k| drill.start(k));
    drill.ready(1).await;
    sleep(3 * MEETING).await;
    assert!(!production.starting[&0].is_finished());
    production.say(&["p0: ", "as a drill is"]).await;

    (1..3).for_each(|k| production.start(k));
    production.votes(0, 3).await;
    assert_counts(&mut production, 0, 3).await;
}

#[tokio::test(start_paused = true)]
async fn an_emptied_node_with_an_outdated_list_joins_the_successor_that_calls_it() {
    let old = without_power(Protocol::Raft).await;
    let mut new = recovered(&old, Protocol::Raft, true).await;
    for k in 1..3 {
        stop(&mut new, k, Members::WithList).await;
        start_moved(&mut new, k);
        new.ready(k).await;
    }
    new.empty(0).await;
    new.start(0);
    new.votes(0, 3).await;
}

#[tokio::test(start_paused = true)]
async fn one_pod_moves_and_then_all_move() {
    for members in BOTH {
        let mut pods = Pods::with_data(Protocol::Raft).await;
        stop(&mut pods, 2, members).await;
        start_moved(&mut pods, 2);
        assert_counts(&mut pods, 2, 2).await;

        for k in 0..3 {
            stop(&mut pods, k, members).await;
            pods.addresses[k] = [free_address(), free_address()];
        }
        pods.found().await;
        assert_counts(&mut pods, 0, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_moves_with_a_list_whose_other_addresses_are_all_outdated() {
    for members in BOTH {
        let mut pods = Pods::with_data(Protocol::Raft).await;
        for (count, k) in (2..).zip([1, 2, 0]) {
            stop(&mut pods, k, members).await;
            start_moved(&mut pods, k);
            assert_counts(&mut pods, k, count).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_keeps_its_own_address_keeps_those_of_its_peers() {
    for members in BOTH {
        let mut pods = Pods::with_data(Protocol::Raft).await;
        stop(&mut pods, 2, members).await;
        let stored = pods.addresses[0][0].clone();
        for k in 0..2 {
            stop(&mut pods, k, members).await;
            pods.addresses[k][0] = free_address();
        }
        pods.start(2);
        let roster = pods.started(2).await.roster();
        assert!(roster.iter().any(|it| it.address == stored));
    }
}

#[tokio::test(start_paused = true)]
async fn the_lists_change_to_host_names_one_pod_at_a_time() {
    for members in BOTH {
        let mut pods = Pods::with_data(Protocol::Raft).await;
        for [address, _] in &mut pods.addresses {
            *address = address.replace("127.0.0.1", "localhost");
        }
        for (count, k) in (2..).zip(0..3) {
            stop(&mut pods, k, members).await;
            pods.start(k);
            assert_counts(&mut pods, k, count).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_stopped_for_its_lost_writes_is_replaced_in_an_idle_cluster() {
    join_clusters(PROTOCOLS.map(async |protocol| {
        let mut pods = Pods::with_data(protocol).await;
        // These pods serve without the writes, and know no later state of each other.
        pods.stop(2).await;
        sleep(MEETING).await;
        let earlier = pods.data(3);
        copy(&pods.data(0), &earlier);
        let client = patient(pods.ready(1).await);
        for _ in 0..30 {
            client.submit("a".into()).await.unwrap();
        }
        sleep(MEETING).await;
        pods.stop(1).await;
        pods.stop(0).await;
        fs::remove_dir_all(pods.data(0)).unwrap();
        fs::rename(earlier, pods.data(0)).unwrap();
        pods.start(0);
        pods.start(2);
        assert_counts(&mut pods, 0, 2).await;

        pods.start(1);
        let stop = pods.started(1).await.stopped().await.unwrap_err();
        assert!(stop.to_string().contains("committed entries"), "{stop}");
        fs::remove_dir_all(pods.data(1)).unwrap();
        pods.start(1);
        pods.votes(1, 3).await;
        assert_counts(&mut pods, 1, 3).await;
    }))
    .await;
}
