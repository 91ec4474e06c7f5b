//! The messages of the optional features, and their encoding.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::machine::Ticket;
use synod_core::replicated_log::{SnapshotId, SnapshotMeta};
use synod_core::replication::Round;
use synod_core::{Decode, DecodeError, Encode, Instant, LogIndex, NodeId};

use crate::Term;
use crate::tagged::put;

/// A message of protocol version 2. It travels in a [`Propose`](crate::Body::Propose) with a reserved ticket, which a
/// node of version 1 drops. A cluster with the default settings sends none.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Extension {
    /// The leader asks a follower not to elect another node for a time.
    Lease {
        /// The time of the request, on the leader's clock.
        requested: Instant,
        /// The length of the lease.
        duration: Duration,
    },
    /// The answer to [`Lease`](Self::Lease).
    Granted {
        /// The time in the request.
        requested: Instant,
        /// The length that the follower has granted.
        duration: Duration,
    },
    /// A leader no longer uses its leases. Its successor repeats this message.
    Release {
        /// The term of that leader.
        term: Term,
        /// The time of the latest request that is void, on that leader's clock.
        through: Instant,
    },
    /// A follower describes itself to the leader.
    Profile(Profile),
    /// The leader asks a follower to send a chunk of its snapshot to another node.
    SendChunk {
        /// The receiver.
        to: NodeId,
        /// The snapshot.
        id: SnapshotId,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The limit on the chunk, in bytes.
        max_bytes: u32,
    },
    /// A chunk of a snapshot that a follower sends on the leader's behalf, or that the leader copies to a witness.
    Chunk {
        /// The description of the snapshot.
        meta: SnapshotMeta,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The content.
        chunk: Bytes,
    },
    /// An idle leader asks a follower to stop its election timer until a later round.
    Quiesce {
        /// The leader's round.
        round: Round,
        /// The end of the leader's log, which is committed.
        last: LogIndex,
    },
    /// The follower has stopped its timer in this round.
    Quiesced(Round),
    /// The follower has restarted its timer, and needs heartbeats.
    Wake,
}

/// The settings and snapshots of a follower. The default describes a follower that sends no profile.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub struct Profile {
    /// The follower's priority as a leader; 0 while it has no links to a quorum.
    pub priority: u32,
    /// Whether it is a witness.
    pub is_witness: bool,
    /// Whether it sends its snapshot on the leader's behalf.
    pub serves_snapshots: bool,
    /// Its current snapshot.
    pub snapshot: Option<SnapshotId>,
    /// The snapshot that it is receiving, and the number of bytes that it has.
    pub staged: Option<(SnapshotId, u64)>,
}

/// One tag for each kind of extension. A tag is never reused for another kind.
mod tag {
    pub(super) const LEASE: u8 = 1;
    pub(super) const GRANTED: u8 = 2;
    pub(super) const RELEASE: u8 = 3;
    pub(super) const PROFILE: u8 = 4;
    pub(super) const SEND_CHUNK: u8 = 5;
    pub(super) const CHUNK: u8 = 6;
    pub(super) const QUIESCE: u8 = 7;
    pub(super) const QUIESCED: u8 = 8;
    pub(super) const WAKE: u8 = 9;
}

impl Extension {
    /// The ticket that marks an extension. No proposal has it.
    pub(crate) const TICKET: Ticket = Ticket(u64::MAX - 1);

    /// Returns the encoded fields. The content of a chunk is a second command, so that it is not copied.
    pub(crate) fn into_commands(self) -> Vec<Bytes> {
        let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let (mut fields, mut content) = (BytesMut::new(), None);
        let out = &mut fields;
        match self {
            Self::Lease {
                requested,
                duration,
            } => put!(out, tag::LEASE, requested.as_nanos(), nanos(duration)),
            Self::Granted {
                requested,
                duration,
            } => put!(out, tag::GRANTED, requested.as_nanos(), nanos(duration)),
            Self::Release { term, through } => put!(out, tag::RELEASE, term, through.as_nanos()),
            Self::Profile(of) => put!(
                out,
                tag::PROFILE,
                of.priority,
                of.is_witness,
                of.serves_snapshots,
                of.snapshot,
                of.staged
            ),
            Self::SendChunk {
                to,
                id,
                offset,
                max_bytes,
            } => put!(out, tag::SEND_CHUNK, to, id, offset, max_bytes),
            Self::Chunk {
                meta,
                offset,
                chunk,
            } => {
                put!(out, tag::CHUNK, meta, offset);
                content = Some(chunk);
            }
            Self::Quiesce { round, last } => put!(out, tag::QUIESCE, round, last),
            Self::Quiesced(round) => put!(out, tag::QUIESCED, round),
            Self::Wake => out.put_u8(tag::WAKE),
        }
        [fields.freeze()].into_iter().chain(content).collect()
    }

    /// Reads an extension. Ignores bytes after the known fields, so that a later version can add some.
    pub(crate) fn from_commands(commands: &[Bytes]) -> Result<Self, DecodeError> {
        let command = |at: usize| commands.get(at).cloned().unwrap_or_default();
        let input = &mut command(0);
        Ok(match u8::decode(input)? {
            tag::LEASE => Self::Lease {
                requested: Instant::from_nanos(Decode::decode(input)?),
                duration: Duration::from_nanos(Decode::decode(input)?),
            },
            tag::GRANTED => Self::Granted {
                requested: Instant::from_nanos(Decode::decode(input)?),
                duration: Duration::from_nanos(Decode::decode(input)?),
            },
            tag::RELEASE => Self::Release {
                term: Decode::decode(input)?,
                through: Instant::from_nanos(Decode::decode(input)?),
            },
            tag::PROFILE => Self::Profile(Profile {
                priority: Decode::decode(input)?,
                is_witness: Decode::decode(input)?,
                serves_snapshots: Decode::decode(input)?,
                snapshot: Decode::decode(input)?,
                staged: Decode::decode(input)?,
            }),
            tag::SEND_CHUNK => Self::SendChunk {
                to: Decode::decode(input)?,
                id: Decode::decode(input)?,
                offset: Decode::decode(input)?,
                max_bytes: Decode::decode(input)?,
            },
            tag::CHUNK => Self::Chunk {
                meta: Decode::decode(input)?,
                offset: Decode::decode(input)?,
                chunk: command(1),
            },
            tag::QUIESCE => Self::Quiesce {
                round: Decode::decode(input)?,
                last: Decode::decode(input)?,
            },
            tag::QUIESCED => Self::Quiesced(Decode::decode(input)?),
            tag::WAKE => Self::Wake,
            tag => {
                let what = "raft extension";
                return Err(DecodeError::Tag { what, tag });
            }
        })
    }
}
