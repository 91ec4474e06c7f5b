//! Clients that swap records beside clients of the procedure. A wrapper of the store does so, and
//! so does a role without the rights for the procedure.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use futures::stream::BoxStream;
use synod_core::Encode as _;
use synod_lock::server::LockState;
use synod_lock::{Mode, Token};
use synod_store::{Linearizable, Record, Store, StoreError};

use crate::procedure::released_rules;
use crate::support::*;

/// Lets the procedure import the records at once, instead of after 10 s.
const END_GRACE: &str = "UPDATE synod_locks_leases SET expires = 0 WHERE owner = ''";

/// A store that hides the procedure.
pub(crate) struct Wrapper(pub(crate) PostgresLocks<Connector<NoTls>>);

#[async_trait::async_trait]
impl Store for Wrapper {
    type Strength = Linearizable;

    async fn read(&self, name: &str) -> Result<Record, StoreError> {
        self.0.read(name).await
    }

    async fn write(&self, name: &str, expected: u64, value: Bytes) -> Result<bool, StoreError> {
        self.0.write(name, expected, value).await
    }

    async fn notify(&self, channel: &str, payload: &str) {
        self.0.notify(channel, payload).await;
    }

    fn listen(&self, channel: &str) -> Option<BoxStream<'static, String>> {
        self.0.listen(channel)
    }
}

fn swapper_and_caller(server: &TestServer) -> [Locks; 2] {
    [
        open(Wrapper(store(&config(server)))),
        open(store(&config(server))),
    ]
}

async fn records(db: &Client) -> i64 {
    count(db, "synod_locks WHERE version > 0").await
}

