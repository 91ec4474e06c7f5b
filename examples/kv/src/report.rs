//! The report of a node for `status` and `top`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use synod::NodeDetails;
use synod_core::NodeId;

use crate::args::Addresses;
use crate::client::Admin;
use crate::wire::{Request, Response, View};

/// The time-out for a report. It is shorter than the shortest interval of `top`.
const TIMEOUT: Duration = Duration::from_millis(950);

/// The report of each node, or the reason why it is missing.
pub(crate) type Reports = BTreeMap<NodeId, Result<Report, String>>;

/// The state of a node.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) view: View,
    /// `None` for a node of an earlier version.
    pub(crate) details: Option<NodeDetails>,
}

/// Asks all nodes at the same time.
pub(crate) async fn collect(cluster: &Addresses) -> Reports {
    let asked = cluster.iter().map(|(node, address)| async move {
        let report = tokio::time::timeout(TIMEOUT, ask(*node, address)).await;
        let report = match report.unwrap_or_else(|late| Err(late.into())) {
            Ok(report) if report.view.node == *node => Ok(report),
            Ok(other) => Err(format!(
                "{address} is node {}: correct --cluster",
                other.view.node.0
            )),
            Err(error) if error.kind() == ErrorKind::TimedOut => Err(format!(
                "no answer from {address}: it hangs or is unreachable"
            )),
            Err(error) => Err(format!("no answer from {address}: {error}")),
        };
        (*node, report)
    });
    futures::future::join_all(asked).await.into_iter().collect()
}

async fn ask(node: NodeId, address: &str) -> io::Result<Report> {
    let mut admin = Admin::connect(node, address).await?;
    let view = admin.view(TIMEOUT).await?;
    let details = match admin.ask(&Request::Details, TIMEOUT).await {
        Ok(Response::Details(details)) => Some(*details),
        Ok(other) => return Err(io::Error::other(crate::leader::reason(&other))),
        // An earlier version closes the connection at an unknown request.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => None,
        Err(error) => return Err(error),
    };
    Ok(Report { view, details })
}
