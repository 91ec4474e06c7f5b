//! The state that a node of a replicated log has in every role, the same for Raft, Multi-Paxos and ZAB.

mod appending;
mod drain;
mod durable_identity;
mod node;
mod removal;
mod requests;
mod serving;
mod standing;
mod storage_limit;
mod stored;

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::machine::{
    Envelope, Ghost, Instant, Link, LinkId, LogIndex, NodeId, Output, StorageId, Wake, WriteId,
};
use crate::replicated_log::{
    Allowance, FailStop, LogEvent, LogLimits, LogLoad, LogRecord, Role, RoleChange, SnapshotId,
};
use crate::replication::{
    AppliedReports, ApplyPipeline, ConfigHistory, DiskWatch, ForwardQueue, Identity, LeaderLog,
    LogOutbox,
};
pub use appending::LeaderLogNode;
pub use drain::drain_replica;
use durable_identity::DurableIdentity;
pub use node::ReplicaNode;
use removal::Removal;
pub use removal::review_removal;
pub use serving::ServingNode;
use standing::Standings;
pub use standing::{RoleDemand, Standing, StandingNode};
pub use storage_limit::{limit_replica, spend_forwarded};
pub use stored::{Members, ProtocolState, ReplicaSettings, StoredState};

/// A node of a replicated log without its role: time, links, storage, log, configurations, and the
/// requests of its application.
///
/// `C` is a configuration, `M` a message, `D` an event of the protocol, `N` a note of the protocol to itself, and
/// `L` a [`LocalLog`](crate::replication::LocalLog). The protocol starts a replica from a [`StoredState`], adds what it must
/// remember (terms, votes, epochs) and implements [`ReplicaNode`].
///
/// `dev/docs/replica.md` explains the parts.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Replica<C, M, D, N, L = LeaderLog> {
    id: NodeId,
    /// The latest time of all inputs.
    pub now: Instant,
    /// The limits, as far as the transport allows them.
    pub limits: LogLimits,
    /// The commands that the storage has room for.
    pub allowance: Allowance,
    /// The entry after which the driver needs the log.
    needed_after: Option<LogIndex>,
    /// How long a forwarded request may remain unanswered, apart from syncs.
    request_timeout: Duration,

    // Durable.
    /// The identity of the storage, and what is known of the storages of the peers.
    pub identity: Identity,
    /// Whether the identity is durable.
    pub is_founded: bool,
    durable_identity: DurableIdentity,
    /// The configuration with which the cluster was founded, encoded.
    founding: Bytes,
    /// The log.
    pub log: L,
    /// The configurations in the log.
    pub configs: ConfigHistory<C>,
    /// The snapshot that is being received, and how many bytes of it are here.
    pub staged: Option<(SnapshotId, u64)>,

    // Volatile.
    /// The size of the staged snapshot, once a chunk of it has arrived.
    pub(super) staged_size: u64,
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    links: Vec<(NodeId, LinkId)>,
    /// The introductions that wait for the first write of this start only: at most one for each link.
    introductions: Vec<Envelope<M>>,
    /// The outputs, and those that wait for a write.
    pub outbox: LogOutbox<M, D, N>,
    /// The speed of the disk.
    pub disk: DiskWatch,
    /// The last entry that was written since the last note about writes.
    unnoted: Option<LogIndex>,
    /// The way from the log to the application.
    pub pipeline: ApplyPipeline,
    /// The progress of the state machines of the peers.
    pub reports: AppliedReports,
    pub(super) standings: Standings,
    /// The requests that are forwarded to the leader.
    pub forwards: ForwardQueue,
    /// Whether this node has stopped for good.
    pub stopped: bool,
    dropped: Ghost<u64>,
    removal: Ghost<Removal>,
}

