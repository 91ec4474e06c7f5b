//! [`ShardMap`]: the state machine of the metadata service.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::codec::formats::decode_version;
use synod_core::{Chunks, Decode, DecodeError, Encode, LogIndex, StateMachine, StateMachineError};

use super::{
    Change, Command, MAX_ADDRESS, MAX_SHARDS, MapUpdate, Member, Query, Rejected, Response,
};
use crate::NodeId;
use crate::codec::VERSION;
use crate::epoch::Epoch;
use crate::limits::{MAX_NODES, MAX_WEIGHT};
use crate::replicas::Replicas;
use crate::routing::{Route, Routes};
use crate::span::{HashRange, Span};

/// The shard map, as a value or as the state machine of a replicated log. See the [module
/// documentation](super).
///
/// If nothing has changed since the version of a query, the answer takes constant time. Otherwise,
/// it visits every shard.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ShardMap<S = HashRange> {
    pub(super) version: u64,
    /// The version of the latest migration.
    pub(super) migration: u64,
    /// The members, each with the version of its last change.
    pub(super) members: BTreeMap<NodeId, (u64, Member)>,
    /// The version at which the last member was added, changed or removed.
    pub(super) members_changed: u64,
    pub(super) routes: Routes<S>,
}

impl<S> Default for ShardMap<S> {
    fn default() -> Self {
        Self {
            version: 0,
            migration: 0,
            members: BTreeMap::new(),
            members_changed: 0,
            routes: Routes::default(),
        }
    }
}

impl<S: Span> ShardMap<S> {
    /// Returns the version of the map, which is the number of its changes.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the version of the latest migration, or 0 if there was none.
    pub fn migration(&self) -> u64 {
        self.migration
    }

