//! The program of `commit/docs/xa.md`.
#![allow(
    dead_code,
    reason = "the test passes the URLs of its servers instead of calling `main`"
)]
#![allow(clippy::print_stdout, reason = "the program shows its result")]

use std::error::Error;

use mysql_async::prelude::Queryable as _;
use synod_commit::TokioClock;
use synod_commit::xa::{Builder, Outcome, Party};
use synod_mysql::MySqlXa;
use synod_postgres::{Connector, PostgresXa, XaLogTable};
use tokio_postgres::NoTls;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Creates your tables and those of synod. Each `create` has a `schema` for a migration.
async fn migrate(postgres: &str, mysql: &str) -> Result {
    let (client, connection) = tokio_postgres::connect(postgres, NoTls).await?;
    tokio::spawn(connection);
    client
        .batch_execute("CREATE TABLE IF NOT EXISTS payments (cents int)")
        .await?;
    XaLogTable::default()
        .create(Connector::new(postgres.parse()?, NoTls))
        .await?;
    PostgresXa::new(postgres.parse()?, NoTls).create().await?;

    let mut conn = mysql_async::Conn::from_url(mysql).await?;
    conn.query_drop("CREATE TABLE IF NOT EXISTS shipments (books int)")
        .await?;
    Ok(MySqlXa::new(mysql.parse()?).create().await?)
}

async fn sell(postgres: &str, mysql: &str) -> Result {
    let ledger = Party::new("ledger", PostgresXa::new(postgres.parse()?, NoTls));
    let stock = Party::new("stock", MySqlXa::new(mysql.parse()?));
    let log = XaLogTable::default().store(Connector::new(postgres.parse()?, NoTls));
    let builder = Builder::new("orders", log).party(&ledger).party(&stock);
    let (manager, driver) = builder.open(TokioClock::new()).await?;
    let driver = tokio::spawn(driver.run()); // commits, and finishes the work of dead processes

    let outcome = manager.transaction(async |tx| -> Result {
        tx.on(&ledger)
            .await?
            .execute("INSERT INTO payments VALUES ($1)", &[&900])
            .await?;
        tx.on(&stock)
            .await?
            .execute("INSERT INTO shipments VALUES (?)", (1,))
            .await?;
        Ok(())
    });
    match outcome.await {
        Outcome::Committed(()) => println!("both databases have the order"),
        Outcome::RolledBack(cause) => println!("neither has it: {cause}"),
        Outcome::InDoubt(id) => println!("both or neither: {:?}", manager.ask(id).await?),
    }

    drop(manager); // the driver frees its seat, and ends
    Ok(driver.await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let postgres = std::env::var("POSTGRES_URL")?; // postgres://app:secret@db.example/ledger
    let mysql = std::env::var("MYSQL_URL")?; // mysql://app:secret@db.example/stock
    migrate(&postgres, &mysql).await?;
    sell(&postgres, &mysql).await
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn the_program_runs_on_empty_databases() {
    let servers = crate::servers::Servers::start(crate::Savings::MariaDb).unwrap();
    let (postgres, mysql) = (servers.postgres.url(), servers.mysql.url());
    migrate(&postgres, &mysql).await.unwrap();
    sell(&postgres, &mysql).await.unwrap();
    let (ledger, mut stock) = servers.connect().await.unwrap();
    ledger.query_one("SELECT FROM payments", &[]).await.unwrap();
    let books: Vec<i32> = stock.query("SELECT books FROM shipments").await.unwrap();
    assert_eq!(books, [1]);
}
