//! The entries with which replicas are compared. `server/comparison.rs` proposes them, and does the
//! work that takes long.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use bytes::BytesMut;
use synod_core::{Chunks, Encode as _, LogIndex, NodeId};

use super::Engine;
use super::shared::{Frozen, News};
use crate::durable;
use crate::verification::{Divergence, Verification};

impl Engine {
    /// Sets the id of this node, which a named node does not know when it makes its engine.
    pub(crate) fn run_as(mut self, node: NodeId) -> Self {
        self.node = Some(node);
        self.update_isolation();
        self
    }

    pub(super) fn update_isolation(&self) {
        self.shared.change(|state| {
            let isolates = self.options.divergence != Divergence::Report;
            let is_suspect = state.records.suspects().any(|it| Some(it) == self.node);
            self.shared
                .is_isolated
                .store(is_suspect && isolates, Relaxed);
        });
    }

    /// Freezes the state for its digest.
    pub(super) fn freeze(&mut self, index: LogIndex) -> durable::Result<()> {
        {
            let own = &mut self.shared.lock().comparisons;
            let may_freeze = own.freezes_after.take_if(|it| *it < index).is_some();
            own.asked = index;
            if !may_freeze {
                return Ok(());
            }
            own.taken = index;
            own.digest = None;
        }
        // A database is frozen between two transactions.
        self.commit(index)?;
        let began = Instant::now();
        let chunks = contained(|| self.comparable());
        let took = began.elapsed();
        let frozen = Frozen { chunks, took };
        self.shared
            .change(|state| state.comparisons.frozen = Some(frozen));
        Ok(())
    }

    /// Returns the version, the timers and the state. It leaves out the commands of timers, the
    /// sessions and the feed, in whose bytes a correct map may have any order.
    fn comparable(&self) -> durable::Result<Chunks> {
        let data = self.app.comparable_bytes()?;
        let data = data.ok_or("its state machine has no `comparable_bytes`")?;
        let mut front = BytesMut::new();
        self.shared.version().encode(&mut front);
        for (due, name, _) in self.shared.lock().records.timers() {
            (due, name.len() as u64).encode(&mut front);
            front.extend_from_slice(name);
        }
        Ok(Chunks::new(Chunks::from(front.freeze()).chain(data)))
    }

    /// Takes note of the result of a comparison, unless a later one has overtaken it.
    pub(super) fn judge(&self, found: Verification) {
        let mut state = self.shared.lock();
        if found.index < state.comparisons.latest.index {
            return;
        }
        for node in found.compared().filter(|_| !found.majority.is_empty()) {
            // A release without records cannot read a snapshot that has one.
            let isolates = self.options.divergence != Divergence::Report;
            let differs = !found.majority.contains(&node);
            state.records.set_suspect(node, isolates && differs);
        }
        if !found.has_difference() && found.digests.len() > 1 {
            let agreed = found.compared().map(|node| (node, found.index));
            state.comparisons.agreed.extend(agreed);
        }
        // A node that replays the log or catches up has not taken part, and raises no old alarm.
        let digest = state.comparisons.digest.clone().and_then(Result::ok);
        let own = self
            .node
            .zip(digest)
            .filter(|_| found.index == state.comparisons.taken);
        if found.digests.len() > 1 && own.is_some_and(|own| found.digests.contains(&own)) {
            state.news.push(News::Compared(found.clone()));
        }
        state.comparisons.latest = found;
        drop(state);
        self.update_isolation();
    }
}

/// Turns a panic of the application into an error, for work that changes nothing.
pub(crate) fn contained<T>(work: impl FnOnce() -> durable::Result<T>) -> durable::Result<T> {
    let outcome = catch_unwind(AssertUnwindSafe(work));
    outcome.unwrap_or_else(|_| Err("the state machine has panicked".into()))
}
