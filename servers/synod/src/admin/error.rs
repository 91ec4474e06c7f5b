//! The errors of an operator's calls.

use std::{fmt, io};

use synod_core::NodeId;
use synod_node::backup::BackupError;

use crate::addresses::AddressError;
use crate::failure::{Failure, FailureKind, printable};
use crate::verification::Verification;
use crate::wire::Response;

/// The reason why a call of an [`Admin`](crate::Admin) has failed. Completed steps stay in effect, and every call can be
/// repeated.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The address of a node is malformed.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The call needs a voter.
    #[error("node {} is not a voter; the voters are {}", node.0, ids(voters))]
    NotAVoter {
        /// The node of the call.
        node: NodeId,
        /// The voters.
        voters: Vec<NodeId>,
    },
    /// The call needs a member.
    #[error("node {} is not a member; add it first", .0.0)]
    NotAMember(NodeId),
    /// The call needs a node that does not vote.
    #[error("node {} belongs to the cluster already, and votes", .0.0)]
    AlreadyAVoter(NodeId),
    /// No node has this name.
    #[error("no node has the name {0:?}")]
    UnknownName(String),
    /// The address for a new node is that of a member that runs.
    #[error("{address} is the address of node {}, which runs: stop that node or correct the address", member.0)]
    AddressInUse {
        /// The address for peers.
        address: String,
        /// The member.
        member: NodeId,
    },
    /// The addresses lead to several clusters, and none has a majority of them. The text names two.
    #[error("{0}")]
    Ambiguous(String),
    /// The list of servers lacks this node, and the node has announced no address for clients.
    #[error("node {} is not among the servers: add its address for clients", .0.0)]
    Unlisted(NodeId),
    /// The list of servers lacks the leader, and the leader has announced no address for clients.
    #[error("node {} leads and is not among the servers: add its address for clients and repeat the call", .0.0)]
    UnlistedLeader(NodeId),
    /// An address in the list of servers belongs to another node.
    #[error("{address} is node {}: correct the list of servers", found.0)]
    WrongNode {
        /// The address.
        address: String,
        /// The node that has answered.
        found: NodeId,
    },
    /// A server does not answer.
    #[error("no answer from {address}: {error}")]
    Unreachable {
        /// The address for clients.
        address: String,
        /// The failure.
        error: io::Error,
    },
    /// Each server has failed, with these errors.
    #[error("no node answers: {}", list(.0))]
    AllFailed(Vec<Self>),
    /// Servers answer, and none of them leads.
    #[error(
        "no leader answers: is a majority of the voters running, and among the servers? Is a disk slow?"
    )]
    NoLeader,
    /// A server has refused the request.
    #[error("node {} refuses: {why}", node.0)]
    #[non_exhaustive]
    Refused {
        /// The server.
        node: NodeId,
        /// Its reason.
        why: String,
        /// The cause.
        kind: FailureKind,
    },
    /// A change was not complete at the time-out. A proposed step may still take effect.
    #[error("timed out: {why}; repeat the call to continue")]
    #[non_exhaustive]
    TimedOut {
        /// The reason.
        why: String,
        /// The cause.
        kind: FailureKind,
    },
    /// The file for a backup exists or cannot be written.
    #[error(transparent)]
    Backup(BackupError),
    /// The states of the replicas differ.
    #[error("{0}")]
    Diverged(Box<Verification>),
    /// Fewer than two replicas had a digest, so the comparison proves nothing.
    #[error("{0}")]
    NotCompared(Box<Verification>),
}

impl AdminError {
    /// Returns the cause, which tells refusals apart.
    #[must_use]
    pub fn kind(&self) -> FailureKind {
        match self {
            Self::NotAMember(_) => FailureKind::NotAMember,
            Self::AddressInUse { .. } => FailureKind::AddressInUse,
            Self::Backup(error) => FailureKind::of(error),
            Self::Refused { kind, .. } | Self::TimedOut { kind, .. } => *kind,
            Self::AllFailed(errors) => FailureKind::first(errors.iter().map(Self::kind)),
            _ => FailureKind::Other,
        }
    }

    /// Returns whether the call may have taken effect, or may still. A refusal, or a search for the
    /// leader that fails, can follow earlier steps. In [`Uninformed`](crate::Uninformed), the
    /// answer is about that one member.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::UnlistedLeader(_)
            | Self::Unreachable { .. }
            | Self::AllFailed(_)
            | Self::Ambiguous(_)
            | Self::NoLeader
            | Self::Refused { .. }
            | Self::TimedOut { .. }
            | Self::Diverged(_)
            | Self::NotCompared(_)
            | Self::Backup(_) => true,
            Self::Address(_)
            | Self::NotAVoter { .. }
            | Self::NotAMember(_)
            | Self::AlreadyAVoter(_)
            | Self::UnknownName(_)
            | Self::AddressInUse { .. }
            | Self::Unlisted(_)
            | Self::WrongNode { .. } => false,
        }
    }

    /// Creates a refusal in the name of a node. For `synod-ctl`.
    #[doc(hidden)]
    #[must_use]
    pub const fn refused_by(node: NodeId, why: String) -> Self {
        let kind = FailureKind::Other;
        Self::Refused { node, why, kind }
    }

    /// Describes a response that is not a success.
    pub(crate) fn refused(node: NodeId, response: Response) -> Self {
        let Failure { kind, why } = reason(response);
        let why = why.into();
        Self::Refused { node, why, kind }
    }

    pub(super) fn timed_out(why: impl Into<Failure>) -> Self {
        let Failure { kind, why } = why.into();
        let why = why.into();
        Self::TimedOut { why, kind }
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        error.kind().with(error)
    }
}

/// Returns the reason in a response. Control characters are escaped, because it may be printed to a terminal.
pub(super) fn reason(response: Response) -> Failure {
    match response {
        Response::Refused(_, Failure { kind, why }) => kind.with(printable(&why)),
        Response::Unfinished(why) => printable(&why).into(),
        Response::Unknown => "the change is not known to be committed".into(),
        Response::Call(_)
        | Response::KeepAlive(_)
        | Response::Done(_)
        | Response::Status(_)
        | Response::Details(_)
        | Response::Roster(_)
        | Response::Verified(_)
        | Response::Many(..)
        | Response::Chunk(_)
        | Response::Groups(_) => "its response does not fit the request".into(),
    }
}

fn ids(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(|node| node.0.to_string())).join(", ")
}

fn list(errors: &[AdminError]) -> String {
    Vec::from_iter(errors.iter().map(AdminError::to_string)).join("; ")
}

impl fmt::Debug for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_errors_have_the_kind_of_their_values_and_refusals_that_of_their_server() {
        let full = AdminError::Backup(BackupError::Io {
            operation: "write",
            path: "backup".into(),
            error: io::ErrorKind::StorageFull.into(),
        });
        assert_eq!(full.kind(), FailureKind::DiskFull);

        let local = AdminError::Unreachable {
            address: "a:1".into(),
            error: io::ErrorKind::TimedOut.into(),
        };
        assert_eq!(local.kind(), FailureKind::Other);
        let refusal = Response::Refused(None, FailureKind::NotAMember.with("no"));
        let all = AdminError::AllFailed(vec![local, AdminError::refused(NodeId(1), refusal)]);
        assert_eq!(all.kind(), FailureKind::NotAMember);
    }
}
