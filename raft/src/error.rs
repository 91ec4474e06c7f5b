//! The errors of a configuration and of a start.

use alloc::string::String;
use core::time::Duration;

use synod_core::NodeId;
use synod_core::replicated_log::LimitError;
pub use synod_core::replication::RestoreError;

/// A rule that a configuration breaks. No node was started.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The shortest election time-out must leave room for late heartbeats.
    #[error(
        "election_timeout_min ({min:?}) must be at least twice the heartbeat_interval ({heartbeat:?})"
    )]
    HeartbeatTooSlow {
        /// The shortest election time-out.
        min: Duration,
        /// The heartbeat interval.
        heartbeat: Duration,
    },
    /// Election time-outs must differ between nodes, or elections could end in split votes forever (Raft §5.2).
    #[error("election_timeout_max ({max:?}) must be greater than election_timeout_min ({min:?})")]
    TimeoutsNotSpread {
        /// The shortest election time-out.
        min: Duration,
        /// The longest election time-out.
        max: Duration,
    },
    /// A limit is invalid.
    #[error(transparent)]
    Limits(#[from] LimitError),
    /// The voters are not a quorum system that Raft can use.
    #[error("the voters are not usable: {0}")]
    Voters(String),
    /// A node is named both as a voter and as a learner, or twice as a learner.
    #[error("{node} is named twice among voters and learners")]
    Duplicate {
        /// The node.
        node: NodeId,
    },
    /// The node is not a member of the cluster that it would found.
    #[error("{node} is neither a voter nor a learner of the cluster that it is to found")]
    NotAMember {
        /// The node.
        node: NodeId,
    },
    /// A lease must last until it is renewed, and must end before an election is due.
    #[error(
        "leader_lease ({duration:?}) must be longer than its max_drift ({max_drift:?}), which must not be 0, and the \
         heartbeat_interval ({heartbeat:?}) together, and not longer than election_timeout_min ({min:?})"
    )]
    Lease {
        /// The length of the lease.
        duration: Duration,
        /// The drift of the clocks.
        max_drift: Duration,
        /// The heartbeat interval.
        heartbeat: Duration,
        /// The shortest election time-out.
        min: Duration,
    },
    /// With this bandwidth, no snapshot would be sent.
    #[error(
        "snapshot_bandwidth ({bytes_per_second} bytes/s) must allow one byte in each heartbeat_interval ({heartbeat:?})"
    )]
    SnapshotBandwidth {
        /// The bandwidth.
        bytes_per_second: u64,
        /// The heartbeat interval.
        heartbeat: Duration,
    },
    /// A witness does not stay the leader, so its priority would have no effect.
    #[error("the priority ({priority}) of a witness must be 0")]
    WitnessWithPriority {
        /// The priority.
        priority: u32,
    },
    /// The leader must have time to notice lagging and silent peers before it stops its timers.
    #[error("quiesce_after ({idle:?}) must be at least the longest election_timeout ({max:?})")]
    QuiescesTooEarly {
        /// The idle time.
        idle: Duration,
        /// The longest election time-out.
        max: Duration,
    },
}
