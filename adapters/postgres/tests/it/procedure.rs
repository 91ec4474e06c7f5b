//! The procedure that decides on locks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use synod_core::machine::Rng;
use synod_core::{Clock, Decode as _, Encode as _, Instant};
use synod_lock::backend::{Backend, LockServer};
use synod_lock::protocol::{
    ClaimId, ClientId, LeaseState, Notice, Operation, Outcome, Owner, Release, Request, Terms,
    Waiting,
};
use synod_lock::server::LockState;
use synod_lock::{Mode, ServerError, Token, TokioClock};
use synod_postgres::{Connector, LockTables, PostgresLocks, TestServer};
use synod_store::Store as _;
use synod_testkit::{recorded, seeds};
use tokio_postgres::{Client, NoTls};

use crate::support::*;

const CLIENT: ClientId = ClientId(0x0123_4567_89ab_cdef_f0e1_d2c3_b4a5_9687);
const NAMES: [&str; 2] = ["a", "b"];

/// Replaces the clock of the procedure with one that the test sets.
const OWN_CLOCK: &str = "
    CREATE SEQUENCE IF NOT EXISTS clock MINVALUE 0;
    CREATE OR REPLACE FUNCTION synod_locks_now() RETURNS bigint LANGUAGE sql
    AS $$ SELECT pg_sequence_last_value('clock') $$;";

const EMPTY: &str = "DELETE FROM synod_locks WHERE name <> decode('ff', 'hex');
    TRUNCATE synod_locks_leases";

/// Returns the routines that `create` of a release installs.
pub(crate) fn released_rules(release: &str) -> String {
    let dump = recorded!(release, "database.sql");
    let routine = |name| {
        let rest = &dump[dump.find(name).unwrap()..];
        format!(
            "CREATE OR REPLACE {}",
            rest.split_once("\nCREATE ").unwrap().0
        )
    };
    routine("FUNCTION public.synod_locks_next")
        + &routine("FUNCTION public.synod_locks_decide")
        + &routine("PROCEDURE public.synod_locks")
}

pub(crate) fn lock_server(backend: impl Backend) -> Arc<dyn LockServer> {
    let clock: Arc<dyn Clock> = Arc::new(TokioClock::new());
    backend.into_servers(&clock).remove(0)
}

const fn owner(number: u64) -> Owner {
    Owner {
        client: CLIENT,
        claim: ClaimId(number),
        serial: number << 40,
    }
}

pub(crate) fn acquire(name: &str, number: u64, ttl: Duration) -> Request {
    let terms = Terms {
        mode: Mode::Exclusive,
        ttl,
        label: "label".into(),
        waiting: Waiting::No,
    };
    Request {
        name: name.into(),
        owner: owner(number),
        operation: Operation::Acquire(terms),
    }
}

/// The procedure and its reference.
struct Pair {
    rng: Rng,
    db: Client,
    store: PostgresLocks<Connector<NoTls>>,
    server: Arc<dyn LockServer>,
    notices: BoxStream<'static, Notice>,
    reference: BTreeMap<Arc<str>, LockState>,
    now: Instant,
    next_token: u64,
}

impl Pair {
    async fn start(server: &TestServer, seed: u64) -> Self {
        execute(server, &format!("{OWN_CLOCK}{EMPTY}")).await;
        let quick = config(server).options("-c synchronous_commit=off").clone();
        let locks = lock_server(store(&quick));
        // The first use raises the tokens.
        store(&quick).last_restore().await.unwrap();
        Self {
            rng: Rng::new(seed),
            db: try_connect(&quick).await.unwrap(),
            store: store(&quick),
            notices: locks.notices(CLIENT),
            server: locks,
            reference: BTreeMap::new(),
            now: Instant::START,
            next_token: 0,
        }
    }

    /// Returns the first difference.
    async fn run(&mut self, batches: usize) -> Result<(), String> {
        for _ in 0..batches {
            self.set_clock().await;
            if self.rng.below(16) == 0 {
                self.export().await?;
            } else {
                self.batch().await?;
            }
        }
        Ok(())
    }

