//! Events and counters of the connections, for operators.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::io;

use synod_core::machine::LinkId;
use synod_core::machine::labels::Labels;
use synod_core::{DecodeError, NodeId};

use super::Refusal;

/// An event of a connection. Set a function for these with [`StreamConfigBuilder::on_event`]. With
/// the feature `tracing`, each is also a `tracing` event.
///
/// [`StreamConfigBuilder::on_event`]: super::StreamConfigBuilder::on_event
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransportEvent {
    /// A link is up.
    Up {
        /// The other node.
        peer: NodeId,
        /// The new incarnation.
        link: LinkId,
        /// The address of the peer.
        remote: String,
        /// Whether this node has dialled the peer.
        dialled: bool,
    },
    /// A link is down. All messages in its queue are lost.
    Down {
        /// The other node.
        peer: NodeId,
        /// The incarnation that ended.
        link: LinkId,
        /// The reason.
        why: LinkEnd,
    },
    /// This node has refused a connection and told the peer the reason.
    Refused {
        /// The other node: the id that it claims, or the id that was dialled.
        peer: NodeId,
        /// The address of the other node.
        remote: String,
        /// The reason.
        why: Refusal,
    },
    /// The peer has refused a connection of this node.
    RefusedBy {
        /// The other node, if this node has dialled it.
        peer: Option<NodeId>,
        /// The address of the other node.
        remote: String,
        /// The reason, from the view of the peer.
        why: Refusal,
    },
    /// A connection ended during its handshake.
    Failed {
        /// The other node, if this node has dialled it.
        peer: Option<NodeId>,
        /// The address of the other node.
        remote: String,
        /// The reason.
        why: HandshakeError,
    },
    /// The network could not accept a connection. The transport tries again after a short pause.
    AcceptFailed {
        /// The error of the network.
        error: String,
    },
    /// A link continues on a new connection, after a new security handshake, because the old
    /// connection was near its maximum age.
    Renewed {
        /// The other node.
        peer: NodeId,
        /// The address of the other node.
        remote: String,
    },
    /// The look-up of a peer's name has begun to fail, so the transport dials its last addresses.
    /// The event comes once for each outage.
    LookUpFailed {
        /// The name, and the error of the network.
        error: String,
    },
}

/// The reason for the end of a link.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LinkEnd {
    /// The peer closed the connection.
    #[error("the peer closed the connection")]
    Closed,
    /// The connection broke.
    #[error("the connection broke: {0}")]
    Broken(String),
    /// A newer connection has replaced it.
    #[error("a newer connection took its place")]
    Replaced,
    /// The queue of messages to the peer exceeded a limit. A link promises order without gaps, so
    /// all messages are dropped and a new incarnation begins.
    #[error(
        "{queued} bytes in {frames} messages were queued, the limits are {max_bytes} and {max_frames}"
    )]
    Overflow {
        /// The memory of the queue, in bytes.
        queued: usize,
        /// The number of messages in the queue.
        frames: usize,
        /// The limit in bytes.
        max_bytes: usize,
        /// The limit in messages.
        max_frames: usize,
    },
    /// A message to the peer is longer than the peer accepts.
    #[error("a message of {len} bytes was to be sent, the limit is {limit}")]
    TooLong {
        /// The length of the message, in bytes.
        len: usize,
        /// The limit of both nodes, in bytes.
        limit: usize,
    },
    /// The peer sent a frame above the limit, bytes that are not a frame, or an invalid message.
    #[error("the peer sent nonsense: {0}")]
    Malformed(#[from] DecodeError),
    /// No whole frame arrived from the peer for this time, so the peer or the path to it has
    /// probably failed.
    #[error("nothing was heard for {:?}", Duration::new(.0.as_secs(), .0.subsec_millis() * 1_000_000))]
    Silent(Duration),
    /// The connection has reached its maximum age, and the attempts to renew it have failed.
    #[error("the connection is older than {0:?}, and it could not be renewed")]
    Expired(Duration),
    /// The application has removed the peer from the address book, or has reset the link.
    #[error("reset by the application")]
    Reset,
    /// The transport of this node is closed.
    #[error("this node is shutting down")]
    Closing,
}

/// The error of a handshake.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandshakeError {
    /// The network could not reach the peer.
    #[error("cannot connect: {0}")]
    Connect(String),
    /// The security layer of one node did not accept the other node.
    #[error("cannot secure the connection: {0}")]
    Security(String),
    /// The stream broke or ended.
    #[error("the connection broke: {0}")]
    Broken(String),
    /// The other node uses TLS, and this node does not.
    #[error("the other end uses TLS, and this node does not")]
    Tls,
    /// The other node does not use this protocol.
    #[error("the other end does not speak this protocol: {0}")]
    Malformed(#[from] DecodeError),
    /// The other node sent a greeting that is not valid at this point.
    #[error("the other end spoke out of turn")]
    OutOfTurn,
    /// The handshake exceeded its time-out.
    #[error("the handshake took longer than {0:?}")]
    Timeout(Duration),
    /// The limit on pending handshakes was reached, and this one was aborted.
    #[error("{0} handshakes were under way, as many as are allowed")]
    Crowded(usize),
    /// One of the two nodes has refused an inquiry.
    #[error("refused: {0}")]
    Refused(Refusal),
}

