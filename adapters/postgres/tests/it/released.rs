//! A database that a release has written, with its functions. The dump says what it contains.

use bytes::Bytes;
use synod_cache::{Changes, Version};
use synod_commit::saga::store::SagaStore as _;
use synod_commit::saga::{self, Call, Saga, Step, StepError};
use synod_commit::xa::{self, BranchState, Party, ResourceManager as _};
use synod_id::{Layout, Seats, UnixTime, Worker};
use synod_lock::Token;
use synod_postgres::outbox::{Arrival, Outbox, OutboxStore as _, Resolution};
use synod_postgres::saga::{Barrier, PostgresSagas, SagaTable};
use synod_postgres::{ChangeLog, XaLogTable};
use synod_store::Store as _;
use synod_testkit::recorded;

use crate::losses::{BRIEF, WAITS, first_id, token};
use crate::outbox::order::overtake;
use crate::outbox::support::{add, drain, inbox, install, payloads};
use crate::support::*;

/// The time of the loss that 0d6dc23b has recorded, in microseconds. Counters skip to it.
const RECORDED_LOSS: u64 = 1_577_750_400_436_000;

pub(crate) async fn the_tables_of_4cfb0ae_are_continued(server: &mut TestServer) {
    continue_tables(server, "4cfb0ae", 0x735f_9788_3c21_431b_a5a4_365d_33f9_9c9b).await;
}

pub(crate) async fn the_tables_of_d84831b1_are_continued(server: &mut TestServer) {
    let first_message = 0xd955_0746_7e3c_4b79_aae4_08e5_f54b_e29e;
    continue_tables(server, "d84831b1", first_message).await;
    change_log(server, 1).await;
}

pub(crate) async fn the_tables_of_bb99846e_are_continued(server: &mut TestServer) {
    let first_message = 0x4415_f6d4_f0d9_4e0d_b56c_c552_e5f5_a7fb;
    continue_tables(server, "bb99846e", first_message).await;
    change_log(server, 2).await;
    free_lock(server, Token(9)).await;
}

pub(crate) async fn the_tables_of_845aac3e_are_continued(server: &mut TestServer) {
    let first_message = 0x3dd6_d4d6_6e42_47b4_a9bc_6bbd_c2ea_54d6;
    continue_tables(server, "845aac3e", first_message).await;
    change_log(server, 2).await;
    free_lock(server, Token(9)).await;
}

pub(crate) async fn the_tables_of_33df8490_are_continued(server: &mut TestServer) {
    let first_message = 0xd505_680b_b12d_4dd8_8abb_72e0_af01_8b70;
    continue_tables(server, "33df8490", first_message).await;
    change_log(server, 2).await;
    free_lock(server, Token(9)).await;
    marked_table(server).await;
}

pub(crate) async fn the_tables_of_9d79b000_are_continued(server: &mut TestServer) {
    let first_message = 0xd924_6474_dc70_40b4_8f1d_3809_a83e_a565;
    continue_tables(server, "9d79b000", first_message).await;
    change_log(server, 2).await;
    free_lock(server, Token(9)).await;
    marked_table(server).await;
}

pub(crate) async fn the_tables_of_92fbec9e_are_continued(server: &mut TestServer) {
    let first_message = 0x9047_717b_c989_4512_b4ca_57ee_f132_ed5e;
    continue_tables(server, "92fbec9e", first_message).await;
    change_log(server, 2).await;
    free_lock(server, Token(9)).await;
    marked_table(server).await;
}

pub(crate) async fn the_tables_of_0d6dc23b_are_continued(server: &mut TestServer) {
    restore(server, "0d6dc23b").await;
    adopt_signs(server, 7_729_051_747_007_832_036).await;
    continue_restored(server, 0x8af6_8428_ae8c_46f8_8d14_d8f6_0a32_95a6).await;
    change_log(server, 2).await;
    free_lock(server, Token(7_258_118_401_471_891)).await;
    marked_table(server).await;
    subscriptions(server).await;
    // Unlike "tickets", this counter has yet to skip for the recorded loss.
    assert_eq!(first_id(&config(server), "invoices").await, RECORDED_LOSS);
}

/// No migration runs, so the recorded functions and triggers do all the work.
pub(crate) async fn a_restore_of_0d6dc23b_counts_as_a_loss(server: &mut TestServer) {
    let capture = Capture::start();
    restore(server, "0d6dc23b").await;
    let locks = open(store(&config(server)));
    token(store(&config(server)), "new").await;
    assert_eq!(capture.count("lost_commits"), 1);
    // The mark remembers a longer lease of this name.
    assert_fails(locks.try_acquire("free", BRIEF).await, WAITS);
    assert!(first_id(&config(server), "tickets").await > RECORDED_LOSS);

    let relay = Outbox::default().store(Arc::new(connect(server).await));
    assert_eq!(payloads(&drain(&relay).await), ["failed", "unfetched"]);
    overtake(server, &relay, "").await;

    let sagas = PostgresSagas::new(connector(server));
    assert!(sagas.since_loss().await.unwrap().is_some());
    let log = XaLogTable::default().store(connector(server));
    assert!(log.last_restore().await.unwrap().is_some());

    // The log may have lost a commit of the second transaction, so an operator decides it.
    let (manager, _) = manager(server).await;
    let db = connect(server).await;
    until(async || count(&db, "pg_prepared_xacts").await == 2).await;
    assert_eq!(count(&db, "transfers WHERE number = 1").await, 2);
    let branches = manager.status().await.branches;
    let states = Vec::from_iter(branches.iter().map(|branch| &branch.state));
    assert_eq!(states, [&BranchState::Orphaned; 2]);
    let id = branches[0].xid.transaction();
    manager
        .resolve(id, xa::Decision::Commit, "checked")
        .await
        .unwrap();
    assert_eq!(count(&db, "transfers WHERE number = 2").await, 2);
}

