//! The calls of an operator.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{ErrorKind, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Clock as _, NodeId, ReadLevel};
use synod_node::backup::{BackupInfo, copy, save};

use super::leader::{Leader, SURVEY, best_informed};
use super::nodes::{ANSWER, Nodes};
use super::{AdminError, backup};
use crate::addresses::parse_item;
use crate::client::{ClientBuilder, Dialler};
use crate::error::StartError;
use crate::status::{NodeDetails, NodeStatus, RosterEntry};
use crate::wire::{Operation, Response};

/// A client that shows and changes the members of a cluster, moves the leadership and takes backups.
///
/// [`Server::admin`](crate::Server::admin) returns one in the process of a node. One from [`ClientBuilder::build_admin`]
/// uses the ports for clients, whose addresses it learns as [`ClientBuilder::new`] describes.
///
/// A change follows the leadership through elections, and returns when it is committed. All changes are idempotent:
/// after an [`AdminError`] or a crash, the same call continues. Clones are cheap and share connections.
///
/// If you reach the cluster only through a forwarded port, that port must lead to the leader.
///
/// ```no_run
/// # async fn add() -> Result<(), Box<dyn std::error::Error>> {
/// let admin = synod::ClientBuilder::new("orders", "orders:7001").build_admin()?;
/// admin.add_named("orders-3").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Admin {
    pub(super) nodes: Arc<Nodes>,
    timeout: Duration,
    on_wait: Arc<dyn Fn(&str) + Send + Sync>,
}

/// The members that have not received the address of a node, with the reasons. Each learns it from its peers.
pub type Uninformed = BTreeMap<NodeId, AdminError>;

impl ClientBuilder {
    /// Returns a client for an operator, which connects with its first call.
    ///
    /// # Errors
    ///
    /// [`StartError`] for a bad setting.
    pub fn build_admin(self) -> Result<Admin, StartError> {
        self.into_dialler().map(Admin::new)
    }
}

impl Admin {
    pub(crate) fn new(dialler: Dialler) -> Self {
        Self {
            nodes: Arc::new(Nodes::new(dialler)),
            timeout: Duration::from_secs(60),
            on_wait: Arc::new(|why| tracing::info!(target: "synod", "waiting: {why}")),
        }
    }

    /// Returns a clone with another time-out, after which a change repeats no step. Default: 60 s. Of this time, a call
    /// waits at most 5 s for a status, and 10 s for an election.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// Sets the receiver of the reasons why a change takes long, such as a lagging learner. Default: `tracing`.
    #[must_use]
    pub fn on_wait(mut self, observer: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.on_wait = Arc::new(observer);
        self
    }

    /// Returns the status of one server.
    pub async fn status(&self, id: u64) -> Result<NodeStatus, AdminError> {
        self.nodes.status(NodeId(id), self.answer_timeout()).await
    }

    /// Returns the status of each listed server and each member with a known address, or the reason why it is missing.
    /// If no address answers, the result is empty, and [`members`](Self::members) has the reasons.
    pub async fn statuses(&self) -> BTreeMap<NodeId, Result<NodeStatus, AdminError>> {
        let statuses = self.nodes.statuses(self.answer_timeout()).await;
        statuses.unwrap_or_default()
    }

    /// Describes the given addresses that have led to another cluster, and the nodes that have
    /// answered from two processes. Call it after [`statuses`](Self::statuses), which omits both.
    #[must_use]
    pub fn conflicts(&self) -> Vec<String> {
        self.nodes.dialler.directory().conflicts()
    }

    /// Returns the counters, latencies and links of one server.
    pub async fn details(&self, id: u64) -> Result<NodeDetails, AdminError> {
        let node = NodeId(id);
        match self
            .nodes
            .ask(node, Operation::Details, self.answer_timeout())
            .await?
        {
            Response::Details(details) => Ok(*details),
            other => Err(AdminError::refused(node, other)),
        }
    }

    /// Returns the status of the best informed server, with the voters and learners. This needs no leader.
    pub async fn members(&self) -> Result<NodeStatus, AdminError> {
        best_informed(&self.nodes, self.answer_timeout()).await
    }

    /// Waits until a server leads, and returns its status.
    pub async fn leader(&self) -> Result<NodeStatus, AdminError> {
        self.begin().find().await
    }

    /// Adds a node that receives the log and does not vote. `address` is the one for its peers. The node must be running,
    /// and the [roster](Self::roster) has its id.
    pub async fn add_learner(&self, id: u64, address: &str) -> Result<Uninformed, AdminError> {
        let (node, leader) = (NodeId(id), self.begin());
        let status = leader.find().await?;
        if status.voters.contains(&node) {
            return Err(AdminError::AlreadyAVoter(node));
        }
        let uninformed = self.introduce_new(&leader, status, node, address).await?;
        leader.complete(Operation::AddLearner(node)).await?;
        Ok(uninformed)
    }