pub(crate) async fn both_kinds_of_client_take_turns(server: &mut TestServer) {
    let db = connect(server).await;
    let clients = [swapper_and_caller(server), swapper_and_caller(server)].concat();
    let tokens = RefCell::new(vec![Token(0)]);
    let unfinished = Cell::new(clients.len());
    let schema = LockTables::default().schema();
    let changes = [END_GRACE, &released_rules("0d6dc23b"), "", &schema, ""];
    // Each client continues until all have had their turns, so a starved one hangs the test.
    let contend = async |locks: &Locks| {
        for turn in 1.. {
            let held = locks.acquire("a", LONG).await.unwrap();
            let token = held.fence().token();
            tokens.borrow_mut().push(token);
            db.run(changes[token.0 as usize % changes.len()]).await;
            assert_eq!(tokens.borrow().last(), Some(&token), "two holders");
            held.release().await.unwrap();
            unfinished.set(unfinished.get() - usize::from(turn == 8));
            if unfinished.get() == 0 {
                break;
            }
        }
    };
    let all = timeout(LONG / 30, join_all(clients.iter().map(contend)));
    all.await.unwrap();
    let tokens = tokens.into_inner();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

pub(crate) async fn a_late_write_of_a_caller_asks_the_procedure(server: &mut TestServer) {
    let (db, blocker) = (connect(server).await, connect(server).await);
    let [swapper, caller] = swapper_and_caller(server);
    let _reader = swapper.acquire("a", LONG).mode(Mode::Shared).await.unwrap();

    // The write of the caller waits for the sequence, before the trigger looks at the row.
    let stall = "BEGIN; ALTER SEQUENCE synod_locks_tokens CACHE 1";
    blocker.run(stall).await;
    let late = tokio::spawn(caller.acquire("a", LONG).mode(Mode::Shared).into_future());
    let writes = "pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%INSERT%'";
    until(async || count(&db, writes).await == 1).await;
    db.run(END_GRACE).await;
    open(store(&config(server))).status("a").await.unwrap();
    blocker.run("ROLLBACK").await;

    let _second = late.await.unwrap().unwrap();
    assert_eq!(records(&db).await, 0);
}

pub(crate) async fn a_write_based_on_a_deleted_row_fails(server: &mut TestServer) {
    let db = connect(server).await;
    let [swapper, caller] = swapper_and_caller(server);
    let slow = store(&config(server));
    let absent = slow.read("a").await.unwrap();
    let mut last = Token(0);
    for locks in [
        &caller, &swapper, &caller, &caller, &swapper, &swapper, &caller,
    ] {
        let held = locks.try_acquire("a", LONG).await.unwrap();
        assert!(held.fence().token() > last);
        last = held.fence().token();
        db.run(END_GRACE).await;
        held.release().await.unwrap();
        db.run(END_GRACE).await;
    }
    assert_eq!(swapper.status("a").await, Ok(Vec::new()));
    // The first request of a client sweeps.
    open(store(&config(server))).status("b").await.unwrap();
    assert_eq!(count(&db, RECORDS).await, 0);
    let stale = slow.write("a", absent.version, LockState::default().to_bytes());
    assert_eq!(stale.await, Ok(false));
    assert!(slow.read("a").await.unwrap().version > last.0);
}

pub(crate) async fn swappers_see_and_share_the_leases_of_callers(server: &mut TestServer) {
    let db = connect(server).await;
    let [swapper, caller] = swapper_and_caller(server);
    let leader = caller.acquire("a", LONG).label("caller").await.unwrap();
    assert_eq!(swapper.leader("a").await, Ok(Some("caller".into())));
    assert_eq!(records(&db).await, 0);
    assert_fails(swapper.try_acquire("a", LONG).await, "caller");
    assert_eq!(records(&db).await, 1);

    // The lock returns to the procedure while it is held, and a release reaches the waiting swapper.
    let waiter = tokio::spawn(swapper.acquire("a", LONG).into_future());
    until(async || caller.status("a").await.unwrap().len() == 2).await;
    until(async || {
        db.run(END_GRACE).await;
        caller.status("a").await.unwrap();
        records(&db).await == 0
    })
    .await;
    let token = leader.fence().token();
    leader.release().await.unwrap();
    assert!(waiter.await.unwrap().unwrap().fence().token() > token);

    let _reader = caller.acquire("b", LONG).mode(Mode::Shared).await.unwrap();
    drop(swapper.acquire("b", LONG).mode(Mode::Shared).await.unwrap());
}

pub(crate) async fn old_tables_and_grants_work_with_one_report(server: &mut TestServer) {
    let capture = Capture::start();
    let grants =
        "CREATE ROLE app; GRANT SELECT, INSERT, UPDATE ON synod_locks, synod_fences TO app";
    execute(server, grants).await;
    let app = config(server).options("-c role=app").clone();
    let reports = async |config| {
        let before = capture.count("outdated_schema");
        let connector = Connector::new(app.clone(), NoTls).timeout(LONG);
        LockTables::default().create(connector).await.unwrap();
        let locks = open(store(config));
        for _ in 0..2 {
            locks
                .try_acquire("a", LONG)
                .await
                .unwrap()
                .release()
                .await
                .unwrap();
        }
        capture.count("outdated_schema") - before
    };
    assert_eq!(reports(&app).await, 1);

    let readme = include_str!("../../README.md").lines();
    execute(
        server,
        &String::from_iter(readme.filter(|line| line.starts_with("GRANT "))),
    )
    .await;
    execute(server, END_GRACE).await;
    assert_eq!(reports(&app).await, 0);
    assert_eq!(records(&connect(server).await).await, 0);

    let undo = "DROP PROCEDURE synod_locks; DROP FUNCTION synod_locks_export CASCADE;
        DROP TABLE synod_locks_leases CASCADE; DROP SEQUENCE synod_locks_tokens";
    execute(server, undo).await;
    assert_eq!(reports(&config(server)).await, 1);
}

pub(crate) async fn a_write_with_an_earlier_snapshot_exports_nothing(server: &mut TestServer) {
    let db = connect(server).await;
    let [_, caller] = swapper_and_caller(server);
    let _first = caller.acquire("a", LONG).mode(Mode::Shared).await.unwrap();
    let snapshot = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM synod_locks";
    db.run(snapshot).await;
    let _second = caller.acquire("a", LONG).mode(Mode::Shared).await.unwrap();
    let write = r"INSERT INTO synod_locks VALUES ('a', 1, '\x0100000000') ON CONFLICT DO NOTHING";
    let error = db.batch_execute(write).await.unwrap_err();
    assert_eq!(error.code().unwrap().code(), "40001");
}

pub(crate) async fn a_client_that_precedes_its_tables_uses_the_procedure(server: &mut TestServer) {
    execute(server, "DROP PROCEDURE synod_locks; DROP TABLE synod_locks").await;
    let [_, early] = swapper_and_caller(server);
    early.status("a").await.unwrap_err();
    execute(server, &LockTables::default().schema()).await;
    let _held = early.acquire("a", LONG).await.unwrap();
    assert_eq!(records(&connect(server).await).await, 0);
}

pub(crate) async fn tokens_grow_after_the_rows_of_swappers_are_deleted(server: &mut TestServer) {
    let delete = excerpt(RELEASES, "DELETE FROM synod_locks WHERE value", ";");
    let db = connect(server).await;
    let [swapper, caller] = swapper_and_caller(server);
    let _held = swapper.acquire("held", LONG).await.unwrap();
    let mut last = Token(0);
    for locks in [&swapper, &swapper, &caller] {
        let held = locks.try_acquire("a", LONG).await.unwrap();
        assert!(held.fence().token() > last);
        last = held.fence().token();
        held.release().await.unwrap();
        db.run(delete).await;
        assert_eq!(records(&db).await, 1);
    }
    assert_debug(caller.try_acquire("held", LONG).await, "Err(Held", "");
}
