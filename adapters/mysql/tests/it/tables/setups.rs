//! Settings of servers and sessions, rights, and mistakes.

use synod_commit::outbox::Verdict;
use synod_commit::saga::Phase;
use synod_mysql::outbox::{Inbox, Outbox, OutboxStore as _};
use synod_mysql::saga::Barrier;

use super::{DEFAULTS, LONG, Tables, bulk, failed, request, sent};
use crate::support::*;

const UNUSUAL: &str = "sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES', time_zone = '-11:00', autocommit = 0, \
    sql_safe_updates = 1, group_concat_max_len = 4, sql_select_limit = 1";

pub(crate) async fn unusual_settings_change_nothing(stock: &mut Stock) {
    stock.run("ALTER DATABASE test CHARACTER SET latin1").await;
    let tables = Tables::create(stock, UNUSUAL).await;
    let key = "😀'\\ {own} ?";
    let payload = vec![0xff; 1 << 20];
    let id = tables.add(key, &payload).await;
    let (claims, token) = tables.claim(Vec::new()).await;
    let message = &claims[0].messages[0];
    assert!((message.id, &*message.key, &*message.payload) == (id, key, &*payload));
    let status = tables.store.status().await.unwrap();
    assert!(status[0].oldest_age.unwrap() < LONG);

    let retry = failed(&claims[0], token, key, Verdict::Retry(LONG));
    tables.claim(vec![retry]).await;
    let status = tables.store.status().await.unwrap().remove(0);
    assert_eq!(status.worst_failure, Some((key.into(), key.into())));

    let kept = "SELECT concat(@@sql_safe_updates + 0, ' ', @@group_concat_max_len)";
    let kept = sqlx::query_scalar::<_, String>(kept).fetch_one(&tables.pool);
    assert_eq!(kept.await.unwrap(), "1 4");

    for completion in ["completion_type = 1", "completion_type = 2"] {
        let other = Tables::open(&stock.server.url(), completion);
        stock.run(&bulk(1, "n")).await;
        assert_eq!(other.drain().await, ["0"]);
    }

    let truncated = "SET sql_mode = ''; INSERT INTO synod_outbox (`key`, payload) VALUES (repeat('k', 600), '')";
    let mut connection = tables.pool.acquire().await.unwrap();
    let inserted = sqlx::raw_sql(truncated).execute(&mut *connection).await;
    assert_debug(inserted, "Err", "synod_outbox");
}

pub(crate) async fn many_long_settlements_fit_the_packet(stock: &mut Stock) {
    stock.run("SET GLOBAL max_allowed_packet = 4194304").await;
    let tables = Tables::create(stock, DEFAULTS).await;
    // Together, these settlements exceed the packet.
    stock.run(&bulk(450, "rpad(n, 512, ' ')")).await;
    let reason = "😀".repeat(1000);
    let mut settlements = Vec::new();
    while settlements.len() < 450 {
        let (claims, token) = tables.claim(Vec::new()).await;
        let fail = |claim| failed(claim, token, &reason, Verdict::Retry(LONG));
        settlements.extend(claims.iter().map(fail));
    }
    tables.claim(settlements).await;
    let status = tables.store.status().await.unwrap().remove(0);
    assert_eq!(status.failing_keys, 450);
    assert_eq!(status.worst_failure.unwrap().1, reason);
    stock.run("SET GLOBAL max_allowed_packet = DEFAULT").await;
}

pub(crate) async fn a_relay_needs_few_rights_and_outlasts_a_read_only_server(stock: &mut Stock) {
    let owner = Tables::create(stock, DEFAULTS).await;
    let reader = "CREATE USER relay@'127.0.0.1'; GRANT SELECT ON test.* TO relay@'127.0.0.1'";
    stock.run(reader).await;
    let url = stock.url_of("relay");
    let answer = Tables::open(&url, DEFAULTS)
        .store
        .subscribe("default")
        .await;
    assert_debug(answer, "Err(Unusable", "grant this user");
    let writer = "GRANT INSERT, UPDATE, DELETE ON test.* TO relay@'127.0.0.1'";
    stock.run(writer).await;
    let relay = Tables::open(&url, DEFAULTS);
    let rights =
        "CREATE USER producer@'127.0.0.1'; GRANT INSERT ON synod_outbox TO producer@'127.0.0.1';
        GRANT SELECT, INSERT, UPDATE ON synod_outbox_locks TO producer@'127.0.0.1'";
    stock.run(rights).await;
    let producer = Tables::open(&stock.url_of("producer"), DEFAULTS);
    let mut tx = producer.pool.begin().await.unwrap();
    producer.outbox.lock_key(&mut tx, "a").await.unwrap();
    producer.outbox.add(&mut tx, "a", "first").await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(relay.drain().await, ["first"]);

    stock.run("SET GLOBAL read_only = 1").await;
    assert_eq!(relay.store.status().await.unwrap()[0].backlog, 0);
    let idle = relay.store.exchange(&request(Vec::new())).await;
    assert_debug(idle, "Err(Unknown", "1290");
    stock.run("SET GLOBAL read_only = 0").await;
    owner.add("a", "second").await;
    assert_eq!(relay.drain().await, ["second"]);
    let cleanup = "DROP USER relay@'127.0.0.1', producer@'127.0.0.1'";
    stock.run(cleanup).await;
}

