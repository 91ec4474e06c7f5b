//! The watches of a session as its client keeps them, and the events that they must bring.
//!
//! The client walks through the history of the tree. Each event must be the next change that one of
//! its watches matches, and no such change may be left when a reply shows a later zxid.

use std::collections::BTreeSet;

use synod_zookeeper::wire::{self, EventType, Read, Request, WatchMode, WatchedEvent, Zxid};

use super::context::{Context, ensure};
use super::history::{Change, History};
use super::rules::EVENTS;

#[derive(Default, Debug)]
pub(crate) struct Watches {
    data: BTreeSet<String>,
    /// The watches that `exists` has left on missing nodes.
    exist: BTreeSet<String>,
    children: BTreeSet<String>,
    persistent: BTreeSet<String>,
    recursive: BTreeSet<String>,
    /// The position in the history up to which all events have arrived.
    position: usize,
    /// Whether the reply to setWatches is outstanding.
    is_restoring: bool,
}

impl Watches {
    /// Returns the first request of a connection.
    pub(crate) fn restore(&mut self, relative_zxid: Zxid, history: &History) -> Request {
        self.is_restoring = true;
        self.position = history.position_after(relative_zxid);
        let list = |paths: &BTreeSet<String>| paths.iter().cloned().collect();
        Request::SetWatches2 {
            watches: wire::Watches {
                relative_zxid,
                data: list(&self.data),
                exist: list(&self.exist),
                children: list(&self.children),
            },
            persistent: list(&self.persistent),
            recursive: list(&self.recursive),
        }
    }

    pub(crate) fn on_event(&mut self, cx: &mut Context<'_>, got: &Change, history: &History) {
        let mut later = history.changes[self.position..].iter();
        if self.is_restoring {
            // One event stands for all changes of a node that the client has missed.
            cx.mark("events found by setWatches");
            let has_cause = later.any(|change| change.event == got.event)
                || self.was_recreated(&got.event.path, history);
            ensure(cx, EVENTS, has_cause, &(got, &self));
        } else {
            cx.mark("events");
            let due = later.find(|change| self.matches(&change.event));
            ensure(cx, EVENTS, due == Some(got), &(got, due, &self));
            self.position = history.changes.len() - later.len();
        }
        self.remove_fired(&got.event);
    }

    /// Checks that all events up to the `zxid` of a reply have arrived.
    pub(crate) fn on_reply(&mut self, cx: &mut Context<'_>, zxid: Zxid, history: &History) {
        let end = history.position_after(zxid);
        let mut passed = history.changes.iter().take(end).skip(self.position);
        let missed = if std::mem::take(&mut self.is_restoring) {
            // As in ZooKeeper, a client without a connection misses the events of persistent
            // watches, and a node that is created and deleted again.
            passed.find(|Change { event, .. }| {
                let exists = history.modified(&event.path, zxid).is_some();
                self.fires_once(event) && (exists || !self.exist.contains(&event.path))
            })
        } else {
            passed.find(|change| self.matches(&change.event))
        };
        let is_in_order = missed.is_none() && self.position <= end;
        ensure(cx, EVENTS, is_in_order, &(zxid, missed, &self));
        self.position = end;
    }

    /// Adds the watch that a read leaves, if any.
    pub(crate) fn on_read(&mut self, read: &Read, exists: bool) {
        let (paths, path) = match (read, exists) {
            (Read::Exists { path, watch: true }, false) => (&mut self.exist, path),
            (Read::Exists { path, watch: true } | Read::GetData { path, watch: true }, true) => {
                (&mut self.data, path)
            }
            (Read::GetChildren { path, watch: true }, true) => (&mut self.children, path),
            _ => return,
        };
        paths.insert(path.clone());
    }

    pub(crate) fn add(&mut self, path: &str, mode: WatchMode) {
        match mode {
            WatchMode::Persistent => self.persistent.insert(path.into()),
            WatchMode::Recursive => self.recursive.insert(path.into()),
        };
    }

    fn was_recreated(&self, path: &str, history: &History) -> bool {
        let mut later = history.changes[self.position..].iter();
        later.any(|Change { event, .. }| event.kind == EventType::Created && event.path == path)
    }

    fn matches(&self, event: &WatchedEvent) -> bool {
        let is_below = |root: &String| event.path.starts_with(root);
        self.fires_once(event)
            || self.persistent.contains(&event.path)
            || event.kind != EventType::ChildrenChanged && self.recursive.iter().any(is_below)
    }

    fn fires_once(&self, WatchedEvent { kind, path }: &WatchedEvent) -> bool {
        let on_node = self.data.contains(path) || self.exist.contains(path);
        match kind {
            EventType::Created | EventType::DataChanged => on_node,
            EventType::ChildrenChanged => self.children.contains(path),
            EventType::Deleted => on_node || self.children.contains(path),
        }
    }

    fn remove_fired(&mut self, WatchedEvent { kind, path }: &WatchedEvent) {
        if *kind != EventType::ChildrenChanged {
            self.data.remove(path);
            self.exist.remove(path);
        }
        if matches!(kind, EventType::ChildrenChanged | EventType::Deleted) {
            self.children.remove(path);
        }
    }
}
