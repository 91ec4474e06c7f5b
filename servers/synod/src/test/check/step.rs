//! The steps of a history.

use std::fmt;

use bytes::Bytes;

use crate::encoding::describe;

/// A step of a history. Its position, from 1 on, is its index in the log.
#[derive(Clone)]
pub(super) enum Step {
    /// Applies a command, given as bytes and as text, unless it needs a later version of the cluster.
    Command(Bytes, String),
    Query(Bytes),
    /// Raises the version of the cluster to this one.
    Upgrade(u32),
    /// Advances the time by these milliseconds.
    Wait(u64),
    /// Advances the time to the earliest timer, and fires it.
    Timer,
    /// Happens to only one of the two nodes. The commands give its database other data meanwhile.
    Fault(Fault, Vec<Bytes>),
}

/// An event after which a correct node has the same state as before.
#[derive(Clone, Copy)]
pub(super) enum Fault {
    /// The only fault of a state in memory.
    Restart,
    LostDatabase,
    Reopening,
    DroppedTransaction,
    RestoreOverOtherData,
    RepeatedRestore,
    DroppedRestore,
}

impl Fault {
    /// The later ones include steps of the earlier ones.
    pub(super) const OF_DATABASE: [Self; 6] = [
        Self::Reopening,
        Self::LostDatabase,
        Self::DroppedTransaction,
        Self::RestoreOverOtherData,
        Self::RepeatedRestore,
        Self::DroppedRestore,
    ];

    /// Returns what the node does, and the usual mistake that this reveals.
    pub(super) const fn event_and_hint(self) -> (&'static str, &'static str) {
        match self {
            Self::Restart => (
                "restarts from a snapshot",
                "a snapshot loses a field that serde skips; fill it in `restored`",
            ),
            Self::LostDatabase => (
                "restores a snapshot into a new database",
                "`snapshot` and `restore` must cover all tables, and all that is kept in memory",
            ),
            Self::Reopening => (
                "opens its database again",
                "`commit` must store the whole state, and store or delete each record",
            ),
            Self::DroppedTransaction => (
                "stops during a transaction, and starts again",
                "no write may count before `commit`, and a drop must roll back",
            ),
            Self::RestoreOverOtherData => (
                "takes a snapshot, applies other commands, and restores the snapshot",
                "`snapshot` must freeze the data before it returns, and `restore` must replace all data",
            ),
            Self::RepeatedRestore => (
                "restores half of another snapshot, and then its own",
                "`restore` must also replace what an earlier call in its transaction has left",
            ),
            Self::DroppedRestore => (
                "stops during a restore, and starts again",
                "the old data must stay until `commit`",
            ),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(_, command) => f.write_str(command),
            Self::Query(query) => write!(f, "query {}", describe(query)),
            Self::Upgrade(version) => write!(f, "the cluster has version {version}"),
            Self::Wait(ms) => write!(f, "{ms} ms pass"),
            Self::Timer => f.write_str("a timer fires"),
            Self::Fault(fault, _) => write!(f, "one node {}", fault.event_and_hint().0),
        }
    }
}
