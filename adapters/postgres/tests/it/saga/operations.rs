//! The view, notifications, renewals, rights and isolation levels.

use bytes::Bytes;
use sqlx::PgPool;
use synod_commit::saga::barrier::Verdict;
use synod_commit::saga::store::{NewSaga, SagaStore as _, State};
use synod_commit::saga::{
    self, Call, Instance, Outcome, Plan, Policy, Role, Saga, Step, StepError, typed,
};
use synod_core::Encode as _;
use synod_postgres::outbox::Outbox;
use synod_postgres::saga::{Barrier, PostgresSagas, SagaTable};

use super::{ZERO, change, claim, new_saga, patient, plan, prepare};
use crate::support::*;

/// Versions 0.1.1 to 0.1.6 have flipped a bit of the fingerprint for such an id.
pub(crate) async fn the_stored_fingerprint_of_a_quoted_id_is_claimed(server: &mut TestServer) {
    let db = prepare(server).await;
    let succeed = async |(), _: Call| Ok::<_, StepError>(Bytes::new());
    let order = Saga::builder("order", ()).step(Step::retriable("ship", succeed));
    let order = order.build().unwrap();
    let store = PostgresSagas::new(connect(server).await);
    let opened = saga::open_with(store, TokioClock::new(), [&order], patient());
    let (sagas, runner) = opened.unwrap();
    sagas.start(&order, "pipe 12\"", "").await.unwrap();
    let flip = "UPDATE synod_sagas SET fingerprint = fingerprint # 1";
    db.run(flip).await;
    tokio::spawn(runner.run());
    assert_eq!(sagas.wait("pipe 12\"", LONG).await, Ok(Outcome::Completed));
}

pub(crate) async fn the_view_shows_each_state(server: &mut TestServer) {
    use State::{Active, Ended, Parked};
    let db = prepare(server).await;
    let store = PostgresSagas::new(connect(server).await);
    let shared = PostgresSagas::new(connect(server).await);
    let (sagas, _) = saga::open_with(shared, TokioClock::new(), [], patient()).unwrap();
    let groups = [
        vec![("stock", Role::Tcc), ("锁", Role::Tcc)],
        vec![("pay", Role::Pivot)],
    ];
    let plan = Plan::new("order", groups).unwrap();
    // A script has `>` for an advance, and else the answer of a step: `0+`, `1?` or `2!`.
    // It is followed by the row of the view, without the name.
    for (state, due_in, case) in [
        (Active, ZERO, "= due,f,,,,,"),
        (Active, LONG, "> = running,f,stock,action,1,,"),
        (Active, ZERO, "> = abandoned,f,stock,action,1,,"),
        (Active, LONG, "> 0+ 1? > = waiting,f,锁,action,1,down,"),
        (Active, LONG, "> 0+ 1? > > = running,f,锁,action,2,down,"),
        (
            Parked,
            ZERO,
            "> 0+ 1+ > 2+ > 0+ 1! > = parked,t,锁,confirmation,1,no,",
        ),
        (
            Parked,
            ZERO,
            "> 0+ 1+ > 2! > 0! 1+ > = parked,t,stock,compensation,1,no,pay:no",
        ),
        (Ended, ZERO, "= "),
    ] {
        let (script, expected) = case.split_once("= ").unwrap();
        let id = format!("é {state:?} {due_in:?} {script} 12\"");
        let input = Bytes::from(vec![1; 300]);
        let mut instance = Instance::new(&plan, &id, input.clone()).unwrap();
        for word in script.split_whitespace() {
            let answer = match &word[1..] {
                "+" => Ok("result".into()),
                "?" => Err("down".into()),
                _ => Err(StepError::refused("no")),
            };
            match word[..1].parse() {
                Ok(step) => instance.answer(step, answer),
                Err(_) => drop(instance.advance(ZERO, &Policy::default())),
            }
        }

        let new = NewSaga::new(&plan, &id, input).unwrap();
        store.insert(&new).await.unwrap();
        let version = store.read(&id).await.unwrap().unwrap().version;
        let mut change = change(state, due_in);
        change.value = instance.to_bytes();
        store.update(&id, version, &change).await.unwrap();

        let sql = "SELECT translate((name, state, is_stuck, step, phase, attempts, last_error,
            abort_reason)::text, '()\" ', '') FROM synod_sagas_status WHERE id = $1";
        let shown = db.query_opt(sql, &[&id]).await.unwrap();
        let row = (state != Ended).then(|| format!("order,{expected}"));
        assert_eq!(shown.map(|row| row.get::<_, String>(0)), row, "{id}");
        let stuck = sagas.stuck(None).await.unwrap();
        let is_stuck = stuck.iter().any(|it| it.id == id);
        assert_eq!(is_stuck, expected.contains(",t,"), "{id}");
    }

    // The view also serves a session with another `search_path`.
    let age =
        "SET search_path = ''; UPDATE public.synod_sagas SET due_at = now() - interval '61 s'";
    db.run(age).await;
    assert_eq!(sagas.stuck(None).await.unwrap().len(), 7);
    let rows = "public.synod_sagas_status WHERE is_stuck AND name = 'order'";
    assert_eq!(count(&db, rows).await, 7);
    for damage in ["substr(value, 1, 70)", "set_byte(value, 0, 2)"] {
        let damage = format!("UPDATE public.synod_sagas SET value = {damage}");
        db.run(&damage).await;
        let unreadable =
            "public.synod_sagas_status WHERE id IS NOT NULL AND last_error ~ 'unreadable'";
        assert_eq!(count(&db, unreadable).await, 7);
    }
}

