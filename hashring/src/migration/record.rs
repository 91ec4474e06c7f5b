//! [`Record`]: the durable state of a migration.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use synod_core::journal::Journaled;
use synod_core::{Decode, DecodeError, Encode};

use super::{CatchUp, End, MAX_CURSOR, Step};
use crate::codec::{VERSION, check_len};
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

synod_core::codec! {
    /// The first byte is the format version, which is 1.
    struct Record<S: Span>: "a migration's record", version VERSION { version, note as NoteFormat };

    enum Note<S: Span> as NoteFormat: "a migration's record" {
        1 => Plan(plan, catch_up),
        2 => Life(life),
        3 => Aborted,
        4 => Step(at, step, cursor via decode_cursor),
        5 => Ended(at, end),
    };

    enum Step: "a step of a migration" {
        1 => Mirror,
        2 => Copy,
        3 => CatchUp,
        4 => Close,
        5 => Flip,
        6 => Drop,
        7 => Undo,
    };

    enum CatchUp: "how a migration catches up" { 1 => Log, 2 => Mirror };
    enum End: "the end of a move" { 1 => Moved, 2 => Undone, 3 => Displaced };
}

fn decode_cursor(input: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
    let cursor = Option::<Bytes>::decode(input)?;
    let len = cursor.as_ref().map_or(0, Bytes::len);
    check_len("a cursor", len, MAX_CURSOR)?;
    Ok(cursor)
}