    /// Adds a learner, and promotes it once it has caught up. A node that does not answer stays a learner, so a wrong
    /// address cannot cost the majority. The address of a node that votes already is not changed.
    pub async fn add_voter(&self, id: u64, address: &str) -> Result<Uninformed, AdminError> {
        let leader = self.begin();
        let uninformed = match self.add_learner(id, address).await {
            Err(AdminError::AlreadyAVoter(_)) => Uninformed::new(),
            added => added?,
        };
        leader.complete(Operation::Promote(NodeId(id))).await?;
        Ok(uninformed)
    }

    /// Replaces the voter `old`, which may be down, in one change of the voters after `new` has caught up. `new` is added
    /// as by [`add_learner`](Self::add_learner). Stop `old` afterwards.
    ///
    /// If `new` votes and `old` is not a member, the call counts as a repetition, unless `address` is not that of `new`.
    pub async fn replace(
        &self,
        old: u64,
        new: u64,
        address: &str,
    ) -> Result<Uninformed, AdminError> {
        let (old, new, leader) = (NodeId(old), NodeId(new), self.begin());
        let status = leader.find().await?;
        let mut uninformed = Uninformed::new();
        // If `new` votes, the call is repeated or mistaken, and must not change a voter's address.
        if status.voters.contains(&new) {
            self.check_repetition(&status, old, new, address).await?;
        } else {
            check_voter(&status, old)?;
            uninformed = self
                .introduce_new(&leader, status.clone(), new, address)
                .await?;
            uninformed.remove(&old);
            if status.node == old && !self.nodes.is_listed(new) {
                // Otherwise `old` might hand over to `new`, where this call could not continue.
                self.nodes.tell(vec![old], &Operation::StepDown).await;
            }
        }
        leader.complete(Operation::Replace(old, new)).await?;
        forget(&self.nodes, &status, old).await;
        Ok(uninformed)
    }

    /// Removes a voter or a learner, which may be down. Does nothing if the node is not a member. Stop it afterwards.
    pub async fn remove(&self, id: u64) -> Result<(), AdminError> {
        let (node, leader) = (NodeId(id), self.begin());
        if leader.find().await?.voters.contains(&node) {
            leader.complete(Operation::Demote(node)).await?;
        }
        self.dismiss(&leader, node).await
    }

    /// Removes a node as [`remove`](Self::remove) does, and refuses if it votes.
    pub async fn remove_learner(&self, id: u64) -> Result<(), AdminError> {
        self.dismiss(&self.begin(), NodeId(id)).await
    }

    /// Makes a learner a voter once it has caught up.
    pub async fn promote(&self, id: u64) -> Result<(), AdminError> {
        self.begin().complete(Operation::Promote(NodeId(id))).await
    }

    /// Makes a voter a learner.
    pub async fn demote(&self, id: u64) -> Result<(), AdminError> {
        let (node, leader) = (NodeId(id), self.begin());
        check_member(&leader.find().await?, node)?;
        leader.complete(Operation::Demote(node)).await
    }

    /// Makes a voter the leader.
    pub async fn transfer(&self, to: u64) -> Result<(), AdminError> {
        let (node, leader) = (NodeId(to), self.begin());
        check_voter(&leader.find().await?, node)?;
        // The leader's refusal looks like those that pass.
        if self
            .nodes
            .status(node, SURVEY)
            .await
            .is_ok_and(|it| it.role == "witness")
        {
            let why = "it is a witness; choose a replica".into();
            return Err(AdminError::refused_by(node, why));
        }
        leader.complete(Operation::Transfer(node)).await
    }

    /// Tells the other members the address for peers of a member, which they store. This needs no leader. They prefer it
    /// to an entry in their [`peers`](crate::ServerBuilder::peers).
    pub async fn set_address(&self, id: u64, address: &str) -> Result<Uninformed, AdminError> {
        let (node, status) = (NodeId(id), self.members().await?);
        check_member(&status, node)?;
        self.introduce(&status, node, address).await
    }

    /// Saves a backup with all acknowledged commands to a new file on this machine, for
    /// [`restore`](crate::ServerBuilder::restore). The file gets its name when it is complete and verified. The download
    /// may take any time, and fails after 30 s without progress.
    pub async fn backup(&self, file: impl Into<PathBuf>) -> Result<BackupInfo, AdminError> {
        self.backup_at(file, ReadLevel::Linearizable).await
    }

    /// Saves a backup at another level. [`ReadLevel::Stale`] needs no majority, and may miss acknowledged commands.
    ///
    /// A stale backup comes from a removed node only if no member can provide one.
    pub async fn backup_at(
        &self,
        file: impl Into<PathBuf>,
        level: ReadLevel,
    ) -> Result<BackupInfo, AdminError> {
        let file = file.into();
        let store = Box::new(|bytes: &mut dyn Read| save(bytes, file));
        backup::save(&self.nodes, store, level).await
    }

    /// Works as [`backup_at`](Self::backup_at) does, and gives the bytes to a writer, such as a pipe. It
    /// writes on another thread, and holds only a few MiB. The writer must not stall for 30 s.
    ///
    /// # Errors
    ///
    /// If the backup breaks off, the writer has got a part of it, which no restore accepts.
    pub async fn backup_into(
        &self,
        writer: impl Write + Send + 'static,
        level: ReadLevel,
    ) -> Result<BackupInfo, AdminError> {
        let store = Box::new(|bytes: &mut dyn Read| copy(bytes, writer, "the output".as_ref()));
        backup::save(&self.nodes, store, level).await
    }

