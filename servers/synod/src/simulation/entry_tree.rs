//! The state machine of all nodes: a tree of the entries that any node has applied.
//!
//! A cluster that has lost a committed entry commits another one at its index. So every loss, and
//! every difference between replicas, is a fork in this tree.

use bytes::{Buf as _, Bytes};
use synod_core::LogIndex;
use synod_core::replicated_log::{Entry, MemoryLog};

/// The bits of an index that count entries. The higher ones count recoveries.
pub(super) const INDEX_BITS: u32 = 32;

pub(super) struct History {
    vertices: Vec<Vertex>,
    /// The state that was reached last.
    pub(super) latest: Version,
}

/// The state of a state machine. The default is the empty one, which leads to all others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct Version(usize);

#[derive(Default)]
struct Vertex {
    index: LogIndex,
    parent: Option<Version>,
    children: Vec<(Entry, Version)>,
}

impl History {
    pub(super) fn new() -> Self {
        Self {
            vertices: vec![Vertex::default()],
            latest: Version::default(),
        }
    }

    /// Advances a state by an entry. Returns whether that makes a new fork.
    pub(super) fn apply(&mut self, state: &mut Version, entry: &Entry) -> bool {
        let parent = *state;
        let known = &self.vertices[parent.0].children;
        if let Some((_, child)) = known.iter().find(|(other, _)| other == entry) {
            *state = *child;
            return false;
        }

        let is_fork = !known.is_empty();
        *state = self.push(self.index(parent).next(), parent);
        self.vertices[parent.0]
            .children
            .push((entry.clone(), *state));
        is_fork
    }

    /// Returns the first state of a recovered cluster, whose operator has accepted all losses.
    pub(super) fn recover(&mut self) -> Version {
        let recoveries = (self.index(self.latest).0 >> INDEX_BITS) + 1;
        self.push(LogIndex(recoveries << INDEX_BITS), Version::default())
    }

    pub(super) fn index(&self, state: Version) -> LogIndex {
        self.vertices[state.0].index
    }

    /// Returns whether neither of two states has led to the other.
    pub(super) fn differ(&self, one: Version, other: Version) -> bool {
        let precedes = |earlier, later| {
            let parent = |it: &Version| self.vertices[it.0].parent;
            std::iter::successors(Some(later), parent).any(|it| it == earlier)
        };
        !precedes(one, other) && !precedes(other, one)
    }

    /// Returns the last state whose entries are all on a disk.
    pub(super) fn held_by(&self, disk: &MemoryLog) -> Version {
        let next = |state: &Version| {
            let (_, stored) = disk.get(self.index(*state).next())?;
            let mut children = self.vertices[state.0].children.iter();
            children.find_map(|(entry, child)| (entry == stored).then_some(*child))
        };
        std::iter::successors(Some(Version::in_snapshot(disk)), next)
            .last()
            .unwrap()
    }

    fn push(&mut self, index: LogIndex, parent: Version) -> Version {
        self.latest = Version(self.vertices.len());
        self.vertices.push(Vertex {
            index,
            parent: Some(parent),
            children: Vec::new(),
        });
        self.latest
    }
}

impl Version {
    pub(super) fn in_snapshot(disk: &MemoryLog) -> Self {
        Self(
            disk.snapshot_contents()
                .map_or(0, |mut it| it.get_u64() as usize),
        )
    }

    pub(super) fn to_snapshot(self) -> Bytes {
        Bytes::copy_from_slice(&(self.0 as u64).to_be_bytes())
    }
}