impl<C, M, D, N, L> Replica<C, M, D, N, L> {
    /// The id of this node.
    #[inline]
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.id
    }

    /// The id of this node's storage.
    #[inline]
    #[must_use]
    pub const fn storage(&self) -> StorageId {
        self.identity.storage()
    }

    /// Advances the time. Time never goes back.
    #[inline]
    pub fn see(&mut self, now: Instant) {
        self.now = self.now.max(now);
        if self.disk.forget_old(self.now) {
            adapt_patience(self);
        }
    }

    // Links and messages.

    /// The peers with a link, ascending.
    #[must_use]
    pub fn links(&self) -> &[(NodeId, LinkId)] {
        &self.links
    }

    /// The current link to `peer`.
    #[inline]
    #[must_use]
    pub fn link_to(&self, peer: NodeId) -> Option<LinkId> {
        let found = self.links.iter().find(|(node, _)| *node == peer);
        found.map(|(_, link)| *link)
    }

    /// Replaces the link to `peer`, and drops what was to be sent on the old one.
    pub fn relink(&mut self, peer: NodeId, link: Link) {
        self.links.retain(|(known, _)| *known != peer);
        self.outbox.purge(peer);
        self.reports.relink(peer);
        self.introductions.retain(|envelope| envelope.to != peer);
        if let Link::Up(id) = link {
            let place = self.links.partition_point(|(known, _)| *known < peer);
            self.links.insert(place, (peer, id));
        }
    }

    /// Whether a message was sent to this node on the current link of its sender.
    ///
    /// A message of an earlier link may come from an earlier start of the peer, or from another
    /// storage. The peer's introduction vouches only for the current link, so the protocol drops
    /// such a message (`messages_of_other_links_or_for_other_nodes_are_dropped`).
    #[inline]
    #[must_use]
    pub fn is_current(&self, envelope: &Envelope<M>) -> bool {
        envelope.to == self.id && self.link_to(envelope.from) == Some(envelope.link)
    }

    /// Sends a message once everything written so far is durable: the default. Does nothing without a link.
    ///
    /// A node must store its term, its vote and its entries before it answers (Raft figure 2).
    /// Otherwise it could grant a vote, crash before the write, and grant a second vote in the same
    /// term. The message waits for all earlier records, so the caller need not know on which of
    /// them it depends.
    pub fn send(&mut self, to: NodeId, message: M) {
        if let Some(envelope) = self.envelope(to, message) {
            self.outbox.send_after(envelope);
        }
    }

    /// Sends a message without waiting for a write. Each caller says why that is safe.
    ///
    /// The message still waits until the identity is durable, because every message names the
    /// storage. A node that crashed before its first write would draw another storage id, and peers
    /// that had heard the first one would refuse it
    /// (`a_storage_id_is_sent_only_once_it_is_durable`).
    pub fn send_now(&mut self, to: NodeId, message: M) {
        if !self.is_founded {
            return self.send(to, message);
        }
        if let Some(envelope) = self.envelope(to, message) {
            self.outbox.send_now(envelope);
        }
    }

    /// Like [`send_now`](Self::send_now), but builds the message in the outbox: for the messages that every entry causes.
    #[inline(always)]
    pub fn send_now_with(&mut self, to: NodeId, make: impl FnOnce() -> M) {
        let from = self.id;
        match self.link_to(to) {
            Some(link) if self.is_founded => self.outbox.ready.push_message(|| Envelope {
                from,
                to,
                link,
                message: make(),
            }),
            Some(_) | None => self.send(to, make()),
        }
    }

    #[inline]
    fn envelope(&self, to: NodeId, message: M) -> Option<Envelope<M>> {
        let from = self.id;
        self.link_to(to).map(|link| Envelope {
            from,
            to,
            link,
            message,
        })
    }

    /// Drops a message that makes no sense, or no longer does, and counts it.
    pub const fn drop_message(&mut self) {
        self.dropped.0 += 1;
    }

    // Events.

    /// Reports an event of the protocol.
    pub fn report_event(&mut self, event: D) {
        self.outbox.event_now(LogEvent::Detail(event));
    }

    /// Reports another role, in this term or epoch.
    pub fn report_role(&mut self, role: Role, term: u64, why: &'static str) {
        let leader = self.leader;
        let change = RoleChange {
            role: self.removal.0.role(role),
            term,
            leader,
            why,
        };
        self.outbox.event_now(LogEvent::Role(change));
    }

    /// Stops this node for good: an input contradicts the protocol, and to go on could break what was promised.
    pub fn fail_stop(&mut self, rule: &'static str, evidence: String) {
        if !self.stopped {
            self.stopped = true;
            let stop = FailStop { rule, evidence };
            self.outbox.event_now(LogEvent::Stopped(stop));
        }
    }

    // The disk.

    /// Marks a write as durable, and all before it.
    ///
    /// This releases the messages and events that have waited for the write. The protocol must take
    /// its notes from the outbox next: only a note marks the written entries as durable.
    #[inline]
    pub fn write_ended(&mut self, write: WriteId) {
        if self.staged.is_some() {
            // The acknowledgement of a chunk may have waited for room.
            self.pipeline.mark_work();
        }
        while let Some(envelope) = self.introductions.pop() {
            core::hint::cold_path();
            // Safe while later writes run: the introduction names the identity in the first write.
            self.outbox.send_now(envelope);
        }
        self.durable_identity.persisted(write);
        self.outbox.persisted(write);
        // Writes become durable in order, and a node that is not founded puts its state into its
        // first write (`StoredState::start`). So the end of any write proves that the identity is
        // durable.
        self.is_founded = true;
        self.disk.ends(self.now, self.outbox.is_writing());
        adapt_patience(self);
    }

    /// Whether the disk has ended no write for longer than `limit`.
    #[must_use]
    pub fn is_hanging(&self, limit: Duration) -> bool {
        self.disk.hangs(self.now, limit)
    }

    // Outputs.

    /// Returns whether the protocol must write, send and deliver what has gathered before the next [`poll`](Self::poll),
    /// and takes that as done. Inputs only [mark work](ApplyPipeline::mark_work).
    ///
    /// The flush waits until the driver asks for an output and none is ready. So all inputs until
    /// then share one write, and one message to each peer as far as the limits allow.
    #[inline]
    pub fn take_flush(&mut self) -> bool {
        !self.outbox.has_ready() && !self.stopped && self.pipeline.take_work()
    }

    /// Returns the next output.
    #[inline]
    pub fn poll(&mut self) -> Option<Output<M, LogRecord, LogEvent<D>, LogLoad>> {
        if self.outbox.has_ready() || drain::begins_write(self) {
            self.outbox.poll()
        } else {
            None
        }
    }

    /// The next time at which [`tick`](Self::tick) has something to do.
    #[must_use]
    pub fn deadline(&self, leads: bool) -> Option<Wake> {
        let forwarded = self.forwards.deadline().map(|at| Wake {
            at,
            why: "forwarded request",
        });
        let requests = Wake::earlier(forwarded, self.pipeline.deadline(leads));
        Wake::earlier(requests, self.identity.deadline())
    }
}

impl<C, M, D, N> Replica<C, M, D, N> {
    /// Checks the replica's own invariants.
    ///
    /// # Panics
    ///
    /// If one is broken: a bug of this crate or of the protocol.
    pub fn check(&self) {
        self.log.check();
        self.pipeline.check(&self.log);
    }
}

/// Adapts the time-out of requests to the speed of the disk.
#[inline]
fn adapt_patience<C, M, D, N, L>(replica: &mut Replica<C, M, D, N, L>) {
    let patience = replica.disk.allow(replica.request_timeout);
    if patience < core::mem::replace(&mut replica.pipeline.settings.patience, patience) {
        // A lost request from a slow spell would otherwise keep its room, and delay later time-outs.
        replica.forwards.expire_by(replica.now + patience);
    }
}
