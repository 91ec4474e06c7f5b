//! The settings of an engine.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_core::LogIndex;

use crate::cause::Wording;
use crate::verification::Divergence;

/// The settings of an engine.
#[derive(Clone, Default)]
pub(crate) struct Options {
    /// The size of the feed, or 0 for none.
    pub(crate) feed_bytes: u64,
    /// The entries whose commands are not applied.
    pub(crate) skipped: BTreeSet<LogIndex>,
    /// The least time between two regular comparisons, if there are any.
    pub(crate) verify_every: Option<Duration>,
    pub(crate) divergence: Divergence,
    /// Whether the engine has a thread of its own, on which it can wait for a donor.
    pub(crate) may_block: bool,
    /// Whether the state is in tables whose limit on keys follows the log.
    pub(crate) has_tables: bool,
    /// The build of this program, if its state is in tables.
    pub(crate) build_of_tables: Option<crate::release::Build>,
    #[cfg(feature = "test")]
    pub(crate) crash: Option<crate::crash::Crash>,
    /// A guard of the server. The engine drops its options after its database.
    pub(crate) in_use: Option<Arc<dyn Send + Sync>>,
    /// The names of the nodes, only for messages: they may differ between replicas.
    pub(crate) wording: Wording,
}
