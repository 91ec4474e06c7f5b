//! PgBouncer in transaction mode.

pub(crate) mod crossing;

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use sqlx::Executor as _;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use synod_commit::outbox::OutboxStore as _;
use synod_commit::saga::store::SagaStore as _;
use synod_commit::xa::ResourceManager as _;
use synod_postgres::outbox::{Inbox, Outbox};
use synod_postgres::saga::{Barrier, PostgresSagas, SagaTable};
use synod_postgres::{ChangeLog, Param, XaLogTable};
use synod_store::Store as _;
use synod_testkit::process::Process;

use crate::connector::setting;
use crate::faults::{assert_progress, contend};
use crate::outbox::load::Load;
use crate::support::*;

/// Sessions rotate, and lose all state after each transaction.
const ROTATING: &str =
    "pool_mode = transaction\nserver_round_robin = 1\nserver_reset_query_always = 1";

async fn start(server: &TestServer, mode: &str) -> (Process, Config) {
    let direct = config(server);
    let port = synod_testkit::net::free_port();
    let settings = format!(
        "[databases]
        postgres = host=127.0.0.1 port={} user=postgres password={}
        [pgbouncer]
        listen_addr = 127.0.0.1
        listen_port = {port}
        unix_socket_dir =
        auth_type = any
        {mode}\n",
        direct.get_ports()[0],
        direct.get_password().unwrap().escape_ascii(),
    );
    fs::write(server.directory().join("pooler.ini"), settings).unwrap();
    let pooler = Process(
        server
            .command(program("pgbouncer").unwrap())
            .args(["-q", "pooler.ini"])
            .spawn()
            .unwrap(),
    );
    let mut pooled = Config::new();
    pooled.host("127.0.0.1").port(port).user("postgres");
    until(async || try_connect(&pooled).await.is_ok()).await;
    (pooler, pooled)
}

pub(crate) async fn a_connector_accepts_the_isolation_of_a_pooler(server: &mut TestServer) {
    let db = connect(server).await;
    let raise = "ALTER ROLE postgres SET default_transaction_isolation = serializable";
    db.run(raise).await;
    let (_pooler, pooled) = start(server, ROTATING).await;
    let connector = connector_to(&pooled);
    // The probes of a slow statement pass the pooler too.
    let slow = connector.fetch("SELECT ''::bytea FROM pg_sleep(4)", &[]);
    slow.await.unwrap();
    // The error of a broken second host hides the refusal of the first.
    let broken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut both = pooled.clone();
    both.host("127.0.0.1")
        .port(broken.local_addr().unwrap().port());
    tokio::spawn(async move { drop(broken.accept().await) });
    setting(&connector_to(&both), "role").await;
    let other = try_connect(&pooled).await.unwrap();
    let level = setting(&other, "transaction_isolation").await;
    let reset = "ALTER ROLE postgres RESET default_transaction_isolation";
    db.run(reset).await;
    assert_eq!(level, "serializable");
}

pub(crate) async fn the_outbox_works_in_transaction_mode(server: &mut TestServer) {
    let (_pooler, pooled) = start(server, ROTATING).await;
    let load = Load::start(server, &pooled).await;
    load.progress().await;
    load.verify().await;
}

pub(crate) async fn locks_and_fences_work_in_transaction_mode(server: &mut TestServer) {
    let (_pooler, pooled) = start(server, ROTATING).await;
    let polling = connector_to(&pooled).without_listen();
    for database in [polling.clone(), polling.clone(), connector_to(&pooled)] {
        tokio::spawn(contend(open(PostgresLocks::new(database)), pooled.clone()));
    }
    assert_conforms(polling).await;
    assert_progress(server).await;
}

pub(crate) async fn xa_is_refused_in_transaction_mode(server: &mut TestServer) {
    for mode in [ROTATING, "pool_mode = transaction"] {
        let (_pooler, pooled) = start(server, mode).await;
        let refusal = PostgresXa::new(pooled.clone(), NoTls).check().await;
        assert_debug(refusal, "Err(Unusable", "pool_mode = session");
        let state = "pg_settings WHERE name LIKE 'idle_in_tr%' AND setting <> '0'";
        assert_eq!(count(&try_connect(&pooled).await.unwrap(), state).await, 0);
    }
    let (_pooler, pooled) = start(server, "pool_mode = session").await;
    assert_eq!(PostgresXa::new(pooled, NoTls).check().await, Ok(()));
}

/// The words of a refusal that names the table of the other clients.
fn uses(table: &str) -> String {
    format!("other clients with this search_path use {table}")
}