    pub(super) fn answer_timeout(&self) -> Duration {
        self.timeout.min(ANSWER)
    }

    /// Starts the time-out of a call.
    pub(super) fn begin(&self) -> Leader<'_> {
        Leader {
            nodes: &self.nodes,
            on_wait: &*self.on_wait,
            until: self.nodes.dialler.runtime.now() + self.timeout,
        }
    }

    /// Refuses a replacement by a voter if nothing suggests that an earlier call has made it.
    async fn check_repetition(
        &self,
        status: &NodeStatus,
        old: NodeId,
        new: NodeId,
        address: &str,
    ) -> Result<(), AdminError> {
        let entries = self.entries(status).await;
        let is_known = self.nodes.is_listed(old) || entries.iter().any(|it| it.node == old);
        let is_elsewhere = |it: &RosterEntry| it.node == new && !is_at(it, address);
        if !is_known && entries.iter().any(is_elsewhere) {
            return check_voter(status, old);
        }
        Ok(())
    }

    /// Checks the address of a new node, and tells it to the members. Waits for another leader if that of `status` fails.
    async fn introduce_new(
        &self,
        leader: &Leader<'_>,
        mut status: NodeStatus,
        node: NodeId,
        address: &str,
    ) -> Result<Uninformed, AdminError> {
        for entry in self.entries(&status).await {
            let is_other = others(&status, node).contains(&entry.node);
            if is_other && is_at(&entry, address) && self.runs(&entry).await {
                let (address, member) = (entry.address, entry.node);
                return Err(AdminError::AddressInUse { address, member });
            }
        }
        let mut reported = String::new();
        loop {
            match self.introduce(&status, node, address).await {
                Err(error @ (AdminError::Unreachable { .. } | AdminError::WrongNode { .. })) => {
                    leader.pause(error, &mut reported).await?;
                }
                outcome => return outcome,
            }
            status = leader.find().await?;
        }
    }

    /// Returns the roster of the node of `status`, or nothing if it does not answer.
    async fn entries(&self, status: &NodeStatus) -> Vec<RosterEntry> {
        let roster = self.nodes.roster(status.node, self.answer_timeout()).await;
        roster.map(|roster| roster.entries).unwrap_or_default()
    }

    /// Returns whether a node runs. A roster still says so for some seconds after its end.
    pub(super) async fn runs(&self, entry: &RosterEntry) -> bool {
        entry.is_running
            && match self.status(entry.node.0).await {
                Ok(_) | Err(AdminError::Unlisted(_)) => true,
                // `Server::admin` cannot ask a node that waits to be added.
                Err(AdminError::Unreachable { error, .. }) => {
                    error.kind() == ErrorKind::NotConnected
                }
                Err(_) => false,
            }
    }

    /// Tells the other members the address of a node, because the log has no addresses.
    async fn introduce(
        &self,
        status: &NodeStatus,
        node: NodeId,
        address: &str,
    ) -> Result<Uninformed, AdminError> {
        let (node, address) = parse_item(&format!("{}={address}", node.0))?;
        let mut uninformed = self
            .nodes
            .tell(others(status, node), &Operation::Introduce(node, address))
            .await;
        // A leader without the address could not send the log.
        match status.is_leader().then(|| uninformed.remove(&status.node)) {
            Some(Some(error)) => Err(error),
            Some(None) | None => Ok(uninformed),
        }
    }

    async fn dismiss(&self, leader: &Leader<'_>, learner: NodeId) -> Result<(), AdminError> {
        let status = leader.find().await?;
        leader.complete(Operation::RemoveLearner(learner)).await?;
        forget(&self.nodes, &status, learner).await;
        Ok(())
    }
}

/// Deletes the stored address of a former member. A node that misses this only dials it in vain.
async fn forget(nodes: &Nodes, status: &NodeStatus, node: NodeId) {
    nodes
        .tell(others(status, node), &Operation::Forget(node))
        .await;
}

fn others(status: &NodeStatus, node: NodeId) -> Vec<NodeId> {
    status.members().filter(|member| *member != node).collect()
}

fn is_at(entry: &RosterEntry, address: &str) -> bool {
    entry.address.eq_ignore_ascii_case(address.trim())
}

fn check_member(status: &NodeStatus, node: NodeId) -> Result<(), AdminError> {
    let is_member = status.members().any(|member| member == node);
    is_member.then_some(()).ok_or(AdminError::NotAMember(node))
}

fn check_voter(status: &NodeStatus, node: NodeId) -> Result<(), AdminError> {
    if status.voters.contains(&node) {
        return Ok(());
    }
    let voters = status.voters.clone();
    Err(AdminError::NotAVoter { node, voters })
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = self.nodes.dialler.directory();
        f.debug_struct("Admin")
            .field("servers", &BTreeMap::from_iter(directory.addresses()))
            .finish_non_exhaustive()
    }
}
