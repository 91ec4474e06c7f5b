//! The services after a restore or a recovery, and in a cluster that takes the place of a lost one.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use synod::core::session::SessionCommand;
use synod::core::{Chunks, Encode as _, LogIndex, StateMachine, StateMachineError};
use synod::id::{Layout, Seats, Segments, TokioClock};
use synod::lock::{Locks, Token};
use synod::store::Store as _;
use synod::test::MemoryCluster;
use synod::{Client, Server};
use synod_testkit::recording::{pack, unpack};
use synod_testkit::wait::eventually;
use tokio::time::Instant;

use super::{HOUR, SECOND, start_all, try_lock, with_all};
use crate::fake::{Command, Disk};
use crate::pods::Pods;
use crate::support::{
    Counters, PATIENCE, Site, all_ready, assert_says, on_all, open_locks, patient, serve, soon,
};

async fn founded() -> (Site, Server<Counters>) {
    let site = Site::new(1);
    let server = serve(with_all(site.node(1))).await;
    (site, server)
}

async fn backup(site: &Site) -> PathBuf {
    let file = site.root.path().join("backup");
    site.admin().backup(&file).await.unwrap();
    file
}

/// Sets the time of a cluster an hour ahead, as the first command under such clocks does.
async fn set_time_ahead(server: &Server<Counters>) {
    let time = (synod_time::lockstep::system_time() + HOUR).duration_since(UNIX_EPOCH);
    let time = time.unwrap().as_millis() as u64;
    server.ready(PATIENCE).await.unwrap();
    let entry = SessionCommand::Open { nonce: 1, time }.to_bytes();
    server.node().propose(entry).await.unwrap();
}

/// Takes a lock and releases it, and returns its token.
async fn take_briefly(locks: &Locks, name: &str, ttl: Duration) -> Token {
    let held = soon(locks.acquire(name, ttl).into_future()).await.unwrap();
    let token = held.fence().token();
    held.release().await.unwrap();
    token
}

/// Returns the locks of the service, and those on the store.
fn both_locks(client: &Client<Counters>) -> [Locks; 2] {
    let on_store = Locks::start(client.store()).unwrap();
    [open_locks(client.locks()), on_store]
}

async fn take_seat(client: &Client<Counters>, reservation: Duration) -> u64 {
    let seats = Seats::new(client.store(), TokioClock::new()).reservation(reservation);
    let seats = seats.worker(synod::id::Worker(0));
    let (ids, _) = soon(seats.take("orders", Layout::BIGINT)).await.unwrap();
    ids.next().unwrap().into()
}

/// Restores a backup into a cluster of one node.
async fn restored(file: &Path) -> (Site, Server<Counters>) {
    let site = Site::new(1);
    site.node(1).restore(file).await.unwrap();
    let server = serve(with_all(site.node(1))).await;
    (site, server)
}

async fn next_ticket(client: &Client<Counters>) -> u64 {
    let segments = Segments::new(client.store(), TokioClock::new());
    segments.start_at("tickets", 1).await.unwrap();
    let (tickets, _) = segments.take("tickets").await.unwrap();
    tickets.next().unwrap().into()
}

