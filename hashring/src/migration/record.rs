//! [`Record`]: the durable state of a migration.

use alloc::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::journal::Journaled;
use synod_core::{Decode, DecodeError, Encode};

use super::{CatchUp, End, MAX_CURSOR, Step};
use crate::codec::{decode_version, encode_version};
use crate::plan::Plan;
use crate::span::{HashRange, Span};

/// A durable record of a migration. A record replaces all earlier records with the same
/// [`key`](Self::key), so a storage can keep only the last one for each key, and return them in any
/// order. Remaining records of earlier migrations are ignored.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Record<S = HashRange> {
    /// The version of the migration.
    pub version: u64,
    /// The content.
    pub note: Note<S>,
}

/// The content of a [`Record`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Note<S = HashRange> {
    /// The plan and the method to catch up. This is the first record.
    Plan(Plan<S>, CatchUp),
    /// The number of restarts.
    Life(u64),
    /// The migration was aborted, so no further moves start.
    Aborted,
    /// A move has reached this step and this cursor.
    Step(u64, Step, Option<Bytes>),
    /// A move has ended.
    Ended(u64, End),
}

impl<S> Record<S> {
    /// Returns the key of the record: a number for the plan, the restarts, the abort and each move.
    pub const fn key(&self) -> u64 {
        match self.note {
            Note::Plan(..) => 0,
            Note::Life(_) => 1,
            Note::Aborted => 2,
            Note::Step(at, ..) | Note::Ended(at, _) => at.saturating_add(3),
        }
    }
}

impl<S: Span + Encode + Decode + Send + 'static> Journaled for Record<S> {
    const KIND: &str = "synod-hashring migration 1";
    /// The last record for each [key](Self::key).
    type State = BTreeMap<u64, Self>;

    fn apply(self, state: &mut Self::State) {
        state.insert(self.key(), self);
    }

    fn records(state: &Self::State) -> impl Iterator<Item = Self> {
        state.values().cloned()
    }
}

/// The tag of each variant. A tag is never reused for another variant.
mod tag {
    pub(super) const PLAN: u8 = 1;
    pub(super) const LIFE: u8 = 2;
    pub(super) const ABORTED: u8 = 3;
    pub(super) const STEP: u8 = 4;
    pub(super) const ENDED: u8 = 5;
}

const WHAT: &str = "a migration's record";

/// The first byte is the format version, which is 1.
impl<S: Span + Encode> Encode for Record<S> {
    fn encode(&self, out: &mut BytesMut) {
        encode_version(out);
        self.version.encode(out);
        match &self.note {
            Note::Plan(plan, catch_up) => {
                out.put_u8(tag::PLAN);
                plan.encode(out);
                catch_up.encode(out);
            }
            Note::Life(life) => {
                out.put_u8(tag::LIFE);
                life.encode(out);
            }
            Note::Aborted => out.put_u8(tag::ABORTED),
            Note::Step(at, step, cursor) => {
                out.put_u8(tag::STEP);
                at.encode(out);
                step.encode(out);
                cursor.encode(out);
            }
            Note::Ended(at, end) => {
                out.put_u8(tag::ENDED);
                at.encode(out);
                end.encode(out);
            }
        }
    }
}

impl<S: Span + Decode> Decode for Record<S> {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        decode_version(input, WHAT)?;
        let version = Decode::decode(input)?;
        let note = match u8::decode(input)? {
            tag::PLAN => Note::Plan(Decode::decode(input)?, Decode::decode(input)?),
            tag::LIFE => Note::Life(Decode::decode(input)?),
            tag::ABORTED => Note::Aborted,
            tag::STEP => {
                let (at, step) = Decode::decode(input)?;
                let cursor: Option<Bytes> = Decode::decode(input)?;
                let len = cursor.as_ref().map_or(0, Bytes::len);
                if len > MAX_CURSOR {
                    return Err(DecodeError::TooLong {
                        what: "a cursor",
                        len: len as u64,
                        limit: MAX_CURSOR as u64,
                    });
                }
                Note::Step(at, step, cursor)
            }
            tag::ENDED => Note::Ended(Decode::decode(input)?, Decode::decode(input)?),
            tag => return Err(DecodeError::Tag { what: WHAT, tag }),
        };
        Ok(Self { version, note })
    }
}

crate::codec::names! { Step, "a step of a migration":
    Mirror = 1, Copy = 2, CatchUp = 3, Close = 4, Flip = 5, Drop = 6, Undo = 7
}
crate::codec::names! { CatchUp, "how a migration catches up": Log = 1, Mirror = 2 }
crate::codec::names! { End, "the end of a move": Moved = 1, Undone = 2, Displaced = 3 }
