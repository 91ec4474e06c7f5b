//! The identity of a proposal in fast rounds, and votes for such proposals.

use bytes::{Bytes, BytesMut};
use synod_core::replicated_log::{Entries, Entry, EntryKind};
use synod_core::{Decode, Encode, LogIndex};

/// The identity of a proposal: one start of the proposer's machine, and a number that it uses once. Fast rounds
/// compare proposals by identity, not by their bytes: two clients that propose equal bytes want two entries.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ProposalId {
    /// The start of the proposer's machine.
    pub life: u64,
    /// The number of the proposal: the ticket of a command.
    pub number: u64,
}

impl ProposalId {
    /// The identity of a blank, which fills a gap. All blanks are the same proposal.
    pub const BLANK: Self = Self { life: 0, number: 0 };

    /// The length of an identity at the end of an entry.
    const BYTES: usize = 16;

    /// Returns an entry with this identity. The entry copies the command, because the identity follows it in the
    /// same payload on every disk.
    pub(crate) fn command(self, command: &Bytes) -> Entry {
        let mut payload = BytesMut::with_capacity(command.len() + Self::BYTES);
        payload.extend_from_slice(command);
        self.encode(&mut payload);
        Entry {
            kind: EntryKind::Named,
            payload: payload.freeze(),
        }
    }

    /// Returns the identity of an entry, if it has one.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        match entry.kind {
            EntryKind::Blank if entry.payload.is_empty() => Some(Self::BLANK),
            // A command with the identity of a blank is malformed: it must not pass for a blank.
            EntryKind::Named => Self::decode_all(split(&entry.payload)?.1)
                .ok()
                .filter(|id| *id != Self::BLANK),
            EntryKind::Blank | EntryKind::Command | EntryKind::Config => None,
        }
    }

    /// Returns whether any of these entries is a command with an identity.
    pub(crate) fn any_in(entries: &Entries) -> bool {
        let named = |entry: &Entry| match entry.kind {
            EntryKind::Named => true,
            EntryKind::Blank | EntryKind::Command | EntryKind::Config => false,
        };
        entries.as_slice().iter().any(named)
    }

    /// Returns the entry for the application, without its identity.
    pub(crate) fn strip(entry: &Entry) -> Entry {
        if entry.kind != EntryKind::Named {
            return entry.clone();
        }
        let plain = split(&entry.payload).map_or_else(|| entry.payload.clone(), |(plain, _)| plain);
        Entry::command(plain)
    }

    /// Returns the identity with a number greater by `count`. Blanks stay blanks.
    pub(crate) const fn plus(self, count: u64) -> Self {
        if self.life == 0 && self.number == 0 {
            return self;
        }
        Self {
            life: self.life,
            number: self.number.wrapping_add(count),
        }
    }
}

/// Splits a payload into the command and the encoded identity.
fn split(payload: &Bytes) -> Option<(Bytes, Bytes)> {
    let at = payload.len().checked_sub(ProposalId::BYTES)?;
    Some((payload.slice(..at), payload.slice(at..)))
}

synod_core::codec! {
    /// 16 bytes.
    struct ProposalId { life, number };
    struct Votes { first, count, name };
}

/// Votes in consecutive slots for consecutive proposals, or for blanks.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Votes {
    /// The first slot.
    pub first: LogIndex,
    /// The number of slots.
    pub count: u32,
    /// The proposal in the first slot. Each further slot has the next number of the same life; blanks have no
    /// numbers.
    pub name: ProposalId,
}

impl Votes {
    /// Returns the last slot. In a message from a peer it may be any number.
    pub(crate) const fn last(&self) -> LogIndex {
        LogIndex(
            self.first
                .0
                .saturating_add(self.count as u64)
                .saturating_sub(1),
        )
    }

    /// Appends a vote for `id` in the slot `at`.
    pub(crate) fn push(all: &mut alloc::vec::Vec<Self>, at: LogIndex, id: ProposalId) {
        if let Some(run) = all.last_mut()
            && run.last().next() == at
            && run.name.plus(u64::from(run.count)) == id
        {
            run.count += 1;
            return;
        }
        all.push(Self {
            first: at,
            count: 1,
            name: id,
        });
    }

    /// Appends votes for all of these entries that have an identity.
    pub(crate) fn extend(all: &mut alloc::vec::Vec<Self>, entries: &Entries) {
        for (at, entry) in entries.iter() {
            if let Some(id) = ProposalId::of(entry) {
                Self::push(all, at, id);
            }
        }
    }
}
