//! The errors of a server.

use alloc::string::String;

/// The reason why a [`Server`](super::Server) has not started, has stopped, or has waited in vain.
///
/// `Debug` prints the message, because `main` prints its error that way.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// An item of a list of members is invalid.
    #[error("{0:?} must be NAME=HOST:PORT or NAME=[IPV6]:PORT, at which others reach the member")]
    Member(String),
    /// The name of the node or the cluster is empty.
    #[error("the name of a node or cluster is {0:?}, and must not be empty")]
    Name(String),
    /// A name or an address is in a list twice.
    #[error("{0:?} has the name or the address of an earlier member")]
    Twice(String),
    /// A list of members is too long.
    #[error(transparent)]
    Count(#[from] synod_hashring::PlacementError),
    /// The list lacks a member of the layout, or this node while it has no `listen` address.
    #[error("{0} has no address; add it to the members as NAME=HOST:PORT")]
    Unlisted(String),
    /// The address is invalid or in use. The second field is the reason.
    #[error("cannot listen on {0:?}: {1}")]
    Listen(String, String),
    /// The port has no TLS, an address is beyond loopback, and the network is not
    /// [trusted](super::ServerBuilder::trusted_network).
    #[error(
        "the port for peers at {address:?} has no TLS, so any program that reaches it could read \
         and change all data. That is the default only on loopback, and {remote:?} is not a \
         loopback address; pass TLS to security(), or set trusted_network(true) if only trusted \
         programs can reach the port"
    )]
    OpenPort {
        /// The address on which the node listens.
        address: String,
        /// A listening or listed address that is not on loopback.
        remote: String,
    },
    /// The directory is in use, damaged or full, or has the data of another kind of node.
    #[error(transparent)]
    Storage(#[from] synod_node::StorageError),
    /// The file `init` in the directory cannot be deleted, for this reason.
    #[error("{0}; delete it, and restart the node")]
    InitFile(String),
    /// The directory belongs to another node or cluster, or a setting is out of range.
    #[error("{name} cannot start: {why}")]
    Settings {
        /// The name of the node.
        name: String,
        /// The reason, with the [ids](super::Members::id) of names.
        why: crate::machine::StartError,
    },
    /// The operating system has not provided the random number that a start needs.
    #[error("the operating system provides no random numbers")]
    Entropy,
    /// The node is not ready, or has not handed over its data, for this reason. It still runs.
    #[error("the time is up: {0}")]
    Waiting(String),
    /// The node has given up the change of the members, for this reason. It still runs.
    #[error("the change of the members is refused: {0}")]
    Refused(String),
    /// The node has founded or joined a cluster before the call of [`init`](super::Server::init).
    #[error("the cluster exists already")]
    Exists,
    /// The cluster has removed the node, which was ready before. It still runs.
    #[error("this node is removed; switch it off once `may_stop` in its status is true")]
    Removed,
    /// The remaining members are too few for N copies.
    #[error("N is {copies}, so the node cannot leave its data to {remaining} members")]
    TooFew {
        /// N.
        copies: usize,
        /// The number of remaining members.
        remaining: usize,
    },
    /// The node has stopped, for example on a full disk. No acknowledged write is lost.
    #[error("the node has stopped: {0}")]
    Failed(#[from] synod_node::NodeError),
    /// The node was shut down, or its task has panicked or ended with the runtime.
    #[error("the node has stopped")]
    Stopped,
}

synod_core::debug_as_display!(ServerError);
