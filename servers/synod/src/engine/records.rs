//! The state of the engine as keys and values, which go into snapshots and databases as they are.
//!
//! The first byte of a key is its kind. Numbers in keys are big-endian, so that they sort.
//!
//! | key | value |
//! |---|---|
//! | `v` | the version of the cluster |
//! | `e` | the entry from which on the cluster has format 2 |
//! | `k` | the secret of the random numbers, see `secret.rs` |
//! | `y` | the builds that the members of a cluster with tables run, see `builds.rs` |
//! | `Y` | the failures of those builds, see `failures.rs` |
//! | `L` | none: tables take long keys |
//! | `b` | the last entry that no later node may replay (an upgrade, a skipped entry, or a first failure on tables), and the version then |
//! | `o` | the origin of this database, until other nodes are known to have its content |
//! | `O` | the origin of the cluster |
//! | `l` | none: this state began without the origin of the cluster |
//! | `t`, name | the time of a timer |
//! | `d`, time, name | the command of that timer |
//! | `T`, name; `D`, time, name | the same for a lease, with its served time: see `timers.rs` |
//! | `K` | the served time |
//! | `f`, index | a command and its response in the feed |
//! | `F` | the index after which the feed is complete, and its size |
//! | `m`, node | none: the node is a suspect: it was last found in the minority, or not on the side that a tie-break chose |
//! | `x` | the isolated node whose state this is; unlike the others, it differs between nodes |
//! | `u` | the last upgrade, until this node is in a majority after it: see `healing.rs`; it differs, too |
//! | `r` | only in a database: the verdict that its replay has contradicted |
//! | `c`, number | only in a snapshot or a database: a piece of the built-in services, see `hosted.rs` |
//! | `h`; `s`, session | only in a database: see `stored.rs` |

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, Encode as _, LogIndex, NodeId};

use super::origin::Origin;

/// The size of an item of the feed in addition to its bytes.
const OVERHEAD: u64 = 128;

/// The version, the timers and the feed.
#[derive(Default)]
pub(crate) struct Records {
    pub(super) all: BTreeMap<Vec<u8>, Bytes>,
    /// The keys that have changed in this batch.
    pub(super) changed: BTreeSet<Vec<u8>>,
}

/// The key of an empty record, from the entry on that has raised the limit of the keys in tables.
pub(super) const HAS_LONG_KEYS: &[u8] = b"L";

impl Records {
    pub(crate) fn version(&self) -> u32 {
        self.get(b"v").unwrap_or(0)
    }

    pub(super) fn set_version(&mut self, version: u32) {
        self.set(b"v".into(), Some(version.to_bytes()));
    }

    pub(crate) fn format_2_since(&self) -> Option<LogIndex> {
        self.get(b"e")
    }

    pub(super) fn begin_format_2(&mut self, index: LogIndex) {
        self.set(b"e".into(), Some(index.to_bytes()));
    }

    pub(crate) fn last_old(&self) -> LogIndex {
        self.old_mark().0
    }

    /// Returns whether a release up to 0.1.3 has applied an upgrade, and so has not marked it.
    pub(super) fn has_unmarked_upgrade(&self) -> bool {
        self.old_mark().1 < self.version()
    }

    /// Marks the entries up to `index`, which only a former release or setting can apply.
    pub(super) fn mark_old(&mut self, index: LogIndex) {
        let mark = (self.last_old().max(index), self.version());
        self.set(b"b".into(), Some(mark.to_bytes()));
    }

    fn old_mark(&self) -> (LogIndex, u32) {
        self.get(b"b").unwrap_or_default()
    }

    pub(super) fn own_origin(&self) -> Option<Origin> {
        self.get(b"o")
    }

    /// Returns whether the database had content before the first entry.
    pub(crate) fn began_with_content(&self) -> bool {
        self.own_origin().is_some_and(|it| it.size_bytes > 0)
    }

    pub(super) fn set_own_origin(&mut self, origin: Option<Origin>) {
        if origin != self.own_origin() {
            self.set(b"o".into(), origin.map(|it| it.to_bytes()));
        }
    }

    pub(crate) fn origin(&self) -> Option<Origin> {
        self.get(b"O")
    }

    pub(super) fn set_origin(&mut self, origin: Origin) {
        self.set(b"O".into(), Some(origin.to_bytes()));
        if self.origins_are(Origin::falls_short) {
            self.set(b"l".into(), Some(Bytes::new()));
        }
    }

    /// Returns whether this state is known to lack the origin. Version 0.1.2 has not recorded that.
    pub(super) fn falls_short_of_origin(&self) -> bool {
        self.all.contains_key(&b"l"[..]) || self.origins_are(Origin::falls_short)
    }

    /// Returns whether the origins of this database and of the cluster have this relation.
    pub(super) fn origins_are(&self, how: fn(Origin, Origin) -> bool) -> bool {
        self.own_origin()
            .zip(self.origin())
            .is_some_and(|(own, cluster)| how(own, cluster))
    }