pub(crate) async fn only_a_certain_commit_notifies(server: &mut TestServer) {
    let (mut db, table) = (prepare(server).await, SagaTable::default());
    let listener = connector(server);
    let mut payloads = listener.listen("synod_sagas").unwrap();
    listener.fetch("SELECT ''::bytea", &[]).await.unwrap();
    let mut notifications = async || {
        execute(server, "NOTIFY synod_sagas, 'end'").await;
        let before_the_end =
            (&mut payloads).take_while(|payload| std::future::ready(payload != "end"));
        before_the_end.count().await
    };
    // An application may make the constraints immediate before it prepares.
    for (id, end, expected) in [
        ("a", "COMMIT", 1),
        ("b", "PREPARE /* */ TRANSACTION 'b'", 0),
        (
            "c",
            "SET CONSTRAINTS ALL IMMEDIATE; PREPARE TRANSACTION 'c'",
            0,
        ),
    ] {
        let tx = db.transaction().await.unwrap();
        table.start(&tx, plan("s"), id, "").await.unwrap();
        tx.client().run(end).await;
        if expected == 0 {
            execute(server, &format!("COMMIT PREPARED '{id}'")).await;
        }
        assert_eq!(notifications().await, expected, "{end}");
    }

    let store = PostgresSagas::new(Arc::new(db));
    store.insert(&new_saga("s", "d")).await.unwrap();
    assert_eq!(notifications().await, 1);
    let (sagas, _) = saga::open_with(store.clone(), TokioClock::new(), [], patient()).unwrap();
    sagas.retry("d", "").await.unwrap();
    assert_eq!(notifications().await, 1);
    let row = claim(&store, LONG).await;
    let wait = change(State::Active, LONG);
    store.update(&row.id, row.version, &wait).await.unwrap();
    assert_eq!(notifications().await, 0);

    let db = connect(server).await;
    db.run(FULL_QUEUE).await;
    let store = PostgresSagas::new(Arc::new(db));
    store.insert(&new_saga("s", "e")).await.unwrap();
}

pub(crate) async fn a_runner_renews_and_listens_beside_a_full_pool(server: &mut TestServer) {
    let db = prepare(server).await;
    let pool = sqlx_pool(server, 1, "serializable").await;
    let _only_connection = pool.acquire().await.unwrap();
    let store = PostgresSagas::new(pool);
    let mut wakeups = store.notifications();
    let other = PostgresSagas::new(db);
    // The subscription begins at the first poll, so earlier starts are not notified.
    for id in 0.. {
        other.insert(&new_saga("s", &id.to_string())).await.unwrap();
        if let Ok(wakeup) = timeout(Duration::from_millis(50), wakeups.next()).await {
            assert_eq!(wakeup, Some(()));
            break;
        }
    }
    let row = claim(&store, ZERO).await;
    assert_eq!(
        store.renew(&[(&row.id, row.version)], LONG).await,
        Ok(vec![true])
    );
    assert_eq!(other.read(&row.id).await.unwrap().unwrap().idle, ZERO);
}

pub(crate) async fn any_role_and_name_may_create(server: &mut TestServer) {
    let db = Arc::new(connect(server).await);
    let long = SagaTable::new(&"t".repeat(63)).unwrap();
    long.create(Arc::clone(&db)).await.unwrap();
    let connector = connector(server);
    let (table, barrier) = (SagaTable::default(), Barrier::default());

    db.run("SET ROLE pg_monitor").await;
    assert_fails(table.create(Arc::clone(&db)).await, "42501");
    for created in join_all((0..3).map(|_| table.create(connector.clone()))).await {
        created.unwrap();
    }
    barrier.create(connector).await.unwrap();
    table.create(Arc::clone(&db)).await.unwrap();
    barrier.create(db).await.unwrap();
}