#[tokio::test(start_paused = true)]
async fn no_restore_repeats_a_token_or_a_number_of_a_counter() {
    let site = Site::new(1);
    let server = serve(with_all(site.node(1))).await;
    let files = ["early", "late"].map(|name| site.root.path().join(name));
    let mut greatest = 0;
    for file in &files {
        patient(&server).submit("a".into()).await.unwrap();
        site.admin().backup(file).await.unwrap();
        greatest = next_ticket(&patient(&server)).await;
    }
    assert_eq!(greatest, 1001);

    // The early backup has no counter, and no service at all.
    let mut last_token = Token(0);
    for (file, name) in [(1, "first"), (1, "second"), (0, "third")] {
        let (site, server) = restored(&files[file]).await;
        let ticket = next_ticket(&patient(&server)).await;
        assert!(ticket >= greatest + 1000, "{ticket} after {greatest}");
        assert!(ticket < 1 << 53);
        let lock = async || try_lock(&patient(&server), name, 1, SECOND / 2).await;
        eventually(async || lock().await.is_some()).await;
        let token = lock().await.unwrap().token();
        assert!(token.0 > last_token.0 + 1000, "{token} after {last_token}");
        last_token = token;

        // A restart does not count as another restore.
        server.shutdown().await.unwrap();
        let server = serve(with_all(site.node(1))).await;
        greatest = next_ticket(&patient(&server)).await;
        assert_eq!(greatest, ticket + 1000);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_restore_locks_and_ids_wait_for_the_grants_that_it_has_lost() {
    let site = Site::new(1);
    let server = serve(with_all(site.node(1))).await;
    let file = site.root.path().join("backup");
    let in_backup = try_lock(&patient(&server), "long", 1, HOUR).await.unwrap();
    site.admin().backup(&file).await.unwrap();
    let lost = try_lock(&patient(&server), "job", 1, 2 * SECOND)
        .await
        .unwrap();
    server.shutdown().await.unwrap();

    let began = Instant::now();
    let (_site, server) = restored(&file).await;
    let client = patient(&server);
    for fence in [&in_backup, &lost] {
        assert_says(client.submit_fenced(fence, "a".into()).await, "no longer");
    }
    let lock = async {
        let locks = open_locks(client.locks());
        let held = locks.acquire("job", 2 * SECOND).await.unwrap();
        assert!(began.elapsed() >= 2 * SECOND);
        assert!(held.fence().token() > lost.token());
        assert_eq!(try_lock(&client, "long", 2, SECOND).await, None);
    };
    let ids = async {
        let seats = Seats::new(client.store(), TokioClock::new()).reservation(3 * SECOND);
        let (ids, _refills) = seats.take("orders", Layout::BIGINT).await.unwrap();
        assert!(began.elapsed() >= 3 * SECOND);
        ids.next().unwrap();
    };
    soon(async { tokio::join!(lock, ids) }).await;
}

/// The second round uses the same copy again, as after a first attempt that was given up.
#[tokio::test(start_paused = true)]
async fn a_recovery_from_a_cold_copy_repeats_no_id_and_fences_the_former_holder() {
    on_all(|protocol| async move {
        let mut pods = Pods::new(protocol);
        pods.adjust = Box::new(with_all);
        pods.found().await;
        pods.joins = true;
        next_ticket(&patient(pods.ready(0).await)).await;
        for k in [1, 2, 0] {
            pods.stop(k).await;
        }
        let copy = pack("p0", &pods.data(0));

        pods.found().await;
        let client = patient(pods.ready(1).await);
        let mut lost_ticket = next_ticket(&client).await;
        let mut lost = try_lock(&client, "job", 1, SECOND).await.unwrap();
        for round in 0..2 {
            for k in 0..3 {
                pods.empty(k).await;
            }
            unpack(&copy, "p0", &pods.data(0));
            (0..3).for_each(|k| pods.start(k));
            pods.recover(0).await;
            pods.votes(1, 3).await;

            let client = patient(pods.ready(1).await);
            let ticket = next_ticket(&client).await;
            assert!(ticket >= lost_ticket + 1000, "{ticket} after {lost_ticket}");
            let lock = async || try_lock(&client, "job", 2 + round, SECOND).await;
            eventually(async || lock().await.is_some()).await;
            let fence = lock().await.unwrap();
            assert!(fence.token() > lost.token(), "{fence:?} after {lost:?}");
            assert_says(client.submit_fenced(&lost, "a".into()).await, "no longer");
            lost_ticket = ticket;
            lost = fence;
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_on_an_old_copy_repeats_no_token_and_its_counters_do_not_leap() {
    /// Runs the node, and returns the first and the last token of each lock, and a ticket.
    async fn run(site: &Site, names: &[&str]) -> (Vec<[Token; 2]>, u64) {
        tokio::time::sleep(SECOND).await;
        let server = serve(with_all(site.node(1))).await;
        let client = patient(&server);
        // A query comes first, and must not take the place of the first command.
        client.store().read("job").await.unwrap();
        let mut tokens = Vec::new();
        for name in names {
            for locks in both_locks(&client) {
                let first = take_briefly(&locks, name, SECOND).await;
                tokens.push([first, take_briefly(&locks, name, SECOND).await]);
            }
        }
        let ticket = next_ticket(&client).await;
        server.shutdown().await.unwrap();
        (tokens, ticket)
    }
    let site = Site::new(1);
    run(&site, &["job"]).await;
    let copy = pack("node", &site.data(1));
    let (lost, _) = run(&site, &["job", "new"]).await;

    std::fs::remove_dir_all(site.data(1)).unwrap();
    unpack(&copy, "node", &site.data(1));
    let (tokens, ticket) = run(&site, &["job", "new"]).await;
    for ([first, _], [_, last]) in tokens.into_iter().zip(lost) {
        assert!(first > last, "{first} after {last}");
    }
    assert_eq!(ticket, 1001);
}

/// The state of a member that announces no capability.
struct Inert;

impl StateMachine for Inert {
    fn apply(&mut self, _: LogIndex, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn query(&self, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        Err(StateMachineError::new("it has no state"))
    }

    fn restore(&mut self, _: Chunks) -> Result<(), StateMachineError> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn tokens_rise_only_if_all_members_can_apply_that_entry() {
    let cluster = MemoryCluster::new(3);
    let node = |k| cluster.node(k).verify_every(None);
    let servers = start_all(&cluster, |it| with_all(it).verify_every(None)).await;
    all_ready(&servers).await;
    let first = try_lock(&patient(&servers[0]), "a", 1, SECOND)
        .await
        .unwrap();
    servers[2].shutdown().await.unwrap();
    let earlier = node(3).start_raw(Inert).await.unwrap();
    earlier.ready(PATIENCE).await.unwrap();

    let distance_after_restart = async |server: &Server<Counters>, name| {
        server.shutdown().await.unwrap();
        tokio::time::sleep(SECOND).await;
        let server = serve(with_all(node(1))).await;
        let fence = try_lock(&patient(&server), name, 1, SECOND).await.unwrap();
        (server, fence.token().0 - first.token().0)
    };
    let (server, distance) = distance_after_restart(&servers[0], "b").await;
    assert!(distance < 1000, "{distance}");

    earlier.shutdown().await.unwrap();
    let later = serve(with_all(node(3))).await;
    later.ready(PATIENCE).await.unwrap();
    let (server, distance) = distance_after_restart(&server, "c").await;
    assert!(distance > 1_000_000, "{distance}");
    server.ready(PATIENCE).await.unwrap();
    let found = cluster.client().build_admin().unwrap().verify().await;
    assert_eq!(found.unwrap().majority.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn records_and_locks_that_the_backup_lacks_do_not_begin_again() {
    let (site, server) = founded().await;
    let store = patient(&server).store();
    assert_eq!(store.write("early", 0, "a".into()).await, Ok(true));
    let file = backup(&site).await;
    assert_eq!(store.write("owner", 0, "ada".into()).await, Ok(true));
    let lost = store.read("owner").await.unwrap().version;
    assert_eq!(lost, 1);
    let lost_token = take_briefly(&Locks::start(store).unwrap(), "job", SECOND).await;
    server.shutdown().await.unwrap();

    let began = Instant::now();
    let (_site, server) = restored(&file).await;
    let store = patient(&server).store();
    assert_eq!(store.read("owner").await.unwrap().version, 0);
    assert_eq!(store.write("owner", 0, "bob".into()).await, Ok(true));
    assert_eq!(store.write("owner", lost, "ada".into()).await, Ok(false));
    assert_eq!(store.write("owner", 0, "eve".into()).await, Ok(false));
    synod::store::conform::check(&store).await.unwrap();

    let last = async || server.node().status().await.unwrap().last.0;
    let (before, asked) = (last().await, Instant::now());
    let token = take_briefly(&Locks::start(store).unwrap(), "job", 3 * SECOND).await;
    assert!(token > lost_token, "{token} after {lost_token}");
    assert!(began.elapsed() >= 3 * SECOND);
    // Ten entries a second count the time. A waiter that polled would add twenty.
    let entries = u128::from(last().await - before);
    assert!(
        entries < asked.elapsed().as_millis() / 100 + 15,
        "{entries}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_accepts_no_fence_of_the_lost_one() {
    let mut lost = Vec::new();
    for _ in 0..2 {
        let (_site, server) = founded().await;
        let client = patient(&server);
        let fence = try_lock(&client, "job", 1, HOUR).await.unwrap();
        let on_store = take_briefly(&Locks::start(client.store()).unwrap(), "job", HOUR).await;
        if let Some((lost_fence, lost_on_store)) = lost.pop() {
            let stale = client.submit_fenced(&lost_fence, "a".into()).await;
            assert_says(stale, "no longer");
            assert!(fence.token() > lost_fence.token() && on_store > lost_on_store);
        }
        lost.push((fence, on_store));
    }
}

#[tokio::test(start_paused = true)]
async fn a_time_that_was_ahead_neither_lengthens_a_wait_nor_repeats_ids() {
    let (site, server) = founded().await;
    set_time_ahead(&server).await;
    next_ticket(&patient(&server)).await;
    let file = backup(&site).await;

    let mut last = 0;
    for _ in 0..2 {
        let (_site, server) = restored(&file).await;
        let client = patient(&server);
        let ticket = next_ticket(&client).await;
        assert!(ticket > last, "{ticket} after {last}");
        last = ticket;
        for locks in both_locks(&client) {
            take_briefly(&locks, "job", SECOND / 2).await;
        }
        take_seat(&client, 3 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_of_the_time_does_not_shorten_a_wait() {
    let (site, server) = founded().await;
    next_ticket(&patient(&server)).await;
    let (_site, server) = restored(&backup(&site).await).await;
    let client = patient(&server);
    assert_eq!(try_lock(&client, "job", 1, HOUR / 2).await, None);
    set_time_ahead(&server).await;
    assert_eq!(try_lock(&client, "job", 1, HOUR / 2).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_wait_lasts_as_long_as_the_longest_lease_that_was_ever_granted() {
    let (site, server) = founded().await;
    let client = patient(&server);
    let locks = open_locks(client.locks());
    take_briefly(&locks, "other", 3 * SECOND).await;
    // The lock of a daily job must not stop all others for a day.
    take_briefly(&locks, "daily", 24 * HOUR).await;
    take_seat(&client, 5 * SECOND).await;
    let file = backup(&site).await;

    let began = Instant::now();
    let (site, mut server) = restored(&file).await;
    let client = patient(&server);
    let [locks, on_store] = both_locks(&client);
    let wait_for = async |locks| {
        take_briefly(locks, "job", SECOND).await;
        began.elapsed()
    };
    let seat = async {
        take_seat(&client, 3 * SECOND).await;
        began.elapsed()
    };
    let (lock, on_store, seat) = tokio::join!(wait_for(&locks), wait_for(&on_store), seat);
    assert!(lock >= 3 * SECOND, "{lock:?}");
    assert!(on_store.min(seat) >= 7 * SECOND, "{on_store:?} {seat:?}");

    // The time that has passed outlasts a restart.
    server.shutdown().await.unwrap();
    server = serve(with_all(site.node(1))).await;
    assert!(
        try_lock(&patient(&server), "later", 1, SECOND)
            .await
            .is_some()
    );
}

#[tokio::test(start_paused = true)]
async fn a_restore_replaces_the_database_of_an_earlier_one() {
    let (site, disk) = (Site::new(1), Disk::default());
    let start = async |node| with_all(node).start_durable(disk.open()).await.unwrap();
    let server = start(site.node(1)).await;
    let add = |word: &str| Command::Add(word.into());
    patient(&server).submit(add("saved")).await.unwrap();
    let file = backup(&site).await;
    server.shutdown().await.unwrap();

    for name in ["first", "second"] {
        let site = Site::new(1);
        site.node(1).restore(&file).await.unwrap();
        // The second start continues from the database.
        for expected in ["v1 saved".into(), format!("v1 saved {name}")] {
            let server = start(site.node(1)).await;
            let client = patient(&server);
            assert_eq!(client.query(&()).await.unwrap(), expected);
            client.submit(add(name)).await.unwrap();
            eventually(async || try_lock(&client, name, 1, SECOND / 10).await.is_some()).await;
            server.shutdown().await.unwrap();
        }
    }
}
