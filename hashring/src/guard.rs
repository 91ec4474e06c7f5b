//! [`OwnershipGuard`]: checks that a server owns the keys of a request.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;

use crate::NodeId;
use crate::epoch::Epoch;
#[cfg(feature = "migration")]
use crate::metadata::MapUpdate;
use crate::routing::{Route, Routes};
use crate::span::{HashRange, Span};

/// The check that a server makes before it serves a request: the epoch of the request must
/// **equal** that of the key's route. A request with an older epoch may be intended for a node that
/// does not own the key any more. A request with a newer epoch refers to a change that this server
/// has not received yet.
///
/// The guard must survive a crash. Store it together with the data. After [`close`](Self::close),
/// store it before the server confirms that the range is closed.
///
/// ```
/// use synod_hashring::{OwnershipGuard, KeyHash, NodeId, Ring, Routes};
///
/// let ring = Ring::new((1..=3).map(NodeId))?;
/// let mut cache = Routes::of((&ring, 2), Default::default());
/// let mut gate = OwnershipGuard::new(NodeId(1));
/// gate.learn(cache.iter().cloned());
///
/// // A client sends the span and the epoch of its route with the request.
/// let key = KeyHash::of(b"user:42");
/// let route = cache.get(&key).ok_or("no route")?;
/// if let Err(refusal) = gate.check(&key, &route.span, route.epoch) {
///     // The refusal contains the server's routes.
///     let try_again_now = cache.learn(refusal.routes);
/// }
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
// some formats contain the names of types, and stored data has the earlier name
#[cfg_attr(
    feature = "serde",
    serde(
        rename = "Gate",
        bound(
            serialize = "S: Span + serde::Serialize",
            deserialize = "S: Span + serde::Deserialize<'de>"
        )
    )
)]
pub struct OwnershipGuard<S = HashRange> {
    me: NodeId,
    /// The version of the shard map up to which the server has received all changes.
    version: u64,
    routes: Routes<S>,
    /// The closed ranges, each with the version of the migration that has closed it.
    closed: Vec<(S, u64)>,
}

