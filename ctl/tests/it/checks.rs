//! Tests of `status --check` and `ready`.

use crate::support::Cluster;

#[test]
fn a_member_that_has_not_applied_a_command_fails_both_checks() {
    let (cluster, servers) = Cluster::found();
    let ready = &format!("ready --cluster {}", cluster.nodes[2].client_address);
    cluster.says(
        "transfer orders-0 --timeout 30",
        0,
        "node orders-0 leads now",
    );

    let closed = cluster.nodes[2].gate.lock().unwrap();
    let client = servers[0].client();
    cluster.runtime.block_on(client.submit(1)).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.says(ready, 1, "node orders-2 is not ready"));
        scope.spawn(|| cluster.says("ready", 0, "node orders-0 is ready"));
        cluster.says("status --check", 1, "node orders-2 has applied");
    });
    drop(closed);

    // Under load, each follower is late at almost any time.
    for _ in 0..4 {
        let client = client.clone();
        cluster
            .runtime
            .spawn(async move { while client.submit(1).await.is_ok() {} });
    }
    cluster.says("status --check", 0, "orders-2");
    cluster.says(ready, 0, "node orders-2 is ready");
    cluster.says(
        &format!("{ready},127.0.0.1:1"),
        2,
        "the address of one node",
    );
}
