//! Values and their identity.

use core::fmt;

use bytes::Bytes;

/// The identity of a value: the client that proposed it, and its sequence number there.
///
/// Values are compared by identity, never by their bytes. If two clients propose the same bytes,
/// these are two values. If a client proposes the same value again, on any node, it is the same
/// value. The application must give each client a different number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ValueId {
    /// The client.
    pub client: u64,
    /// The sequence number of the value.
    pub sequence: u64,
}

impl fmt::Display for ValueId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}.{}", self.client, self.sequence)
    }
}

synod_core::debug_as_display!(ValueId);

/// A value: its identity and its bytes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Value {
    /// The identity, by which values are compared.
    pub id: ValueId,
    /// The content. The protocol does not read it.
    pub payload: Bytes,
}

impl Value {
    /// Creates the value with number `sequence` of `client`.
    #[must_use]
    pub const fn new(client: u64, sequence: u64, payload: Bytes) -> Self {
        Self {
            id: ValueId { client, sequence },
            payload,
        }
    }
}

synod_core::codec! {
    /// The encoding has 16 bytes: client and sequence.
    struct ValueId { client, sequence };
    struct Value { id, payload };
}
