//! Statements that a pooler crosses: the parameters of one client reach the statement of another.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures::future::join;
use sqlx::{Executor as _, PgPool, SqlSafeStr as _};
use synod_lock::Token;
use synod_postgres::Statements;
use synod_postgres::outbox::Inbox;
use synod_store::Store as _;
use synod_testkit::process::Process;
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;

use crate::procedure::{acquire, lock_server};
use crate::support::*;
use crate::{outbox, saga};

const ADVICE: &str = "max_prepared_statements";
const FOR_SQLX: &str = "ignore_startup_parameters = extra_float_digits";

/// A pooler with one session, and a relay in front of it that can hold back a message `Bind`.
struct Pooler {
    _process: Process,
    config: Config,
    relay_port: u16,
    gate: Arc<Gate>,
}

struct Gate {
    is_closed: AtomicBool,
    /// The relay and the test meet here when the message has arrived, and before it passes.
    meeting: Barrier,
}

impl Pooler {
    async fn start(server: &TestServer) -> Self {
        let mode = format!("pool_mode = transaction\ndefault_pool_size = 1\n{FOR_SQLX}");
        let (process, config) = super::start(server, &mode).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let pooler = Self {
            _process: process,
            config,
            relay_port: listener.local_addr().unwrap().port(),
            gate: Arc::new(Gate {
                is_closed: AtomicBool::new(false),
                meeting: Barrier::new(2),
            }),
        };
        let (gate, port) = (Arc::clone(&pooler.gate), pooler.config.get_ports()[0]);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&gate).relay(client, port));
            }
        });
        pooler
    }

    /// Returns a pool that prepares each statement without a name, and then binds it.
    fn pool(&self) -> PgPool {
        PgPool::connect_lazy(&(url(self.relay_port) + "?statement-cache-capacity=0")).unwrap()
    }

    /// Lets `other` use the session after `victim` has prepared its first statement.
    async fn cross<T>(&self, victim: impl Future<Output = T>, other: impl Future) -> T {
        self.gate.is_closed.store(true, Relaxed);
        let in_between = async {
            self.gate.meeting.wait().await;
            other.await;
            self.gate.meeting.wait().await;
        };
        join(victim, in_between).await.0
    }
}

impl Gate {
    async fn relay(self: Arc<Self>, client: TcpStream, port: u16) -> io::Result<()> {
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_pooler, mut to_pooler) =
            TcpStream::connect(("127.0.0.1", port)).await?.into_split();
        tokio::spawn(async move { io::copy(&mut from_pooler, &mut to_client).await });
        let mut bytes = vec![0; 1 << 16];
        while let length @ 1.. = from_client.read(&mut bytes).await? {
            if bytes[0] == b'B' && self.is_closed.swap(false, Relaxed) {
                self.meeting.wait().await;
                self.meeting.wait().await;
            }
            to_pooler.write_all(&bytes[..length]).await?;
        }
        Ok(())
    }
}

fn url(port: u16) -> String {
    format!("postgres://postgres@127.0.0.1:{port}/postgres")
}

/// Leaves a statement in the session, as an application does.
async fn prepare(pool: &PgPool, sql: &'static str) {
    pool.prepare(sql.into_sql_str()).await.unwrap();
}

pub(crate) async fn a_request_gets_no_lock_from_another_table(server: &mut TestServer) {
    let (pooler, db) = (Pooler::start(server).await, connect(server).await);
    let tables = LockTables::new("tenant", "tenant_fences").unwrap();
    db.run(&tables.schema()).await;
    let locks = open(store(&config(server)));
    let _held = locks.acquire("a", LONG).await.unwrap();
    let victim = lock_server(PostgresLocks::new(pooler.pool()));
    let tenant = lock_server(PostgresLocks::new(pooler.pool()).tables(&tables));
    // The first request of a client has further statements.
    victim.execute(&acquire("b", 1, LONG)).await.unwrap();
    tenant.execute(&acquire("b", 2, LONG)).await.unwrap();

    let request = acquire("a", 3, LONG);
    let other = async { tenant.execute(&acquire("c", 4, LONG)).await.unwrap() };
    let outcome = pooler.cross(victim.execute(&request), other).await;
    assert_debug(outcome, "Err(", ADVICE);
    assert_eq!(count(&db, "tenant_leases WHERE name = 'a'").await, 0);
    assert_debug(victim.execute(&request).await, "Ok(Blocked", "");
}

