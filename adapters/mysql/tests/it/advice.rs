//! The rights and the statements that the README and the manual give to operators.

use sqlx::MySqlPool;
use synod_mysql::outbox::{Arrival, Inbox, Outbox};
use synod_testkit::texts::excerpt;

use crate::support::*;

const README: &str = include_str!("../../README.md");

/// Creates a user who has only the rights of the README, and those on the account and the receipts.
async fn listed_user(stock: &mut Stock, name: &str) -> MySqlXa {
    stock.xa.create().await.unwrap();
    let own = format!(
        "CREATE USER {name}; GRANT SELECT, UPDATE ON account TO {name};
        GRANT SELECT, INSERT, UPDATE ON synod_xa_commits TO {name}"
    );
    stock.run(&own).await;
    let foreign = stock.mysql_or(["PROCESS"; 2], ["XA_RECOVER_ADMIN", "performance_schema"]);
    for line in excerpt(README, "GRANT ", "```").lines() {
        if line.starts_with("GRANT ") && !foreign.iter().any(|word| line.contains(word)) {
            let grant = excerpt(line, "GRANT ", "app;");
            stock.run(&format!("{grant}{name}")).await;
        }
    }
    resource(&stock.url_of(name))
}

pub(crate) async fn the_listed_rights_suffice_for_proofs_and_filters(stock: &mut Stock) {
    let listed = listed_user(stock, "listed").await;
    // MariaDB asks for this right if another user has prepared the branch.
    if !stock.server.is_mysql() {
        stock.run("GRANT CONNECTION ADMIN ON *.* TO listed").await;
    }
    let (xid, stopped) = stock.prepared(&[ADD]).await;
    until(async || listed.finish(&xid, Decision::Commit).await == Completion::Done).await;
    let outcome = listed.outcome(stopped.receipt().unwrap()).await;
    assert_eq!(outcome, Ok(Some(Decision::Commit)));
    stock.xa = listed;
    let (_, branch) = stock.prepared(&[ADD]).await;
    assert!(branch.receipt().is_some());
    assert_eq!(branch.finish(Decision::Commit).await, Completion::Done);

    for filter in ["binlog_ignore_db", "replicate_ignore_db"] {
        let filtering = format!("{filter}=test");
        let settings = [
            "log_bin=log",
            "sync_binlog=1",
            "performance_schema=1",
            &filtering,
        ];
        stock.crash(&settings).await;
        let refusal = resource(&stock.url_of("listed")).check().await;
        assert_debug(refusal, "Err(Unusable", filter);
    }
    stock.crash(&[]).await;
}

pub(crate) async fn old_receipts_are_removed_beside_a_prepared_branch(stock: &mut Stock) {
    stock.xa.create().await.unwrap();
    let (_, committed) = stock.prepared(&[ADD]).await;
    assert_eq!(committed.finish(Decision::Commit).await, Completion::Done);
    // The connection was idle for long, and its next branch is in doubt.
    let age = "INSERT INTO synod_xa_commits (id, value) VALUES (0, 0), (~0, 0);
        UPDATE synod_xa_commits SET used_at = now() - INTERVAL 31 DAY";
    stock.run(age).await;
    let (_, branch) = stock.prepared(&[ADD]).await;
    let receipt = branch.receipt().unwrap();

    stock.run("SET innodb_lock_wait_timeout = 1").await;
    let removal = excerpt(README, "SET TRANSACTION ISOLATION", "```");
    for statement in removal.trim().split_terminator(';') {
        stock.run(statement).await;
    }
    assert_eq!(branch.finish(Decision::Commit).await, Completion::Done);
    assert_eq!(stock.count("synod_xa_commits").await, 1);
    assert_eq!(stock.xa.outcome(receipt).await, Ok(Some(Decision::Commit)));
}

pub(crate) async fn the_listed_rights_suffice_for_the_tables_of_an_outbox(stock: &mut Stock) {
    let (outbox, inbox) = (Outbox::default(), Inbox::new("billing").unwrap());
    let mut user = async |name: &str, rights: &str, tables: &[&str]| {
        stock.run(&format!("CREATE USER {name}")).await;
        for table in tables {
            let grant = format!("GRANT {rights} ON test.{table} TO {name}");
            stock.run(&grant).await;
        }
        MySqlPool::connect(&stock.url_of(name)).await.unwrap()
    };
    let creator = user("creator", "CREATE, CREATE VIEW, DROP, SELECT", &["*"]).await;
    for _ in 0..2 {
        outbox.create(creator.clone()).await.unwrap();
        inbox.create(creator.clone()).await.unwrap();
    }

    let rights = "SELECT, INSERT, UPDATE, DELETE";
    let consumer = user("consumer", rights, &["synod_inbox"]).await;
    let mut tx = consumer.begin().await.unwrap();
    assert_eq!(inbox.record(&mut tx, "a").await, Ok(Arrival::First));
    tx.commit().await.unwrap();
    let forgotten = inbox.forget_older_than(&consumer, Duration::ZERO).await;
    assert_eq!(forgotten, Ok(1));

    // The views outlast the account of the migration.
    let reader = user("reader", "SELECT", &["*"]).await;
    stock.run("DROP USER creator").await;
    let views = "SELECT * FROM synod_outbox_status, synod_outbox_failures";
    sqlx::raw_sql(views).execute(&reader).await.unwrap();
}