/// Starts a pooler that drops `options`, on a database without tables and with an empty schema
/// `app`. Returns the configurations of a direct and a pooled client that ask for that schema.
async fn start_dropping(server: &TestServer, mode: &str) -> (Process, Config, Config) {
    let reset =
        "DROP SCHEMA IF EXISTS public, app CASCADE; CREATE SCHEMA public; CREATE SCHEMA app";
    execute(server, reset).await;
    let mode = format!("{mode}\nignore_startup_parameters = extra_float_digits, options");
    let (pooler, mut pooled) = start(server, &mode).await;
    let mut direct = config(server);
    for config in [&mut direct, &mut pooled] {
        config.options("-c search_path=app");
    }
    (pooler, direct, pooled)
}

async fn create_locks(config: &Config) -> Result<(), SqlError> {
    LockTables::default().create(connector_to(config)).await
}

/// Creates the tables as a migration does.
async fn migrate(config: &Config, schema: &str) {
    try_connect(config).await.unwrap().run(schema).await;
}

fn pool(config: &Config, options: PgPoolOptions) -> sqlx::PgPool {
    let password = str::from_utf8(config.get_password().unwrap_or_default()).unwrap();
    let port = config.get_ports()[0];
    let url = format!("postgres://postgres:{password}@127.0.0.1:{port}/postgres");
    let login: PgConnectOptions = url.parse().unwrap();
    options.connect_lazy_with(login.options([("search_path", "app")]))
}

pub(crate) async fn a_dropped_path_gives_no_second_holder_in_either_order(server: &mut TestServer) {
    for (mode, table) in [
        (ROTATING, "app.synod_locks"),
        (ROTATING, "public.synod_locks"),
        ("pool_mode = session", "app.synod_locks"),
        ("pool_mode = session", "public.synod_locks"),
    ] {
        let (_pooler, mut first, mut second) = start_dropping(server, mode).await;
        if table.starts_with("public") {
            std::mem::swap(&mut first, &mut second);
        }
        create_locks(&first).await.unwrap();
        let locks = open(store(&first));
        let held = locks.try_acquire("a", LONG).await.unwrap();
        create_locks(&second).await.unwrap();
        let rival = open(store(&second)).try_acquire("a", LONG).await;
        assert_debug(rival, "Err(Server(Unusable", &uses(table));
        let id = store(&second).write("id/a", 0, "".into()).await;
        assert_debug(id, "Err(Unusable", &uses(table));
        if mode != ROTATING {
            let sqlx = PostgresLocks::new(pool(&second, PgPoolOptions::new()));
            assert_fails(open(sqlx).try_acquire("a", LONG).await, &uses(table));
        }

        // The first clients continue, and the refusal ends with the table that caused it.
        held.release().await.unwrap();
        drop(open(store(&first)).try_acquire("a", LONG).await.unwrap());
        let refused = store(&second);
        refused.read("id/a").await.unwrap_err();
        execute(server, &format!("DROP TABLE {table} CASCADE")).await;
        refused.read("id/a").await.unwrap();
    }
    execute(server, "DROP SCHEMA app CASCADE").await;
}

pub(crate) async fn a_dropped_path_stops_the_xa_log_and_strands_no_work(server: &mut TestServer) {
    let (_pooler, direct, pooled) = start_dropping(server, ROTATING).await;
    let (outbox, log) = (Outbox::default(), XaLogTable::default());
    for config in [&pooled, &direct] {
        let db = connector_to(config);
        outbox.create(db.clone()).await.unwrap();
        Inbox::new("a").unwrap().create(db.clone()).await.unwrap();
        SagaTable::default().create(db.clone()).await.unwrap();
        Barrier::default().create(db.clone()).await.unwrap();
        log.create(db.clone()).await.unwrap();
        migrate(config, ChangeLog::SCHEMA).await;
        outbox.store(db.clone()).status().await.unwrap();
        let runner = PostgresSagas::new(db.clone());
        runner.claim(&[1], 1, LONG).await.unwrap();
        ChangeLog::new("a").changes::<u8>(db, None).await.unwrap();
    }
    let [first, second] = [&pooled, &direct].map(|config| log.store(connector_to(config)));
    first.write("xa/a", 0, "".into()).await.unwrap();
    assert_fails(second.read("xa/a").await, &uses("public.synod_xa_log"));
    execute(server, "DROP SCHEMA app CASCADE").await;
}

/// Also creates the tables of locks, by a direct and by a pooled migration.
async fn start_with_both_tables(server: &TestServer) -> (Process, Config, Config) {
    let (pooler, direct, pooled) = start_dropping(server, "pool_mode = session").await;
    for config in [&direct, &pooled] {
        migrate(config, &LockTables::default().schema()).await;
    }
    (pooler, direct, pooled)
}