pub(crate) async fn no_statement_runs_with_the_values_of_another(server: &mut TestServer) {
    let (pooler, db) = (Pooler::start(server).await, connect(server).await);
    let (ours, application) = (pooler.pool(), pooler.pool());
    let inbox = Inbox::new("billing").unwrap();
    db.run(&inbox.schema()).await;
    db.run("INSERT INTO synod_inbox VALUES ('billing', 'seen', now() - interval '1 min')")
        .await;

    // The statement of the application has the same parameters as a write, or none.
    let records = PostgresLocks::new(ours.clone());
    let insert = "INSERT INTO steps SELECT length($1::bytea || $3::bytea), $2 RETURNING $3";
    let other = prepare(&application, insert);
    let written = pooler.cross(records.write("id/a", 0, "".into()), other);
    assert_fails(written.await, ADVICE);
    let other = prepare(&application, "INSERT INTO steps VALUES (1)");
    let created = pooler.cross(inbox.create(ours.clone()), other);
    assert_fails(created.await, ADVICE);
    assert_eq!(count(&db, "steps").await, 0);

    // A purge stays in the session, whichever driver has sent it. If a client had other settings,
    // the pooler would restore them by a statement that removes the purge.
    let client = try_connect(&pooler.config).await.unwrap();
    client.run("SET TimeZone = 'UTC'").await;
    let drivers: [Arc<dyn Database>; 2] = [Arc::new(pooler.pool()), Arc::new(client)];
    for driver in &drivers {
        let purge = async || inbox.forget_older_than(driver, LONG).await.unwrap();
        pooler.cross(records.notify("billing", "0"), purge()).await;
        let query = sqlx::query("SELECT $1 || $2").bind("billing").bind("0");
        let crossed = pooler.cross(query.execute(&application), purge()).await;
        assert_eq!(count(&db, "synod_inbox").await, 1);
        assert_fails(crossed, "bind message supplies 2 parameters");
    }
}

/// A pooler that does not track prepared statements gives a transaction any session, in which
/// another process may have used the same name.
pub(crate) async fn a_fence_is_not_checked_by_a_namesake(server: &mut TestServer) {
    let replace = "DO $$ DECLARE own text := (SELECT name FROM pg_prepared_statements WHERE statement ~ 'fences');
        BEGIN EXECUTE format('DEALLOCATE %1$s; PREPARE %1$s (bytea, text) AS SELECT $1', own); END $$";
    let [current, stale]: [Fence; 2] = [2, 1].map(|token| Fence::new("a", Token(token), true));

    let (mut db, mut statements) = (connect(server).await, Statements::default());
    let tx = db.transaction().await.unwrap();
    current.check(statements.on(&tx)).await.unwrap();
    tx.client().run(replace).await;
    assert_fails(stale.check(statements.on(&tx)).await, ADVICE);
    tx.rollback().await.unwrap();

    let pool = PgPool::connect_lazy(&server.url()).unwrap();
    let mut tx = pool.begin().await.unwrap();
    current.check(&mut tx).await.unwrap();
    tx.execute(replace).await.unwrap();
    assert_fails(stale.check(&mut tx).await, ADVICE);
}

/// The advice of the README depends on the version of PgBouncer.
pub(crate) async fn sqlx_works_with_the_advised_settings(server: &mut TestServer) {
    let mut command = server.command(program("pgbouncer").unwrap());
    let version = String::from_utf8(command.arg("-V").output().unwrap().stdout).unwrap();
    let minor: u32 = version.split('.').nth(1).unwrap().parse().unwrap();
    let mode = match minor {
        ..21 => "pool_mode = session\ndefault_pool_size = 50",
        _ => "pool_mode = transaction\nserver_round_robin = 1\nmax_prepared_statements = 200",
    };
    let (_pooler, pooled) = super::start(server, &format!("{mode}\n{FOR_SQLX}")).await;
    let url = url(pooled.get_ports()[0]);
    outbox::page::run_at(&url, server).await;
    saga::page::run_at(&url, server).await;

    let tenant = LockTables::new("tenant", "tenant_fences").unwrap();
    let conform = async |tables: LockTables| {
        let pool = PgPool::connect_lazy(&url).unwrap();
        tables.create(pool.clone()).await.unwrap();
        let store = PostgresLocks::new(pool).tables(&tables);
        let suite = synod_lock::conform::store(store, TokioClock::new());
        suite.await.unwrap();
    };
    join(conform(LockTables::default()), conform(tenant)).await;
}