    /// Begins a feed that will have all commands after `index`.
    pub(super) fn begin_feed(&mut self, index: LogIndex) {
        self.set(b"F".into(), Some((index, 0_u64).to_bytes()));
    }

    /// Adds to the feed, and removes its oldest items beyond `limit` bytes. The new item stays.
    pub(super) fn feed(&mut self, index: LogIndex, item: Bytes, limit: u64) {
        let (mut after, mut size) = self.get(b"F").unwrap_or_else(|| (index.previous(), 0_u64));
        size += OVERHEAD + item.len() as u64;
        while size > limit
            && let Some((oldest, gone)) = self.feed_from(LogIndex::START)
        {
            (after, size) = (oldest, size - OVERHEAD - gone.len() as u64);
            self.set(key(b'f', oldest.0, b""), None);
        }
        self.set(key(b'f', index.0, b""), Some(item));
        self.set(b"F".into(), Some((after, size).to_bytes()));
    }

    /// Removes the feed, which would otherwise have a gap when a later start continues it.
    pub(super) fn end_feed(&mut self) {
        while let Some((oldest, _)) = self.feed_from(LogIndex::START) {
            self.set(key(b'f', oldest.0, b""), None);
        }
        self.set(b"F".into(), None);
    }

    /// Returns the index after which the feed has all commands.
    pub(crate) fn feed_start(&self) -> Option<LogIndex> {
        self.get::<(LogIndex, u64)>(b"F").map(|(after, _)| after)
    }

    /// Returns the first item of the feed from `index` on.
    pub(crate) fn feed_from(&self, index: LogIndex) -> Option<(LogIndex, Bytes)> {
        let (index, _, item) = self.numbered(b'f', index.0).next()?;
        Some((LogIndex(index), item.clone()))
    }

    /// Returns the nodes that a comparison has set apart from the state that serves, and that have
    /// not agreed with it since.
    pub(crate) fn suspects(&self) -> Vec<NodeId> {
        Vec::from_iter(self.numbered(b'm', 0).map(|(node, ..)| NodeId(node)))
    }

    pub(super) fn set_suspect(&mut self, node: NodeId, is_suspect: bool) {
        self.set(key(b'm', node.0, b""), is_suspect.then(Bytes::new));
    }

    /// Returns the node that had this state while it was isolated. A snapshot takes the mark to its receiver.
    pub(super) fn faulty_origin(&self) -> Option<NodeId> {
        self.get(b"x")
    }

    pub(super) fn set_faulty_origin(&mut self, node: Option<NodeId>) {
        self.set(b"x".into(), node.map(|node| node.to_bytes()));
    }

    pub(super) fn contradicted(&self) -> Option<LogIndex> {
        self.get(b"r")
    }

    pub(super) fn set_contradicted(&mut self, verdict: Option<LogIndex>) {
        self.set(b"r".into(), verdict.map(|index| index.to_bytes()));
    }

    pub(super) fn numbered(
        &self,
        kind: u8,
        from: u64,
    ) -> impl Iterator<Item = (u64, &[u8], &Bytes)> {
        let range = self.all.range(key(kind, from, b"")..vec![kind + 1]);
        range.filter_map(|(key, value)| {
            let (number, rest) = key[1..].split_first_chunk()?;
            Some((u64::from_be_bytes(*number), rest, value))
        })
    }

    pub(super) fn get<T: Decode>(&self, key: &[u8]) -> Option<T> {
        T::decode_all(self.all.get(key)?.clone()).ok()
    }

    pub(super) fn set(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        let has_changed = match value {
            Some(value) => self.all.insert(key.clone(), value.clone()) != Some(value),
            None => self.all.remove(&key).is_some(),
        };
        if has_changed {
            self.changed.insert(key);
        }
    }
}

pub(super) fn key(kind: u8, number: u64, rest: &[u8]) -> Vec<u8> {
    [&[kind][..], &number.to_be_bytes(), rest].concat()
}

/// Encodes an item of the feed. A buffer that grows would take twice the memory that the feed counts.
pub(super) fn feed_item(command: &Bytes, response: &Bytes) -> Bytes {
    const TWO_LENGTHS: usize = 20;
    let mut item = BytesMut::with_capacity(command.len() + response.len() + TWO_LENGTHS);
    command.encode(&mut item);
    response.encode(&mut item);
    item.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_of_the_feed_takes_no_more_memory_than_it_counts() {
        let parts = (Bytes::from(vec![7; 32 << 10]), Bytes::from("done"));
        let unused = |item: Bytes| item.len().abs_diff(BytesMut::from(item).capacity()) as u64;
        assert_eq!(feed_item(&parts.0, &parts.1), parts.to_bytes());
        assert!(unused(feed_item(&parts.0, &parts.1)) < OVERHEAD);
        assert!(
            unused(parts.to_bytes()) > OVERHEAD,
            "the plain encoding would do"
        );
    }
}
