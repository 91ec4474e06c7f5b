//! What nodes say to each other.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::{Buf as _, Bytes, BytesMut};
use synod_core::machine::Ticket;
use synod_core::replication::StorageStart;
use synod_core::{Decode, DecodeError, Encode};

use super::command::Range;
use super::list::{List, Report};
use crate::codec::{boxed, invalid};
use crate::entry::{Entry, Key};
use crate::error::Exceeded;
use crate::partition::weight;
use crate::vector::{Dot, Vector};

/// The tag of a message with several bodies. A single body stands for itself.
const BATCH: u8 = 13;

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    pub(super) bodies: Vec<Body>,
}

/// The content of a message. Tickets and the numbers of pulls begin again at each start, which is
/// safe because an answer travels only on the link of its question.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Body {
    /// The key of the sender's cluster or 0, and the latest start of the receiver that it knows.
    /// A sender without a key adds a sample of its floors. Only a peer that has sent this gets the
    /// next three bodies.
    Introduction {
        key: u64,
        start: StorageStart,
        sample: Vector,
    },
    /// The list of the sender, and whether it has recognised the disk of the receiver.
    Members { list: Box<List>, is_related: bool },
    /// The durable state of the sender.
    Report { report: Box<Report> },
    /// The N to which the sender is set, once its list has another. It travels alone.
    Copies { count: u8 },
    /// An operator has accepted the loss of these partitions, under the list with this number.
    Loss { number: u64, partitions: Vec<u8> },
    /// The sender admits the receiver, and asks for its hello.
    Greeting,
    /// The latest start and mark of the receiver that the sender knows.
    Hello {
        start: StorageStart,
        mark: Option<Mark>,
    },
    /// The latest durable start of the sender.
    Started { start: StorageStart },
    /// The mark of the sender.
    Wrote { mark: Mark },
    /// Asks for the entry of a key, with a context that also names these actors.
    Peek { get: Get, named: Vector },
    /// The entry in memory.
    Peeked { ticket: Ticket, answer: Answer },
    /// The entry is larger than `max_bytes`.
    Large { ticket: Ticket, bytes: u64 },
    /// The replica has ignored a request, because its disk is too slow.
    Busy { ticket: Ticket },
    /// Asks one replica to give a write its dot. Only a refused one is repeated.
    Begin { ticket: Ticket, write: Write },
    /// The entry after that write. `Stored` follows.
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
    /// Asks for a page of keys, of at most `max_bytes`. The key of `get` is empty.
    List { get: Get, range: Range },
    /// The page, or `None` if the replica is filling or has another layout.
    Listed {
        ticket: Ticket,
        keys: Option<Vec<Key>>,
    },
    /// Begins a comparison.
    Summary { summary: Summary },
    /// Asks for entries that the sender may lack.
    Pull { pull: Pull },
    /// The answer to a pull.
    Page { page: Page },
    /// The sender has durably stored this edition of a partition that the receiver hands over.
    Taken { partition: u8, edition: u64 },
    /// The number of the summary that follows, and of the last one that the sender has received.
    Numbered { number: u64, echo: u64 },
    /// The next offer of this partition is whole, and does not add to the earlier ones.
    Retract { partition: u8 },
    /// The floors of this summary are durable, and so is all that the members have of `gaps`.
    Durable { number: u64, gaps: Vector },
}

/// The writes that a process has begun.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Mark {
    /// A number that is new for each process.
    pub(super) process: u64,
    pub(super) count: u64,
    /// The digest of all these writes.
    pub(super) digest: u64,
}

/// The request for the entry of a key, if it has at most `max_bytes`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Get {
    pub(super) ticket: Ticket,
    pub(super) key: Key,
    pub(super) max_bytes: u64,
    /// The fingerprint of the sender's layout.
    pub(super) layout: u64,
}

/// The entry of a key on one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Answer {
    pub(super) entry: Entry,
    /// The number of actors that the question has named. An answer without it is ignored.
    pub(super) named: Option<u64>,
    pub(super) standing: Standing,
    pub(super) is_durable: bool,
}

/// The reads for which an answer counts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Standing {
    /// All of them.
    Filled,
    /// Those that promise nothing: the node is a stand-in, or has waited in vain for its peers.
    Weak,
    /// None: the disk is new to the partition, or may be an older copy.
    Empty,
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

/// The state of a partition in the memory of its sender.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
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