    async fn batch(&mut self) -> Result<(), String> {
        let requests = Vec::from_iter((0..self.rng.within(1, 8)).map(|_| self.request()));
        let outcomes = self.server.execute_many(&requests).await;
        let mut results = Vec::from_iter(requests.iter().zip(outcomes));
        results.sort_by_key(|(request, _)| &request.name);
        let mut expected = BTreeSet::new();
        for (request, outcome) in results {
            let (decided, notices) = self.decide(request);
            agree(request, outcome, Ok(decided))?;
            expected.extend(notices.iter().map(|notice| (notice.owner, notice.granted)));
        }
        agree(&requests, self.received().await, expected)
    }

    /// Mostly advances the clock, and rarely sets it back.
    async fn set_clock(&mut self) {
        let seconds = self.now.since(Instant::START).as_secs();
        let seconds = match self.rng.below(24) {
            0 => seconds.saturating_sub(9),
            1 => seconds + 9,
            step => seconds + step % 3,
        };
        self.now = Instant::START + Duration::from_secs(seconds);
        let nanos = self.now.as_nanos();
        let sql = format!("SELECT nextval('synod_locks_tokens') FROM setval('clock', {nanos})");
        let row = self.db.query_typed_one(&sql, &[]).await.unwrap();
        self.next_token = row.get::<_, i64>(0).cast_unsigned() + 1;
    }

    fn request(&mut self) -> Request {
        let rng = &mut self.rng;
        let name = Arc::<str>::from(NAMES[usize::from(rng.below(5) == 0)]);
        let owner = owner(rng.within(1, 6));
        let ttl = Duration::from_secs(*rng.pick(&[4, 10, 30]).unwrap());
        let state = self.reference.entry(name.clone()).or_default();
        let leases = state.inspect(self.now);
        let held = leases.iter().find_map(|lease| match lease.state {
            LeaseState::Holding(token) if lease.owner == owner => Some(token),
            _ => None,
        });
        let shared = [Mode::Shared, Mode::ReadLease, Mode::ReadLease];
        let permits = [1, 2, 300].map(Mode::Permit);
        let modes = [&[Mode::Exclusive][..], &shared, &permits].concat();
        let waiting = [
            Waiting::No,
            Waiting::InQueue,
            Waiting::InQueue,
            Waiting::Unordered,
        ];
        let operation = match rng.below(24) {
            0..=10 => Operation::Acquire(Terms {
                mode: *rng.pick(&modes).unwrap(),
                ttl,
                label: "é".repeat(rng.within(1, 256) as usize).into(),
                waiting: *rng.pick(&waiting).unwrap(),
            }),
            11..=13 => Operation::Renew {
                token: held.filter(|_| rng.below(3) > 0).unwrap_or(Token(1)),
                ttl,
            },
            14..=20 => Operation::Release(Release {
                linger: Duration::from_secs(rng.below(8).saturating_sub(5)),
                ..Release::default()
            }),
            21 => Operation::Break("it hangs".into()),
            _ => Operation::Inspect,
        };
        Request {
            name,
            owner,
            operation,
        }
    }

    fn decide(&mut self, request: &Request) -> (Outcome, Vec<Notice>) {
        let state = self.reference.entry(request.name.clone()).or_default();
        let (outcome, notices) = state.decide(self.now, self.next_token, request);
        let hands_over = notices.iter().any(|notice| notice.granted.is_some());
        if hands_over || outcome == Outcome::Granted(Token(self.next_token)) {
            self.next_token += 1;
        }
        (outcome, notices)
    }

    /// Turns a lock into a record, which the next request imports again.
    async fn export(&mut self) -> Result<(), String> {
        let free = LockState::default().to_bytes();
        if self.store.read("a").await.unwrap().version == 0 {
            agree("a write", self.store.write("a", 0, free).await, Ok(false))?;
        }
        let record = self.store.read("a").await.unwrap();
        let leases = LockState::decode_all(record.value).map(|state| state.inspect(self.now));
        let expected = self
            .reference
            .entry("a".into())
            .or_default()
            .inspect(self.now);
        let end_grace = "DELETE FROM synod_locks_leases WHERE owner = ''";
        self.db.run(end_grace).await;
        agree("an export", leases, Ok(expected))
    }

