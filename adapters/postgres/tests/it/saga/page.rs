//! The program of `commit/docs/sagas.md`.
#![allow(
    dead_code,
    reason = "the test passes the URL of its server instead of calling `main`"
)]
#![allow(clippy::print_stdout, reason = "the program shows its results")]

use std::error::Error;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sqlx::PgPool;
use synod_commit::TokioClock;
use synod_commit::saga::barrier::Verdict;
use synod_commit::saga::{self, Call, Phase, Saga, Step, StepError, to_json, typed};
use synod_postgres::outbox::Outbox;
use synod_postgres::saga::{Barrier, BarrierError, PostgresSagas, SagaTable};

#[derive(Serialize, Deserialize)]
struct Order {
    books: i32,
    price: i32,
}

/// Takes the books from the stock, or returns them.
async fn stock(pool: PgPool, call: Call) -> Result<(), StepError> {
    let Order { books, .. } = call.input_as()?;
    let mut tx = pool.begin().await?;
    let entry = Barrier::default()
        .enter(&mut tx, &call.key(), call.phase())
        .await?;
    if entry.verdict == Verdict::Run {
        let change = if call.phase() == Phase::Action {
            -books
        } else {
            books
        };
        sqlx::query("UPDATE shop SET books = books + $1")
            .bind(change)
            .execute(&mut *tx)
            .await?;
    }
    Ok(tx.commit().await?)
}

/// Decides the saga. The barrier, the payment and the message commit together.
async fn charge(pool: PgPool, call: Call) -> Result<i32, StepError> {
    let Order { price, .. } = call.input_as()?;
    let (barrier, key) = (Barrier::default(), call.key());
    let mut tx = pool.begin().await?;
    let entry = barrier.enter(&mut tx, &key, call.phase()).await;
    if entry.map_err(BarrierError::into_step_error)?.verdict == Verdict::Run {
        let debit = sqlx::query("UPDATE shop SET credit = credit - $1 WHERE credit >= $1");
        if debit.bind(price).execute(&mut *tx).await?.rows_affected() == 0 {
            barrier.refuse(&mut tx, &key).await?; // a late call must not succeed
            tx.commit().await?;
            return Err(StepError::refused("no credit"));
        }
        Outbox::default().add(&mut tx, call.id(), "paid").await?;
    }
    tx.commit().await?;
    Ok(price)
}

async fn sell(url: &str) -> Result<(), Box<dyn Error>> {
    let pool = PgPool::connect(url).await?;
    let shop = "CREATE TABLE IF NOT EXISTS shop AS SELECT 5 AS books, 30 AS credit";
    sqlx::query(shop).execute(&pool).await?;
    SagaTable::default().create(pool.clone()).await?; // or `schema()` in a migration
    Barrier::default().create(pool.clone()).await?;
    Outbox::default().create(pool.clone()).await?;

    let order = Saga::builder("order", pool.clone())
        .step(Step::new("stock", typed(stock), stock))
        .step(Step::pivot("charge", typed(charge)).policy(|p| p.attempts_before_parking = 50))
        .build()?;
    let store = PostgresSagas::new(pool.clone());
    let (sagas, runner) = saga::open(store, TokioClock::new(), [&order])?;
    tokio::spawn(runner.on_event(|event| println!("{event}")).run());

    for id in ["order-1", "order-2"] {
        let input = to_json(&Order {
            books: 1,
            price: 20,
        })?;
        let mut tx = pool.begin().await?; // your own transaction, with the order's rows
        SagaTable::default()
            .start(&mut tx, &order, id, input)
            .await?;
        tx.commit().await?;
        println!("{id}: {:?}", sagas.wait(id, Duration::from_secs(60)).await?);
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    sell(&std::env::var("DATABASE_URL")?).await
}

pub(crate) async fn the_program_runs_on_an_empty_database(server: &mut synod_postgres::TestServer) {
    run_at(&server.url(), server).await;
}

pub(crate) async fn run_at(url: &str, server: &synod_postgres::TestServer) {
    sell(url).await.unwrap();
    let db = crate::support::connect(server).await;
    let rows = "shop, synod_outbox WHERE (books, credit) = (4, 10)";
    assert_eq!(crate::support::count(&db, rows).await, 1);
}
