//! One round of requests to all nodes, for `status` and `top`.

use std::io::ErrorKind;
use std::time::Duration;

use synod::{Admin, AdminError, NodeId};

use crate::connection::Target;
use crate::errors;
use crate::names::Names;
use crate::report::{Report, Reports};

/// The time-out for a report. It is shorter than the shortest interval of `top`.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(950);

/// The state of a cluster.
#[derive(Default)]
pub(crate) struct Poll {
    pub(crate) reports: Reports,
    pub(crate) names: Names,
}

/// Asks all nodes at the same time.
pub(crate) async fn collect(target: &Target) -> Poll {
    let admin = &target.admin.with_timeout(TIMEOUT);
    let asked = target
        .listed
        .iter()
        .map(|node| async move { (*node, ask(admin, *node).await.map_err(errors::admin)) });
    let reports = futures::future::join_all(asked).await.into_iter().collect();
    Poll {
        reports,
        names: Names(None),
    }
}

async fn ask(admin: &Admin, NodeId(id): NodeId) -> Result<Report, AdminError> {
    let view = admin.status(id).await?;
    let details = match admin.details(id).await {
        Err(error) if is_unknown_request(&error) => None,
        details => Some(details?),
    };
    Ok(Report { view, details })
}

/// Returns whether a server has closed the connection, as an earlier release does at a request that
/// it does not know.
pub(crate) fn is_unknown_request(error: &AdminError) -> bool {
    matches!(error, AdminError::Unreachable { error, .. } if error.kind() == ErrorKind::UnexpectedEof)
}
