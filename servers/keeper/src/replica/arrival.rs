//! The replicated agreement on the first tree of an ensemble.
//!
//! Each participant logs an offer: its import, or none. Once all have offered, the offers decide:
//!
//! | participants with an import | the first tree |
//! |---|---|
//! | none | is empty |
//! | a minority | is undecided, because a commit of ZooKeeper may be missing from all imports |
//! | a majority | is the import with the greatest rank, which has every commit |
//!
//! A server with the winning import logs it in chunks. Until the last chunk, each start of a
//! participant voids all offers, and the running servers offer again. So the loss of the winner's
//! disk selects the next import, and the offers of an abandoned move decide nothing after ZooKeeper
//! has run again. Every entry may be lost, repeated or late.

use std::mem;

use bytes::{Bytes, BytesMut};
use synod::NodeId;
use synod::core::{Chunks, Decode, DecodeError, Encode, StateMachineError};

/// The first byte of an [`Entry`]. The entries of the machine begin with their version, from 1 up.
pub(super) const MARK: u8 = 0xff;

const OFFER: u8 = 1;
const CHUNK: u8 = 2;
const START: u8 = 3;

const SNAPSHOT_VERSION: u8 = 2;

/// The state of the agreement.
#[derive(Default, Debug)]
pub(super) struct Arrival {
    pub(super) progress: Progress,
    /// The bytes of the winning import that the log has had so far.
    staged: Vec<Bytes>,
}

/// The part of the state from which a server learns its next step.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Progress {
    /// The latest offer of each participant, in the order of the log.
    pub(crate) offers: Vec<Offer>,
    pub(crate) winner: Option<Import>,
    /// The number of staged bytes.
    pub(crate) received: u64,
    /// Whether the ensemble has its first tree: the winner, or else an empty one.
    pub(crate) is_complete: bool,
}

/// The `myid` of a participant, and its import.
pub(crate) type Offer = (NodeId, Option<Import>);

/// The description of an imported state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Import {
    /// ZooKeeper's `currentEpoch`.
    pub(crate) epoch: u64,
    pub(crate) zxid: u64,
    /// The length of the encoded state, in bytes.
    pub(crate) length: u64,
    /// The CRC-32 of the encoded state.
    pub(crate) checksum: u32,
}

/// A command in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Entry {
    /// The start of a participant.
    Start,
    /// An offer, and the participants in the list of its server.
    Offer(Offer, Vec<NodeId>),
    /// The bytes of an import from an offset on.
    Chunk(Import, u64, Bytes),
}

impl Arrival {
    /// Applies an entry. Returns the encoded first tree after its last chunk.
    pub(super) fn apply(&mut self, entry: Entry) -> Option<Chunks> {
        match entry {
            _ if self.progress.is_complete => {}
            Entry::Start => *self = Self::default(),
            Entry::Offer(offer, participants) => self.consider(offer, &participants),
            Entry::Chunk(import, offset, bytes) => return self.stage(import, offset, bytes),
        }
        None
    }

    fn consider(&mut self, offer: Offer, participants: &[NodeId]) {
        let progress = &mut self.progress;
        let offers = &mut progress.offers;
        offers.retain(|(server, _)| *server != offer.0 && participants.contains(server));
        offers.push(offer);
        let imports = Vec::from_iter(offers.iter().filter_map(|(_, import)| *import));
        let have_all_offered = offers.len() == participants.len();
        let is_decided = have_all_offered && 2 * imports.len() > participants.len();
        let best = imports.into_iter().max_by_key(Import::rank);
        progress.is_complete = have_all_offered && best.is_none();
        let winner = best.filter(|_| is_decided);
        if winner != progress.winner {
            progress.winner = winner;
            progress.received = 0;
            self.staged.clear();
        }
    }

    fn stage(&mut self, import: Import, offset: u64, bytes: Bytes) -> Option<Chunks> {
        let progress = &mut self.progress;
        if progress.winner != Some(import) || progress.received != offset {
            return None;
        }
        progress.received += bytes.len() as u64;
        progress.is_complete = progress.received >= import.length;
        self.staged.push(bytes);
        let whole = progress.is_complete.then(|| mem::take(&mut self.staged))?;
        progress.received = 0;
        Some(Chunks::new(whole.into_iter().map(Ok)))
    }

    /// Returns the beginning of a snapshot: a version, the progress and the staged bytes.
    pub(super) fn snapshot(&self) -> Chunks {
        let head = (SNAPSHOT_VERSION, self.progress.to_bytes()).to_bytes();
        Chunks::new([head].into_iter().chain(self.staged.clone()).map(Ok))
    }

    /// Removes the beginning of a snapshot from `chunks`.
    pub(super) fn restore(chunks: &mut Chunks) -> Result<Self, StateMachineError> {
        let invalid = |error: DecodeError| StateMachineError::new(error.to_string());
        let (found, length) = <(u8, u32)>::decode_all(chunks.split_to(5)?).map_err(invalid)?;
        if found != SNAPSHOT_VERSION {
            return Err(invalid(DecodeError::Version {
                what: "a snapshot of synod-keeper",
                found,
                supported: SNAPSHOT_VERSION,
            }));
        }
        let progress = Progress::decode_all(chunks.split_to(length as usize)?).map_err(invalid)?;
        let staged = vec![chunks.split_to(progress.received as usize)?];
        Ok(Self { progress, staged })
    }
}

impl Import {
    /// Returns the values by which ZooKeeper elects its leader.
    pub(crate) const fn rank(&self) -> (u64, u64) {
        (self.epoch, self.zxid)
    }
}

synod::core::codec! {
    struct Import { epoch, zxid, length, checksum };
    struct Progress { offers, winner, received, is_complete };
}

impl Encode for Entry {
    fn encode(&self, out: &mut BytesMut) {
        MARK.encode(out);
        match self {
            Self::Start => START.encode(out),
            Self::Offer(offer, participants) => (OFFER, (*offer, participants.clone())).encode(out),
            Self::Chunk(import, offset, bytes) => {
                (CHUNK, (*import, (*offset, bytes.clone()))).encode(out);
            }
        }
    }
}

impl Decode for Entry {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let what = "an entry of the import";
        match <(u8, u8)>::decode(input)? {
            (MARK, START) => Ok(Self::Start),
            (MARK, OFFER) => Ok(Self::Offer(Offer::decode(input)?, Vec::decode(input)?)),
            (MARK, CHUNK) => {
                let (import, (offset, bytes)) = Decode::decode(input)?;
                Ok(Self::Chunk(import, offset, bytes))
            }
            (_, tag) => Err(DecodeError::Tag { what, tag }),
        }
    }
}

#[cfg(test)]
mod tests;