/// The user `root` may write on a `read_only` server.
pub(crate) async fn the_right_to_ignore_read_only_keeps_no_relay_on_a_former_primary(
    stock: &mut Stock,
) {
    let tables = Tables::create(stock, DEFAULTS).await;
    let store = &tables.store;
    tables.add("a", "claimed").await;
    let (claims, token) = tables.claim(Vec::new()).await;

    stock.run("SET GLOBAL read_only = 1").await;
    let idle = store.exchange(&request(Vec::new())).await;
    // The application's own transactions may use the right, as in a maintenance.
    tables.add("b", "waiting").await;
    let settlement = sent(&claims[0], token);
    let busy = store.exchange(&request(vec![settlement.clone()])).await;
    let fresh = Tables::open(&stock.server.url(), DEFAULTS);
    let operator = fresh.store.subscribe("audit").await;
    let status = store.status().await;
    stock.run("SET GLOBAL read_only = 0").await;

    assert_debug(idle, "Err(Unknown", "read_only is on");
    assert_debug(busy, "Err(Unknown", "read_only is on");
    assert_debug(operator, "Err(Unknown", "read_only is on");
    assert_eq!(status.unwrap()[0].backlog, 2);
    let (claims, _) = tables.claim(vec![settlement]).await;
    assert_eq!(Vec::from_iter(claims.iter().map(|it| &it.key)), ["b"]);
    // Only a new connection can find the new primary.
    until(async || fresh.pool.size() == 0).await;
}

pub(crate) async fn a_server_that_can_lose_commits_is_refused(stock: &mut Stock) {
    refuse_until_durable(stock, "innodb_flush_log_at_trx_commit").await;
}

pub(crate) async fn a_binary_log_must_be_durable(stock: &mut Stock) {
    stock.crash(&["log-bin=log", "sync-binlog=1"]).await;
    refuse_until_durable(stock, "sync_binlog").await;
    // After a crash, the server would need its binary log.
    stock.server.restart(&[]).unwrap();
}

async fn refuse_until_durable(stock: &mut Stock, setting: &str) {
    let tables = Tables::create(stock, DEFAULTS).await;
    let Tables { pool, store, .. } = &tables;
    let (inbox, barrier) = (Inbox::new("billing").unwrap(), Barrier::default());
    stock.run(&(inbox.schema() + &barrier.schema())).await;
    tables.add("a", "sent").await;
    let (claims, token) = tables.claim(Vec::new()).await;

    stock.run(&format!("SET GLOBAL {setting} = 0")).await;
    let reason = &format!("{setting} is 0");
    let mut tx = pool.begin().await.unwrap();
    assert_fails(tables.outbox.add(&mut tx, "a", "").await, reason);
    assert_fails(inbox.record(&mut tx, "a").await, reason);
    assert_fails(barrier.enter(&mut tx, "a", Phase::Action).await, reason);
    tx.commit().await.unwrap();
    let idle = store.exchange(&request(Vec::new())).await;
    assert_debug(idle, "Err(Unusable", reason);
    stock.run(&bulk(1, "n")).await;
    let busy = request(vec![sent(&claims[0], token)]);
    assert_debug(store.exchange(&busy).await, "Err(Unusable", reason);
    assert_eq!(store.status().await.unwrap()[0].backlog, 1);

    stock.run(&format!("SET GLOBAL {setting} = 1")).await;
    assert_eq!(tables.drain().await, ["0"]);
}

pub(crate) async fn mistakes_name_their_remedy(stock: &mut Stock) {
    for name in ["", "a.", "a.b.c", "a`b", "{own}", &"x".repeat(51)] {
        assert_debug(Outbox::new(name), "Err(InvalidTable", name);
    }
    let Tables { pool, store, .. } = &Tables::open(&stock.server.url(), DEFAULTS);
    assert_debug(store.status().await, "Err(Unusable", "run `create`");
    let foreign = Outbox::new("account").unwrap().create(pool.clone()).await;
    assert_fails(foreign, "choose another name");
}

pub(crate) async fn tables_can_be_created_again_and_restored(stock: &mut Stock) {
    let tables = Tables::open(&stock.server.url(), DEFAULTS);
    let Tables { pool, outbox, .. } = &tables;
    let longest = Outbox::new(&"x".repeat(50)).unwrap();
    try_join_all([(); 3].map(|()| longest.create(pool.clone())))
        .await
        .unwrap();
    stock.db.query_drop(outbox.schema()).await.unwrap();
    stock.run("DROP TABLE synod_outbox").await;
    outbox.create(pool.clone()).await.unwrap();
    // A dump has the server's own text of each view, which must be valid.
    for view in ["synod_outbox_status", "synod_outbox_failures"] {
        let shown = stock.db.query_first(format!("SHOW CREATE VIEW {view}"));
        let (_, text, _, _): (String, String, String, String) = shown.await.unwrap().unwrap();
        stock.run(&format!("DROP VIEW {view}; {text}")).await;
    }

    let status = tables.store.status().await.unwrap();
    assert_eq!(status[0].subscription, "default");
}

pub(crate) async fn a_transaction_may_read_an_aria_table(stock: &mut Stock) {
    let tables = Tables::create(stock, DEFAULTS).await;
    let prices = "CREATE TABLE prices (price int) ENGINE = Aria; INSERT INTO prices VALUES (1)";
    stock.run(prices).await;
    let mut tx = tables.pool.begin().await.unwrap();
    let read = sqlx::raw_sql("SELECT * FROM prices");
    read.execute(&mut *tx).await.unwrap();
    tables.outbox.add(&mut tx, "a", "undone").await.unwrap();
    tx.rollback().await.unwrap();
    assert_eq!(stock.count("synod_outbox").await, 0);
}
