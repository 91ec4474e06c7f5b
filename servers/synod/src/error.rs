//! The errors of a start and of a request. `Debug` prints the message, because `main` prints its error that way.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use synod_node::backup::BackupError;

use crate::failure::{Failure, FailureKind};

/// The reason why a server or a client has not started.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting is missing or breaks a rule.
    #[error("{name}: {why}")]
    #[non_exhaustive]
    Setting {
        /// The method of the builder.
        name: &'static str,
        /// The value and the rule.
        why: String,
        /// The cause.
        kind: FailureKind,
    },
    /// The directory is in use, is damaged, or belongs to another cluster, node or protocol.
    #[error("cannot use the data directory {path:?}: {why}")]
    #[non_exhaustive]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The reason.
        why: String,
        /// The cause.
        kind: FailureKind,
    },
    /// The file with the addresses of added members is unusable.
    #[error("cannot read {path:?}: {why}; delete it, and name all members in the peers")]
    StoredAddresses {
        /// The file.
        path: PathBuf,
        /// The reason.
        why: String,
    },
    /// A backup is unusable, or the directory for it is not empty.
    #[error(transparent)]
    Restore(BackupError),
    /// An address cannot be bound.
    #[error(
        "cannot listen at {address}: {error}; it must be a free port on an address of this machine"
    )]
    Listen {
        /// The address.
        address: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// Nodes that are needed do not answer.
    #[error("{why}")]
    #[non_exhaustive]
    Unreachable {
        /// The address and the last failure of each node.
        why: String,
        /// The cause.
        kind: FailureKind,
    },
    /// The caller is not in a runtime that this crate was built for.
    #[error("no runtime: call this inside of a tokio runtime, or enable the feature `smol`")]
    NoRuntime,
}

impl StartError {
    /// Returns the cause, such as a locked directory or a removed node.
    #[must_use]
    pub fn kind(&self) -> FailureKind {
        match self {
            Self::Listen { error, .. } => error.into(),
            Self::Restore(error) => FailureKind::of(error),
            Self::Setting { kind, .. }
            | Self::Directory { kind, .. }
            | Self::Unreachable { kind, .. } => *kind,
            Self::StoredAddresses { .. } | Self::NoRuntime => FailureKind::Other,
        }
    }

    #[doc(hidden)]
    pub fn setting(name: &'static str, why: impl fmt::Display) -> Self {
        Self::Setting {
            name,
            why: why.to_string(),
            kind: FailureKind::Other,
        }
    }

    #[doc(hidden)]
    pub fn directory(path: &Path, why: impl fmt::Display) -> Self {
        Self::Directory {
            path: path.into(),
            why: why.to_string(),
            kind: FailureKind::Other,
        }
    }

    pub(crate) fn unreachable(why: impl fmt::Display) -> Self {
        Self::Unreachable {
            why: why.to_string(),
            kind: FailureKind::Other,
        }
    }

    /// Sets the kind of an error from one of the constructors above.
    #[doc(hidden)]
    #[must_use]
    pub const fn with_kind(mut self, new: FailureKind) -> Self {
        if let Self::Setting { kind, .. }
        | Self::Directory { kind, .. }
        | Self::Unreachable { kind, .. } = &mut self
        {
            *kind = new;
        }
        self
    }
}

