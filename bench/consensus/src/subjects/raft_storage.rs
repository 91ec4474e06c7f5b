//! An in-memory log for the `raft` crate.

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Ready, Result, Storage, StorageError};

/// Entries in a vector, entry 1 first; never compacted.
///
/// The crate's own `MemStorage` copies every entry that is appended and takes a lock at every call. This one moves
/// the entries in, and needs no lock, because the machine owns it.
#[derive(Debug)]
pub(super) struct VecStorage {
    state: RaftState,
    pub(super) entries: Vec<Entry>,
}

impl VecStorage {
    /// An empty log for a cluster of `voters`.
    pub(super) fn new(voters: Vec<u64>) -> Self {
        let state = RaftState::new(HardState::default(), ConfState::from((voters, vec![])));
        Self {
            state,
            entries: Vec::new(),
        }
    }

    /// Takes the state and the entries, which replace what is there from the first one's index on.
    pub(super) fn save(&mut self, ready: &mut Ready) {
        if let Some(first) = ready.entries().first() {
            self.entries.truncate(position(first.index));
            self.entries.append(&mut ready.take_entries());
        }
        if let Some(state) = ready.hs() {
            self.state.hard_state = state.clone();
        }
    }
}

fn position(index: u64) -> usize {
    usize::try_from(index - 1).expect("a log in memory is indexed by usize")
}

impl Storage for VecStorage {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(self.state.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        // The entries beyond the limit are not copied only to be dropped. The first always fits.
        let mut entries = &self.entries[position(low)..position(high)];
        if let Some(most) = max_size.into().filter(|&most| most != raft::NO_LIMIT) {
            let mut size = 0;
            let excess = entries.iter().position(|entry| {
                size += entry.data.len() as u64;
                size > most
            });
            entries = &entries[..excess.map_or(entries.len(), |at| at.max(1))];
        }
        Ok(entries.to_vec())
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index == 0 {
            return Ok(0);
        }
        let entry = self.entries.get(position(index));
        entry
            .map(|entry| entry.term)
            .ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> Result<u64> {
        Ok(1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.entries.len() as u64)
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> Result<Snapshot> {
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}