impl Message {
    pub(super) fn of(body: Body) -> Self {
        let bodies = alloc::vec![body];
        Self { bodies }
    }
}

impl Body {
    /// Returns about the size of the body, in a message or in memory.
    pub(super) fn bytes(&self) -> usize {
        let content = match self {
            Self::Peek { get, named } => get.key.bytes.len() + named.bytes(),
            Self::Peeked { answer, .. } => answer.entry.bytes(),
            Self::Begin { write, .. } => {
                let value = write.value.as_ref().map_or(0, Bytes::len);
                write.key.bytes.len() + value + write.seen.bytes() + write.dependencies.bytes()
            }
            Self::Begun { entry, .. } => entry.bytes(),
            Self::Put { key, entry, .. } => key.bytes.len() + entry.bytes(),
            Self::List { range, .. } => range.after.as_ref().map_or(0, |key| key.bytes.len()),
            Self::Listed { keys, .. } => keys.iter().flatten().map(|key| key.bytes.len() + 4).sum(),
            Self::Pull { pull } => 8 * pull.digests.len() + pull.floor.bytes(),
            Self::Durable { gaps, .. } => gaps.bytes(),
            Self::Page { page } => page.bytes(),
            Self::Summary { summary } => {
                summary.stable.bytes() + summary.offers.iter().map(Offer::bytes).sum::<usize>()
            }
            _ => 0,
        };
        256 + content
    }
}

impl Offer {
    pub(super) const fn bytes(&self) -> usize {
        self.floor.bytes() + self.ceiling.bytes() + 16
    }
}

impl Page {
    pub(super) fn bytes(&self) -> usize {
        let entries = self.entries.iter().map(|(key, entry)| weight(key, entry));
        entries.sum::<usize>() + self.offer.bytes() + self.dependencies.bytes()
    }
}

impl Encode for Message {
    fn encode(&self, out: &mut BytesMut) {
        if let [body] = &self.bodies[..] {
            return body.encode(out);
        }
        BATCH.encode(out);
        self.bodies.encode(out);
    }

    fn since_protocol(&self) -> u16 {
        match self.bodies[..] {
            [Body::Copies { .. }] => 8,
            _ => 1,
        }
    }
}

impl Decode for Message {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        if input.first() != Some(&BATCH) {
            return Body::decode(input).map(Self::of);
        }
        input.advance(1);
        let bodies = Vec::decode(input)?;
        if bodies.len() < 2 {
            return Err(invalid("a batch", "it must have at least two bodies"));
        }
        Ok(Self { bodies })
    }
}

/// The form in which a greeting travels. A transport of the application negotiates no version, so
/// the greeting has no tag of its own. Tickets begin at 1.
const GREETING: Body = Body::Busy { ticket: Ticket(0) };

impl Encode for Body {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Greeting => Rows::encode(&GREETING, out),
            body => Rows::encode(body, out),
        }
    }
}

impl Decode for Body {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match Rows::decode(input)? {
            Self::Busy { ticket: Ticket(0) } => Self::Greeting,
            body => body,
        })
    }
}

synod_core::codec! {
    struct Mark { process, count, digest };
    struct Get { ticket, key, max_bytes, layout };
    struct Range { partition, after };
    struct Answer { entry, named, standing, is_durable };
    struct Write { key, value, seen, dependencies, timestamp, last_writer_wins };
    struct Summary { start, layout, wanted, offers, stable, wants_summary };
    struct Offer { partition, floor, ceiling, edition };
    struct Pull { number, partition, after, digests, floor };
    struct Page { number, offer, dependencies, buckets, entries, is_last };

    enum Standing: "the standing of a replica" {
        0 => Filled,
        1 => Weak,
        2 => Empty,
    };

    // The tags 0 and 1 are retired, and must not be used again.
    enum Body as Rows: "a message of a replica" {
        ..,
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
        14 => Hello { start, mark },
        15 => Started { start },
        16 => Wrote { mark },
        17 => Peek { get, named },
        18 => Peeked { ticket, answer },
        20 => Numbered { number, echo },
        21 => Retract { partition },
        22 => Durable { number, gaps },
        25 => List { get, range },
        26 => Listed { ticket, keys },
        27 => Introduction { key, start, sample },
        28 => Members { list via boxed, is_related },
        29 => Report { report via boxed },
        30 => Loss { number, partitions },
        31 => Copies { count },
    };
}