pub(crate) async fn an_upgrade_neither_waits_for_a_start_nor_fails_on_a_name(
    server: &mut TestServer,
) {
    let (mut db, table) = (prepare(server).await, SagaTable::default());
    let earlier = "DROP VIEW synod_sagas_status; DROP TRIGGER wake_runners ON synod_sagas";
    db.run(earlier).await;
    let tx = db.transaction().await.unwrap();
    table.start(&tx, plan("s"), "id", "").await.unwrap();
    table.create(connect(server).await).await.unwrap();
    tx.commit().await.unwrap();

    let own = "CREATE VIEW synod_sagas_status AS SELECT 'own' AS id";
    db.run(own).await;
    table.create(connect(server).await).await.unwrap();
    assert_eq!(count(&db, "synod_sagas_status WHERE id = 'own'").await, 1);
    for (name, object) in [
        ("a", "TABLE a_status ()"),
        ("b", "TYPE b_status AS ENUM ()"),
        ("c", "FUNCTION c_decode(bytea) RETURNS int RETURN 1"),
    ] {
        db.run(&format!("CREATE {object}")).await;
        let first = SagaTable::new(name).unwrap();
        first.create(connect(server).await).await.unwrap();
        assert_eq!(count(&db, name).await, 0);
    }
    let migration = format!("BEGIN; DROP VIEW synod_sagas_status; {}", table.schema());
    db.run(&migration).await;
    let rows = "synod_sagas_status WHERE current_setting('lock_timeout') = '0'";
    assert_eq!(count(&db, rows).await, 1);
}

pub(crate) async fn create_hides_no_table_on_the_search_path(server: &mut TestServer) {
    let db = Arc::new(prepare(server).await);
    let path = "CREATE SCHEMA first; SET search_path = first, public";
    db.run(path).await;
    SagaTable::default().create(Arc::clone(&db)).await.unwrap();
    Barrier::default().create(Arc::clone(&db)).await.unwrap();
    let tables = count(&db, "pg_tables WHERE schemaname = 'first'").await;
    execute(server, "DROP SCHEMA first CASCADE").await;
    assert_eq!(tables, 0);
}

pub(crate) async fn another_role_reads_the_view_in_its_owners_schema(server: &mut TestServer) {
    let db = Arc::new(connect(server).await);
    // The default `search_path` begins with the name of the current role.
    db.run("CREATE SCHEMA postgres").await;
    SagaTable::default().create(Arc::clone(&db)).await.unwrap();
    let store = PostgresSagas::new(Arc::clone(&db));
    store.insert(&new_saga("s", "id")).await.unwrap();
    let monitor = "GRANT USAGE ON SCHEMA postgres TO pg_monitor;
        GRANT SELECT ON synod_sagas_status TO pg_monitor; SET ROLE pg_monitor";
    db.run(monitor).await;
    let readable = count(&db, "postgres.synod_sagas_status WHERE name = 's'").await;
    execute(server, "DROP SCHEMA postgres CASCADE").await;
    assert_eq!(readable, 1);
}

pub(crate) async fn first_starts_may_overlap_at_any_isolation_level(server: &mut TestServer) {
    let (db, table) = (connect(server).await, SagaTable::default());
    let snapshot = "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1";
    db.run(snapshot).await;
    table.create(connect(server).await).await.unwrap();
    table.create(db).await.unwrap();
}

/// Adds a message in the transaction of the barrier, and loses its first answer.
async fn book(pool: PgPool, call: Call) -> Result<(), StepError> {
    let mut tx = pool.begin().await?;
    let entry = Barrier::default()
        .enter(&mut tx, &call.key(), call.phase())
        .await?;
    if entry.verdict == Verdict::Run {
        Outbox::default().add(&mut tx, call.id(), "booked").await?;
    }
    tx.commit().await?;
    if call.attempt() == 1 {
        return Err("reset".into());
    }
    Ok(())
}

pub(crate) async fn sagas_end_at_any_isolation_level(server: &mut TestServer) {
    let db = prepare(server).await;
    db.run(&Outbox::default().schema()).await;
    for (isolation, messages) in [("repeatable read", 20), ("serializable", 40)] {
        let pool = sqlx_pool(server, 4, isolation).await;
        let order = Saga::builder("order", pool.clone())
            .step(Step::new("a", typed(book), book))
            .step(Step::retriable("b", typed(book)))
            .policy(|policy| {
                (policy.attempts_before_abort, policy.attempts_before_parking) = (1000, 1000);
                policy.backoff_min = Duration::from_millis(1);
            });
        let order = order.build().unwrap();
        let mut config = patient();
        config.poll_interval = Duration::from_millis(50);
        let store = PostgresSagas::new(pool);
        let open = || saga::open_with(store.clone(), TokioClock::new(), [&order], config.clone());
        let runners = [(); 2].map(|()| tokio::spawn(open().unwrap().1.run()));
        let (sagas, _) = open().unwrap();
        let sell = async |number| {
            let id = format!("{isolation} {number}");
            sagas.start(&order, &id, "").await.unwrap();
            assert_eq!(sagas.wait(&id, LONG).await, Ok(Outcome::Completed));
        };
        join_all((0..10).map(sell)).await;
        assert_eq!(count(&db, "synod_outbox").await, messages);
        runners.iter().for_each(tokio::task::JoinHandle::abort);
    }
}
