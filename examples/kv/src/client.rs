//! The clients of the service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod::{Admin, ClientBuilder, NodeId, NodeStatus, RawClient, RequestError};
use synod_core::client::ClientError;
use synod_core::{Decode, Encode as _, ReadLevel};
use synod_node::stream::ANY_NODE;

use crate::store::{Answer, Change, Query, Summary};

/// The addresses of the nodes of the demonstration or of a test. These count their nodes from 1, and
/// [`name`] them after that number. The id that a node has in its cluster is random.
pub type Addresses = BTreeMap<NodeId, String>;

/// Returns the name of the node with this number.
#[must_use]
pub fn name(node: NodeId) -> String {
    format!("kv-{}", node.0)
}

/// Formats addresses as a list of `NAME=HOST:PORT`.
#[must_use]
pub fn named_list(nodes: &Addresses) -> String {
    let item = |(node, address): (&NodeId, _)| format!("{}={address}", name(*node));
    Vec::from_iter(nodes.iter().map(item)).join(",")
}

/// A client of the store. Each command takes effect at most once.
#[derive(Debug)]
pub struct KvClient {
    builder: ClientBuilder,
    /// Built for the first request, on the runtime of that request.
    raw: Option<RawClient>,
}

impl KvClient {
    /// Makes a client of these nodes, with a session of its own. A client of one node stays with
    /// that node, unless it is `ANY_NODE`, which stands for a load balancer.
    ///
    /// # Errors
    ///
    /// If `cluster` is empty.
    pub fn new(cluster: Arc<Addresses>) -> Result<Self, String> {
        let builder = match cluster.get(&ANY_NODE) {
            Some(balancer) => ClientBuilder::any_cluster(balancer),
            None if cluster.is_empty() => return Err("a client needs a node".into()),
            None => ClientBuilder::any_cluster(named_list(&cluster)).discover(cluster.len() > 1),
        };
        Ok(Self::with(builder))
    }

    /// Makes a client with these settings.
    pub(crate) fn with(builder: ClientBuilder) -> Self {
        Self { builder, raw: None }
    }

    /// Applies a change at most once, and returns the answer.
    pub(crate) async fn change(
        &mut self,
        key: Bytes,
        change: Change,
        within: Duration,
    ) -> Result<Answer, ClientError> {
        decode(self.raw(within)?.submit((key, change).to_bytes()).await)
    }

    /// Sets a key.
    ///
    /// # Errors
    ///
    /// The reason why the write was not acknowledged.
    pub async fn put(
        &mut self,
        key: Bytes,
        value: Bytes,
        within: Duration,
    ) -> Result<(), ClientError> {
        self.change(key, Change::Put(value), within).await.map(drop)
    }

    /// Returns the value of a key, if it has one.
    ///
    /// # Errors
    ///
    /// The reason why there is no answer.
    pub async fn get(
        &mut self,
        key: Bytes,
        level: ReadLevel,
        within: Duration,
    ) -> Result<Option<Bytes>, ClientError> {
        let query = Query::Get(key).to_bytes();
        decode(self.raw(within)?.query_at(query, level).await)
    }

    /// Returns the value of a key from any node whose state is at most `max_staleness` old.
    pub(crate) async fn get_within(
        &mut self,
        key: Bytes,
        max_staleness: Duration,
        within: Duration,
    ) -> Result<Option<Bytes>, ClientError> {
        let query = Query::Get(key).to_bytes();
        decode(self.raw(within)?.query_within(query, max_staleness).await)
    }

    /// Returns the summary of the store.
    pub(crate) async fn summary(
        &mut self,
        level: ReadLevel,
        within: Duration,
    ) -> Result<Summary, ClientError> {
        let query = Query::Summary.to_bytes();
        decode(self.raw(within)?.query_at(query, level).await)
    }

    fn raw(&mut self, within: Duration) -> Result<RawClient, ClientError> {
        let raw = match &mut self.raw {
            Some(raw) => raw,
            none => none.insert(self.builder.clone().build_raw().map_err(refused)?),
        };
        Ok(raw.with_timeout(within))
    }
}

fn decode<T: Decode>(result: Result<Bytes, RequestError>) -> Result<T, ClientError> {
    match result {
        Ok(bytes) => T::decode_all(bytes).map_err(refused),
        Err(RequestError::Unavailable { .. }) => Err(ClientError::TimedOut),
        Err(RequestError::Refused { why, .. } | RequestError::Overloaded(why)) => Err(refused(why)),
        Err(error @ RequestError::ClusterReplaced(_)) => Err(refused(error)),
        Err(RequestError::ResultLost(_)) => Err(ClientError::ResponseLost),
        Err(_) => Err(ClientError::Unknown),
    }
}

fn refused(why: impl ToString) -> ClientError {
    ClientError::Refused(why.to_string().into())
}

/// Connects to the node at `address`, and returns the id that it has on its present disk.
pub(crate) async fn connect(address: &str, within: Duration) -> Result<(Admin, NodeId), String> {
    let builder = ClientBuilder::any_cluster(address).discover(false);
    let admin = builder.build_admin().map_err(|error| error.to_string())?;
    let admin = admin.with_timeout(within);
    let roster = admin.roster().await.map_err(|error| error.to_string())?;
    Ok((admin, roster.node))
}

/// Returns the status of each node, or the reason why it is missing.
pub async fn views(cluster: &Addresses) -> Vec<(NodeId, Result<NodeStatus, String>)> {
    let asked = cluster.iter().map(|(node, address)| async move {
        let status = async {
            let (admin, id) = connect(address, Duration::from_secs(1)).await?;
            admin.status(id.0).await.map_err(|error| error.to_string())
        };
        (*node, status.await)
    });
    futures::future::join_all(asked).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_cluster_is_named_and_the_request_had_no_effect() {
        let error = decode::<u64>(Err(RequestError::ClusterReplaced("why".into()))).unwrap_err();
        assert!(error.to_string().contains("the cluster was replaced"));
        assert!(!error.may_have_effect());
    }
}
