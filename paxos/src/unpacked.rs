//! The content of a received message of a decree or of the registers.

use synod_core::replication::Introduction;

/// A message as the `wire.rs` of its protocol has unpacked it.
pub(crate) enum Unpacked<B> {
    /// A message of the protocol.
    Protocol(B),
    /// The identity of the sender's storage. It is the first message on every link.
    Introduction(Introduction),
}

impl<B> Unpacked<B> {
    pub(crate) const fn introduction(&self) -> Option<&Introduction> {
        match self {
            Self::Protocol(_) => None,
            Self::Introduction(said) => Some(said),
        }
    }
}
