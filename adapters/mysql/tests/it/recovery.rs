//! The connection of recovery, the limits of sessions, and the proof of an outcome.

use crate::support::*;

pub(crate) async fn recovery_gets_through_when_the_server_is_full(stock: &mut Stock) {
    let rights = stock.mysql_or(
        "XA_RECOVER_ADMIN ON *.* TO few; GRANT SELECT ON performance_schema.*",
        "PROCESS ON *.*",
    );
    stock.run(&format!("CREATE USER few WITH MAX_USER_CONNECTIONS 3; GRANT ALL ON test.* TO few; GRANT {rights} TO few")).await;
    let (xid, _) = stock.prepared(&[ADD]).await;
    until(async || stock.count(&format!("dual WHERE {}", is_owned(&xid))).await == 0).await;
    stock.xa = resource(&stock.url_of("few"));
    assert_eq!(stock.listed().await, std::slice::from_ref(&xid));
    let _open = join_all([stock.branch(&[]), stock.branch(&[])]).await;
    let surplus = stock.xa.start(&next_xid()).await;
    assert_debug(surplus, "Err(Failed", "max_user_connections");

    until(async || stock.xa.finish(&xid, Decision::Commit).await == Completion::Done).await;
    assert_eq!(stock.balance().await, 1);
}

pub(crate) async fn only_another_server_has_another_history(stock: &mut Stock) {
    let history = async |stock: &Stock| stock.xa.history().await.unwrap().unwrap();
    let first = history(stock).await;
    // A replica must have another id than its source.
    stock.run("SET GLOBAL server_id = 7").await;
    assert!(!history(stock).await.continues(first));
    stock.crash(&[]).await;
    assert!(history(stock).await.continues(first));
}

/// Nothing polls the two branches, as if their process had stopped.
pub(crate) async fn the_server_ends_the_branches_of_a_stopped_process(stock: &mut Stock) {
    let idle = stock.mysql_or("@@wait_timeout", "@@idle_transaction_timeout");
    assert_eq!(stock.select::<u64>(idle).await, 60);
    let (_, blocker) = stock.prepared(&[NOTE]).await;

    let stopped = resource(&stock.server.url());
    stopped.set_transaction_timeout(Duration::ZERO);
    let mut idle = stopped.start(&next_xid()).await.unwrap();
    drop(idle.execute(ADD, ()).await);
    let mut waiter = stopped.start(&next_xid()).await.unwrap();
    let began = tokio::time::Instant::now();
    waiter.execute("DELETE FROM notes", ()).await.unwrap_err();
    assert!(
        began.elapsed() < Duration::from_secs(40),
        "the server's default is 50 s"
    );
    assert_eq!(stock.balance().await, 0);
    assert_debug(vote(&mut idle).await, "No", "");
    assert_eq!(blocker.finish(Decision::Abort).await, Completion::Done);
}

pub(crate) async fn a_receipt_proves_how_a_vanished_branch_has_ended(stock: &mut Stock) {
    stock.xa.check().await.unwrap();
    let (_, unproven) = stock.prepared(&[ADD]).await;
    assert_eq!(unproven.receipt(), None);
    assert_eq!(unproven.finish(Decision::Abort).await, Completion::Done);
    stock.xa.create().await.unwrap();
    stock.xa = resource(&stock.server.url());
    let clerk = "CREATE USER clerk IDENTIFIED BY 'secret'; GRANT SELECT ON test.* TO clerk";
    stock.run(clerk).await;
    assert_eq!(
        resource(&stock.url_of("clerk:secret")).create().await,
        Ok(())
    );

    let operator = resource(&stock.server.url());
    let mut ended = Vec::new();
    for by_operator in [Decision::Abort, Decision::Commit] {
        // These share a counter with the next branch, and must not share it with later ones.
        for _ in 0..2 {
            let (_, branch) = stock.prepared(&[ADD]).await;
            ended.push((branch.receipt().unwrap(), Decision::Commit));
            assert_eq!(branch.finish(Decision::Commit).await, Completion::Done);
        }
        let (xid, branch) = stock.prepared(&[ADD]).await;
        ended.push((branch.receipt().unwrap(), by_operator));
        until(async || operator.finish(&xid, by_operator).await == Completion::Done).await;
        assert_ne!(branch.finish(Decision::Commit).await, Completion::Done);
    }
    let (_, mut reader) = stock.branch(&["SELECT * FROM account"]).await;
    assert_eq!(vote(&mut reader).await, Vote::ReadOnly);
    assert_eq!(stock.count("synod_xa_commits").await, 2);
    for (receipt, decision) in &ended {
        assert_eq!(operator.outcome(*receipt).await, Ok(Some(*decision)));
    }
    let without_database = MySqlXa::new(options(&stock.server).db_name(None::<String>).into());
    assert_eq!(without_database.outcome(ended[0].0).await, Ok(None));
    stock.run("SET GLOBAL read_only = ON").await;
    let outcome = operator.outcome(ended[0].0).await;
    assert_debug(outcome, "Err(Unusable", "read_only");
    stock.run("SET GLOBAL read_only = OFF").await;
    for removal in [
        "DELETE FROM synod_xa_commits",
        "DROP TABLE synod_xa_commits",
    ] {
        stock.run(removal).await;
        assert_eq!(operator.outcome(ended[0].0).await, Ok(None));
    }
}

/// A lost commit leaves MariaDB with a branch that is not listed, and has not ended either.
pub(crate) async fn a_receipt_proves_nothing_before_its_branch_has_ended(stock: &mut Stock) {
    stock.xa.create().await.unwrap();
    let (_, branch) = stock.prepared(&[ADD]).await;
    let receipt = branch.receipt().unwrap();
    let dirty = options(&stock.server).init(vec![
        "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
    ]);
    let successor = MySqlXa::new(dirty.into());
    let outcome = successor.outcome(receipt).await;
    assert_debug(outcome, "Err(Failed", "restart the server");
    assert_eq!(branch.finish(Decision::Commit).await, Completion::Done);
    assert_eq!(successor.outcome(receipt).await, Ok(Some(Decision::Commit)));
}

/// A successor finds a branch and its owner by these names, so they must not change.
pub(crate) async fn a_branch_with_the_pinned_names_is_taken_over(stock: &mut Stock) {
    let xid: Xid = "synod-1f3a9c0b7d2e4f60-2-1-9c:orders/stock"
        .parse()
        .unwrap();
    let name = "'synod-1f3a9c0b7d2e4f60-2-1-9c', 'orders/stock', 1937337956";
    let mut owner = connect(&stock.server).await;
    let sql = format!(
        "XA START {name}; DO get_lock('{xid}', 0); {ADD}; XA END {name}; XA PREPARE {name}"
    );
    owner.query_drop(sql).await.unwrap();
    assert_eq!(stock.listed().await, std::slice::from_ref(&xid));
    until(async || stock.xa.finish(&xid, Decision::Commit).await == Completion::Done).await;
    assert_eq!(stock.balance().await, 1);
}
