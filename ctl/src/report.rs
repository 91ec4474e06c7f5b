//! The report of a node for `status` and `top`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use synod::{Admin, AdminError, NodeDetails, NodeId, NodeStatus};

use crate::connection::Target;
use crate::errors;

/// The time-out for a report. It is shorter than the shortest interval of `top`.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(950);

/// The report of each node, or the reason why it is missing.
pub(crate) type Reports = BTreeMap<NodeId, Result<Report, String>>;

/// The state of a node.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) view: NodeStatus,
    /// `None` for a node of an earlier version.
    pub(crate) details: Option<NodeDetails>,
}

/// Asks all nodes at the same time.
pub(crate) async fn collect(target: &Target) -> Reports {
    let admin = &target.admin.with_timeout(TIMEOUT);
    let asked = target
        .listed
        .iter()
        .map(|node| async move { (*node, ask(admin, *node).await.map_err(errors::admin)) });
    futures::future::join_all(asked).await.into_iter().collect()
}

async fn ask(admin: &Admin, NodeId(id): NodeId) -> Result<Report, AdminError> {
    let view = admin.status(id).await?;
    let details = match admin.details(id).await {
        // An earlier version closes the connection at an unknown request.
        Err(AdminError::Unreachable { error, .. }) if error.kind() == ErrorKind::UnexpectedEof => {
            None
        }
        details => Some(details?),
    };
    Ok(Report { view, details })
}
