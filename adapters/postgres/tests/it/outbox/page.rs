//! The program of `commit/docs/outbox.md`.
#![allow(
    dead_code,
    reason = "the test passes the URL of its server instead of calling `main`"
)]
#![allow(clippy::print_stdout, reason = "the program shows its results")]

use std::error::Error;

use sqlx::PgPool;
use synod_postgres::outbox::{Arrival, Inbox, Outbox, SendError};
use tokio::sync::Notify;

const TABLES: &str = "CREATE TABLE IF NOT EXISTS orders (id text);
    CREATE TABLE IF NOT EXISTS invoices (order_id text)";

async fn order_and_bill(url: &str) -> Result<(), Box<dyn Error>> {
    let pool = PgPool::connect(url).await?;
    let (outbox, inbox) = (Outbox::default(), Inbox::new("billing")?);
    outbox.create(pool.clone()).await?;
    inbox.create(pool.clone()).await?;
    sqlx::raw_sql(TABLES).execute(&pool).await?;

    let mut tx = pool.begin().await?;
    let order = sqlx::query("INSERT INTO orders VALUES ('order-7')");
    order.execute(&mut *tx).await?;
    outbox.add(&mut tx, "order-7", b"placed").await?; // both or neither
    tx.commit().await?;

    let billed = Notify::new();
    let relay = outbox.relay(pool.clone(), async |message| {
        let mut tx = pool.begin().await?;
        if inbox.record(&mut tx, message.id).await? == Arrival::First {
            let invoice = sqlx::query("INSERT INTO invoices VALUES ($1)");
            invoice.bind(&message.key).execute(&mut *tx).await?;
        }
        tx.commit().await?;
        println!("billed {}", message.key);
        billed.notify_one();
        Ok::<_, SendError>(())
    });
    Ok(relay.run_until(billed.notified()).await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    order_and_bill(&std::env::var("DATABASE_URL")?).await
}

pub(crate) async fn the_program_runs_on_an_empty_database(server: &mut synod_postgres::TestServer) {
    run_at(&server.url(), server).await;
}

pub(crate) async fn run_at(url: &str, server: &synod_postgres::TestServer) {
    order_and_bill(url).await.unwrap();
    let db = crate::support::connect(server).await;
    assert_eq!(crate::support::count(&db, "invoices").await, 1);
}
