//! The commands for a running cluster.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_core::ReadLevel;
use synod_core::client::ClientError;

use crate::args::Addresses;
use crate::client::KvClient;
use crate::leader::{leading_view, unlisted_leader, views};
use crate::output::{print_bytes, print_line};

/// The time-out of a command.
const TIMEOUT: Duration = Duration::from_secs(5);

async fn explain(error: &ClientError, cluster: &Addresses) -> String {
    if matches!(error, ClientError::TimedOut)
        && let Some(view) = leading_view(cluster).await
        && let Some(advice) = unlisted_leader(cluster, &view)
    {
        return format!("{advice}. It did not happen");
    }
    let nodes: Vec<&str> = cluster.values().map(String::as_str).collect();
    let nodes = nodes.join(", ");
    match error {
        ClientError::TimedOut => format!(
            "no answer within {} s from {nodes}: is a majority of the nodes running? It did not happen",
            TIMEOUT.as_secs()
        ),
        ClientError::Unknown => format!(
            "no answer within {} s from {nodes}; it may or may not have happened",
            TIMEOUT.as_secs()
        ),
        other => other.to_string(),
    }
}

/// Sets a key.
pub(crate) async fn put(cluster: Addresses, key: Bytes, value: Bytes) -> Result<(), String> {
    let mut client = KvClient::new(Arc::new(cluster.clone()))?;
    let done = client.put(key, value, TIMEOUT).await;
    if let Err(error) = done {
        return Err(explain(&error, &cluster).await);
    }
    print_line("ok");
    Ok(())
}

/// Prints the value of a key.
pub(crate) async fn get(cluster: Addresses, key: Bytes, level: ReadLevel) -> Result<(), String> {
    let mut client = KvClient::new(Arc::new(cluster.clone()))?;
    let found = client.get(key.clone(), level, TIMEOUT).await;
    match found {
        Ok(Some(value)) => {
            print_bytes(&value);
            Ok(())
        }
        Err(error) => Err(explain(&error, &cluster).await),
        Ok(None) => Err(format!("there is no key `{}`", key.escape_ascii())),
    }
}

/// Prints the status of each node.
pub(crate) async fn status(cluster: &Addresses) -> Result<(), String> {
    let views = views(cluster).await;
    print_line("node  role       term  leader  committed  applied  snapshot");
    for (node, view) in &views {
        match view {
            Ok(view) => print_line(&format!(
                "{:<4}  {:<9}  {:<4}  {:<6}  {:<9}  {:<7}  {}",
                view.node.0,
                view.role,
                view.era,
                view.leader
                    .map_or_else(|| "-".into(), |leader| leader.0.to_string()),
                view.committed.0,
                view.applied.0,
                view.snapshot.0,
            )),
            Err(why) => print_line(&format!("{:<4}  {why}", node.0)),
        }
    }
    let up = views.iter().filter(|(_, view)| view.is_ok()).count();
    if up == 0 {
        return Err("no node answers".into());
    }
    Ok(())
}
