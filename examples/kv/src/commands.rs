//! The commands `put` and `get`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod::{AdminError, ReadLevel};
use synod_core::client::ClientError;

use crate::args::Addresses;
use crate::client::{KvClient, admin};
use crate::errors;
use crate::output::{print_bytes, print_line};

/// The time-out of a command.
const TIMEOUT: Duration = Duration::from_secs(5);

async fn explain(error: &ClientError, cluster: &Addresses) -> String {
    if matches!(error, ClientError::TimedOut)
        && let Ok(admin) = admin(cluster, Duration::ZERO)
        && let Err(advice @ AdminError::UnlistedLeader(_)) = admin.leader().await
    {
        return format!("{}. It did not happen", errors::admin(advice));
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
        Ok(value) => print_value(&key, value),
        Err(error) => Err(explain(&error, &cluster).await),
    }
}

/// Prints the value of a key from any node whose state is at most `max_staleness` old.
pub(crate) async fn get_within(
    cluster: &Addresses,
    key: Bytes,
    max_staleness: Duration,
) -> Result<(), String> {
    let mut client = KvClient::new(Arc::new(cluster.clone()))?;
    match client.get_within(key.clone(), max_staleness, TIMEOUT).await {
        Ok(value) => print_value(&key, value),
        Err(error) => Err(explain(&error, cluster).await),
    }
}

fn print_value(key: &Bytes, value: Option<Bytes>) -> Result<(), String> {
    print_bytes(&value.ok_or_else(|| format!("there is no key `{}`", key.escape_ascii()))?);
    Ok(())
}
