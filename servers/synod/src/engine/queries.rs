//! The queries that a node is running, on the thread of `apply` or on views.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use synod_core::LogIndex;
use synod_node::ReadResponse;

use super::app::RawView;
use super::shared::{News, Queries, Shared};
use crate::encoding::describe;
use crate::runtime::lock;
use crate::wire::{SLOW_QUERY, digest};

/// The most answers of slow queries whose digests a node keeps for watches.
const REMEMBERED: usize = 256;

/// A view as the node takes it.
pub(crate) type View = Box<dyn FnMut(&Bytes) -> ReadResponse + Send>;

impl Queries {
    /// Returns whether `query` is running, and has begun at `since` or later.
    pub(crate) fn has_begun(&self, query: &Bytes, since: Instant) -> bool {
        let mut running = self.running.iter().flatten();
        running.any(|(it, began)| it == query && *began >= since)
    }

    /// Returns whether slow queries occupy all views, or else the thread of `apply`.
    pub(crate) fn is_saturated(&self) -> bool {
        self.slow() == self.running.len()
    }

    /// Returns the number of slow queries that are running.
    pub(crate) fn slow(&self) -> usize {
        let running = self.running.iter().flatten();
        let slow = running.filter(|(_, began)| began.elapsed() >= SLOW_QUERY);
        slow.count()
    }
}

/// Prepares the views of a state that is at the entry `stored`.
pub(super) fn start(shared: &Arc<Shared>, views: Vec<RawView>, stored: LogIndex) -> Vec<View> {
    *lock(&shared.queries) = Queries {
        running: vec![None; views.len().max(1)],
        has_views: !views.is_empty(),
        committed: stored,
        committing: stored,
        answered: Vec::new(),
    };

    let track = |(slot, mut view): (usize, RawView)| -> View {
        let shared = Arc::clone(shared);
        Box::new(move |query| {
            let response = run(&shared, slot, query, || view(query));
            // Read afterwards: a session token must cover all that the view may have seen.
            let index = lock(&shared.queries).committing;
            ReadResponse { response, index }
        })
    };
    views.into_iter().enumerate().map(track).collect()
}

/// Runs a query in a slot, and warns if it has held up commands.
pub(super) fn run(on: &Shared, slot: usize, query: &Bytes, ask: impl FnOnce() -> Bytes) -> Bytes {
    let began = Instant::now();
    let seen = lock(&on.queries).committed;
    lock(&on.queries).running[slot] = Some((query.clone(), began));
    let answer = ask();
    let took = began.elapsed();

    let mut queries = lock(&on.queries);
    queries.running[slot] = None;
    if took >= SLOW_QUERY {
        let digests = (digest(query), digest(&answer), seen);
        queries.answered.insert(0, digests);
        queries.answered.truncate(REMEMBERED);
        if !queries.has_views {
            let query = describe(query);
            on.tell(News::Warning(format!(
                "has applied no command for {took:.1?} because of the query {query}; shorten it, or use `Durable::views`"
            )));
        }
    }
    answer
}
