//! Raft as a replicated log: the requests of the application.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{
    Entry, LogEvent, PeerStatus, SnapshotMeta, SnapshotTransfer, StorageLimit,
};
// `ReplicaNode` provides `reported_by`. `StandingNode` provides `distrust_storage`.
use synod_core::replication::{
    IdentityEvent, ReplicaNode as _, StandingNode as _, limit_replica, receipt,
};
use synod_core::{
    Change, Instant, LogIndex, NodeId, ReadLevel, Refusal, Rejected, ReplicatedLog,
    Role as StatusRole, SessionToken, Status,
};

use crate::leader::read_index;
use crate::progress::Peer;
use crate::raft::{Raft, Role};
use crate::{RaftEvent, relay, snapshot, witness};

impl ReplicatedLog for Raft {
    type Detail = RaftEvent;

    fn propose(&mut self, now: Instant, command: Bytes) -> Result<Ticket, Rejected> {
        self.see(now);
        if self.node.config.witness {
            self.wake();
            return Err(witness::reject(&self.node, Some(command)));
        }
        let node = &mut self.node;
        let command = node.replica.admit(command)?;
        if matches!(self.role, Role::Leader(_))
            && let Err(refusal) = node
                .replica
                .allowance
                .spend(command.len() + Entry::OVERHEAD)
        {
            return Err(node.replica.reject(Some(command), refusal));
        }
        match &mut self.role {
            Role::Leader(leader) => match leader.propose(node, Entry::command(command)) {
                Ok(index) => Ok(node.replica.track_proposal(index, node.term.stamp())),
                Err((refusal, entry)) => Err(node.replica.reject(Some(entry.payload), refusal)),
            },
            Role::Follower(follower) => {
                // Also if the command is rejected: its client may have found the leader dead.
                follower.wake(node);
                node.replica.forward(command, node.config.forward)
            }
            Role::Candidate(_) => node.replica.forward(command, node.config.forward),
        }
    }

    fn read(&mut self, now: Instant, level: ReadLevel) -> Result<Ticket, Rejected> {
        self.see(now);
        self.check_state_machine().inspect_err(|_| self.wake())?;
        let node = &mut self.node;
        let level = match &self.role {
            _ if level != ReadLevel::Lease || node.config.lease.is_none() => level,
            Role::Leader(leader) if leader.holds_lease(node) => {
                ReadLevel::Session(SessionToken(node.replica.pipeline.commit()))
            }
            Role::Leader(_) | Role::Follower(_) | Role::Candidate(_) => ReadLevel::Linearizable,
        };
        if let Some(ticket) = node.replica.read(level)? {
            return Ok(ticket);
        }
        match &mut self.role {
            Role::Leader(leader) => {
                let ticket = node.replica.pipeline.begin_read();
                leader.reads.add(ticket, read_index(node, leader.opened));
                Ok(ticket)
            }
            Role::Follower(follower) => {
                follower.wake(node);
                node.replica.forward_read()
            }
            Role::Candidate(_) => Err(node.replica.reject(None, Refusal::NoLeader)),
        }
    }

    fn reconfigure(&mut self, now: Instant, change: Change) -> Result<Ticket, Rejected> {
        self.check_state_machine()?;
        self.as_leader(now, |leader, node| leader.change_members(node, &change))
    }

    fn transfer(&mut self, now: Instant, to: NodeId) -> Result<(), Rejected> {
        self.as_leader(now, |leader, node| leader.transfer(node, to))
    }

    fn applied(&mut self, now: Instant, through: LogIndex) {
        self.node.replica.see(now);
        if self.node.replica.on_applied(through) {
            self.node.replica.pipeline.commit_to(through);
        }
    }

    fn describe(&self, applied: LogIndex) -> Option<SnapshotMeta> {
        self.check_state_machine().ok()?;
        // A snapshot must not become durable before the entry at which it ends.
        let is_durable = self.durable_through(applied) == applied;
        self.node.replica.describe(applied).filter(|_| is_durable)
    }

