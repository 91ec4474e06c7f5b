//! A [`Transport`](synod_core::Transport) over byte streams: TCP, TLS over TCP, pipes in memory, or
//! anything else that is `AsyncRead + AsyncWrite`.
//!
//! A [`StreamTransport`] needs a [`StreamConfig`], a clock, a [`Network`] that opens and accepts
//! streams, and a [`Security`] that identifies peers. [`StreamTransport::new`] returns the
//! transport for the driver, and the future [`Connections`] that drives all connections. The API
//! depends on no runtime. The features `tokio` and `async-io` add clocks and TCP networks for these
//! runtimes.
//!
//! ```
//! use std::sync::Arc;
//! use synod_core::{ClusterId, NodeId};
//! use synod_node::clock::TokioClock;
//! use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport, TokioTcp};
//!
//! # let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
//! # runtime.block_on(async {
//! let config = StreamConfig::builder(NodeId(1), ClusterId(7))
//!     .peer(NodeId(2), "127.0.0.1:7002")
//!     .build()?;
//! let network = TokioTcp::bind("127.0.0.1:0").await?;
//! let (transport, connections) = StreamTransport::<u64>::new(
//!     config,
//!     Arc::new(TokioClock::new()),
//!     network,
//!     InsecurePlaintext,
//! );
//! let connections = tokio::spawn(connections);
//! // ... the driver uses `transport` ...
//! transport.close();
//! connections.await?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # }).unwrap();
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Links
//!
//! Two nodes have one connection, which they use in both directions. Both dial when they have none.
//! The node with the greater id confirms connections and numbers its confirmations, so both keep
//! the same one when two attempts cross. A connection is one incarnation of the link, and each node
//! gives it a [`LinkId`](synod_core::machine::LinkId) of its own. A newer connection replaces an
//! older one. After a new incarnation is announced, no message of an earlier one is delivered.
//!
//! When a link ends, a transport that [serves a driver](synod_core::Transport::attach) probes the
//! peer with an empty connection, which a live peer reports as a failed handshake. If the peer
//! refuses a probe or an attempt, and no handshake of an incoming connection is pending a round
//! trip and 5 ms later, the transport reports `Link::Down` a second time. So the machine can tell
//! an ended process from a connection that a proxy has closed. A live peer behind a port that
//! refuses looks ended, too, if its own connection arrives later or not at all. A node that has
//! lost all of several peers reports none of them, because the likely cause is its own network or
//! proxy.
//!
//! If messages get no answer, the transport pings the peer, and then greets it on a new connection.
//! If only the new connection is answered, the link ends after about 1.3 s. So a connection that a
//! firewall has forgotten is replaced, and a busy peer or a slow link keeps its connection.
//!
//! If the look-up of a name fails or takes more than 20 ms, the transport dials the last addresses
//! of that name. A late result that names other addresses ends that attempt.
//!
//! Another process with the peer's id gets the link only when the old connection has ended, or has
//! been silent for 500 ms after a ping. If the ping is answered, the peer runs twice, and the second
//! process is refused with [`Refusal::Duplicate`].
//!
//! With TLS, connections have a [maximum age](StreamConfigBuilder::max_connection_age). Before that
//! age, a new connection replaces the old one without a gap, and the incarnation continues.
//!
//! **An incarnation has no gaps.** The delivered messages of an incarnation are a prefix of the
//! sent ones, as protocols such as ZAB require. So when the queue to a peer is full, no single
//! messages are dropped. Instead the link is reset ([`LinkEnd::Overflow`]) with its whole queue,
//! and the machine starts the new incarnation from the state that the peer really has. The queued
//! messages would have been outdated for such a slow peer.
//!
//! # On the wire
//!
//! A connection begins with a handshake in the layout of [`Greeting`]: the hello of the dialler,
//! the hello or the refusal of the other node, and the confirmation by the node with the greater
//! id. A refusal carries its [`Refusal`], so both nodes can report it. To continue a link on a new
//! connection, the dialler sends the number of the link instead of its hello. An
//! [inquiry](StreamTransport::inquire) is a greeting, too, and makes no link.
//!
//! Frames follow in the layout of [`synod_core::frame`]. Their body is one byte for the kind (0 for
//! a message, 1 for a keepalive, 2 for a ping, 3 for its answer) and then the message.
//!
//! # Limits
//!
//! Every queue has a limit; see [`StreamConfigBuilder`]. Sending never waits. When the driver does
//! not take received messages, the transport stops reading, and the queue of the peer fills. The
//! memory for a frame grows with the bytes that arrive, not with the length in its header.

mod chunks;
mod config;
mod connection;
mod dialler;
mod event;
mod greet;
mod handshake;
pub(crate) mod hello;
mod inbound;
mod inquiry;
mod liveness;
mod loopback;
mod names;
mod network;
mod outbound;
mod pending_handshakes;
mod pending_stream;
mod reader;
mod refusal;
mod renewal;
mod security;
mod shared;
mod silence;
mod successor;
mod supervisor;
mod table;
mod tcp;
mod transport;
mod tunnel;

pub use chunks::byte_stream;
pub use config::{InvalidSetting, StreamConfig, StreamConfigBuilder, StreamConfigError};
pub use event::{HandshakeError, LinkEnd, StreamStats, TransportEvent};
pub use hello::{Greeting, Hello};
#[doc(hidden)]
pub use loopback::is_loopback;
pub use network::{BoxStream, ByteStream, Incoming, Network};
pub use refusal::{Groups, PROTOCOL, Refusal};
pub use security::{ANY_NODE, Identity, InsecurePlaintext, Secured, Security};
#[cfg(feature = "async-io")]
pub use tcp::AsyncIoTcp;
#[cfg(feature = "tokio")]
pub use tcp::TokioTcp;
pub use transport::{Connections, StreamTransport};
pub use tunnel::Tunnel;

/// The first byte in the body of a frame: a message.
const KIND_MESSAGE: u8 = 0;
/// The first byte in the body of a frame: a keepalive.
const KIND_KEEPALIVE: u8 = 1;
/// The first byte in the body of a frame: a request for a sign of life.
const KIND_PING: u8 = 2;
/// The first byte in the body of a frame: the answer to a ping.
const KIND_PONG: u8 = 3;
