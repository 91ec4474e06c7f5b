//! A database that stands in for the snapshots.
//!
//! A regular snapshot then only syncs the database, and stores a *marker*: a snapshot without bytes,
//! up to which the log is compacted as usual. No protocol knows of markers. If one loads a marker
//! for a peer, the node holds the load back, takes a whole snapshot, and answers that the marker
//! was replaced.

use core::time::Duration;

use synod_core::machine::LoadId;
use synod_core::replicated_log::LogLoaded;
use synod_core::{Chunks, Instant, LogIndex, Role, Status};

/// The time within which a peer repeats its request for a snapshot.
const FRESH: Duration = Duration::from_secs(10);

/// The database of a state machine whose own snapshots are never empty, for `synod`.
#[doc(hidden)]
pub trait Database: Send + Sync {
    /// Returns the size of the state, or `None` while all snapshots must be whole.
    fn size_bytes(&self) -> Option<u64>;

    /// Returns no chunks, and ends once the database has `through` on its disk.
    fn sync(&self, through: LogIndex) -> Chunks;

    /// Returns whether only a peer has the state, because the database is behind its marker or
    /// differs. No peer then gets a snapshot of this node.
    fn is_lost(&self) -> bool {
        false
    }

    /// Returns the files of the database, if they are known.
    fn files(&self) -> Option<&dyn DatabaseFiles> {
        None
    }
}

/// The files of a database, which share the disk and its limit with the log. No method blocks.
#[doc(hidden)]
pub trait DatabaseFiles: Send + Sync {
    /// Returns their size.
    fn bytes(&self) -> u64;

    /// Returns whether work is under way that may free room.
    fn is_shrinking(&self) -> bool;

    /// Takes note of how much the node needs room, of the bytes that its limit allows the files, and
    /// of those that the snapshot under way still needs on the disk.
    fn note_room(&self, shortage: Shortage, allowed_bytes: Option<u64>, snapshot_bytes: u64);

    /// Begins to remove the values that the entries up to `through` have overwritten, and returns
    /// whether they are gone. The database must have these entries.
    fn purge(&self, through: LogIndex) -> bool;
}

/// How much a node needs room on its disk.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Shortage {
    /// It has enough.
    #[default]
    None,
    /// It takes its snapshots early.
    Mild,
    /// It has no room for commands.
    Severe,
}

/// The choice between a marker and a whole snapshot.
#[derive(Default)]
pub(super) struct Markers {
    pub(super) database: Option<Box<dyn Database>>,
    /// The loads that wait for a whole snapshot, each with the index of its marker.
    held: Vec<(LoadId, LogIndex)>,
    /// The loads that wait until this node has the state again.
    withheld: Vec<LoadId>,
    /// The number of markers in a row that a peer has asked for, and the index of the last one.
    exports: u32,
    last_exported: LogIndex,
    fresh_until: Instant,
    /// Whether the node has no peer, and a snapshot that may be a marker from a time with peers.
    pub(super) is_alone: bool,
}

impl Markers {
    pub(super) fn files(&self) -> Option<&dyn DatabaseFiles> {
        self.database.as_ref()?.files()
    }

    pub(super) fn lacks_state(&self) -> bool {
        self.database.as_ref().is_some_and(|it| it.is_lost())
    }

    /// Returns the size of the state, if a regular snapshot may be a marker. A node without peers
    /// takes whole ones, because nothing else could replace its database.
    pub(super) fn state_bytes(&mut self, status: impl FnOnce() -> Status) -> Option<u64> {
        let bytes = self.database.as_ref()?.size_bytes()?;
        let status = status();
        let has_peers = status.voters.len() + status.learners.len() > 1;
        self.is_alone =
            status.voters == [status.node] && !has_peers && status.snapshot > LogIndex::START;
        // A former replica that is now a witness must keep a snapshot that it can send.
        (has_peers && status.role != Role::Witness).then_some(bytes)
    }

    /// Returns whether each marker ends in a whole snapshot, as with a witness.
    pub(super) const fn are_in_vain(&self) -> bool {
        self.exports > 1
    }

    /// Returns the index of a marker after the `last` snapshot, and the sync that precedes it.
    pub(super) fn begin(&self, applied: LogIndex, last: LogIndex) -> Option<(LogIndex, Chunks)> {
        // A storage keeps only a newer snapshot, and a whole one must not wait for another entry.
        let index = Some(applied.previous()).filter(|it| *it > last)?;
        Some((index, self.database.as_ref()?.sync(applied)))
    }

    /// Takes note that a marker was replaced by the next one.
    pub(super) const fn on_unused(&mut self) {
        self.exports = 0;
    }

    /// Returns whether the answer to a load is a marker or a wrong state, which the protocol must
    /// not get.
    pub(super) fn holds(&mut self, load: LoadId, answer: Option<&LogLoaded>) -> bool {
        let Some(LogLoaded::Snapshot { meta, .. }) = answer else {
            return false;
        };
        if meta.size > 0 && self.lacks_state() {
            self.withheld.push(load);
            return true;
        }
        if meta.size > 0 || self.database.is_none() {
            return false;
        }
        if self.last_exported != meta.index() {
            self.last_exported = meta.index();
            self.exports = self.exports.saturating_add(1);
        }
        self.held.push((load, meta.index()));
        true
    }

    /// Returns whether a peer waits for a whole snapshot.
    pub(super) const fn is_export_due(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns whether a whole snapshot is so new that its peer may not have asked for it yet.
    pub(super) fn is_export_fresh(&self, now: Instant) -> bool {
        now < self.fresh_until
    }

    /// Removes a load whose marker no longer exists, or that need not be withheld any more.
    pub(super) fn take_obsolete(
        &mut self,
        now: Instant,
        snapshot: impl FnOnce() -> LogIndex,
    ) -> Option<LoadId> {
        if !self.withheld.is_empty() && !self.lacks_state() {
            return self.withheld.pop();
        }
        let (_, marker) = *self.held.first()?;
        (marker < snapshot()).then(|| {
            self.fresh_until = now + FRESH;
            self.held.remove(0).0
        })
    }
}