/// The reason why a request has no result.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// No quorum has answered in time. The request had no effect.
    #[error("no answer within {within:?}, and the request had no effect: {hint}")]
    #[non_exhaustive]
    Unavailable {
        /// The time-out.
        within: Duration,
        /// The nodes that could not be reached, and why.
        hint: String,
        /// The cause.
        kind: FailureKind,
    },
    /// The command was sent and has no answer, or it has panicked on tables. It may have been applied
    /// or may still be, at most once.
    #[error("the command may or may not have been applied: {hint}")]
    #[non_exhaustive]
    Unknown {
        /// The nodes that could not be reached, and why.
        hint: String,
        /// The cause.
        kind: FailureKind,
    },
    /// The command was carried out, but its result is too long, no longer kept, or not of the expected type.
    #[error("the command was carried out, but its result is lost: {0}")]
    ResultLost(String),
    /// The request had no effect, and a retry would not help.
    #[error("refused: {why}")]
    #[non_exhaustive]
    Refused {
        /// The reason.
        why: String,
        /// The cause.
        kind: FailureKind,
    },
    /// This client has too many requests under way. The request had no effect.
    #[error("the client is overloaded: {0}")]
    Overloaded(String),
    /// The server of this client in the same process has ended. The request had no effect.
    #[error("{why}")]
    #[non_exhaustive]
    Stopped {
        /// The reason.
        why: String,
        /// The cause.
        kind: FailureKind,
    },
    /// The cluster may lack writes that this client has made or seen, because it was restored,
    /// recovered or founded again, or has started on old copies of its volumes. The request had no
    /// effect.
    ///
    /// All later calls of this client fail, too, as do those of its clones, its locks and its store.
    /// Discard what you have derived from its results, and build a new client.
    #[error(
        "the cluster was replaced, and may lack writes that this client has seen: {0}; the request had no effect, and only a new client works again"
    )]
    ClusterReplaced(String),
    /// The grant of a fenced command had ended when the log reached the command. The command had no
    /// effect. Stop the work, and acquire the lock again.
    #[error("the lock {lock:?} is no longer held with token {token}, so the command had no effect")]
    Fenced {
        /// The name of the lock.
        lock: String,
        /// The token of the grant.
        token: u64,
    },
}

impl RequestError {
    /// Creates an [`Unavailable`](Self::Unavailable), for example to test how you handle it.
    pub fn unavailable(within: Duration, hint: impl Into<String>) -> Self {
        Self::Unavailable {
            within,
            hint: hint.into(),
            kind: FailureKind::Other,
        }
    }

    /// Creates an [`Unknown`](Self::Unknown).
    pub fn unknown(hint: impl Into<String>) -> Self {
        Self::Unknown {
            hint: hint.into(),
            kind: FailureKind::Other,
        }
    }

    /// Creates a [`Refused`](Self::Refused).
    pub fn refused(why: impl Into<String>) -> Self {
        Self::Refused {
            why: why.into(),
            kind: FailureKind::Other,
        }
    }

    /// Creates a [`Stopped`](Self::Stopped).
    pub fn stopped(why: impl Into<String>) -> Self {
        Self::Stopped {
            why: why.into(),
            kind: FailureKind::Other,
        }
    }

    /// Sets the kind of an error from one of these constructors, which is otherwise
    /// [`Other`](FailureKind::Other).
    #[must_use]
    pub const fn with_kind(mut self, new: FailureKind) -> Self {
        if let Self::Unavailable { kind, .. }
        | Self::Unknown { kind, .. }
        | Self::Refused { kind, .. }
        | Self::Stopped { kind, .. } = &mut self
        {
            *kind = new;
        }
        self
    }

    /// Returns the error for the content of a `ClientAnswer::Refused`.
    pub(crate) fn of_refusal(reason: &synod_core::client::Reason) -> Self {
        let Failure { kind, why } = Failure::of_refusal(reason);
        Self::refused(why).with_kind(kind)
    }

    /// Returns the cause, which tells refusals apart.
    #[must_use]
    pub const fn kind(&self) -> FailureKind {
        match self {
            Self::ClusterReplaced(_) => FailureKind::ClusterReplaced,
            Self::Unavailable { kind, .. }
            | Self::Unknown { kind, .. }
            | Self::Refused { kind, .. }
            | Self::Stopped { kind, .. } => *kind,
            Self::ResultLost(_) | Self::Overloaded(_) | Self::Fenced { .. } => FailureKind::Other,
        }
    }

    /// Returns whether the cause ends once the disks have room, or a rollout is complete.
    #[cfg(any(feature = "limit", feature = "store"))]
    pub(crate) fn is_temporary(&self) -> bool {
        [FailureKind::DiskFull, FailureKind::NeedsUpgrade].contains(&self.kind())
    }

    /// Returns whether the command may have changed the state. If not, it is safe to submit it again,
    /// which only helps if the cause has ended: [`ClusterReplaced`](Self::ClusterReplaced) never does.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Unknown { .. } | Self::ResultLost(_) => true,
            Self::Unavailable { .. }
            | Self::Refused { .. }
            | Self::Overloaded(_)
            | Self::Stopped { .. }
            | Self::ClusterReplaced(_)
            | Self::Fenced { .. } => false,
        }
    }
}

impl fmt::Debug for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