    /// Returns all members in ascending order of their ids.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.values().map(|(_, member)| member)
    }

    /// Returns the routes of all shards.
    pub fn routes(&self) -> &Routes<S> {
        &self.routes
    }

    /// Returns the changes after version `since`.
    pub fn updates(&self, since: u64) -> MapUpdate<S> {
        let is_new = |route: &&Route<S>| changed(route.epoch) > since;
        let routes = if since < self.version {
            self.routes.iter().filter(is_new).cloned().collect()
        } else {
            Vec::new()
        };
        let members = (self.members_changed > since).then(|| self.members().cloned().collect());
        MapUpdate {
            since,
            version: self.version,
            migration: self.migration,
            members,
            routes,
        }
    }

    /// Applies a command, and returns the version of the map that contains the change.
    ///
    /// # Errors
    ///
    /// [`Rejected`]. The map has not changed then.
    pub fn change(&mut self, command: Command<S>) -> Result<u64, Rejected> {
        let next = self.version.checked_add(1).ok_or(Rejected::Full)?;
        let Command { since, change } = command;
        let changes = match change {
            Change::Begin => self.begin(since, next)?,
            Change::Member(member) => self.join(member, since, next)?,
            Change::Remove(id) => self.remove(id, since, next)?,
            Change::Assign(shards) => self.assign(&shards, since, next)?,
            Change::Split(span) => self.split(&span, since, next)?,
            Change::Merge(span) => self.merge(span, since, next)?,
        };
        if changes {
            self.version = next;
        }
        Ok(self.version)
    }

    fn begin(&mut self, since: u64, next: u64) -> Result<bool, Rejected> {
        self.check_moves(self.routes.iter(), since)?;
        self.migration = next;
        Ok(true)
    }

    /// Checks that none of these routes has moved and no migration has started after `since`.
    fn check_moves<'a>(
        &'a self,
        routes: impl Iterator<Item = &'a Route<S>>,
        since: u64,
    ) -> Result<(), Rejected> {
        let moved = routes.map(|route| route.epoch.nodes);
        check(moved.fold(self.migration, u64::max), since)
    }

    fn join(&mut self, member: Member, since: u64, next: u64) -> Result<bool, Rejected> {
        let id = member.node.id;
        match self.members.get(&id) {
            Some((_, known)) if *known == member => return Ok(false),
            Some((changed, _)) => check(*changed, since)?,
            None if self.members.len() == MAX_NODES => return Err(Rejected::Full),
            // The node may have been removed since.
            None => check(self.members_changed, since)?,
        }
        if member.address.len() > MAX_ADDRESS {
            return Err(Rejected::Full);
        }
        if !(1..=MAX_WEIGHT).contains(&member.node.weight) {
            return Err(Rejected::Weight(id));
        }
        self.members.insert(id, (next, member));
        self.members_changed = next;
        Ok(true)
    }

    fn remove(&mut self, id: NodeId, since: u64, next: u64) -> Result<bool, Rejected> {
        let Some((changed, _)) = self.members.get(&id) else {
            return Ok(false);
        };
        check(*changed, since)?;
        if self.routes.iter().any(|route| route.nodes.contains(&id)) {
            return Err(Rejected::InUse(id));
        }
        self.members.remove(&id);
        self.members_changed = next;
        Ok(true)
    }

    fn assign(
        &mut self,
        shards: &[(S, Replicas)],
        since: u64,
        next: u64,
    ) -> Result<bool, Rejected> {
        if !shards.is_sorted_by(|(one, _), (next, _)| one.order(next).is_lt()) {
            return Err(Rejected::Unordered);
        }
        let mut changes = false;
        for (span, nodes) in shards {
            if nodes.is_empty() {
                return Err(Rejected::Nowhere);
            }
            if let Some(unknown) = nodes.iter().find(|node| !self.members.contains_key(node)) {
                return Err(Rejected::Unknown(*unknown));
            }
            if self.is_owned_by(span, nodes) {
                continue;
            }
            // The flip of an abandoned migration can still be delayed in the network. Servers have
            // reopened its closed ranges, so the map must refuse this flip.
            self.check_moves(self.routes.overlapping(span), since)?;
            changes = true;
        }
        // Each assignment can split a shard into three.
        if self.routes.iter().len() + 2 * shards.len() > MAX_SHARDS {
            return Err(Rejected::Full);
        }
        let epoch = Epoch {
            nodes: next,
            range: next,
        };
        for (span, nodes) in shards {
            if !self.is_owned_by(span, nodes) {
                self.cut(span, next);
                let (span, nodes) = (span.clone(), *nodes);
                self.routes.learn([Route { span, epoch, nodes }]);
            }
        }
        Ok(changes)
    }

    /// Returns whether these nodes already own all of `span`.
    fn is_owned_by(&self, span: &S, nodes: &Replicas) -> bool {
        let mut routes = self.routes.overlapping(span);
        routes.all(|route| route.nodes == *nodes) && self.routes.covers(span)
    }

    fn split(&mut self, span: &S, since: u64, next: u64) -> Result<bool, Rejected> {
        let routes = self.routes.overlapping(span);
        if !routes.clone().any(|route| exceeds(route, span)) {
            return Ok(false);
        }
        check(latest(routes), since)?;
        if self.routes.iter().len() + 2 > MAX_SHARDS {
            return Err(Rejected::Full);
        }
        self.cut(span, next);
        Ok(true)
    }

    /// Splits the shards that contain keys inside and outside of `span`.
    fn cut(&mut self, span: &S, next: u64) {
        let routes = self.routes.overlapping(span);
        let cut: Vec<Route<S>> = routes
            .filter(|route| exceeds(route, span))
            .cloned()
            .collect();
        for route in cut {
            let epoch = Epoch {
                range: next,
                ..route.epoch
            };
            let pieces = route.span.cut(span).into_iter().flatten();
            self.routes.learn(pieces.map(|span| Route {
                span,
                epoch,
                ..route
            }));
        }
    }

    fn merge(&mut self, span: S, since: u64, next: u64) -> Result<bool, Rejected> {
        let routes = Vec::from_iter(self.routes.overlapping(&span));
        let first = routes.first().ok_or(Rejected::Apart)?;
        let can_merge = routes
            .iter()
            .all(|r| r.nodes == first.nodes && !exceeds(r, &span));
        if !can_merge || !self.routes.covers(&span) {
            return Err(Rejected::Apart);
        }
        if routes.len() == 1 {
            return Ok(false);
        }
        check(latest(routes.iter().copied()), since)?;
        let nodes = routes
            .iter()
            .map(|route| route.epoch.nodes)
            .max()
            .unwrap_or(0);
        let merged = Route {
            span,
            epoch: Epoch { nodes, range: next },
            nodes: first.nodes,
        };
        self.routes.learn([merged]);
        Ok(true)
    }
}

