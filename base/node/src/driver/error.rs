//! The error that ends a driver.

use synod_core::io::{StorageError, TransportError};
use synod_core::replicated_log::{FailStop, SnapshotMeta};
use synod_core::{LogIndex, StateMachineError};

/// The error that ended a node or a driver. Requests under way were answered as unknown. To
/// continue, start the node again from its storage.
///
/// `Debug` prints the message, because `main` prints its error that way.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The storage failed. All acknowledged writes are durable.
    #[error("the storage failed: {0}")]
    Storage(#[from] StorageError),
    /// The transport ended.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The protocol has met a state that its rules exclude. To continue could break its guarantees.
    #[error("stopped by the protocol: {0}")]
    FailStop(FailStop),
    /// The application's state machine panicked, so its state may be inconsistent.
    #[error("the state machine panicked: {0}")]
    Panicked(String),
    /// The application could not restore a snapshot, so it has no usable state.
    #[error("the snapshot of {} could not be restored: {error}", meta.index())]
    Restore {
        /// The snapshot.
        meta: SnapshotMeta,
        /// The error of the application.
        error: StateMachineError,
    },
    /// The application could not complete a batch, for example because its database has failed.
    #[error("the state machine has failed: {0}")]
    Batch(StateMachineError),
    /// At the start, a durable state machine has applied entries that the log storage does not
    /// have. Entries in between could be missing, so the node has changed nothing.
    #[error(
        "the state machine has applied entry {applied}, but the log storage ends at entry {last}: \
         they do not belong together, or the storage has lost entries; start the node with the \
         storage that this state machine was built from, or with an empty state machine"
    )]
    StateMachineAhead {
        /// The last entry that the state machine has applied (
        /// [`StateMachine::applied`](synod_core::StateMachine::applied)).
        applied: LogIndex,
        /// The last entry of the log.
        last: LogIndex,
    },
    /// The thread of the state machine could not be started.
    #[error("no thread for the state machine: {0}")]
    Thread(String),
}

synod_core::debug_as_display!(NodeError);
