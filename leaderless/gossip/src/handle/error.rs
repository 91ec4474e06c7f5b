//! The errors of a start and of a join.

use alloc::string::String;
use core::net::SocketAddr;
use core::time::Duration;

use crate::error::Error;

/// The reason why a node has not started.
///
/// `Debug` prints the message, because `main` prints its error that way.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting breaks a rule.
    #[error(transparent)]
    Setting(#[from] Error),
    /// The list of seeds was given, and is empty or blank.
    #[error("the list of seeds is empty: give a `host:port`, or omit `seeds` on the first node")]
    NoSeeds,
    /// This seed is not an address or a host name.
    #[error(
        "the seed {0:?} must be one host and port, such as `10.0.0.1:7946` or `[fd00::1]:7946`"
    )]
    Seed(String),
    /// The socket could not be bound.
    #[error("cannot bind {address}: {error}")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        error: std::io::Error,
    },
    /// The node cannot find out at which address others reach it.
    #[error("the address at which others reach this node is unknown: set it with `advertise`")]
    NoAddress,
    /// The operating system has provided no random number for the life of this node.
    #[error("the operating system provides no random numbers")]
    NoEntropy,
}

synod_core::debug_as_display!(StartError);

/// The reason why a node has not joined a cluster in time.
///
/// `Debug` prints the message, as that of [`StartError`] does.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No node has answered. A node with another cluster name or key drops packets silently, and
    /// reports that in its own log.
    #[error(
        "no node has answered within {limit:?} (seeds: {seeds}): check that a seed runs \
         with the same cluster name and keys, and that UDP passes in both directions"
    )]
    NoAnswer {
        /// The time that the caller has waited.
        limit: Duration,
        /// The addresses of the seeds, or the host name that cannot be resolved with the error.
        seeds: String,
    },
    /// Members answer, and none lists this node.
    #[error(
        "members answer, but none has listed this node within {limit:?}: check that they reach \
         {address} (see `advertise`), have room (`max_members`) and list no other node of its name"
    )]
    Unlisted {
        /// The time that the caller has waited.
        limit: Duration,
        /// The address that this node advertises.
        address: SocketAddr,
    },
    /// This node has left the cluster, or its task has ended.
    #[error("this node has left the cluster")]
    Left,
}

synod_core::debug_as_display!(JoinError);
