//! Streams and links on a medium that carries *datagrams*: plain messages of limited size, which it
//! may lose, repeat, reorder or damage. UDP and most message brokers are such media.
//!
//! You give a function that sends a datagram to an address, and deliver each one that arrives. This
//! module splits, numbers, checks and resends them, and slows down under loss, but not below
//! 16 KiB of datagrams in a round trip of a stream.
//!
//! - [`MessageNetwork`] is a [`Network`](crate::stream::Network), for a server or for the
//!   [`StreamTransport`](crate::stream::StreamTransport) of a node.
//! - [`Links`] does no I/O, and serves an event loop of your own.
//!
//! All nodes of a cluster must use the same one of the two.

// Each module imports only from those listed before it.
// - `planted` has the bugs for the tests, and `wire` the format of a datagram.
// - `rtt` has the timers and `congestion` the window, for `sender`. `receiver` is the other half.
// - `connection` is one stream of bytes, and `endpoint` has all connections of one address.
// - `network` puts an endpoint behind futures. `framed`, `greeting` and `links` make links of it.

mod congestion;
mod connection;
mod endpoint;
mod framed;
mod greeting;
mod links;
mod network;
mod planted;
mod receiver;
mod rtt;
mod sender;
mod wire;

pub use links::Links;
pub use network::MessageNetwork;
#[cfg(feature = "planted")]
#[doc(hidden)]
pub use planted::PlantedBug;
