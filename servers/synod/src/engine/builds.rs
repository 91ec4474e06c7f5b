//! The builds that the members of a cluster with tables run, as a fact of the log.
//!
//! A command that panics, or uses a table with the wrong types, may fail only if it fails on every
//! node, also on one that applies it days later. So the log lists the builds that the members ran at
//! each entry, and a node with another build stops instead. The first list also lets tables store
//! their types.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use synod_core::{Encode as _, LogIndex};

use super::options::Options;
use super::records::Records;
use crate::release::Build;

const KEY: &[u8] = b"y";

/// The key of the failures of the listed builds.
pub(crate) const FAILURES: &[u8] = b"Y";

/// The record: an entry, and the builds that it has listed.
type List = (LogIndex, Vec<Build>);

/// What the list means for this node. Each command asks.
#[derive(Default)]
pub(crate) struct Listing {
    /// The entry of the list, or 0 before the first.
    since: AtomicU64,
    /// Whether this node has tables, and the list lacks its build.
    lacks_own: AtomicBool,
}

impl Listing {
    pub(super) fn update(&self, records: &Records, options: &Options) {
        let (since, listed): List = records.get(KEY).unwrap_or_default();
        let lacks_own = (options.build_of_tables.iter()).any(|own| !listed.contains(own));
        self.since.store(since.0, Relaxed);
        self.lacks_own.store(lacks_own, Relaxed);
    }

    pub(crate) fn lacks_own(&self) -> bool {
        self.lacks_own.load(Relaxed)
    }

    pub(super) fn since(&self) -> LogIndex {
        LogIndex(self.since.load(Relaxed))
    }

    /// Lists the builds of the members, unless one of them still runs a listed build. Several remain
    /// after a rollout if the hosts have different processors. Returns whether this is the first list.
    pub(super) fn list(
        &self,
        records: &mut Records,
        options: &Options,
        (index, builds): List,
    ) -> bool {
        let (_, listed): List = records.get(KEY).unwrap_or_default();
        if !builds.iter().any(|it| listed.contains(it)) {
            records.set(KEY.into(), Some((index, builds).to_bytes()));
            records.set(FAILURES.into(), None);
            self.update(records, options);
        }
        listed.is_empty()
    }
}