impl<S: Span> OwnershipGuard<S> {
    /// Creates the guard of the server `me`. Without routes, it refuses all requests.
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            version: 0,
            routes: Routes::default(),
            closed: Vec::new(),
        }
    }

    /// Returns the routes that the server knows, including those of other servers.
    pub fn routes(&self) -> &Routes<S> {
        &self.routes
    }

    /// Returns the version of the shard map up to which the server has received all changes. Use it
    /// to request the next [`MapUpdate`](crate::metadata::MapUpdate).
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Adds the routes that are later than the known ones, as [`Routes::learn`] does.
    pub fn learn(&mut self, routes: impl IntoIterator<Item = Route<S>>) -> bool {
        let learnt = self.routes.learn(routes);
        let routes = &self.routes;
        // A part without a known route stays closed, because an old route may still arrive.
        let has_moved = |span: &S, version| {
            let mut overlapping = routes.overlapping(span);
            overlapping.all(|route| route.epoch.nodes > version) && routes.covers(span)
        };
        self.closed
            .retain(|(span, version)| !has_moved(span, *version));
        learnt
    }

    /// Refuses requests for these keys while the migration with this version moves them. The keys
    /// stay closed until a route with a greater [`Epoch::nodes`] arrives. A split does not reopen
    /// them.
    pub fn close(&mut self, span: &S, version: u64) {
        if !self.closed.contains(&(span.clone(), version)) {
            self.closed.push((span.clone(), version));
        }
    }

    /// Applies an update of the shard map, and returns whether it contained later routes.
    ///
    /// Only the latest migration can move keys. The guard therefore reopens the ranges that an
    /// earlier migration has closed and not moved. This requires an update that contains all
    /// changes since [`version`](Self::version); from any other update, the guard only uses the
    /// routes.
    #[cfg(feature = "migration")]
    pub fn apply_update(&mut self, update: MapUpdate<S>) -> bool {
        // The routes come first, because moved ranges must stay closed.
        let learnt = self.learn(update.routes);
        if update.since <= self.version {
            self.version = self.version.max(update.version);
            self.closed
                .retain(|(_, version)| *version >= update.migration);
        }
        learnt
    }

    /// Reopens keys after the migration with this version was undone. Keys that an earlier
    /// migration has closed stay closed, because that migration may have moved them, and this
    /// server may not have received the new route yet.
    pub fn open(&mut self, span: &S, version: u64) {
        for (closed, by) in mem::take(&mut self.closed) {
            if by != version {
                self.closed.push((closed, by));
                continue;
            }
            let [before, _, after] = closed.cut(span);
            let left = [before, after].into_iter().flatten();
            self.closed.extend(left.map(|span| (span, by)));
        }
    }

    /// Checks whether this server may serve a request for `key` that was sent along a route with
    /// this span and epoch.
    ///
    /// # Errors
    ///
    /// [`Refusal`] with all routes that overlap the span now. After a split, there can be several.
    pub fn check(&self, key: &S::Key, span: &S, epoch: Epoch) -> Result<(), Refusal<S>> {
        let why = match self.routes.get(key) {
            None => Reason::Unknown,
            Some(route) => match self.reason(route, epoch, |closed| closed.seek(key)) {
                Some(why) => why,
                None => return Ok(()),
            },
        };
        Err(self.refusal(why, span))
    }

    /// Checks a request for all keys in `span`, such as a scan.
    ///
    /// # Errors
    ///
    /// As [`check`](Self::check).
    pub fn check_all(&self, span: &S, epoch: Epoch) -> Result<(), Refusal<S>> {
        let why = if self.routes.covers(span) {
            let within = |route: &Route<S>| {
                let [_, here, _] = route.span.cut(span);
                let here = here.expect("the route overlaps the span");
                self.reason(route, epoch, |closed| closed.order(&here))
            };
            self.routes.overlapping(span).find_map(within)
        } else {
            Some(Reason::Unknown)
        };
        why.map_or(Ok(()), |why| Err(self.refusal(why, span)))
    }

    /// Returns the reason to refuse a request with this epoch for keys of `route`, if there is one.
    fn reason(
        &self,
        route: &Route<S>,
        epoch: Epoch,
        order: impl Fn(&S) -> Ordering,
    ) -> Option<Reason> {
        let is_closed = |(span, version): &(S, u64)| {
            *version >= route.epoch.nodes && order(span) == Ordering::Equal
        };
        if epoch != route.epoch {
            let is_older = epoch < route.epoch;
            return Some(if is_older {
                Reason::Older
            } else {
                Reason::Newer
            });
        }
        if !route.nodes.contains(&self.me) {
            return Some(Reason::Elsewhere);
        }
        self.closed.iter().any(is_closed).then_some(Reason::Closed)
    }

    fn refusal(&self, why: Reason, span: &S) -> Refusal<S> {
        let routes = self.routes.overlapping(span).cloned().collect();
        Refusal { why, routes }
    }
}

/// The answer to a request that this server cannot serve.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[error("{why}")]
pub struct Refusal<S = HashRange> {
    /// The reason.
    pub why: Reason,
    /// The routes that the server knows for the requested keys. The client passes them to
    /// [`Routes::learn`].
    pub routes: Vec<Route<S>>,
}

/// The reason why a server refuses a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Reason {
    /// The server has no route for the keys.
    #[error("this server has no route for the keys")]
    Unknown,
    /// The shard has changed, and the client does not know the change.
    #[error("the epoch is older than that of this server")]
    Older,
    /// The shard has changed, and the server does not know the change.
    #[error("the epoch is newer than that of this server")]
    Newer,
    /// Other nodes store the keys.
    #[error("other nodes store the keys")]
    Elsewhere,
    /// The keys are moving to other nodes. A new route follows soon.
    #[error("the keys are moving to other nodes")]
    Closed,
}
