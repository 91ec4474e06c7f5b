//! The commands `put` and `get`.

use std::time::Duration;

use bytes::Bytes;
use synod::{AdminError, NodeId, ReadLevel};
use synod_core::client::ClientError;

use crate::args::Cluster;
use crate::client::KvClient;
use crate::output::{print_bytes, print_line};

/// The time-out of a command.
const TIMEOUT: Duration = Duration::from_secs(5);

async fn explain(error: &ClientError, cluster: Cluster) -> String {
    let mut reasons = String::new();
    if matches!(error, ClientError::TimedOut)
        && let Ok(admin) = cluster.client.build_admin()
    {
        match admin.with_timeout(Duration::ZERO).leader().await {
            Err(AdminError::UnlistedLeader(NodeId(id))) => {
                return format!(
                    "node {id} leads and is not in --cluster: add its client address and repeat the command. It did not happen"
                );
            }
            // Such as another cluster, or a missing certificate.
            Err(why @ (AdminError::AllFailed(_) | AdminError::Ambiguous(_))) => {
                reasons = format!("\n{why}")
            }
            Ok(_) | Err(_) => {}
        }
    }
    let addresses = cluster
        .servers
        .split(',')
        .filter_map(|item| item.rsplit('=').next());
    let nodes = Vec::from_iter(addresses.map(str::trim)).join(", ");
    match error {
        ClientError::TimedOut => format!(
            "no answer within {} s from {nodes}: is a majority of the nodes running? It did not happen{reasons}",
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
pub(crate) async fn put(cluster: Cluster, key: Bytes, value: Bytes) -> Result<(), String> {
    let mut client = KvClient::with(cluster.client.clone());
    let done = client.put(key, value, TIMEOUT).await;
    if let Err(error) = done {
        return Err(explain(&error, cluster).await);
    }
    print_line("ok");
    Ok(())
}

/// Prints the value of a key.
pub(crate) async fn get(cluster: Cluster, key: Bytes, level: ReadLevel) -> Result<(), String> {
    let mut client = KvClient::with(cluster.client.clone());
    let found = client.get(key.clone(), level, TIMEOUT).await;
    match found {
        Ok(value) => print_value(&key, value),
        Err(error) => Err(explain(&error, cluster).await),
    }
}

/// Prints the value of a key from any node whose state is at most `max_staleness` old.
pub(crate) async fn get_within(
    cluster: Cluster,
    key: Bytes,
    max_staleness: Duration,
) -> Result<(), String> {
    let mut client = KvClient::with(cluster.client.clone());
    match client.get_within(key.clone(), max_staleness, TIMEOUT).await {
        Ok(value) => print_value(&key, value),
        Err(error) => Err(explain(&error, cluster).await),
    }
}

fn print_value(key: &Bytes, value: Option<Bytes>) -> Result<(), String> {
    print_bytes(&value.ok_or_else(|| format!("there is no key `{}`", key.escape_ascii()))?);
    Ok(())
}
