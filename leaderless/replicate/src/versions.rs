//! The answer to a read or write.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::entry::{Entry, Key, Sibling};
use crate::vector::Vector;

/// The number of actors beyond which a client gets only the dots of its values. The rest of a
/// context removes their predecessors from a replica that lags, which a repair does, too.
pub(crate) const MAX_SEEN_ACTORS: usize = 100;

/// The values of a key that no write has replaced: none if the key is absent, and several if
/// clients have written without seeing each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Versions {
    pub(crate) values: Vec<Bytes>,
    pub(crate) seen: Seen,
}

/// The writes that a client has seen of one key. A write with it replaces exactly their values.
///
/// The default has seen nothing. `to_string` and `parse` carry it through a form or a header. The
/// text has a checksum and no signature. Sign it if it passes through clients that you do not
/// trust: a forged context can discard writes to its key, and lengthen all contexts of a partition.
///
/// # Size
///
/// As text, a context takes 32 characters for each replica that has written a value of the key, or
/// has recently written to the key's partition. After each restart, a replica takes a further entry
/// of 32 characters. Beyond 100 entries, the context identifies only the present values of the key,
/// and no longer the older values that they have replaced. A lagging replica may then show a
/// replaced value to sessions and to writers, until it has caught up.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
pub struct Seen {
    pub(crate) key_hash: u64,
    pub(crate) context: Vector,
    pub(crate) timestamp: u64,
}

impl Versions {
    pub(crate) fn new(key: &Key, mut entry: Entry) -> Self {
        if entry.context.dots().len() > MAX_SEEN_ACTORS {
            entry.context = entry.dots().collect();
        }
        entry.siblings.sort_unstable_by_key(Sibling::rank);
        let seen = Seen {
            key_hash: key.hash,
            timestamp: entry.timestamp(),
            context: entry.context,
        };
        let values = entry.siblings.into_iter().map(|sibling| sibling.value);
        Self {
            values: values.collect(),
            seen,
        }
    }

    /// Returns the values in the order of their timestamps. Merge them, and write the result with
    /// [`seen`](Self::seen).
    #[must_use]
    pub fn values(&self) -> &[Bytes] {
        &self.values
    }

    /// Returns the value with the greatest timestamp. The others are lost to a client that ignores
    /// them and writes with [`seen`](Self::seen).
    #[must_use]
    pub fn latest(&self) -> Option<&Bytes> {
        self.values.last()
    }

    /// Returns the context for a write that replaces all of these values.
    #[must_use]
    pub const fn seen(&self) -> &Seen {
        &self.seen
    }
}
