//! Requests to single servers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, select};
use synod_core::NodeId;

use super::AdminError;
use crate::client::{Connection, Dialler, GRACE};
use crate::runtime::lock;
use crate::status::{NodeStatus, Roster};
use crate::wire::{Operation, Request, Response, SLOW_SYNCS};

/// The time-out for the response of one server.
pub(super) const ANSWER: Duration = Duration::from_secs(5);

/// The pause between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// The status of each server, or the reason why it is missing.
pub(super) type Statuses = BTreeMap<NodeId, Result<NodeStatus, AdminError>>;

/// The servers of a cluster, with at most one idle connection to each.
pub(super) struct Nodes {
    pub(super) dialler: Arc<Dialler>,
    idle: Mutex<BTreeMap<NodeId, Connection>>,
}

impl Nodes {
    pub(super) fn new(dialler: Dialler) -> Self {
        Self {
            dialler: Arc::new(dialler),
            idle: Mutex::default(),
        }
    }

    pub(super) fn is_listed(&self, node: NodeId) -> bool {
        self.address(node).is_some()
    }

    /// Waits until the cluster is chosen. The look-up of names does not count against `within`.
    pub(super) async fn start(&self, within: Duration) -> Result<(), AdminError> {
        let limit = async {
            self.dialler.wait_for_names(|_| true).await;
            self.dialler.runtime.sleep(within + GRACE / 4).await;
        };
        select(pin!(self.dialler.start()), pin!(limit)).await;
        let directory = self.dialler.directory();
        if let Some(conflict) = &directory.conflict {
            return Err(AdminError::Ambiguous(conflict.clone()));
        }
        let failures = directory
            .failures()
            .map(|(address, error)| unreachable(address, error));
        match directory.cluster {
            Some(_) => Ok(()),
            None => Err(AdminError::AllFailed(failures.collect())),
        }
    }

    /// Returns the status of the servers that the user has given, and of the members with a known address.
    pub(super) async fn statuses(&self, within: Duration) -> Result<Statuses, AdminError> {
        self.start(within).await?;
        let known = BTreeSet::from_iter(self.dialler.directory().addresses().map(|it| it.0));
        let mut statuses = self.statuses_of(known, within).await;
        let Some(best) = best(statuses.values().flatten()).cloned() else {
            return Ok(statuses);
        };
        let new = BTreeSet::from_iter(best.members().filter(|it| !statuses.contains_key(it)));
        if !new.is_empty() || !self.dialler.directory().has_key() {
            self.roster(best.node, within).await.ok();
        }
        statuses.extend(self.statuses_of(new, within).await);
        let directory = self.dialler.directory();
        let given = directory.given_nodes().into_keys();
        let shown = Vec::from_iter(given.chain(best.members()));
        statuses.retain(|node, status| {
            shown.contains(node) && !matches!(status, Err(AdminError::Unlisted(_)))
        });
        Ok(statuses)
    }

    async fn statuses_of(&self, nodes: BTreeSet<NodeId>, within: Duration) -> Statuses {
        let asked = nodes
            .into_iter()
            .map(|node| async move { (node, self.status(node, within).await) });
        join_all(asked).await.into_iter().collect()
    }

    /// Returns the roster of a node, and learns its addresses.
    pub(super) async fn roster(
        &self,
        node: NodeId,
        within: Duration,
    ) -> Result<Roster, AdminError> {
        let (response, connection) = self.begin(node, Operation::Roster, within).await?;
        let Response::Roster(roster) = response else {
            return Err(AdminError::refused(node, response));
        };
        self.dialler.learn(&connection.address, (*roster).clone());
        lock(&self.idle).insert(node, connection);
        Ok(*roster)
    }

    pub(super) async fn status(
        &self,
        node: NodeId,
        within: Duration,
    ) -> Result<NodeStatus, AdminError> {
        match self.ask(node, Operation::Status, within).await? {
            Response::Status(status) => Ok(*status),
            other => Err(AdminError::refused(node, other)),
        }
    }

