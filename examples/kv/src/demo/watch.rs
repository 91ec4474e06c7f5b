//! Polls the status of each node.

use std::sync::Arc;
use std::time::Duration;

use synod::ClientBuilder;
use synod_core::NodeId;

use super::cluster::named_list;
use super::load::Shared;
use crate::client::admin;

/// The interval between two polls.
const INTERVAL: Duration = Duration::from_millis(25);

/// The time-out of a poll.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Polls the node with this id until the future is dropped.
pub async fn watch(shared: Arc<Shared>, node: NodeId) {
    let Ok(admin) = admin(&shared.only(node), TIMEOUT) else {
        return;
    };
    loop {
        shared.views.set(node, admin.status(node.0).await.ok());
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Polls a named node until the future is dropped.
pub(crate) async fn watch_named(shared: Arc<Shared>, node: NodeId) {
    let builder = ClientBuilder::any_cluster(named_list(&shared.only(node))).discover(false);
    // The node has a new id after the loss of its disk, so each failure leads to a fresh start.
    while let Ok(admin) = builder.clone().build_admin() {
        let admin = admin.with_timeout(TIMEOUT);
        if let Ok(roster) = admin.roster().await {
            while let Ok(status) = admin.status(roster.node.0).await {
                shared.views.set(node, Some(status));
                tokio::time::sleep(INTERVAL).await;
            }
        }
        shared.views.set(node, None);
        tokio::time::sleep(INTERVAL).await;
    }
}
