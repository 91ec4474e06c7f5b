//! The size of a durable state, and its database as the snapshot.
//!
//! If a [`Durable`](crate::durable::Durable) has a syncer, the regular snapshots of its node are
//! [markers](synod_node::Database). The database is then the node's only copy of the state. Its
//! records have a format that earlier releases refuse, because those would send a marker to a peer.

use std::iter::{from_fn, once};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use synod_core::{Chunks, LogIndex, StateMachineError};

use super::stream::chunks_of;
use super::{Batch, Engine, Shared, contained};
use crate::durable::{Result, Syncer};
use crate::failure::LACKS_DATABASE;
use crate::runtime::lock;

/// The size beyond which no restart causes a digest, unless digests are known to be quick.
const LARGE_BYTES: u64 = 64 << 20;

/// The time of a quick digest.
pub(crate) const QUICK: Duration = Duration::from_millis(100);

/// The assumed speed of a digest, until one is measured.
const BYTES_PER_MICROSECOND: u64 = 200;

/// What the tasks of a server know of its database.
#[derive(Default)]
pub(crate) struct Database {
    /// The size of the state, by its last snapshot or sync.
    bytes: AtomicU64,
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
    fn sync(&self) -> Result<()> {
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

impl Shared {
    /// Returns whether the state is in a database, and takes long to read.
    pub(crate) fn is_large(&self) -> bool {
        self.is_durable && self.database.bytes.load(Relaxed) > LARGE_BYTES
    }

    /// Returns whether only the regular comparisons and those of an operator take place.
    pub(crate) fn spares_digests(&self) -> bool {
        let own = &self.lock().comparisons;
        self.is_large() && !own.is_quick && !own.has_quick_digest
    }

    /// Passes on the chunks of a snapshot, and takes note of its size at the end.
    pub(super) fn measured(self: &Arc<Self>, mut chunks: Chunks) -> Chunks {
        // The shared state may own the chunks.
        let (shared, mut bytes) = (Arc::downgrade(self), 0);
        Chunks::new(from_fn(move || {
            let next = chunks.next();
            match &next {
                Some(chunk) => bytes += chunk.as_ref().map_or(0, |it| it.len() as u64),
                None => shared.upgrade()?.database.bytes.store(bytes, Relaxed),
            }
            next
        }))
    }
}

impl Engine {
    /// Takes the syncer of the application. `has_format` tells whether the node may have a marker.
    pub(super) fn open_database(&self, has_format: bool) -> Result<()> {
        let (database, syncer) = (&self.shared.database, self.app.syncer()?);
        let has_syncer = syncer.is_some();
        // It may fail at a table that `upgrade` has not made yet.
        let has_quick_digest = !matches!(contained(|| self.app.quick_digest()), Ok(None));
        self.shared.lock().comparisons.has_quick_digest = has_quick_digest;
        *lock(&database.syncer) = syncer;
        database.has_syncer.store(has_syncer, Relaxed);
        database.has_format.store(has_format, Relaxed);
        database
            .needs_format
            .store(has_syncer || has_format, Relaxed);
        // A marker does not tell the size.
        if has_syncer && has_format {
            database.sync()?;
        }
        Ok(())
    }

    /// Returns the database for the node, whose stored snapshot has this size.
    pub(crate) fn database(&self, snapshot_bytes: u64) -> Option<Box<dyn synod_node::Database>> {
        let shared = &self.shared;
        let bytes = snapshot_bytes.max(shared.database.bytes.fetch_max(snapshot_bytes, Relaxed));
        if shared.spares_digests() {
            let own = &mut shared.lock().comparisons;
            own.cost = Duration::from_micros(bytes / BYTES_PER_MICROSECOND);
            own.asked = self.stored;
        }
        (shared.is_durable).then(|| Box::new(Marked(Arc::clone(shared))) as _)
    }

    /// Handles a marker that the node restores, because the database is behind it.
    pub(super) fn lose_database(&mut self) -> Result<()> {
        if !self.shared.is_durable || self.node.is_none() || !self.options.may_block {
            return Err(LACKS_DATABASE.into());
        }
        // The repair continues this transaction.
        self.begin(self.stored)?;
        // The node does not stop: its log is whole, and the cluster may need its vote.
        self.shared.database.note_loss();
        self.batch = Batch::Void;
        self.update_isolation();
        Ok(())
    }
}

/// The database as its node sees it.
struct Marked(Arc<Shared>);

impl synod_node::Database for Marked {
    fn size_bytes(&self) -> Option<u64> {
        let database = &self.0.database;
        // An isolated node may ignore its entries.
        let may_mark = database.has_syncer() && database.has_format() && !self.0.is_isolated();
        may_mark.then(|| database.bytes.load(Relaxed))
    }

    fn sync(&self, through: LogIndex) -> Chunks {
        let shared = Arc::clone(&self.0);
        let sync = chunks_of(Box::new(move |_| {
            let committed = lock(&shared.queries).committed;
            if committed < through {
                return Err(format!("the database has not committed entry {}", through.0).into());
            }
            shared.database.sync()
        }));
        sync.unwrap_or_else(|why| Chunks::new(once(Err(StateMachineError::new(why.to_string())))))
    }
}
