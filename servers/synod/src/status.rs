//! The state of a node as an operator sees it, and its encoding.

use std::time::Duration;

use synod_core::{LogIndex, NodeId, Status};
use synod_node::handle::{Histogram, NodeReport};

use crate::record::encoded;

encoded! {
    /// The role and the progress of a node, and the members that it knows.
    pub NodeStatus {
        /// The node.
        node: NodeId,
        /// Its [`Role`](crate::Role) in lower case. A later release may have further roles.
        role: String,
        /// Its term, ballot or epoch.
        era: u64,
        /// The leader, if the node knows one.
        leader: Option<NodeId>,
        /// The last entry that the node knows to be committed.
        committed: LogIndex,
        /// The last entry in its state machine.
        applied: LogIndex,
        /// The last entry on its disk.
        durable: LogIndex,
        /// The last entry in its snapshot.
        snapshot: LogIndex,
        /// The members that vote.
        voters: Vec<NodeId>,
        /// The members that only receive the log.
        learners: Vec<NodeId>,
    }
}

encoded! {
    /// The parts of a [`NodeReport`] that a [`NodeStatus`] lacks.
    pub NodeDetails {
        /// The version of this crate.
        version: String,
        /// The name of the [`Protocol`](crate::Protocol).
        protocol: String,
        /// The key that the first leader has drawn.
        cluster: Option<String>,
        /// The time since the start.
        uptime_ms: u64,
        /// The time since the leader has changed.
        leader_age_ms: Option<u64>,
        /// The age of the unfinished write to the disk.
        write_age_ms: Option<u64>,
        /// The last entry in the log.
        last: LogIndex,
        /// The last entry that was removed from the start of the log.
        compacted: LogIndex,
        /// The size of the entries in memory.
        log_bytes: u64,
        /// The size of the uncommitted entries.
        uncommitted_bytes: u64,
        /// The number of requests under way.
        outstanding_requests: u64,
        /// The connected peers.
        links: Vec<NodeId>,
        /// The progress of the other members, if this node leads.
        peers: Vec<PeerDetails>,
        /// The present work on snapshots.
        snapshot_activity: String,
        /// The size of the last snapshot.
        snapshot_bytes: Option<u64>,
        /// The reason why the last snapshot has failed.
        snapshot_error: Option<String>,
        /// The [`Metrics`](synod_node::Metrics) by name.
        counters: Vec<(String, u64)>,
        /// The latencies of commits.
        commit: Histogram,
        /// The latencies of writes to the disk.
        sync: Histogram,
        /// The latencies of the state machine.
        apply: Histogram,
        /// The latencies of reads.
        read: Histogram,
    }
}

encoded! {
    /// The progress of a peer, as its leader sees it.
    pub PeerDetails {
        /// The peer.
        node: NodeId,
        /// The last entry that it has acknowledged.
        matched: LogIndex,
        /// The size of the entries that are sent and not acknowledged.
        in_flight_bytes: u64,
        /// The state of its replication, in the words of the protocol.
        state: String,
        /// The time since its last answer.
        silent_ms: Option<u64>,
    }
}

encoded! {
    /// The nodes of a cluster with their present addresses, as one of them knows them.
    pub Roster {
        /// The node that has answered.
        node: NodeId,
        /// The id of its cluster, which is the hash of the name if the cluster has one.
        cluster_id: u64,
        /// The name of its cluster.
        cluster_name: Option<String>,
        /// The key that the first leader has drawn. It tells clusters with one name apart.
        cluster_key: Option<String>,
        /// The members, and the running nodes that are not members, in the order of their ids.
        entries: Vec<RosterEntry>,
    }
}

encoded! {
    /// The name and the addresses of a node.
    pub RosterEntry {
        /// The node.
        node: NodeId,
        /// Its name. A node that has lost its volume shares the name with its former self, until it replaces that.
        name: Option<String>,
        /// Its address for peers.
        address: String,
        /// Its address for clients, if it has announced one.
        client_address: Option<String>,
        /// Whether it has answered or called during the last seconds.
        is_running: bool,
    }
}

impl NodeStatus {
    /// Returns whether the node considers itself the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    /// Returns the voters, and then the learners.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.learners).copied()
    }
}

impl From<Status> for NodeStatus {
    fn from(status: Status) -> Self {
        Self {
            node: status.node,
            role: status.role.to_string(),
            era: status.era,
            leader: status.leader,
            committed: status.committed,
            applied: status.applied,
            durable: status.durable,
            snapshot: status.snapshot,
            voters: status.voters,
            learners: status.learners,
        }
    }
}

impl NodeDetails {
    pub(crate) fn new(report: NodeReport, protocol: &str) -> Self {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let status = report.status;
        let peers = status.peers.iter().map(|peer| PeerDetails {
            node: peer.node,
            matched: peer.matched,
            in_flight_bytes: peer.in_flight_bytes as u64,
            state: peer.state.into(),
            silent_ms: peer.heard.map(|heard| ms(report.now.since(heard))),
        });
        let counters = report
            .metrics
            .iter()
            .chain(report.metrics.levels())
            .chain([("dropped_messages", status.dropped_messages)]);
        Self {
            version: env!("CARGO_PKG_VERSION").into(),
            protocol: protocol.into(),
            cluster: report.cluster.map(|key| key.to_string()),
            uptime_ms: ms(report.uptime),
            leader_age_ms: report.leader_age.map(ms),
            write_age_ms: report.write_age.map(ms),
            last: status.last,
            compacted: status.compacted,
            log_bytes: status.log_bytes as u64,
            uncommitted_bytes: status.uncommitted_bytes as u64,
            outstanding_requests: report.outstanding_requests as u64,
            links: report.links,
            peers: peers.collect(),
            snapshot_activity: report.snapshot.activity.to_string(),
            snapshot_bytes: report.snapshot.size_bytes,
            snapshot_error: report.snapshot.last_error,
            counters: counters.map(|(name, count)| (name.into(), count)).collect(),
            commit: report.latencies.commit,
            sync: report.latencies.sync,
            apply: report.latencies.apply,
            read: report.latencies.read,
        }
    }

    /// Returns a counter of [`synod_node::Metrics`].
    #[must_use]
    pub fn counter(&self, name: &str) -> Option<u64> {
        self.counters
            .iter()
            .find_map(|(other, count)| (other == name).then_some(*count))
    }
}
