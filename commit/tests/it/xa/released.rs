//! A log on three stores and its parties, as a release has written them. The recording says what
//! they contain. They are on a real disk, so these tests run on the wall clock.

use synod_commit::KeyValue;
use synod_commit::xa::BranchState;
use synod_node::wal::{Wal, WalConfig};
use synod_store::Store as _;
use synod_testkit::recorded;
use synod_testkit::recording::unpack;
use synod_testkit::texts::assert_says;
use synod_testkit::wait::eventually;
use tempfile::TempDir;

use super::losses::set_history;
use super::site::{Process, Site};

const RELEASES: [&str; 2] = ["92fbec9e", "0d6dc23b"];

async fn unpack_site(release: &str) -> (Site, TempDir) {
    let (site, root) = (Site::new(3).await, TempDir::new().unwrap());
    unpack(&recorded!(release, "xa.txt"), "xa", root.path());
    let names = ["ledger", "stock", "store-1", "store-2", "store-3"];
    for (server, name) in site.all_servers().zip(names) {
        let (wal, _) = Wal::open(root.path().join(name), WalConfig::default()).unwrap();
        let data = KeyValue::open(wal).await.unwrap();
        server.state().data = data;
    }
    (site, root)
}

/// Starts a process that finishes the recorded transactions, and commits a new one.
async fn recover(site: &Site) -> Process {
    assert_eq!(site.prepared().await.len(), 3);
    let process = Process::start(site.builder().seat(0)).await;
    eventually(async || site.prepared().await.is_empty()).await;
    site.commit(&process, "new").await;
    for key in ["settled", "committed", "new"] {
        site.assert_settled(key, true).await;
    }
    site.assert_settled("undecided", false).await;
    process
}

#[tokio::test]
async fn a_log_keeps_its_decisions_also_without_any_one_store() {
    for release in RELEASES {
        for lost in [None, Some(0), Some(1), Some(2)] {
            let (site, _root) = unpack_site(release).await;
            if let Some(lost) = lost {
                site.stores[lost].wipe().await;
            }
            recover(&site).await;
        }
    }
}

/// Only the recorded marker tells such a store from an intact one.
#[tokio::test]
async fn a_store_that_has_only_its_identity_does_not_count() {
    for release in RELEASES {
        let (site, _root) = unpack_site(release).await;
        let (store, key) = (&site.stores[2], "xa/orders");
        let identity = store.data().read(key).await.unwrap().value;
        store.wipe().await;
        assert_eq!(store.data().write(key, 0, identity).await, Ok(true));

        let process = recover(&site).await;
        assert_says(
            process.manager.status().await,
            "store 3: it has lost the log",
        );
    }
}

/// Returns a site whose servers report the recorded histories, except for one promoted party.
async fn after_failover(party: usize) -> (Site, TempDir) {
    let (site, root) = unpack_site("0d6dc23b").await;
    site.all_servers().for_each(|it| set_history(it, 1, false));
    set_history(&site.servers[party], 2, false);
    (site, root)
}

#[tokio::test]
async fn a_seat_knows_which_party_had_a_synchronous_standby() {
    let (site, _root) = after_failover(1).await;
    recover(&site).await;

    let (site, _root) = after_failover(0).await;
    let process = Process::start(site.builder().seat(0)).await;
    eventually(async || site.has("committed").await == [true; 2]).await;
    site.commit(&process, "new").await;
    let branches = process.manager.status().await.branches;
    let states = Vec::from_iter(branches.iter().map(|branch| &branch.state));
    assert_eq!(states, [&BranchState::Orphaned; 2]);
}
