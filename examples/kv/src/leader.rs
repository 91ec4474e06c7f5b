//! Finds the leader, and repeats a request there until it is complete.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use synod_core::NodeId;
use tokio::time::{Instant, sleep};

use crate::args::Addresses;
use crate::client::Admin;
use crate::output::log_line;
use crate::wire::{ATTEMPT, Request, Response, View};

/// The time-out for the status of a node.
const STATUS: Duration = Duration::from_secs(1);

/// How long a command waits for a leader.
const ELECTION: Duration = Duration::from_secs(10);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// Returns the status of each node, or the reason why it is missing.
pub async fn views(cluster: &Addresses) -> Vec<(NodeId, Result<View, String>)> {
    let asked = cluster.iter().map(|(node, address)| async move {
        let view = async { Admin::connect(*node, address).await?.view(STATUS).await };
        let view = view.await;
        (
            *node,
            view.map_err(|error| format!("no answer from {address}: {error}")),
        )
    });
    futures::future::join_all(asked).await
}

/// Returns the status of the leader in the newest term, or else that of the best informed node.
pub(crate) async fn leading_view(cluster: &Addresses) -> Option<View> {
    let views = views(cluster).await.into_iter();
    let views = views.filter_map(|(_, view)| view.ok());
    views.max_by_key(|view| {
        (
            view.leader.is_some(),
            view.era,
            view.role == "leader",
            view.committed,
        )
    })
}

/// Returns advice for the operator if the leader in `view` is missing in `cluster`.
pub(crate) fn unlisted_leader(cluster: &Addresses, view: &View) -> Option<String> {
    let leader = view.leader.filter(|leader| !cluster.contains_key(leader))?;
    Some(format!(
        "node {} leads and is not in --cluster: add its client address and repeat the command",
        leader.0
    ))
}

/// Waits until a node of `cluster` leads, and returns its status.
pub(crate) async fn find(cluster: &Addresses, until: Instant) -> Result<View, String> {
    let until = until.min(Instant::now() + ELECTION);
    loop {
        let why = match leading_view(cluster).await {
            Some(view) if view.role == "leader" && cluster.contains_key(&view.node) => {
                return Ok(view);
            }
            Some(view) => unlisted_leader(cluster, &view).unwrap_or_else(|| {
                "no leader answers: is a majority of the voters running, and in --cluster?".into()
            }),
            None => "no node answers".into(),
        };
        if Instant::now() >= until {
            return Err(why);
        }
        sleep(PAUSE).await;
    }
}

/// Sends an idempotent request to each successive leader until it is complete or refused. No attempt
/// but the first begins after `until`.
pub(crate) async fn complete(
    cluster: &Addresses,
    request: &Request,
    until: Instant,
) -> Result<(), String> {
    let mut reported = String::new();
    loop {
        let leader = find(cluster, until).await?.node;
        let began = Instant::now();
        let asked = async {
            let mut admin = Admin::connect(leader, &cluster[&leader]).await?;
            admin.ask(request, ATTEMPT + STATUS).await
        };
        let why = match asked.await {
            Ok(Response::Changed(_)) => return Ok(()),
            Ok(Response::Unfinished(why)) => why,
            Ok(other) => return Err(reason(&other)),
            Err(error) => unanswered(leader, &error),
        };
        if Instant::now() >= until {
            return Err(format!("timed out: {why}; repeat the command to continue"));
        }
        if began.elapsed() >= ATTEMPT && why != reported {
            log_line(&format!("waiting: {why}"));
            reported = why;
        }
        sleep(PAUSE).await;
    }
}

/// Asks `nodes` in order until one answers with data, each for at most `within`. Repeats that for
/// long enough to outlast an election. Returns the connection and the data.
pub(crate) async fn ask_any(
    cluster: &Addresses,
    nodes: &[NodeId],
    request: &Request,
    within: Duration,
) -> Result<(Admin, Bytes), String> {
    let until = Instant::now() + ATTEMPT + STATUS;
    loop {
        let mut reasons = Vec::new();
        for node in nodes {
            let asked = async {
                let mut admin = Admin::connect(*node, &cluster[node]).await?;
                // Skips a hung node without waiting for `within`.
                admin.view(STATUS).await?;
                Ok((admin.ask(request, within).await?, admin))
            };
            reasons.push(match asked.await {
                Ok((Response::Data(data), admin)) => return Ok((admin, data)),
                Ok((other, _)) => format!("node {}: {}", node.0, reason(&other)),
                Err(error) => unanswered(*node, &error),
            });
        }
        if Instant::now() >= until {
            return Err(reasons.join("; "));
        }
        sleep(PAUSE).await;
    }
}

fn unanswered(node: NodeId, error: &std::io::Error) -> String {
    if error.kind() == ErrorKind::UnexpectedEof {
        return format!(
            "node {} has closed the connection: does its version have this command?",
            node.0
        );
    }
    format!("node {} does not answer: {error}", node.0)
}

/// Describes a response that is not a success.
pub(crate) fn reason(response: &Response) -> String {
    match response {
        Response::Refused(_, why) => crate::text::printable(why),
        Response::Unknown => "it may or may not have happened; see `members list`".into(),
        other => format!("it answers {other:?}"),
    }
}
