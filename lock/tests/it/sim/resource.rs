//! A resource with the real fence check, judged by the order of grants.

use std::collections::BTreeMap;

use synod_lock::{Fence, HighWater};

use super::rules::{CURRENT, STALE, ensure};
use super::scenario::Context;

#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) fence: Fence,
    /// The position of the grant in the true order. Where tokens need not follow that order, it is the token.
    pub(crate) rank: u64,
}

#[derive(Default)]
pub(crate) struct Resource {
    seen: HighWater,
    /// Whether an exclusive holder has written, for each rank with a write that was not stale.
    written: BTreeMap<u64, bool>,
}

impl Resource {
    pub(crate) fn write(&mut self, context: &mut Context<'_>, write: &Write) {
        let is_exclusive = write.fence.is_exclusive();
        let mut later = self.written.range(write.rank + 1..);
        let is_stale = later.any(|(_, excludes)| is_exclusive || *excludes);
        if !is_stale {
            *self.written.entry(write.rank).or_default() |= is_exclusive;
        }
        let evidence = (write, self.seen);
        if self.seen.admit(&write.fence).is_ok() {
            ensure(context, STALE, !is_stale, &evidence);
        } else {
            ensure(context, CURRENT, is_stale, &evidence);
            context.mark("stale writes refused");
        }
    }
}
