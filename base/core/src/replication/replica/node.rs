//! What a protocol adds to its replica, and what it gets for that.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Members, Replica};
use crate::codec::Decode;
use crate::machine::{LogIndex, NodeId};
use crate::replicated_log::SnapshotMeta;
use crate::replication::{
    Identified, Identity, IdentityEvent, IdentityRules, Introduction, LocalLog,
};

/// The replica of the node `T`.
type ReplicaOf<T> = Replica<
    <T as ReplicaNode>::Config,
    <T as ReplicaNode>::Message,
    <T as ReplicaNode>::Event,
    <T as ReplicaNode>::Note,
    <T as ReplicaNode>::Log,
>;

/// A node that is built around a [`Replica`]. It exchanges identities with its peers as an [`Identified`].
#[doc(hidden)]
pub trait ReplicaNode: IdentityRules + Sized {
    /// A configuration of the cluster.
    type Config: Members;
    /// A message.
    type Message;
    /// An event of the protocol.
    type Event: From<IdentityEvent>;
    /// What the node does to itself once a write is durable.
    type Note;
    /// The log.
    type Log: LocalLog;

    /// Returns the replica.
    fn replica(&self) -> &ReplicaOf<Self>;

    /// Returns the replica.
    fn replica_mut(&mut self) -> &mut ReplicaOf<Self>;

    /// Returns the message that carries an introduction.
    fn introduction_message(&self, said: &Introduction) -> Self::Message;

    /// Writes the durable state of the protocol, with the identity of the storage.
    fn write_state(&mut self);

    /// Returns the configuration of a received snapshot, or stops this node if it is not readable.
    ///
    /// A node that has joined knows no voters before the first configuration in the log, so its snapshot may name none.
    /// The founding configuration is in force there, and replaces the one in `meta`. Otherwise this node would forget the
    /// storages of all its peers.
    fn snapshot_config(&mut self, meta: &mut SnapshotMeta) -> Option<Self::Config> {
        let mut config = Self::Config::decode_all(meta.config.clone());
        if config
            .as_ref()
            .is_ok_and(|config| config.voters().is_empty())
        {
            meta.config = self.replica().founding.clone();
            config = Self::Config::decode_all(meta.config.clone());
        }
        if let Err(error) = &config {
            let evidence = format!("the configuration of snapshot {}: {error}", meta.id);
            self.stop("configurations in snapshots are readable", evidence);
        }
        config.ok()
    }

    /// Records the storages that the current configuration names for its voters. A learner may have returned with another
    /// storage before it became a voter, without a message to this node. The protocol calls this when the configuration
    /// changes, and at a start: a crash may have separated a configuration from this record.
    fn assign_storages(&mut self) {
        let replica = self.replica_mut();
        let mut news = false;
        for (node, storage) in replica.configs.current().storages() {
            news |= replica.identity.assign(*node, *storage);
        }
        if news {
            self.write_state();
        }
    }

    /// Reports the applied index to the leader with the message that `report` builds: to a new leader and on a new link
    /// at once, and then at most once in a `heartbeat` interval. The protocol calls this first in each flush, in every
    /// role. It needs no timer, because the leader's heartbeats cause flushes.
    #[inline]
    fn report_applied(
        &mut self,
        heartbeat: Duration,
        report: impl FnOnce(&Self, LogIndex) -> Self::Message,
    ) {
        let replica = self.replica_mut();
        if replica.identity.is_silent() || !replica.is_founded {
            return;
        }
        let now = replica.now;
        let applied = replica.pipeline.applied();
        replica
            .reports
            .observe(now, heartbeat, replica.pipeline.commit());
        if let Some(leader) = replica.leader.filter(|leader| *leader != replica.id)
            && replica.reports.take_due(now, heartbeat, leader, applied)
        {
            let message = report(self, applied);
            // Safe before any write: a report promises nothing, and its receiver reads only the index.
            self.replica_mut().send_now(leader, message);
        }
    }

