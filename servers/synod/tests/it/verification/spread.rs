//! The snapshot of an isolated node.

use synod::core::Status;
use synod::core::replicated_log::LogLimits;

use super::*;

#[tokio::test]
async fn its_receiver_is_isolated_and_does_not_outvote_the_correct_node() {
    let lab = Lab::new(|it| {
        let limits = LogLimits {
            retained_entries: 0,
            ..LogLimits::default()
        };
        let it = it.raft(move |raft| raft.limits(limits));
        it.on_divergence(Divergence::Isolate)
    });
    let mut servers = lab.start().await;
    lab.spoil(&mut servers).await;
    let found = lab.difference().await;
    until(async || is_isolated(&servers[2]).await).await;
    let is_marked = |status: &Status| status.snapshot > found.index;
    let faulty = servers[2].node().clone();
    faulty.wait_for_status(is_marked, PATIENCE).await.unwrap();

    servers[1].shutdown().await.unwrap();
    let client = servers[0].client().with_timeout(PATIENCE);
    client.submit(Command::AddOnce(8)).await.unwrap();
    let applied = |status: &Status| status.applied >= client.token().0;
    faulty.wait_for_status(applied, PATIENCE).await.unwrap();
    faulty.snapshot().await.unwrap();
    servers[0].shutdown().await.unwrap();
    servers[1] = lab.node(2).start(State::default()).await.unwrap();
    until(async || is_isolated(&servers[1]).await).await;

    servers[0] = lab.node(1).start(State::default()).await.unwrap();
    servers[0].ready(PATIENCE).await.unwrap();
    let found = lab.difference().await;
    assert!(found.majority.is_empty(), "{found}");
    assert!(
        found.to_string().contains("of the isolated node 3"),
        "{found}"
    );
    assert_eq!(servers[0].client().query(&()).await.unwrap(), [7, 8]);
}