    /// Sends an operation without a result to all of `nodes` at the same time, and returns the failures.
    pub(super) async fn tell(
        &self,
        nodes: Vec<NodeId>,
        operation: &Operation,
    ) -> BTreeMap<NodeId, AdminError> {
        let told = nodes.into_iter().map(|node| async move {
            match self.ask_patiently(node, operation.clone(), ANSWER).await {
                Ok(Response::Done(_)) => None,
                Ok(other) => Some((node, AdminError::refused(node, other))),
                Err(error) => Some((node, error)),
            }
        });
        join_all(told).await.into_iter().flatten().collect()
    }

    /// Sends an operation that may wait for a disk. The time-out grows by [`SLOW_SYNCS`] as long as
    /// the server tells its status, so a hung server is still given up early.
    pub(super) async fn ask_patiently(
        &self,
        node: NodeId,
        operation: Operation,
        within: Duration,
    ) -> Result<Response, AdminError> {
        let response = Box::pin(self.ask(node, operation, within + SLOW_SYNCS));
        let silence = Box::pin(async {
            loop {
                self.dialler.runtime.sleep(within / 2).await;
                self.status(node, within).await?;
            }
        });
        select(response, silence).await.factor_first().0
    }

    pub(super) async fn ask(
        &self,
        node: NodeId,
        operation: Operation,
        within: Duration,
    ) -> Result<Response, AdminError> {
        let (response, connection) = self.begin(node, operation, within).await?;
        lock(&self.idle).insert(node, connection);
        Ok(response)
    }

    /// Returns the first response to an operation, and the connection.
    pub(super) async fn begin(
        &self,
        node: NodeId,
        operation: Operation,
        within: Duration,
    ) -> Result<(Response, Connection), AdminError> {
        self.start(within)
            .await
            .map_err(|error| self.blame(node, error))?;
        if let Some(address) = self.address(node) {
            self.dialler.wait_for_names(|it| it == address).await;
        }
        let request = Request::Admin(operation);
        let exchange = async {
            // The server may have closed the idle connection. Operations are idempotent, so a second attempt is safe.
            if let Some(mut connection) = self.take_idle(node)
                && let Ok(response) = connection.framed.exchange(&request).await
            {
                return Ok(Ok((response, connection)));
            }
            Ok(match self.connect(node).await {
                Ok(mut connection) => Ok((connection.framed.exchange(&request).await?, connection)),
                Err(error) => Err(error),
            })
        };
        self.wait(node, within, Box::pin(exchange)).await?
    }

    /// Waits for input from a server, and names its address in an error.
    pub(super) async fn wait<T>(
        &self,
        node: NodeId,
        within: Duration,
        input: impl Future<Output = io::Result<T>>,
    ) -> Result<T, AdminError> {
        let address = self
            .address(node)
            .unwrap_or_else(|| format!("node {}", node.0));
        let input = self.dialler.runtime.timeout_io(within, input).await;
        input.map_err(|error| unreachable(&address, error))
    }

    /// Narrows the failure of all addresses to that of one node, if it has an address.
    pub(super) fn blame(&self, node: NodeId, error: AdminError) -> AdminError {
        let address = self.address(node);
        let directory = self.dialler.directory();
        let failure = directory
            .failures()
            .find(|it| Some(it.0) == address.as_ref());
        match (error, failure) {
            (AdminError::AllFailed(_), Some((address, error))) => unreachable(address, error),
            (error, _) => error,
        }
    }

    /// Tries the addresses of a node, and those that may lead to any node. Learned addresses without
    /// an answer come last, because each takes a whole time-out behind a NAT.
    async fn connect(&self, node: NodeId) -> Result<Connection, AdminError> {
        let mut own = Vec::new();
        for (other, address) in self.dialler.directory().addresses() {
            if other == node && !own.contains(address) {
                own.push(address.clone());
            }
        }
        let mut addresses = [own.clone(), self.dialler.directory().detours(node)].concat();
        let mut first_error = None;
        while !addresses.is_empty() {
            // A probe may have got an answer since the last attempt.
            addresses.sort_by_cached_key(|it| {
                let directory = self.dialler.directory();
                (directory.is_doubtful(it), !own.contains(it))
            });
            let address = addresses.remove(0);
            let is_own = own.contains(&address);
            let error = match self.dialler.connect(&address).await {
                Ok(connection) if connection.node == node => return Ok(connection),
                Ok(connection) => {
                    let found = connection.node;
                    lock(&self.idle).entry(found).or_insert(connection);
                    AdminError::WrongNode { address, found }
                }
                Err(error) => unreachable(&address, error),
            };
            first_error = first_error.or_else(|| is_own.then_some(error));
            // A concurrent call may have met this node behind a load balancer.
            if let Some(connection) = self.take_idle(node) {
                return Ok(connection);
            }
        }
        Err(first_error.unwrap_or(AdminError::Unlisted(node)))
    }