/// Returns the version of the last change of a shard.
fn changed(epoch: Epoch) -> u64 {
    epoch.nodes.max(epoch.range)
}

/// Returns the version of the last change of any of these shards.
fn latest<'a, S: 'a>(routes: impl Iterator<Item = &'a Route<S>>) -> u64 {
    routes.map(|route| changed(route.epoch)).max().unwrap_or(0)
}

const fn check(changed: u64, since: u64) -> Result<(), Rejected> {
    if changed > since {
        return Err(Rejected::Changed { changed, since });
    }
    Ok(())
}

/// Returns whether a route contains keys outside of `span`.
fn exceeds<S: Span>(route: &Route<S>, span: &S) -> bool {
    let [before, _, after] = route.span.cut(span);
    before.is_some() || after.is_some()
}

impl<S: Span + Encode + Decode> StateMachine for ShardMap<S> {
    /// Applies an encoded [`Command`], and returns an encoded [`Response`].
    fn apply(&mut self, _: LogIndex, command: &Bytes) -> Bytes {
        let command = Command::decode_all(command.clone());
        let result = command.map_err(|_| Rejected::Malformed);
        Response(result.and_then(|command| self.change(command))).to_bytes()
    }

    /// Answers an encoded [`Query`] with an encoded [`MapUpdate`]. For other bytes, the answer is
    /// empty.
    fn query(&self, query: &Bytes) -> Bytes {
        let query = Query::decode_all(query.clone());
        query.map_or_else(
            |_| Bytes::new(),
            |query| self.updates(query.since).to_bytes(),
        )
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        let mut out = BytesMut::new();
        VERSION.encode(&mut out);
        self.version.encode(&mut out);
        self.migration.encode(&mut out);
        self.members_changed.encode(&mut out);
        let members: Vec<(u64, Member)> = self.members.values().cloned().collect();
        members.encode(&mut out);
        self.routes.encode(&mut out);
        Ok(Chunks::from(out.freeze()))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        let mut bytes = snapshot.collect_bytes()?;
        *self = decode(&mut bytes)
            .map_err(|error| StateMachineError::new(alloc::format!("{error}")))?;
        Ok(())
    }
}

/// Decodes a snapshot, which can come from a peer. The function refuses inconsistent maps, which
/// could violate invariants later.
fn decode<S: Span + Decode>(input: &mut Bytes) -> Result<ShardMap<S>, DecodeError> {
    const WHAT: &str = "a shard map";
    let check = |holds: bool, why| match holds {
        true => Ok(()),
        false => Err(DecodeError::Invalid { what: WHAT, why }),
    };
    decode_version(input, WHAT, VERSION)?;
    let (version, migration): (u64, u64) = Decode::decode(input)?;
    let members_changed = Decode::decode(input)?;
    let members = Vec::<(u64, Member)>::decode(input)?;
    let routes = Routes::<S>::decode_all(input.split_off(0))?;

    let ascend = members.is_sorted_by(|(_, one), (_, next)| one.node.id < next.node.id);
    check(ascend, "its members do not ascend")?;
    let full = members.len() > MAX_NODES || routes.iter().len() > MAX_SHARDS;
    check(!full, "it is larger than a map can be")?;
    let changes = members.iter().map(|(changed, _)| *changed);
    let changes = changes.chain(routes.iter().map(|route| changed(route.epoch)));
    let latest = changes.fold(migration.max(members_changed), u64::max);
    check(latest <= version, "a part is newer than the whole")?;

    let members: BTreeMap<NodeId, (u64, Member)> = members
        .into_iter()
        .map(|(changed, member)| (member.node.id, (changed, member)))
        .collect();
    let is_known = |route: &Route<S>| route.nodes.iter().all(|id| members.contains_key(id));
    let known = routes.iter().all(is_known);
    check(known, "a shard is on a node that is not a member")?;
    Ok(ShardMap {
        version,
        migration,
        members,
        members_changed,
        routes,
    })
}
