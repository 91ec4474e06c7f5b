//! Sessions, in which a command that a client retries is applied once (Raft dissertation §6.3).

mod table;
mod wire;

pub use table::{Admission, SessionTable};
#[doc(hidden)]
pub use table::{ORDERED_WINDOW, protected_session_nonce};
pub use wire::{ClientId, SessionCommand, SessionResponse};

/// The limits of a session table. Sessions beyond a limit are evicted in log order, so that all
/// replicas evict the same ones. The client of an evicted session gets
/// [`SessionResponse::Expired`], and its command is never applied twice.
///
/// Sessions expire by the latest time that any command has carried, and not by the clock of a
/// replica. If the kept responses need too much memory, the sessions of a `Client` stay open, and
/// those that keep the most bytes lose responses first.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SessionLimits {
    /// A session is evicted if it was not used for longer than this, in ms of the time that
    /// commands carry. A later retry is refused as expired and not applied. Default: 1 hour.
    pub ttl_ms: u64,
    /// The most sessions; the least recently used are evicted first. Default: 10,000.
    pub sessions: u32,
    /// How far sequence numbers may exceed the oldest one that the client still waits for, and so
    /// the most responses that are kept for each session. Default: 64.
    pub window: u32,
    /// The most bytes of kept responses. Beyond that, sessions lose responses or are evicted.
    /// Default: 64 MiB.
    pub cached_bytes: u64,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            ttl_ms: 60 * 60 * 1000,
            sessions: 10_000,
            window: 64,
            cached_bytes: 64 << 20,
        }
    }
}