    /// Returns the notices up to one that the test sends.
    async fn received(&mut self) -> BTreeSet<(Owner, Option<Token>)> {
        let last = format!("NOTIFY synod_lock_{CLIENT}, '{}'", owner(0));
        self.db.run(&last).await;
        let notices = self
            .notices
            .by_ref()
            .map(|notice| (notice.owner, notice.granted));
        let earlier = notices.take_while(|(to, _)| std::future::ready(*to != owner(0)));
        earlier.collect().await
    }
}

fn agree<T: Debug + PartialEq>(step: impl Debug, found: T, expected: T) -> Result<(), String> {
    if found == expected {
        return Ok(());
    }
    Err(format!("{step:?}\nfound {found:?}\nexpected {expected:?}"))
}

pub(crate) async fn the_procedure_agrees_with_the_reference(server: &mut TestServer) {
    let present = LockTables::default().schema() + OWN_CLOCK;
    for seed in seeds::fresh(1) {
        let mut pair = Pair::start(server, seed).await;
        let fail = |difference| panic!("seed {seed}: {difference}");
        // The rows of 0.1.1 have no floor.
        pair.db.run(&released_rules("d84831b1")).await;
        for _ in 0..16 {
            pair.set_clock().await;
            pair.batch().await.unwrap_or_else(fail);
        }
        pair.db.run(&present).await;
        pair.run(250).await.unwrap_or_else(fail);
    }
}

pub(crate) async fn an_old_snapshot_does_not_make_grants_grow(server: &mut TestServer) {
    let (db, dump) = (connect(server).await, connect(server).await);
    db.run("SET synchronous_commit = off").await;
    let grant = async |number| {
        let mut requests = [number; 2].map(|number| acquire("a", number, LONG));
        requests[1].operation = Operation::Release(Release::default());
        let requests = requests.map(|request| request.to_bytes().to_vec());
        let call = "CALL synod_locks($1, false, false, false, false, NULL)";
        db.execute(call, &[&&requests[..]]).await.unwrap();
    };
    // With the statistics of an empty table, all indexes look equally good.
    grant(0).await;
    db.run("VACUUM ANALYZE synod_locks_leases").await;
    dump.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        .await;
    join_all((1..500).map(grant)).await;

    let pages = "pg_class, generate_series(1, pg_stat_get_xact_blocks_fetched(oid))
        WHERE relname LIKE 'synod_locks%'";
    db.run("BEGIN").await;
    let before = count(&db, pages).await;
    join_all((500..520).map(grant)).await;
    // A grant reads about 70 pages, and each pass over the history would add at least 30.
    let read = (count(&db, pages).await - before) / 20;
    assert!((20..90).contains(&read), "{read}");
}

pub(crate) async fn a_release_without_a_flush_tells_no_token(server: &mut TestServer) {
    let mut pair = Pair::start(server, 1).await;
    pair.set_clock().await;
    let weak = lock_server(store(&config(server)).best_effort());
    let mut requests = [1, 2, 1].map(|number| acquire("a", number, LONG));
    if let Operation::Acquire(terms) = &mut requests[1].operation {
        terms.waiting = Waiting::InQueue;
    }
    requests[2].operation = Operation::Release(Release::default());
    // This also waits for the subscription.
    pair.run(1).await.unwrap();
    execute(server, EMPTY).await;
    weak.execute_many(&requests).await;
    assert_eq!(pair.received().await, [(owner(2), None)].into());

    // A commit whose wait for the standby is cancelled is visible here, and lost in a fail-over.
    execute(server, EMPTY).await;
    alter_system(&pair.db, "SET synchronous_standby_names = absent").await;
    let setting = "pg_settings WHERE name = 'synchronous_standby_names' AND setting = 'absent'";
    until(async || count(&connect(server).await, setting).await == 1).await;
    let strong = lock_server(store(&config(server)));
    let cancel = async {
        let waiting =
            "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        loop {
            execute(server, waiting).await;
        }
    };
    tokio::select! {
        _ = strong.execute_many(&requests) => {}
        () = cancel => {}
    }
    alter_system(&pair.db, "RESET synchronous_standby_names").await;
    assert_eq!(pair.received().await, [(owner(2), None)].into());
}