/// Returns a store that checks nothing, because a `Client` does not tell its options.
async fn unguarded(config: &Config) -> PostgresLocks<Client> {
    PostgresLocks::new(try_connect(config).await.unwrap())
}

pub(crate) async fn a_role_that_cannot_mark_reports_the_statement(server: &mut TestServer) {
    let capture = Capture::start();
    let (_pooler, direct, pooled) = start_with_both_tables(server).await;
    let role = "CREATE ROLE visitor; GRANT USAGE ON SCHEMA public, app TO visitor;
        GRANT ALL ON ALL TABLES IN SCHEMA public, app TO visitor";
    execute(server, role).await;
    let as_visitor = PgPoolOptions::new().after_connect(|connection, _| {
        Box::pin(async { connection.execute("SET ROLE visitor").await.map(drop) })
    });
    let visitor = PostgresLocks::new(pool(&pooled, as_visitor));
    visitor.read("id/a").await.unwrap();
    visitor.write("id/a", 0, "".into()).await.unwrap();
    let statement = "COMMENT ON TABLE public.synod_locks IS 'synod: serves the search_path (app)'";
    assert_eq!(capture.count(statement), 1);
    execute(server, statement).await;
    let refusal = store(&direct).read("id/a").await;
    assert_fails(refusal, &uses("public.synod_locks"));
    execute(server, "COMMENT ON TABLE public.synod_locks IS NULL").await;
    store(&direct).read("id/a").await.unwrap();
    execute(server, "DROP SCHEMA app CASCADE").await;
}

pub(crate) async fn a_fleet_that_has_moved_yields_only_to_a_live_lease(server: &mut TestServer) {
    let capture = Capture::start();
    let (_pooler, direct, pooled) = start_with_both_tables(server).await;
    for config in [&direct, &pooled] {
        let old = open(unguarded(config).await);
        let held = old.try_acquire("a", LONG).await.unwrap();
        held.release().await.unwrap();
    }
    let expired = "INSERT INTO app.synod_locks_leases (name, owner, expires) VALUES ('z', 'z', 1)";
    execute(server, expired).await;
    let running = store(&pooled);
    running.write("id/a", 0, "".into()).await.unwrap();
    assert_eq!(capture.count("ambiguous_table"), 1);

    let locks = open(store(&direct));
    let held = locks.try_acquire("a", LONG).await.unwrap();
    let rival = open(store(&pooled)).try_acquire("a", LONG).await;
    assert_fails(rival, &uses("app.synod_locks"));
    until(async || running.read("id/a").await.is_err()).await;
    held.release().await.unwrap();
    running.read("id/a").await.unwrap();
    execute(server, "DROP SCHEMA app CASCADE").await;
}

pub(crate) async fn a_stale_mark_stops_no_direct_client(server: &mut TestServer) {
    let (_pooler, direct, pooled) = start_with_both_tables(server).await;
    // The marked table has had no row.
    store(&pooled).read("a").await.unwrap();
    store(&direct).read("a").await.unwrap();

    store(&pooled).write("a", 0, "".into()).await.unwrap();
    assert_fails(store(&direct).read("a").await, "comment");
    let locks = open(unguarded(&direct).await);
    let _held = locks.try_acquire("a", LONG).await.unwrap();
    store(&pooled).read("a").await.unwrap_err();
    // A failover empties an unlogged table in the same way.
    execute(server, "TRUNCATE app.synod_locks").await;
    store(&direct).read("a").await.unwrap();
    execute(server, "DROP SCHEMA app CASCADE").await;
}

pub(crate) async fn a_check_of_an_unused_table_admits_no_later_write(server: &mut TestServer) {
    for is_pooled_first in [false, true] {
        let (_pooler, direct, pooled) = start_with_both_tables(server).await;
        let mut stores = [store(&direct), store(&pooled)];
        stores.rotate_left(usize::from(is_pooled_first));
        stores[1].read("a").await.unwrap();
        stores[0].write("a", 0, "".into()).await.unwrap();
        assert_fails(stores[1].write("a", 0, "".into()).await, &uses(""));
    }
    execute(server, "DROP SCHEMA app CASCADE").await;
}

/// A database that counts its statements.
struct Counting(Connector<NoTls>, AtomicUsize);

