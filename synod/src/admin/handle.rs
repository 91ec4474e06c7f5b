//! The calls of an operator.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Clock as _, NodeId, ReadLevel};
use synod_node::backup::BackupInfo;

use super::leader::{Leader, best_informed};
use super::nodes::{ANSWER, Nodes};
use super::{AdminError, backup};
use crate::addresses::parse_item;
use crate::client::ClientBuilder;
use crate::error::StartError;
use crate::status::{NodeDetails, NodeStatus};
use crate::wire::{Operation, Response};

/// A client that shows and changes the members of a cluster, moves the leadership and takes backups.
///
/// Its list of servers should have all members, including those that it adds: each may become the leader, and each must
/// be told the address of a new node.
///
/// A change follows the leadership through elections, and returns when it is committed. All changes are idempotent:
/// after an [`AdminError`] or a crash, the same call continues. Clones are cheap and share connections.
///
/// ```no_run
/// # async fn replace() -> Result<(), Box<dyn std::error::Error>> {
/// let servers = "1=a:7001, 2=b:7001, 3=c:7001, 4=d:7001";
/// let admin = synod::ClientBuilder::new("orders", servers).build_admin()?;
/// admin.replace(3, 4, "d:7000").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Admin {
    nodes: Arc<Nodes>,
    timeout: Duration,
    on_wait: Arc<dyn Fn(&str) + Send + Sync>,
}

/// The members that have not received the address of a node, with the reasons. They cannot connect to that node until
/// [`Admin::set_address`] has reached them.
pub type Uninformed = BTreeMap<NodeId, AdminError>;

impl ClientBuilder {
    /// Returns a client for an operator, which connects with its first call.
    ///
    /// # Errors
    ///
    /// [`StartError`] for a bad setting.
    pub fn build_admin(self) -> Result<Admin, StartError> {
        Ok(Admin {
            nodes: Arc::new(Nodes::new(self.into_dialler()?)),
            timeout: Duration::from_secs(60),
            on_wait: Arc::new(|why| tracing::info!(target: "synod", "waiting: {why}")),
        })
    }
}

impl Admin {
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

    /// Returns the status of each server, or the reason why it is missing.
    pub async fn statuses(&self) -> BTreeMap<NodeId, Result<NodeStatus, AdminError>> {
        self.nodes.statuses(self.answer_timeout()).await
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

    /// Adds a node that receives the log and does not vote. `address` is the one for its peers. The node must run with
    /// [`join`](crate::ServerBuilder::join), now or later.
    pub async fn add_learner(&self, id: u64, address: &str) -> Result<Uninformed, AdminError> {
        let (node, leader) = (NodeId(id), self.begin());
        let status = leader.find().await?;
        if status.voters.contains(&node) {
            return Err(AdminError::AlreadyAVoter(node));
        }
        let uninformed = self.introduce(&status, node, address).await?;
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
        if !status.voters.contains(&new) {
            check_voter(&status, old)?;
            uninformed = self.introduce(&status, new, address).await?;
            uninformed.remove(&old);
            if status.node == old && !self.nodes.is_listed(new) {
                // Otherwise `old` might hand over to `new`, where this call could not continue.
                self.nodes.tell(vec![old], &Operation::StepDown).await;
            }
        }
        leader.complete(Operation::Replace(old, new)).await?;
        self.forget(&status, old).await;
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

    /// Makes a voter a learner. On Multi-Paxos the node leaves the cluster in between: if a repeated call returns
    /// [`AdminError::NotAMember`], continue with [`add_learner`](Self::add_learner).
    pub async fn demote(&self, id: u64) -> Result<(), AdminError> {
        let (node, leader) = (NodeId(id), self.begin());
        check_member(&leader.find().await?, node)?;
        leader.complete(Operation::Demote(node)).await
    }

    /// Makes a voter the leader.
    pub async fn transfer(&self, to: u64) -> Result<(), AdminError> {
        let (node, leader) = (NodeId(to), self.begin());
        check_voter(&leader.find().await?, node)?;
        leader.complete(Operation::Transfer(node)).await
    }

    /// Tells the other members the address for peers of a member, which they store. This needs no leader. At a restart,
    /// an entry in [`peers`](crate::ServerBuilder::peers) overrides the stored address.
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
    pub async fn backup_at(
        &self,
        file: impl Into<PathBuf>,
        level: ReadLevel,
    ) -> Result<BackupInfo, AdminError> {
        backup::save(&self.nodes, file.into(), level).await
    }

    fn answer_timeout(&self) -> Duration {
        self.timeout.min(ANSWER)
    }

    /// Starts the time-out of a call.
    fn begin(&self) -> Leader<'_> {
        Leader {
            nodes: &self.nodes,
            on_wait: &*self.on_wait,
            until: self.nodes.dialler.runtime.now() + self.timeout,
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
        self.forget(&status, learner).await;
        Ok(())
    }

    /// Deletes the stored address of a former member. A node that misses this only dials it in vain.
    async fn forget(&self, status: &NodeStatus, node: NodeId) {
        self.nodes
            .tell(others(status, node), &Operation::Forget(node))
            .await;
    }
}

fn others(status: &NodeStatus, node: NodeId) -> Vec<NodeId> {
    status.members().filter(|member| *member != node).collect()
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
        f.debug_struct("Admin")
            .field("servers", &self.nodes.dialler.servers)
            .finish_non_exhaustive()
    }
}