async fn subscriptions(server: &TestServer) {
    let orders = Outbox::default().topic("orders").unwrap();
    let mut db = connect(server).await;
    let tx = db.transaction().await.unwrap();
    orders.add(&tx, "a", "new").await.unwrap();
    tx.commit().await.unwrap();
    let store = orders.store(db);
    assert_eq!(payloads(&drain(&store).await), ["new"]);
    let audit = store.status().await.unwrap().remove(0);
    assert_eq!((&*audit.subscription, audit.backlog), ("audit", 2));
}

/// Only the comment tells a direct client that pooled clients with its path use another table.
async fn marked_table(server: &TestServer) {
    let tables = LockTables::default().schema();
    let migration = format!("CREATE SCHEMA app; SET search_path = app; {tables}");
    execute(server, &migration).await;
    let direct = open(store(config(server).options("-c search_path=app")));
    let refusal = direct.try_acquire("held", LONG).await;
    execute(server, "DROP SCHEMA app CASCADE").await;
    assert_fails(refusal, "this search_path use public.synod_locks");
}

async fn free_lock(server: &TestServer, last: Token) {
    let locks = open(store(&config(server)));
    let free = locks.try_acquire("free", LONG).await.unwrap();
    assert!(free.fence().token() > last);
}

async fn restore(server: &TestServer, release: &str) {
    execute(server, "DROP SCHEMA public CASCADE; CREATE SCHEMA public").await;
    execute(server, &recorded!(release, "database.sql")).await;
}

/// Gives the marks and the seat the signs of this server, which an upgrade of the clients leaves
/// unchanged. The dump has those of the server that has written it.
async fn adopt_signs(server: &TestServer, recorded_history: u64) {
    let db = connect(server).await;
    let party = PostgresXa::new(config(server), NoTls);
    let history = party.history().await.unwrap().unwrap().id;
    for (table, key) in [
        ("synod_locks", "name"),
        ("synod_sagas", "id"),
        ("synod_xa_log", "name"),
    ] {
        // The second number of a mark has the OIDs of the database and the table.
        let mark = format!(
            "UPDATE {table} SET value = decode(replace(
                regexp_replace(encode(value, 'escape'), ' \\d+', ' ' || (oid::bigint << 32) + '{table}'::regclass::oid::bigint),
                ' {recorded_history} ', ' {history} '), 'escape')
            FROM pg_database WHERE datname = current_database() AND {key} = decode('ff', 'hex')"
        );
        db.run(&mark).await;
    }
    let [old, new] = [recorded_history, history].map(u64::swap_bytes);
    let seat = format!(
        "UPDATE synod_xa_log SET value = decode(replace(encode(value, 'hex'), '{old:016x}', '{new:016x}'), 'hex')"
    );
    db.run(&seat).await;
}

async fn continue_tables(server: &TestServer, release: &str, first_message: u128) {
    restore(server, release).await;
    continue_restored(server, first_message).await;
}

async fn continue_restored(server: &TestServer, first_message: u128) {
    // An application runs its migrations at each start.
    execute(server, &LockTables::default().schema()).await;
    execute(server, &SagaTable::default().schema()).await;
    execute(server, &Barrier::default().schema()).await;
    locks(server).await;
    ids(server).await;
    outbox(server, first_message).await;
    saga(server).await;
    xa(server).await;
}

async fn locks(server: &TestServer) {
    let mut db = connect(server).await;
    let stale = pass(&mut db, &Fence::new("abandoned", Token(1), true)).await;
    assert!(matches!(stale, Err(FenceError::Stale(_))), "{stale:?}");
    let locks = open(store(&config(server)));
    let held = locks.try_acquire("abandoned", LONG).await.unwrap();
    assert!(held.fence().token() > Token(3));
    pass(&mut db, held.fence()).await.unwrap();
    held.release().await.unwrap();
    assert_says(
        locks.try_acquire("held", LONG).await.unwrap_err(),
        "released",
    );
}