    /// Reports the applied index to `leader` at once, unless a write exceeds `limit` and the usual
    /// time of this disk. So a successor shows that it is alive while its election waits for a
    /// write. `report` returns the message for an applied index.
    fn show_life(
        &mut self,
        leader: NodeId,
        limit: Duration,
        report: impl FnOnce(&Self, LogIndex) -> Self::Message,
    ) {
        let replica = self.replica();
        if !self.identity().is_silent() && !replica.is_hanging(replica.disk.allow(limit)) {
            let message = report(self, replica.pipeline.applied());
            // Safe before any write: a report promises nothing.
            self.replica_mut().send_now(leader, message);
        }
    }

    /// Returns whether this leader should resign: a write has taken longer than `limit`, and a
    /// quorum without this node is clearly faster. The leader calls this with each heartbeat.
    ///
    /// A commit without this disk proves too little, because all disks may have become slow just
    /// after the followers' syncs. So the leader times a new entry, which `append_blank` appends.
    ///
    /// `a_leader_stays_if_the_other_disks_become_slow_one_sync_later` has that schedule.
    fn is_outpaced(&mut self, limit: Duration, append_blank: impl FnOnce(&mut Self)) -> bool {
        let replica = self.replica();
        let now = replica.now;
        let commit = replica.pipeline.commit();
        if !replica.is_hanging(limit / 2) || commit <= replica.log.durable() {
            return false;
        }

        let may_lose = replica.is_hanging(limit) && self.can_elect(&self.linked());
        let replica = self.replica_mut();
        let next = replica.log.last().next();
        if replica.disk.begin_race(now, commit, next, may_lose) {
            append_blank(self);
            return false;
        }
        replica.disk.has_lost_race(now, commit) && may_lose
    }

    /// Implements [`ReplicatedLog::applied_by`](crate::ReplicatedLog::applied_by).
    fn reported_by(&self, peer: NodeId) -> Option<LogIndex> {
        let replica = self.replica();
        let leads = replica.leader == Some(replica.id);
        replica.reports.reported_by(peer).filter(|_| leads)
    }
}

impl<T: ReplicaNode> Identified for T {
    fn identity(&self) -> &Identity {
        &self.replica().identity
    }

    fn identity_mut(&mut self) -> &mut Identity {
        &mut self.replica_mut().identity
    }

    fn linked(&self) -> Vec<NodeId> {
        let links = self.replica().links.iter();
        links.map(|(peer, _)| *peer).collect()
    }

    fn write_identity(&mut self) {
        self.write_state();
    }

    fn introduce(&mut self, peer: NodeId) {
        let follows = self.leadership().map(|(_, leadership)| leadership);
        if let Some(said) = self.replica().identity.introduction(peer, follows) {
            let message = self.introduction_message(&said);
            self.replica_mut().send(peer, message);
        }
    }

    fn identity_relinked(&mut self, peer: NodeId, up: bool) {
        self.identity_mut().relink(peer);
        if up {
            introduce_durable(self, peer);
            self.introduce(peer);
        }
    }

    fn report(&mut self, event: IdentityEvent) {
        self.replica_mut().report_event(event.into());
    }

    fn stop(&mut self, rule: &'static str, evidence: String) {
        self.replica_mut().fail_stop(rule, evidence);
    }
}

/// Sends the durable identity on a new link, if other messages could overtake the full introduction. Otherwise the peer
/// would record the storage of this node even if it belongs to another cluster
/// (`a_busy_leader_introduces_itself_first`).
fn introduce_durable<T: ReplicaNode>(node: &mut T, peer: NodeId) {
    let replica = node.replica();
    let joins_first_write = !replica.is_founded && !replica.outbox.is_writing();
    if replica.outbox.is_settled() || joins_first_write {
        return;
    }
    let said = replica.identity.introduction(peer, None);
    let Some(said) = said.and_then(|said| replica.durable_identity.restrict(peer, &said)) else {
        return;
    };
    let message = node.introduction_message(&said);
    let replica = node.replica_mut();
    if replica.is_founded {
        // Safe before any write: the introduction names only starts and a key that are durable.
        replica.send_now(peer, message);
    } else if let Some(envelope) = replica.envelope(peer, message) {
        replica.introductions.push(envelope);
    }
}