    fn take_idle(&self, node: NodeId) -> Option<Connection> {
        let epoch = self.dialler.directory().epoch;
        let mut idle = lock(&self.idle);
        let connection = idle.remove(&node);
        // A replaced node is never asked again, so its closed connection would stay.
        idle.retain(|_, it| it.framed.receive::<Response>().now_or_never().is_none());
        connection.filter(|it| it.epoch == epoch)
    }

    fn address(&self, node: NodeId) -> Option<String> {
        let directory = self.dialler.directory();
        let found = directory.addresses().find(|(other, _)| *other == node);
        found.map(|(_, address)| address.clone())
    }
}

/// Returns the status of the leader in the newest term, or else that of the best informed server.
pub(super) fn best<'a>(statuses: impl Iterator<Item = &'a NodeStatus>) -> Option<&'a NodeStatus> {
    statuses.max_by_key(|it| (it.leader.is_some(), it.term, it.is_leader(), it.committed))
}

fn unreachable(address: &str, error: io::Error) -> AdminError {
    let address = address.into();
    AdminError::Unreachable { address, error }
}

#[cfg(test)]
mod tests {
    use synod_node::stream::{BoxStream, Incoming, Network};

    use super::*;
    use crate::client::ClientBuilder;
    use crate::runtime::Runtime;
    use crate::status::RosterEntry;
    use crate::wire::Framed;

    /// Starts a node that answers each request with a roster, and returns its address.
    async fn serve(node: u64, entries: Vec<RosterEntry>) -> String {
        let runtime = Runtime::current().unwrap();
        let (network, address) = runtime.listen("127.0.0.1:0").await.unwrap();
        let roster = Response::Roster(Box::new(Roster {
            node: NodeId(node),
            cluster_key: Some("key".into()),
            entries,
            ..Roster::default()
        }));
        tokio::spawn(async move {
            while let Ok(incoming) = network.accept().await {
                let mut framed = Framed::new(incoming.stream);
                let roster = roster.clone();
                tokio::spawn(async move {
                    while framed.receive::<Request>().await.is_ok() {
                        framed.send(&roster).await.ok();
                    }
                });
            }
        });
        address.to_string()
    }

    struct SlowResolver(Runtime);

    #[async_trait::async_trait]
    impl Network for SlowResolver {
        async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
            self.0.sleep(Duration::from_millis(1400)).await;
            Ok(vec![address.into()])
        }

        async fn connect(&self, node: NodeId, address: &str) -> io::Result<BoxStream> {
            self.0.connect(node, address).await
        }

        async fn accept(&self) -> io::Result<Incoming> {
            self.0.accept().await
        }
    }

    #[tokio::test]
    async fn a_slow_resolver_does_not_use_up_the_time_out() {
        let second = RosterEntry {
            node: NodeId(2),
            client_address: Some(serve(2, Vec::new()).await),
            ..RosterEntry::default()
        };
        let builder = ClientBuilder::any_cluster(serve(1, vec![second]).await);
        let network = SlowResolver(Runtime::current().unwrap());
        let nodes = Nodes::new(builder.network(network).into_dialler().unwrap());
        // Each call needs a connection of its own.
        let asked = [1, 1, 2, 2].map(|node| nodes.roster(NodeId(node), Duration::from_secs(1)));
        let rosters = synod_time::timeout(&nodes.dialler.runtime, 2 * ANSWER, join_all(asked));
        for roster in rosters.await.unwrap() {
            roster.unwrap();
        }
    }
}
