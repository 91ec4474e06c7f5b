//! What nodes say to each other.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::machine::Ticket;

use crate::entry::{Entry, Key};
use crate::error::Exceeded;
use crate::partition::weight;
use crate::vector::{Dot, Vector};

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    pub(super) body: Body,
}

/// The content of a message. Tickets and the numbers of pulls begin again at each start, which is
/// safe because an answer travels only on the link of its question.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Body {
    /// Asks for the entry of a key, if it has at most `max_bytes`.
    Get {
        ticket: Ticket,
        key: Key,
        max_bytes: u64,
        /// The fingerprint of the sender's layout.
        layout: u64,
    },
    /// The entry is larger than that.
    Large { ticket: Ticket, bytes: u64 },
    /// The durable entry. `is_filled` says whether it counts for a read quorum.
    Got {
        ticket: Ticket,
        entry: Entry,
        is_filled: bool,
    },
    /// The replica has ignored a `Get` or a `Put`, because its disk is too slow.
    Busy { ticket: Ticket },
    /// Asks one replica to give a write its dot. It is never repeated.
    Begin { ticket: Ticket, write: Write },
    /// The durable entry after that write.
    Begun {
        ticket: Ticket,
        entry: Entry,
        dot: Dot,
    },
    /// The write would exceed a limit, and has had no effect.
    Refused { ticket: Ticket, why: Exceeded },
    /// Asks to join an entry. `dot` is the write that has led to it, and `None` in a read repair.
    Put {
        ticket: Ticket,
        key: Key,
        entry: Entry,
        dot: Option<Dot>,
    },
    /// The entry is durable.
    Stored { ticket: Ticket },
    /// Begins a comparison.
    Summary { summary: Summary },
    /// Asks for entries that the sender may lack.
    Pull { pull: Pull },
    /// The answer to a pull.
    Page { page: Page },
    /// The sender has durably stored this edition of a partition that the receiver hands over.
    Taken { partition: u8, edition: u64 },
}

/// A write before it has a dot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Write {
    pub(super) key: Key,
    /// The value, or `None` for a deletion.
    pub(super) value: Option<Bytes>,
    pub(super) seen: Vector,
    pub(super) dependencies: Vector,
    pub(super) timestamp: u64,
    pub(super) last_writer_wins: bool,
}

/// What the sender has of the partitions that the receiver replicates, in the layout of either.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Summary {
    /// A number that is new at each start of the sender.
    pub(super) start: u64,
    /// The fingerprint of the sender's layout.
    pub(super) layout: u64,
    /// The partitions that the sender replicates.
    pub(super) wanted: Vec<u8>,
    pub(super) offers: Vec<Offer>,
    /// The writes that all replicas have, for the partitions of the sender.
    pub(super) stable: Vector,
    pub(super) wants_summary: bool,
}

/// The durable state of a partition on its sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Offer {
    pub(super) partition: u8,
    pub(super) floor: Vector,
    pub(super) ceiling: Vector,
    /// The number of this state, if the sender is not a replica and waits to drop it.
    pub(super) edition: Option<u64>,
}

/// The request for the next page of a partition.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Pull {
    pub(super) number: u64,
    pub(super) partition: u8,
    /// The last key of the previous page.
    pub(super) after: Option<Key>,
    /// The sender's digest of each bucket.
    pub(super) digests: Vec<u64>,
    /// The sender's floor. It needs no value below that, so the page leaves these values empty.
    pub(super) floor: Vector,
}

/// All entries of a range of keys, in the buckets whose digests differ.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Page {
    pub(super) number: u64,
    /// The present state of the partition. Its floor belongs to the context of every key.
    pub(super) offer: Offer,
    /// The dependencies of the keys without an entry.
    pub(super) dependencies: Vector,
    /// A bit for each bucket that differs.
    pub(super) buckets: u32,
    pub(super) entries: Vec<(Key, Entry)>,
    /// Whether the range ends with the partition. If not, it ends with the last entry.
    pub(super) is_last: bool,
}

impl Body {
    /// Returns about the size of the entries and offers of a message that waits for the disk.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Got { entry, .. } | Self::Begun { entry, .. } => entry.bytes(),
            Self::Page { page } => page.bytes(),
            Self::Summary { summary } => summary.offers.iter().map(Offer::bytes).sum(),
            _ => 0,
        }
    }
}

impl Offer {
    pub(super) const fn bytes(&self) -> usize {
        self.floor.bytes() + self.ceiling.bytes() + 16
    }
}

impl Page {
    pub(super) fn bytes(&self) -> usize {
        let entries = self.entries.iter();
        entries.map(|(key, entry)| weight(key, entry)).sum()
    }
}

synod_core::codec! {
    struct Message { body };
    struct Write { key, value, seen, dependencies, timestamp, last_writer_wins };
    struct Summary { start, layout, wanted, offers, stable, wants_summary };
    struct Offer { partition, floor, ceiling, edition };
    struct Pull { number, partition, after, digests, floor };
    struct Page { number, offer, dependencies, buckets, entries, is_last };

    enum Body: "a message of a replica" {
        0 => Get { ticket, key, max_bytes, layout },
        1 => Got { ticket, entry, is_filled },
        2 => Begin { ticket, write },
        3 => Begun { ticket, entry, dot },
        4 => Refused { ticket, why },
        5 => Put { ticket, key, entry, dot },
        6 => Stored { ticket },
        7 => Summary { summary },
        8 => Pull { pull },
        9 => Page { page },
        10 => Taken { partition, edition },
        11 => Large { ticket, bytes },
        12 => Busy { ticket },
    };
}