async fn ids(server: &TestServer) {
    // Ten seconds before the recorded reservation, so the clock alone would lead into it.
    let wall = || UnixTime::from_millis(1_800_000_590_000);
    let seats = Seats::new(store(&config(server)), TokioClock::new()).wall_clock(wall);
    let seats = seats.worker(Worker(1));
    let (ids, _refills) = seats.take("orders", Layout::BIGINT).await.unwrap();
    assert!(ids.reservation().from.as_millis() >= 1_800_000_630_000);
    assert_eq!(first_id(&config(server), "tickets").await, 1001);
}

async fn outbox(server: &TestServer, first_message: u128) {
    let (mut db, store) = install(server).await;
    add(&mut db, "a", "new").await;
    let sent = drain(&store).await;
    assert_eq!(payloads(&sent), ["failed", "unfetched", "new"]);
    assert_eq!(sent[0].id.0, first_message);
    assert_eq!(sent[0].headers, [("origin".into(), "released".into())]);
    let dead = store.dead_letters("default", None).await.unwrap().remove(0);
    assert_eq!(&*dead.reason, "refused");
    let retried = store.resolve("default", dead.message.number, Resolution::Retry);
    assert!(retried.await.unwrap());
    assert_eq!(payloads(&drain(&store).await), ["dead", "stopped"]);

    let tx = db.transaction().await.unwrap();
    assert_ne!(inbox().record(&tx, "seen").await.unwrap(), Arrival::First);
    assert_eq!(inbox().record(&tx, "new").await.unwrap(), Arrival::First);
    tx.commit().await.unwrap();
}

/// Answers with the verdict of the barrier, and the result that the barrier has.
async fn enter(config: Config, call: Call) -> Result<Bytes, StepError> {
    let mut db = try_connect(&config).await?;
    let tx = db.transaction().await?;
    let entry = Barrier::default()
        .enter(&tx, &call.key(), call.phase())
        .await?;
    tx.commit().await?;
    Ok(format!("{:?} {}", entry.verdict, entry.result.escape_ascii()).into())
}

async fn saga(server: &TestServer) {
    let shown =
        "synod_sagas_status WHERE (id, name, state, step) = ('1', 'order', 'abandoned', 'charge')";
    assert_eq!(count(&connect(server).await, shown).await, 1);
    let order = Saga::builder("order", config(server))
        .step(Step::pivot("reserve", enter))
        .step(Step::retriable("charge", enter))
        .step(Step::retriable("ship", enter));
    let order = order.build().unwrap();
    let store = PostgresSagas::new(Connector::new(config(server), NoTls).timeout(LONG));
    let (sagas, runner) = saga::open(store, TokioClock::new(), [&order]).unwrap();
    tokio::spawn(runner.run());
    assert_eq!(sagas.wait("1", LONG).await, Ok(saga::Outcome::Completed));
    let instance = sagas.status("1").await.unwrap().instance.unwrap();
    assert_eq!(instance.input(), "a lamp");
    let results = ["reserve", "charge", "ship"].map(|step| instance.result(step).unwrap());
    assert_eq!(results, ["receipt", "Repeated receipt", "Run "]);
}

async fn manager(server: &TestServer) -> (xa::Manager, [Party<PostgresXa>; 2]) {
    let [a, b] = ["a", "b"].map(|name| Party::new(name, PostgresXa::new(config(server), NoTls)));
    let log = XaLogTable::default().store(Connector::new(config(server), NoTls).timeout(LONG));
    let builder = xa::Builder::new("bank", log).seat(0);
    let opened = builder.party(&a).party(&b).open(TokioClock::new());
    let (manager, driver) = opened.await.unwrap();
    tokio::spawn(driver.run());
    (manager, [a, b])
}

async fn xa(server: &TestServer) {
    execute(server, &XaLogTable::default().schema()).await;
    let (manager, parties) = manager(server).await;
    let mut tx = manager.begin().unwrap();
    for party in &parties {
        let branch = tx.on(party).await.unwrap();
        branch
            .execute("INSERT INTO transfers VALUES (3)", &[])
            .await
            .unwrap();
    }
    assert!(matches!(tx.commit().await, xa::Outcome::Committed(())));
    let db = connect(server).await;
    until(async || count(&db, "pg_prepared_xacts").await == 0).await;
    for (number, rows) in [(1, 2), (2, 0), (3, 2)] {
        let transfers = format!("transfers WHERE number = {number}");
        assert_eq!(count(&db, &transfers).await, rows, "{transfers}");
    }
}

/// `ada` is the number of the change of that key.
async fn change_log(server: &TestServer, ada: u64) {
    execute(server, ChangeLog::SCHEMA).await;
    let users = ChangeLog::new("users");

    let mut db = connect(server).await;
    let tx = db.transaction().await.unwrap();
    let Version { log, .. } = users.record(&tx, "new").await.unwrap();
    tx.commit().await.unwrap();

    let known = Some(Version { log, number: ada });
    let mut changes: Changes<String> = users.changes(Arc::new(db), known).await.unwrap();
    changes.keys.sort();
    let number = ada + 2;
    assert_eq!(changes.latest, Version { log, number });
    assert_eq!(changes.keys, ["bob", "new"]);
}
