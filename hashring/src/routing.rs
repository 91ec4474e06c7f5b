//! [`Routes`]: the routing table of clients and servers.

use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};

use crate::epoch::Epoch;
use crate::layout::Layout;
use crate::plan::Plan;
use crate::replicas::Replicas;
use crate::span::{HashRange, Span};

/// A block with twice this number of routes is split.
const BLOCK: usize = 32;

/// The route of a shard: its keys, its nodes and its epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Route<S = HashRange> {
    /// The keys of the shard.
    pub span: S,
    /// The version of the route. Of two routes for a key, the one with the later epoch is valid.
    pub epoch: Epoch,
    /// The nodes that store the shard, with the home node first.
    pub nodes: Replicas,
}

/// A routing table. Clients use it as a cache, and servers and the metadata service store one, too.
///
/// For every key, the table contains the route with the latest epoch that it has ever received,
/// independent of the source and the order. A client can therefore use the routes in a server's
/// refusal immediately, and an outdated answer of the metadata service never replaces them.
///
/// ```
/// use synod_hashring::{Epoch, HashRange, KeyHash, NodeId, Replicas, Route, Routes};
///
/// let (nodes, epoch) = (Replicas::new([NodeId(1)])?, Epoch::default());
/// let old = Route { span: HashRange::ALL, epoch, nodes };
/// let mut cache = Routes::default();
/// assert!(cache.learn([old.clone()]));
///
/// // The second half has moved.
/// let span = HashRange::new(KeyHash(1 << 63), KeyHash(u64::MAX))?;
/// let nodes = Replicas::new([NodeId(2)])?;
/// cache.learn([Route { span, epoch: epoch.next_nodes(), nodes }]);
///
/// assert!(!cache.learn([old]), "the cache has a later route");
/// let route = cache.get(&KeyHash(u64::MAX)).ok_or("no route")?;
/// assert_eq!(route.nodes[0], NodeId(2));
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
///
/// A look-up is a binary search. A route needs about 170 bytes, and there are at most twice as many
/// routes as shards.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(
        from = "Vec<Route<S>>",
        into = "Vec<Route<S>>",
        bound(
            serialize = "S: Span + serde::Serialize",
            deserialize = "S: Span + serde::Deserialize<'de>"
        )
    )
)]
pub struct Routes<S = HashRange> {
    /// The routes in ascending order and without overlaps. They are divided into blocks, so that a
    /// new route shifts only its neighbours. No block is empty.
    blocks: Vec<Vec<Route<S>>>,
    /// The span of the last route of each block but the last, so that a search reads only one block.
    ends: Vec<S>,
    len: usize,
}

impl<S> Default for Routes<S> {
    /// Creates an empty table.
    fn default() -> Self {
        Self {
            blocks: Vec::new(),
            ends: Vec::new(),
            len: 0,
        }
    }
}

impl<S> Routes<S> {
    /// Returns all routes in ascending order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Route<S>> {
        let mut routes = self.onwards((0, 0));
        (0..self.len).map(move |_| routes.next().expect("the routes are counted"))
    }

    fn onwards(&self, (block, at): (usize, usize)) -> impl Iterator<Item = &Route<S>> + Clone {
        let mut blocks = self.blocks[block..].iter();
        let first = blocks.next().map_or(&[][..], |block| &block[at..]);
        first.iter().chain(blocks.flatten())
    }
}

impl<S: Span> Routes<S> {
    /// Returns the block and the index of the first route that does not end before `key`, or of the
    /// end of the table.
    fn find(&self, key: &S::Key) -> (usize, usize) {
        let block = self.ends.partition_point(|end| end.seek(key).is_lt());
        let routes = self.blocks.get(block).map_or(&[][..], Vec::as_slice);
        (
            block,
            routes.partition_point(|route| route.span.seek(key).is_lt()),
        )
    }

    /// Replaces `count` routes by at least one.
    pub(crate) fn splice(&mut self, (block, at): (usize, usize), count: usize, new: Vec<Route<S>>) {
        self.len = self.len - count + new.len();
        if self.blocks.is_empty() {
            self.blocks.push(Vec::new());
        }
        let mut routes = core::mem::take(&mut self.blocks[block]);
        let mut end = block + 1;
        while routes.len() < at + count {
            routes.append(&mut self.blocks[end]);
            end += 1;
        }
        routes.reserve_exact(new.len().saturating_sub(count));
        routes.splice(at..at + count, new);
        let mut parts = Vec::new();
        while routes.len() >= 2 * BLOCK {
            parts.push(routes.split_off(routes.len() - BLOCK));
        }
        routes.shrink_to_fit();
        parts.push(routes);
        let last = |part: &Vec<Route<S>>| part[part.len() - 1].span.clone();
        let replaced = block..end.min(self.ends.len());
        self.ends.splice(replaced, parts.iter().rev().map(last));
        self.blocks.splice(block..end, parts.into_iter().rev());
        self.ends.truncate(self.blocks.len() - 1);
    }

