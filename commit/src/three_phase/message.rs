//! Messages and records, and their bytes: the format version and a tag.

use bytes::{Bytes, BytesMut};
use synod_core::journal::Journaled;
use synod_core::{Decode, DecodeError, Encode};

use crate::protocol::Decision;

const FORMAT: u8 = 1;

/// A message between the sites of one transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Message {
    /// Coordinator to participant: vote. A no is the decision to abort.
    Prepare,
    /// Participant to coordinator: the vote for yes.
    Yes,
    /// Leader to participant: become committable.
    PreCommit,
    /// Leader to participant: become uncertain again.
    PreAbort,
    /// The answer to `PreCommit` and `PreAbort`.
    Ack,
    /// The decision.
    Decision(Decision),
    /// The sender has restarted in doubt, and asks for the decision.
    Restarted,
}

/// The durable state of a site. Each record replaces the earlier one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Record {
    /// The site may no longer abort alone.
    Prepared,
    /// The site has this decision.
    Decided(Decision),
}

impl Journaled for Record {
    const KIND: &str = "synod-commit three-phase 1";
    type State = Option<Self>;

    fn apply(self, latest: &mut Option<Self>) {
        *latest = Some(self);
    }

    fn records(latest: &Option<Self>) -> impl Iterator<Item = Self> {
        latest.iter().copied()
    }
}

/// The tag of a value is its index plus one.
const MESSAGES: [Message; 8] = [
    Message::Prepare,
    Message::Yes,
    Message::PreCommit,
    Message::PreAbort,
    Message::Ack,
    Message::Decision(Decision::Commit),
    Message::Decision(Decision::Abort),
    Message::Restarted,
];

const RECORDS: [Record; 3] = [
    Record::Prepared,
    Record::Decided(Decision::Commit),
    Record::Decided(Decision::Abort),
];

fn encode<T: PartialEq>(value: &T, all: &[T], out: &mut BytesMut) {
    let tag = (1_u8..).zip(all).find(|(_, known)| *known == value);
    (FORMAT, tag.expect("the list has all values").0).encode(out);
}

fn decode<T: Copy>(input: &mut Bytes, all: &[T], what: &'static str) -> Result<T, DecodeError> {
    let (found, supported) = (u8::decode(input)?, FORMAT);
    if found != supported {
        return Err(DecodeError::Version {
            what,
            found,
            supported,
        });
    }
    let tag = u8::decode(input)?;
    let value = all.get(usize::from(tag.wrapping_sub(1)));
    value.copied().ok_or(DecodeError::Tag { what, tag })
}

impl Encode for Message {
    fn encode(&self, out: &mut BytesMut) {
        encode(self, &MESSAGES, out);
    }
}

impl Decode for Message {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        decode(input, &MESSAGES, "message of three-phase commit")
    }
}

impl Encode for Record {
    fn encode(&self, out: &mut BytesMut) {
        encode(self, &RECORDS, out);
    }
}

impl Decode for Record {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        decode(input, &RECORDS, "record of three-phase commit")
    }
}
