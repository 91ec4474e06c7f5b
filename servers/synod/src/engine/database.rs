//! The size of a durable state, and its database as the snapshot.
//!
//! If a [`Durable`](crate::durable::Durable) has a syncer, the regular snapshots of its node are
//! [markers](synod_node::Database). The database is then the node's only copy of the state. Its
//! records have a format that earlier releases refuse, because those would send a marker to a peer.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use super::panics::contained;
use crate::durable::{Result, Syncer};
use crate::runtime::lock;

/// The size beyond which no restart causes a digest, unless digests are known to be quick.
const LARGE_BYTES: u64 = 64 << 20;

/// The time of a quick digest.
pub(crate) const QUICK: Duration = Duration::from_millis(100);

/// What the tasks of a server know of its database.
#[derive(Default)]
pub(crate) struct Database {
    /// The size of the state, by its last snapshot or sync.
    pub(super) bytes: AtomicU64,
    /// The engine drops it, on a thread that may block.
    pub(super) syncer: Mutex<Option<Syncer>>,
    has_syncer: AtomicBool,
    /// Whether the next commit, and whether the last one, stores the format for markers.
    pub(super) needs_format: AtomicBool,
    pub(super) has_format: AtomicBool,
    /// The error of a sync. A later sync could succeed although data is lost.
    failure: OnceLock<String>,
    /// Whether the database is behind the marker, so that only a peer has the state.
    is_lost: AtomicBool,
}

impl Database {
    /// Takes the syncer of the application. `has_format` tells whether the node may have a marker.
    pub(super) fn open(&self, syncer: Option<Syncer>, has_format: bool) -> Result<()> {
        let has_syncer = syncer.is_some();
        *lock(&self.syncer) = syncer;
        self.has_syncer.store(has_syncer, Relaxed);
        self.has_format.store(has_format, Relaxed);
        self.needs_format.store(has_syncer || has_format, Relaxed);
        // A marker does not tell the size.
        if has_syncer && has_format {
            self.sync()?;
        }
        Ok(())
    }

    /// Returns whether the state takes long to read.
    pub(crate) fn is_large(&self) -> bool {
        self.bytes.load(Relaxed) > LARGE_BYTES
    }

    pub(crate) fn has_syncer(&self) -> bool {
        self.has_syncer.load(Relaxed)
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Relaxed)
    }

    pub(crate) fn note_loss(&self) {
        self.is_lost.store(true, Relaxed);
    }

    /// Returns whether the database keeps earlier releases out.
    pub(crate) fn has_format(&self) -> bool {
        self.has_format.load(Relaxed)
    }

    /// Lets the next commit store the usual format. The node must have a whole snapshot.
    pub(crate) fn drop_format(&self) {
        self.needs_format.store(false, Relaxed);
    }

    /// Takes note that a snapshot or a repair has replaced the state.
    pub(super) fn on_restored(&self) {
        self.is_lost.store(false, Relaxed);
    }

    /// Fails after a sync has failed.
    pub(super) fn check(&self) -> Result<()> {
        let failure = self.failure.get();
        failure.map_or(Ok(()), |why| Err(why.as_str().into()))
    }

    /// Makes all commits durable. This blocks.
    pub(super) fn sync(&self) -> Result<()> {
        let mut syncer = lock(&self.syncer);
        let syncer = syncer.as_mut().ok_or("the node has stopped")?;
        match contained(syncer) {
            Ok(bytes) => self.bytes.store(bytes, Relaxed),
            Err(why) => {
                _ = (self.failure).set(format!("the sync of the database has failed: {why}"))
            }
        }
        self.check()
    }
}
