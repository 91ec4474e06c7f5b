//! Tests of a node's `tracing` events, in a span with the id of the node.

use futures::executor::block_on;
use synod_core::Role;
use synod_core::mem::{MemNetwork, MemStorage};
use synod_node::Config;
use synod_testkit::capture::Capture;

use crate::driver_support::{Ledger, SOON, raft_config, raft_node};

#[test]
fn what_happens_is_told_under_the_name_of_the_node() {
    let capture = Capture::start();
    let (network, storage) = (MemNetwork::new(16), MemStorage::new());
    let raft = raft_config(1, &[1]);
    let (node, handle) = raft_node(
        raft,
        &network,
        &storage,
        Ledger::default(),
        Config::default(),
    );
    let work = async {
        let leads = handle.wait_for_status(|status| status.role == Role::Leader, SOON);
        leads.await.unwrap();
        handle.propose("x".into()).await.unwrap();
        handle.snapshot().await.unwrap();
        handle.shutdown().await;
    };
    let (ended, ()) = block_on(async { futures::join!(node.run(), work) });
    ended.unwrap();
    capture.assert_lines(&[
        "span node id=n1",
        "INFO synod::node message=role role=leader era=1 leader=1",
        "TRACE synod::node message=committed index=i2",
        "INFO synod::node message=snapshot taken id=i2@",
        "INFO synod::node message=ended",
    ]);
}