    fn durable_through(&self, delivered: LogIndex) -> LogIndex {
        let replica = &self.node.replica;
        if !replica.pipeline.delivers_early {
            delivered
        } else if replica.pipeline.is_installing() {
            // The log counts the snapshot as durable, while the disk may still have replaced entries.
            LogIndex::START
        } else {
            delivered.min(replica.log.durable())
        }
    }

    fn joint_since(&self) -> Option<LogIndex> {
        self.node
            .membership()
            .is_joint()
            .then(|| self.node.replica.configs.since())
    }

    fn compact(&mut self, now: Instant, snapshot: SnapshotMeta) {
        self.see(now);
        // A witness copies the new snapshot.
        self.wake();
        snapshot::compact(&mut self.node, snapshot);
        if let Role::Follower(follower) = &mut self.role {
            follower.send_profile(&mut self.node);
        }
    }

    fn applied_by(&self, peer: NodeId) -> Option<LogIndex> {
        self.node.reported_by(peer)
    }

    fn successor(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(leader) => leader.successor(&self.node),
            Role::Follower(_) | Role::Candidate(_) => None,
        }
    }

    fn is_sending_snapshot(&self) -> bool {
        let compacted = self.node.replica.log.base().index;
        let receives = |peer: &Peer| peer.linked && peer.matched < compacted;
        relay::is_active(&self.node)
            || matches!(&self.role, Role::Leader(leader) if leader.peers.iter().any(receives))
    }

    fn snapshot_transfers(&self) -> Vec<SnapshotTransfer> {
        let mut all = Vec::from_iter(receipt(&self.node.replica));
        if let Role::Leader(leader) = &self.role {
            let progress = |peer: &Peer| Some(peer.snapshot_sender()?.progress(peer.id));
            all.extend(leader.peers.iter().filter_map(progress));
        } else if relay::is_active(&self.node) {
            let relays = self.node.relays.iter();
            all.extend(relays.map(|(to, relay)| relay.sender.progress(*to)));
        }
        all
    }

    fn limit_storage(&mut self, mut limit: StorageLimit) {
        if self.node.config.witness {
            witness::limit(&mut self.node, &mut limit);
        }
        let replica = &mut self.node.replica;
        if let Some(through) = limit_replica(replica, limit) {
            let event = LogEvent::Detail(RaftEvent::Compacted { through });
            replica.outbox.event_after(event);
        }
        if self.node.lacks_state != limit.lacks_state {
            self.node.lacks_state = limit.lacks_state;
            self.node.has_profile = true;
            if let Role::Follower(follower) = &mut self.role {
                follower.renew_profile(&mut self.node);
            }
        }
    }

    fn awaits_founders(detail: &RaftEvent) -> Option<String> {
        match detail {
            RaftEvent::Identity(event @ IdentityEvent::AwaitsFounders(_)) => {
                Some(event.to_string())
            }
            _ => None,
        }
    }

    fn abstains(&self) -> bool {
        self.node.replica.identity.is_older_copy()
    }

    fn abstain(&mut self) {
        self.node.distrust_storage();
    }

    fn is_quorum(&self, voters: &[NodeId], nodes: &[NodeId]) -> bool {
        self.node.membership().is_quorum(voters, nodes)
    }

    fn status(&self) -> Status {
        let node = &self.node;
        let membership = node.membership();
        let role = match &self.role {
            Role::Leader(_) => StatusRole::Leader,
            Role::Candidate(_) => StatusRole::Candidate,
            Role::Follower(_) => node.following_role(),
        };
        let peer = |peer: &Peer| PeerStatus {
            node: peer.id,
            voter: membership.is_voter(peer.id),
            linked: peer.linked,
            matched: peer.matched,
            next: peer.next,
            in_flight_bytes: peer.in_flight_bytes(),
            state: peer.mode_name(),
            heard: Some(peer.heard),
        };
        let (peers, uncommitted_bytes) = match &self.role {
            Role::Leader(leader) => (leader.peers.iter().map(peer).collect(), leader.uncommitted),
            Role::Follower(_) | Role::Candidate(_) => (Vec::new(), 0),
        };
        Status {
            uncommitted_bytes,
            witnessed_bytes: witness::uncovered_bytes(node),
            peers,
            ..node.replica.status(role, node.term.0)
        }
    }
}
