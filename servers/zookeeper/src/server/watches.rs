//! The watches of this node's connections. They are not replicated.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::entry::ConnectionId;
use crate::wire::{EventType, WatchMode, WatchType};

/// The memory of a watch and that of a watched path, without the text of the path.
const WATCH_BYTES: usize = 56;
const PATH_BYTES: usize = 216;

/// The kind of a watch. A connection has at most one watch of each kind on a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Fires once, when the node is created, deleted or set.
    Data,
    /// Fires once, when the node is deleted or its children change.
    Children,
    /// Fires at every event of the node.
    Persistent,
    /// Fires whenever the node or a descendant is created, deleted or set.
    Recursive,
}

impl Kind {
    const ALL: &[Self] = &[
        Self::Data,
        Self::Children,
        Self::Persistent,
        Self::Recursive,
    ];

    pub(super) const fn of_mode(mode: WatchMode) -> Self {
        match mode {
            WatchMode::Persistent => Self::Persistent,
            WatchMode::Recursive => Self::Recursive,
        }
    }

    /// Returns the kinds that a request to check or remove watches means.
    pub(super) const fn of_type(kind: WatchType) -> &'static [Self] {
        match kind {
            WatchType::Data => &[Self::Data],
            WatchType::Children => &[Self::Children],
            WatchType::Persistent => &[Self::Persistent],
            WatchType::Recursive => &[Self::Recursive],
            WatchType::Any => Self::ALL,
        }
    }
}

/// All watches, by path and by connection. Each kind has its own map, so an event visits only the
/// watches that it fires.
#[derive(Default, Debug)]
pub(super) struct Watches {
    by_path: [BTreeMap<Arc<str>, BTreeSet<ConnectionId>>; 4],
    by_connection: BTreeMap<ConnectionId, Watched>,
    /// The memory of both maps.
    pub(super) bytes: usize,
}

/// The watches of one connection.
#[derive(Default, Debug)]
struct Watched {
    paths: [BTreeSet<Arc<str>>; 4],
    weight: usize,
}

impl Watches {
    pub(super) fn is_empty(&self) -> bool {
        self.by_connection.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        let sets = self.by_connection.values().flat_map(|it| &it.paths);
        sets.map(BTreeSet::len).sum()
    }

    pub(super) fn watchers(&self) -> usize {
        self.by_connection.len()
    }

    pub(super) fn paths(&self) -> usize {
        self.by_path.iter().map(BTreeMap::len).sum()
    }

    /// Estimates the memory of a connection's watches, without the paths, which others may share.
    pub(super) fn bytes_of(&self, id: ConnectionId) -> usize {
        self.by_connection.get(&id).map_or(0, |it| it.weight) * WATCH_BYTES
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, ConnectionId)> {
        let paths = self.by_path.iter().flatten();
        paths.flat_map(|(path, watchers)| watchers.iter().map(|&id| (&**path, id)))
    }

    /// Adds a watch, and returns how much the watches of the connection count towards its limit.
    pub(super) fn add(&mut self, id: ConnectionId, kind: Kind, path: &str) -> usize {
        let by_path = &mut self.by_path[kind as usize];
        let known = by_path.get_key_value(path);
        let shared = known.map_or_else(|| Arc::from(path), |(path, _)| Arc::clone(path));
        let watched = self.by_connection.entry(id).or_default();
        if watched.paths[kind as usize].insert(Arc::clone(&shared)) {
            watched.weight += weight(path);
            self.bytes += WATCH_BYTES + known.map_or(PATH_BYTES + path.len(), |_| 0);
            by_path.entry(shared).or_default().insert(id);
        }
        watched.weight
    }

    pub(super) fn contains(&self, id: ConnectionId, kind: Kind, path: &str) -> bool {
        let watchers = self.by_path[kind as usize].get(path);
        watchers.is_some_and(|watchers| watchers.contains(&id))
    }

    /// Removes a watch, and returns whether it existed.
    pub(super) fn remove(&mut self, id: ConnectionId, kind: Kind, path: &str) -> bool {
        self.remove_from_path(id, kind, path);
        self.remove_from_connection(id, kind, path)
    }

    pub(super) fn remove_connection(&mut self, id: ConnectionId) {
        let Some(watched) = self.by_connection.remove(&id) else {
            return;
        };
        for &kind in Kind::ALL {
            for path in &watched.paths[kind as usize] {
                self.remove_from_path(id, kind, path);
            }
        }
    }

    /// Returns the connections that watch for an event, each once, and removes the one-shot watches
    /// that the event fires.
    pub(super) fn fire(&mut self, event: EventType, path: &str) -> Vec<ConnectionId> {
        let one_shot: &[Kind] = match event {
            EventType::Created | EventType::DataChanged => &[Kind::Data],
            EventType::ChildrenChanged => &[Kind::Children],
            EventType::Deleted => &[Kind::Data, Kind::Children],
        };
        let mut watchers = Vec::new();
        for &kind in one_shot {
            if let Some(fired) = self.by_path[kind as usize].remove(path) {
                self.bytes -= fired.len() * WATCH_BYTES + PATH_BYTES + path.len();
                for id in fired {
                    self.remove_from_connection(id, kind, path);
                    watchers.push(id);
                }
            }
        }
        let persistent = &self.by_path[Kind::Persistent as usize];
        watchers.extend(persistent.get(path).into_iter().flatten());
        let recursive = &self.by_path[Kind::Recursive as usize];
        if event != EventType::ChildrenChanged && !recursive.is_empty() {
            let ancestors = path.match_indices('/').map(|(end, _)| &path[..end.max(1)]);
            let watched = ancestors.chain([path]).filter_map(|it| recursive.get(it));
            watchers.extend(watched.flatten());
        }
        watchers.sort_unstable();
        watchers.dedup();
        watchers
    }

    fn remove_from_path(&mut self, id: ConnectionId, kind: Kind, path: &str) {
        let by_path = &mut self.by_path[kind as usize];
        if let Some(watchers) = by_path.get_mut(path)
            && watchers.remove(&id)
        {
            self.bytes -= WATCH_BYTES;
            if watchers.is_empty() {
                by_path.remove(path);
                self.bytes -= PATH_BYTES + path.len();
            }
        }
    }

    fn remove_from_connection(&mut self, id: ConnectionId, kind: Kind, path: &str) -> bool {
        let Some(watched) = self.by_connection.get_mut(&id) else {
            return false;
        };
        if !watched.paths[kind as usize].remove(path) {
            return false;
        }
        watched.weight -= weight(path);
        if watched.weight == 0 {
            self.by_connection.remove(&id);
        }
        true
    }
}

/// A path may be as long as a frame, so a limit on the number of watches alone bounds too little.
const fn weight(path: &str) -> usize {
    1 + path.len() / 256
}
