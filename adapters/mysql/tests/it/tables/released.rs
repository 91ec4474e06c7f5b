//! A database that a release has written. The dump says what it contains.

use synod_commit::outbox::{OutboxStore as _, Resolution};
use synod_commit::saga::Phase;
use synod_mysql::outbox::{Arrival, Inbox};
use synod_mysql::saga::Barrier;
use synod_testkit::recorded;

use super::{DEFAULTS, Tables};
use crate::support::*;

pub(crate) async fn the_tables_of_d84831b1_are_continued(stock: &mut Stock) {
    let dead_letter = 0xeb2c_1bdd_7999_9f0b_7d24_7e7b_ce86_807e;
    continue_tables(stock, "d84831b1", dead_letter, 0x5bff_b8b5_3f16_f3cc).await;
}

pub(crate) async fn the_tables_of_bb99846e_are_continued(stock: &mut Stock) {
    let dead_letter = 0x3896_017d_bf2c_435c_81e5_7a30_71b4_b450;
    continue_tables(stock, "bb99846e", dead_letter, 0x225f_15af_6bfb_4901).await;
}

pub(crate) async fn the_tables_of_845aac3e_are_continued(stock: &mut Stock) {
    let dead_letter = 0x9a9d_ca8c_027e_3d8e_fc77_ca6f_b846_c7bc;
    continue_tables(stock, "845aac3e", dead_letter, 0x5ff2_a1a0_b809_6e89).await;
}

pub(crate) async fn the_tables_of_33df8490_are_continued(stock: &mut Stock) {
    let dead_letter = 0x45eb_f129_48aa_b543_936f_9d68_3f7e_4136;
    continue_tables(stock, "33df8490", dead_letter, 0x712c_2b8f_17fa_9aea).await;
}

pub(crate) async fn the_tables_of_9d79b000_are_continued(stock: &mut Stock) {
    let dead_letter = 0x3429_338c_036d_89a3_2f72_dff4_a243_4b21;
    continue_tables(stock, "9d79b000", dead_letter, 0x744d_244b_1d38_135b).await;
}

pub(crate) async fn the_tables_of_92fbec9e_are_continued(stock: &mut Stock) {
    let dead_letter = 0x4d60_efa2_4da7_6cce_a059_fa91_7414_c5f3;
    continue_tables(stock, "92fbec9e", dead_letter, 0x1785_d660_74d3_7389).await;
}

pub(crate) async fn the_tables_of_0d6dc23b_are_continued(stock: &mut Stock) {
    let (dead_letter, counter) = stock.mysql_or(
        (
            0x560b_42ba_b8cd_a7cc_e7b9_e71c_58e6_be8e,
            0x2440_bab5_439e_3094,
        ),
        (
            0xc03b_57e6_ac6a_de5f_30dc_15fd_20ce_2fc8,
            0x3c82_7277_64af_fa0b,
        ),
    );
    continue_tables(stock, "0d6dc23b", dead_letter, counter).await;
    subscriptions(stock).await;
    // The producers of both releases must lock the same row for a key.
    assert_eq!(stock.count("synod_outbox_locks").await, 3);
}

async fn continue_tables(stock: &mut Stock, release: &str, dead_letter: u128, counter: u128) {
    let file = stock.mysql_or("mysql.sql", "database.sql");
    stock.run(&recorded!(release, file)).await;
    let tables = Tables::create(stock, DEFAULTS).await;
    outbox(&tables, dead_letter).await;
    inbox_and_barrier(&tables).await;
    receipts(stock, counter).await;
}

async fn subscriptions(stock: &Stock) {
    let mut orders = Tables::open(&stock.server.url(), DEFAULTS);
    orders.outbox = orders.outbox.topic("orders").unwrap();
    orders.store = orders.outbox.store(orders.pool.clone());
    orders.add("a", "new").await;
    assert_eq!(orders.drain().await, ["new"]);
    let audit = orders.store.status().await.unwrap().remove(0);
    assert_eq!((&*audit.subscription, audit.backlog), ("audit", 2));
}

async fn outbox(tables: &Tables, dead_letter: u128) {
    tables.add("a", "new").await;
    assert_eq!(tables.drain().await, ["failed", "unfetched", "new"]);

    let store = &tables.store;
    let dead = store.dead_letters("default", None).await.unwrap().remove(0);
    assert_eq!(&*dead.reason, "refused");
    assert_eq!(dead.message.id.0, dead_letter);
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

async fn receipts(stock: &Stock, counter: u128) {
    stock.xa.create().await.unwrap();
    let (_, branch) = stock.prepared(&[ADD]).await;
    let new = branch.receipt().unwrap();
    assert_eq!(branch.finish(Decision::Commit).await, Completion::Done);

    let first = counter << 64;
    for receipt in [first, first + 1, new] {
        assert_eq!(stock.xa.outcome(receipt).await, Ok(Some(Decision::Commit)));
    }
    assert_eq!(stock.xa.outcome(first + 2).await, Ok(Some(Decision::Abort)));
}