impl From<io::Error> for LinkEnd {
    fn from(error: io::Error) -> Self {
        let end = error.get_ref().and_then(|inner| inner.downcast_ref());
        end.cloned()
            .unwrap_or_else(|| Self::Broken(error.to_string()))
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

impl HandshakeError {
    /// Returns the text with the names of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_labels(&self, labels: &Labels) -> String {
        if let Self::Refused(why) = self {
            return format!("refused: {}", why.with_labels(labels));
        }
        self.to_string()
    }
}

impl TransportEvent {
    /// Returns the text with the names of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_labels(&self, labels: &Labels) -> String {
        let label = |peer: &NodeId| labels.peer(*peer);
        let if_known = |peer: &Option<NodeId>| {
            peer.as_ref()
                .map_or_else(|| "an unidentified peer".into(), label)
        };
        match self {
            Self::Up {
                peer,
                link,
                remote,
                dialled,
            } => {
                let way = if *dialled { "dialled" } else { "dialled by" };
                format!("{link} to {} at {remote} is up ({way} it)", label(peer))
            }
            Self::Down { peer, link, why } => format!("{link} to {} is down: {why}", label(peer)),
            Self::Refused { peer, remote, why } => {
                let why = why.with_labels(labels);
                let peer = labels.peer_or("an unknown node", *peer);
                format!("refused {peer} at {remote}: {why}")
            }
            Self::RefusedBy { peer, remote, why } => {
                let why = why.with_labels(labels);
                format!("refused by {} at {remote}: {why}", if_known(peer))
            }
            Self::Failed { peer, remote, why } => {
                let why = why.with_labels(labels);
                format!("no link to {} at {remote}: {why}", if_known(peer))
            }
            Self::Renewed { peer, remote } => {
                let peer = label(peer);
                format!("the link to {peer} at {remote} goes on with a new connection")
            }
            Self::AcceptFailed { error } => format!("cannot accept connections: {error}"),
            Self::LookUpFailed { error } => {
                format!("{error}; the last addresses of that name stay in use: check the DNS")
            }
        }
    }

    /// Returns whether healthy nodes cause the event, as when two dial each other at once.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Down {
                why: LinkEnd::Closing | LinkEnd::Reset | LinkEnd::Replaced,
                ..
            } | Self::Refused {
                why: Refusal::Superseded | Refusal::Closing,
                ..
            } | Self::RefusedBy {
                why: Refusal::Superseded | Refusal::Closing,
                ..
            }
        )
    }
}

synod_core::display_with_ids!(TransportEvent);

#[cfg(feature = "tracing")]
impl TransportEvent {
    pub(crate) fn trace(&self, node: NodeId) {
        match self {
            Self::Up { .. } | Self::Renewed { .. } => {
                tracing::info!(target: "synod::stream", %node, "{self}")
            }
            _ if self.is_routine() => tracing::debug!(target: "synod::stream", %node, "{self}"),
            _ => tracing::warn!(target: "synod::stream", %node, "{self}"),
        }
    }
}

/// The counters of a transport since it was made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct StreamStats {
    /// Messages written to connections.
    pub sent: u64,
    /// Messages received.
    pub received: u64,
    /// Writes to connections. `sent` divided by `writes` is the average number of messages in a
    /// write.
    pub writes: u64,
    /// Messages dropped because their link was not the current one.
    pub stale: u64,
    /// Messages dropped because their queue exceeded a limit, including all others in that queue.
    pub overflowed: u64,
    /// Frames above the limit, each of which closed its connection.
    pub oversized: u64,
    /// Frames or messages that did not decode, each of which closed its connection.
    pub malformed: u64,
    /// Connections that this node has refused.
    pub refused: u64,
    /// Connections that the other node has refused.
    pub refused_by: u64,
    /// Connections that ended during their handshake.
    pub failed: u64,
    /// Links that came up.
    pub links: u64,
    /// Connections that were renewed before their maximum age.
    pub renewed: u64,
}

macro_rules! counters {
    ($($name:ident)*) => {
        #[derive(Debug, Default)]
        pub(crate) struct Counters {
            $(pub(crate) $name: Counter,)*
        }

        impl Counters {
            pub(crate) fn snapshot(&self) -> StreamStats {
                StreamStats { $($name: self.$name.0.load(Ordering::Relaxed),)* }
            }
        }
    };
}

counters! { sent received writes stale overflowed oversized malformed refused refused_by failed links renewed }

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }
}