pub(crate) async fn planted_bugs_in_the_procedure_are_found(server: &mut TestServer) {
    let schema = LockTables::default().schema();
    for (right, wrong) in [
        ("'waiting' ORDER BY place", "'waiting' ORDER BY place DESC"),
        ("count(*) < least(", "count(*) <= least("),
        ("coalesce(live.first, now)", "coalesce(live.last, now)"),
        ("' ' || token", "' ' || token - 1"),
        ("WHERE owner <> '')", "WHERE false)"),
    ] {
        assert!(schema.contains(right), "{right}");
        execute(server, &schema.replace(right, wrong)).await;
        let result = Pair::start(server, 1).await.run(250).await;
        assert!(result.is_err(), "{wrong}");
    }
}

pub(crate) async fn rows_of_free_locks_and_dead_holders_are_deleted(server: &mut TestServer) {
    let db = connect(server).await;
    let records = store(&config(server));
    assert_eq!(records.write("id/a", 0, "".into()).await, Ok(true));
    let locks = open(store(&config(server)));
    let _held = locks.acquire("held", LONG).await.unwrap();
    let first = locks.acquire("free", LONG).await.unwrap();
    let token = first.fence().token();
    first.release().await.unwrap();
    assert_eq!(
        locks.names("", 9).await.unwrap(),
        ["held".into(), "id/a".into()]
    );
    assert!(locks.acquire("free", LONG).await.unwrap().fence().token() > token);

    let dead = acquire("dead", 1, Duration::from_millis(10));
    let outcome = lock_server(records).execute(&dead).await;
    assert!(matches!(outcome, Ok(Outcome::Granted(_))), "{outcome:?}");
    // The first request of each client removes expired leases and free locks.
    until(async || {
        open(store(&config(server))).status("other").await.unwrap();
        count(&db, RECORDS).await == 2
    })
    .await;
    assert_eq!(count(&db, "synod_locks_leases").await, 1);

    let query = excerpt(include_str!("../../README.md"), "SELECT encode(name", ";");
    let shown = format!("({query}) AS shown WHERE lock = 'held' AND token > 0 AND expires > now()");
    assert_eq!(count(&db, &shown).await, 1);
}

pub(crate) async fn a_locked_row_fails_only_its_own_requests(server: &mut TestServer) {
    let (locks, blocker) = (lock_server(store(&config(server))), connect(server).await);
    locks.execute(&acquire("b", 1, LONG)).await.unwrap();
    let lock_all = "BEGIN; SELECT FROM synod_locks WHERE name = 'b' FOR UPDATE";
    blocker.run(lock_all).await;
    let batch = ["c", "b", "a", "b"].map(|name| acquire(name, 2, LONG));
    for (request, result) in batch.iter().zip(locks.execute_many(&batch).await) {
        match (&*request.name, result) {
            ("b", Err(ServerError::Unreachable(why))) => assert_says(why, "end the transaction"),
            ("a" | "c", Ok(Outcome::Granted(_))) => {}
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) async fn batches_in_opposite_orders_do_not_deadlock(server: &mut TestServer) {
    // A deadlock is detected at once, and appears in the log although the batch is repeated.
    let impatient = config(server).options("-c deadlock_timeout=1").clone();
    let deadlocks = || {
        let log = std::fs::read_to_string(server.directory().join("log")).unwrap();
        log.matches("deadlock detected").count()
    };
    let before = deadlocks();
    let client = async |number| {
        let locks = lock_server(store(&impatient));
        let mut batch = ["a", "b", "c", "d"].map(|name| acquire(name, number, LONG));
        for _ in 0..10 {
            Rng::new(number).shuffle(&mut batch);
            locks.execute_many(&batch).await;
        }
    };
    join_all((1..=3).map(client)).await;
    assert_eq!(deadlocks(), before);
    assert_eq!(count(&connect(server).await, "synod_locks_leases").await, 4);
}
