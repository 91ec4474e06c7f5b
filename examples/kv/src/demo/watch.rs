//! Polls the status of each node.

use std::sync::Arc;
use std::time::Duration;

use synod_core::NodeId;

use super::load::Shared;
use crate::client::admin;

/// The interval between two polls.
const INTERVAL: Duration = Duration::from_millis(25);

/// The time-out of a poll.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Polls `node` until the future is dropped.
pub async fn watch(shared: Arc<Shared>, node: NodeId) {
    let Ok(admin) = admin(&shared.only(node), TIMEOUT) else {
        return;
    };
    loop {
        shared.views.set(node, admin.status(node.0).await.ok());
        tokio::time::sleep(INTERVAL).await;
    }
}