#[async_trait::async_trait]
impl Database for Counting {
    async fn fetch(&self, sql: &str, params: &[Param<'_>]) -> Result<Vec<Vec<u8>>, SqlError> {
        self.1.fetch_add(1, Relaxed);
        self.0.fetch(sql, params).await
    }

    fn startup_options(&self) -> Option<String> {
        self.0.startup_options()
    }
}

pub(crate) async fn callers_share_a_check_and_a_schema_needs_none(server: &mut TestServer) {
    let (_pooler, direct, _) = start_with_both_tables(server).await;
    store(&direct).write("a", 0, "".into()).await.unwrap();
    let mut checks = Vec::new();
    for table in ["synod_locks", "app.synod_locks"] {
        let database = Arc::new(Counting(connector_to(&direct), AtomicUsize::new(0)));
        let tables = LockTables::new(table, "synod_fences").unwrap();
        let store = PostgresLocks::new(Arc::clone(&database)).tables(&tables);
        let reads = futures::future::try_join_all((0..20).map(|_| store.read("a")));
        reads.await.unwrap();
        checks.push(database.1.load(Relaxed) - 20);
    }
    assert_eq!(checks, [1, 0]);
    execute(server, "DROP SCHEMA app CASCADE").await;
}

pub(crate) async fn clients_that_all_lose_their_path_keep_their_tables(server: &mut TestServer) {
    let (_pooler, direct, pooled) = start_dropping(server, ROTATING).await;
    migrate(&pooled, &LockTables::default().schema()).await;
    execute(server, "COMMENT ON TABLE synod_locks IS 'ours'").await;
    let old = open(unguarded(&pooled).await);
    // The schema is absent, then empty, and then has the tables of a direct migration.
    let migration = format!("SET search_path = app; {}", LockTables::default().schema());
    for change in ["DROP SCHEMA app", "CREATE SCHEMA app", &migration] {
        execute(server, change).await;
        let held = old.try_acquire("a", LONG).await.unwrap();
        let token = held.fence().token();
        create_locks(&pooled).await.unwrap();
        let new = open(store(&pooled));
        assert_debug(new.try_acquire("a", LONG).await, "Err(", "Held");
        held.release().await.unwrap();
        let held = new.try_acquire("a", LONG).await.unwrap();
        assert!(held.fence().token() > token);
        held.release().await.unwrap();
    }
    create_locks(&direct).await.unwrap();
    let comment = "pg_description WHERE description ~ '^ours\\n[^\\n]+$'";
    assert_eq!(count(&connect(server).await, comment).await, 1);
    execute(server, "DROP SCHEMA app CASCADE").await;
}

pub(crate) async fn a_path_that_decides_nothing_is_not_refused(server: &mut TestServer) {
    let (_pooler, direct, pooled) = start_dropping(server, ROTATING).await;
    let read = async |config: &Config| store(config).read("a").await;
    migrate(&config(server), &LockTables::default().schema()).await;

    // A tenant begins beside the used tables of the default path and of a pooled tenant.
    read(pooled.clone().options("-c search_path=app2"))
        .await
        .unwrap();
    let default = store(&config(server));
    default.write("a", 0, "".into()).await.unwrap();
    create_locks(&direct).await.unwrap();
    let tenant = open(store(&direct));
    let _held = tenant.try_acquire("a", LONG).await.unwrap();

    // The server reads all these spellings, and the last setting counts.
    for (options, is_refused) in [
        ("-csearch_path=app", true),
        ("--search-path=APP -c work_mem=1MB", true),
        (
            r#"-c search_path=public -c SEARCH_PATH="it's\ $$",\ "app""#,
            true,
        ),
        ("-c search_path=app -c search_path=public", false),
        ("-c search_path=absent,public", false),
        ("-c search_path=", false),
        ("-c search_path=app,,", false),
        ("-c my.search_path=app", false),
    ] {
        let result = read(pooled.clone().options(options)).await;
        let is_named = format!("{result:?}").contains(&uses("app.synod_locks"));
        assert_eq!(
            (result.is_err(), is_named),
            (is_refused, is_refused),
            "{options}"
        );
    }

    // The name has a schema, the program replaces the path, or the role has the same path.
    for schema in ["app", "public"] {
        let tables = LockTables::new(&format!("{schema}.synod_locks"), "public.synod_fences");
        store(&pooled)
            .tables(&tables.unwrap())
            .read("a")
            .await
            .unwrap();
    }
    let replacing = PgPoolOptions::new().after_connect(|connection, _| {
        Box::pin(async {
            connection
                .execute("SET search_path = public")
                .await
                .map(drop)
        })
    });
    PostgresLocks::new(pool(&direct, replacing))
        .read("a")
        .await
        .unwrap();
    execute(server, "ALTER ROLE postgres SET search_path = app").await;
    let (_pooler, mut renewed) = start(server, "ignore_startup_parameters = options").await;
    let result = read(renewed.options("-c search_path=app")).await;
    execute(
        server,
        "ALTER ROLE postgres RESET search_path; DROP SCHEMA app CASCADE",
    )
    .await;
    result.unwrap();
}
