//! ZooKeeper's client protocol, for both ends of a connection.
//!
//! A connection carries frames: a length of four bytes, and a body. The client sends one
//! [`ConnectRequest`] and then [`Request`]s. The server sends one [`ConnectResponse`], and then a
//! [`Reply`] for each request and for each [`WatchedEvent`]. Each `encode` appends a whole frame,
//! and each `decode` takes a body that [`take_frame`] has returned.
//!
//! Decoding is as lenient as ZooKeeper's, because clients rely on that:
//!
//! - Bytes after the last field are ignored.
//! - A null string or vector is empty. Only the path of a [`Read`] or [`Write`] must not be null.
//!   The data of a node keeps the difference between null and empty.
//! - Invalid UTF-8 becomes U+FFFD, which no valid path contains.
//! - Paths, flags and ACLs are not checked here: a wrong one gets an [`ErrorCode`] from the tree.
//!
//! Decoding never panics. It allocates only for items that it has read, never for a declared
//! length, and data shares the memory of the frame.

// The log stores requests as clients have sent them, so `Request::decode` is part of the log's
// format. A later version must accept every request that this one logs, with the same meaning, or
// a replay would stop nodes or let replicas differ. The test
// `the_decoder_is_as_lenient_as_zookeeper` pins the unusual forms.

mod connect;
mod data;
pub(crate) mod jute;
mod reply;
mod request;

pub use connect::{ConnectRequest, ConnectResponse};
pub use data::{
    ANY_VERSION, Acl, CreateFlags, ErrorCode, EventType, Id, Permissions, SessionId, Stat,
    WatchMode, WatchType, Xid, Zxid,
};
pub use jute::{Opcode, take_frame};
pub use reply::{Reply, Response, WatchedEvent};
pub use request::{Create, Read, Request, Watches, Write};
pub use synod_core::DecodeError;
