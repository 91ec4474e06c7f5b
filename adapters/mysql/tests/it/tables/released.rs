//! A database that a release has written. The dump says what it contains.

use synod_commit::outbox::{OutboxStore as _, Resolution};
use synod_commit::saga::Phase;
use synod_mysql::outbox::{Arrival, Inbox};
use synod_mysql::saga::Barrier;
use synod_testkit::recorded;

use super::{DEFAULTS, Tables};
use crate::support::*;

pub(crate) async fn all_tables_are_continued(stock: &mut Stock) {
    stock.run(&recorded!("d84831b1", "database.sql")).await;
    let tables = Tables::create(stock, DEFAULTS).await;
    outbox(&tables).await;
    inbox_and_barrier(&tables).await;
    receipts(stock).await;
}

async fn outbox(tables: &Tables) {
    tables.add("a", "new").await;
    assert_eq!(tables.drain().await, ["failed", "unfetched", "new"]);

    let store = &tables.store;
    let dead = store.dead_letters("default", None).await.unwrap().remove(0);
    assert_eq!(&*dead.reason, "refused");
    assert_eq!(dead.message.id.0, 0xeb2c_1bdd_7999_9f0b_7d24_7e7b_ce86_807e);
    assert_eq!(dead.message.headers, [("origin".into(), "released".into())]);

    let retried = store.resolve("default", dead.message.number, Resolution::Retry);
    assert!(retried.await.unwrap());
    assert_eq!(tables.drain().await, ["dead", "stopped"]);
}

async fn inbox_and_barrier(Tables { pool, .. }: &Tables) {
    let inbox = Inbox::new("billing").unwrap();
    inbox.create(pool.clone()).await.unwrap();
    let barrier = Barrier::default();
    barrier.create(pool.clone()).await.unwrap();

    let mut tx = pool.begin().await.unwrap();
    assert_eq!(inbox.record(&mut tx, "seen").await, Ok(Arrival::Duplicate));
    assert_eq!(inbox.record(&mut tx, "new").await, Ok(Arrival::First));

    let undo = barrier.enter(&mut tx, "done", Phase::Compensation).await;
    assert_eq!(undo.unwrap().result, "receipt");
    let late = barrier.enter(&mut tx, "undone", Phase::Action).await;
    assert_debug(late, "Err(OutOfOrder", "Compensated");
    tx.commit().await.unwrap();
}

async fn receipts(stock: &Stock) {
    stock.xa.create().await.unwrap();
    let (_, branch) = stock.prepared(&[ADD]).await;
    let new = branch.receipt().unwrap();
    assert_eq!(branch.finish(Decision::Commit).await, Completion::Done);

    let first = 0x5bff_b8b5_3f16_f3cc << 64;
    for receipt in [first, first + 1, new] {
        assert_eq!(stock.xa.outcome(receipt).await, Ok(Some(Decision::Commit)));
    }
    assert_eq!(stock.xa.outcome(first + 2).await, Ok(Some(Decision::Abort)));
}