    /// Creates the routes of a layout, all with the same epoch. Neighbouring ranges on the same
    /// nodes are one route. If a table counts epochs itself, pass its routes to
    /// [`learn`](Self::learn) instead, as in the example of [`partition`](crate::partition).
    pub fn of(layout: impl Layout<Span = S>, epoch: Epoch) -> Self {
        let mut routes = Self::default();
        Plan::between(&Self::default(), layout).apply(&mut routes, epoch);
        routes
    }

    /// Returns the route of `key`, or `None` if the table has none. Ask a server or the metadata
    /// service then.
    pub fn get(&self, key: &S::Key) -> Option<&Route<S>> {
        let next = self.onwards(self.find(key)).next();
        next.filter(|route| route.span.seek(key).is_eq())
    }

    /// Returns the routes that overlap `span`, in ascending order. They can also contain keys
    /// outside of it.
    pub fn overlapping(&self, span: &S) -> impl Iterator<Item = &Route<S>> + Clone {
        let onwards = self.onwards(self.find(span.first()));
        onwards.take_while(|route| route.span.order(span).is_eq())
    }

    /// Returns whether every key in `span` has a route.
    pub fn covers(&self, span: &S) -> bool {
        let mut rest = Some(span.clone());
        for route in self.overlapping(span) {
            match rest.map(|rest| rest.cut(&route.span)) {
                Some([None, _, after]) => rest = after,
                _ => return false,
            }
        }
        rest.is_none()
    }

    /// Adds the routes that are later than the known ones, and returns whether there were any. If
    /// the routes in a refusal add nothing, the server is outdated or busy: wait, or ask another
    /// server.
    pub fn learn(&mut self, routes: impl IntoIterator<Item = Route<S>>) -> bool {
        let routes = routes.into_iter();
        routes.fold(false, |learnt, route| self.put(route) | learnt)
    }

    /// Adds a route where it is later than the known ones. If shards were split or merged, routes
    /// can overlap partially; the table then keeps the parts of the old routes without a later
    /// route. Such a part may be outdated, which the client learns from the refusal of a server.
    fn put(&mut self, new: Route<S>) -> bool {
        let first = self.find(new.span.first());
        let mut count = 0;
        let mut learnt = false;
        let mut pieces = Vec::new();
        // The part of the new route that is not inserted yet, and the rest of an old route after
        // the new one.
        let mut rest = Some(new.span.clone());
        let mut tail = None;
        let part = |route: &Route<S>, span| Route { span, ..*route };
        let overlaps = |old: &&Route<S>| old.span.order(&new.span).is_eq();
        for old in self.onwards(first).take_while(overlaps) {
            count += 1;
            if old.epoch < new.epoch {
                let [before, _, after] = old.span.cut(&new.span);
                pieces.extend(before.map(|span| part(old, span)));
                tail = after.map(|span| part(old, span));
                continue;
            }
            let [before, _, after] = rest.take().map_or([None, None, None], |r| r.cut(&old.span));
            learnt |= before.is_some();
            pieces.extend(before.map(|span| part(&new, span)));
            pieces.push(old.clone());
            rest = after;
        }
        learnt |= rest.is_some();
        pieces.extend(rest.map(|span| part(&new, span)));
        pieces.extend(tail);
        if learnt {
            self.splice(first, count, pieces);
        }
        learnt
    }
}

/// This method is here because `plan.rs` does not depend on routes.
impl<S: Span> Plan<S> {
    /// Changes `routes` to those of the new layout. The routes of moved ranges get `epoch`, which
    /// must be later than their previous epochs.
    pub fn apply(&self, routes: &mut Routes<S>, epoch: Epoch) {
        routes.learn(self.moves().iter().map(|step| Route {
            span: step.what.clone(),
            epoch,
            nodes: step.after,
        }));
    }
}

impl<S: Span> From<Vec<Route<S>>> for Routes<S> {
    fn from(routes: Vec<Route<S>>) -> Self {
        let mut new = Self::default();
        new.learn(routes);
        new
    }
}

impl<S> From<Routes<S>> for Vec<Route<S>> {
    fn from(routes: Routes<S>) -> Self {
        routes.blocks.into_iter().flatten().collect()
    }
}

/// Compares the routes, however they are divided into blocks.
impl<S: PartialEq> PartialEq for Routes<S> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<S: Eq> Eq for Routes<S> {}

impl<S: Hash> Hash for Routes<S> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        self.iter().for_each(|route| route.hash(state));
    }
}

impl<S: fmt::Debug> fmt::Debug for Routes<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// A key without a route has no nodes.
impl<S: Span> Layout for Routes<S> {
    type Span = S;

    fn around(&self, key: &S::Key) -> (S, Replicas) {
        let (block, at) = self.find(key);
        let next = self.onwards((block, at)).next();
        if let Some(route) = next.filter(|route| route.span.seek(key).is_eq()) {
            return (route.span.clone(), route.nodes);
        }
        let before = match at {
            0 => self.blocks[..block].last().and_then(|block| block.last()),
            _ => self.blocks[block].get(at - 1),
        };
        let mut gap = S::all();
        if let Some(before) = before {
            let [_, _, after] = gap.cut(&before.span);
            gap = after.expect("the key is after this route");
        }
        if let Some(next) = next {
            let [before, _, _] = gap.cut(&next.span);
            gap = before.expect("the key is before this route");
        }
        (gap, Replicas::default())
    }
}
