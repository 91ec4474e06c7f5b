//! What a node keeps on its disk.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use synod_core::journal::{CheckpointMarks, Journaled};
use synod_core::replication::{StorageStart, StorageStarts};
use synod_core::{ClusterId, NodeId};

use super::list::{List, Vote};
use crate::codec::boxed;
use crate::entry::{Entry, Key};
use crate::partition::{Partition, weight};
use crate::vector::{Actor, Dot, Vector};

/// A change of the durable state. Any prefix of the records is a state that the node has had.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Record {
    pub(super) change: Change,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Change {
    /// The first start.
    Start { id: NodeId, cluster: ClusterId },
    /// An actor that 0.1.1 would have continued after a restart. It has no effect.
    Actor { actor: Actor },
    /// Whether this disk has each write of a partition that its node has acknowledged as a replica,
    /// and those from before it became one.
    Filled { partition: u8, is_filled: bool },
    /// The new entry of a key, and the write that has led to it.
    Set {
        key: Key,
        entry: Entry,
        dot: Option<Dot>,
    },
    /// The entries of a partition reflect all writes of this floor.
    Raise {
        partition: u8,
        floor: Vector,
        dependencies: Vector,
    },
    /// The replicas of a partition have taken this node's data of it.
    Drop { partition: u8 },
    /// The starts of this node on this disk.
    Starts { starts: StorageStarts },
    /// The latest start that is durable on a peer.
    Met { peer: NodeId, start: StorageStart },
    /// All replicas have these dependencies of the absent keys of a partition.
    Forget { partition: u8, stable: Vector },
    /// The recent writes of a partition.
    Recent {
        partition: u8,
        older: Vector,
        newer: Vector,
    },
    /// The list of members. Another number ends the vote.
    Members { list: Box<List> },
    /// The vote on the next list.
    Vote { vote: Vote },
    /// The partitions that this disk has not had yet, or has given away.
    Blank { partitions: Vec<u8> },
    /// The digest of the layout and the N of the settings, once the node has acted on that layout.
    Settings { settings: (u64, u8) },
    /// A checkpoint begins.
    Checkpoint,
    /// The checkpoint has repeated the state through this key, or all of it. `logged` is the weight
    /// of the records since then, which is 0 except in a snapshot.
    Repeated { key: Option<Key>, logged: u64 },
}

/// The durable state of a node. The default is that of an empty disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stored {
    pub(super) owner: Option<(NodeId, ClusterId)>,
    pub(super) starts: StorageStarts,
    pub(super) met: BTreeMap<NodeId, StorageStart>,
    pub(super) list: Option<Box<List>>,
    pub(super) vote: Vote,
    pub(super) settings: Option<(u64, u8)>,
    pub(super) blank: BTreeSet<u8>,
    pub(super) filled: BTreeSet<u8>,
    pub(super) partitions: Vec<Partition>,
    /// The sum of the bytes of all partitions.
    pub(super) bytes: usize,
    /// The last key that an incomplete checkpoint has repeated.
    pub(super) repeated: Option<Key>,
    /// The weight of the records after the last piece of a checkpoint.
    pub(super) logged: u64,
}

impl Stored {
    pub(super) fn partition(&self, partition: u8) -> &Partition {
        &self.partitions[usize::from(partition)]
    }

    /// Returns the changes that restore all state outside of the partitions.
    pub(super) fn globals(&self) -> impl Iterator<Item = Change> {
        let start = self
            .owner
            .map(|(id, cluster)| Change::Start { id, cluster });
        let starts = self.starts.clone();
        let met = self
            .met
            .iter()
            .map(|(&peer, &start)| Change::Met { peer, start });
        let filled = self.filled.iter().map(|&partition| Change::Filled {
            partition,
            is_filled: true,
        });
        let (vote, partitions) = (self.vote.clone(), self.blank.iter().copied().collect());
        start
            .into_iter()
            .chain(self.list.clone().map(|list| Change::Members { list }))
            .chain(self.settings.map(|settings| Change::Settings { settings }))
            .chain([Change::Vote { vote }, Change::Blank { partitions }])
            .chain([Change::Starts { starts }])
            .chain(met)
            .chain(filled)
    }

    /// Returns the changes that restore the entries after a key. Each floor precedes its entries,
    /// whose contexts lack it.
    pub(super) fn data_after(&self, key: Option<&Key>) -> impl Iterator<Item = Change> {
        let first = key.map_or(0, Key::partition);
        let partitions = (0..=u8::MAX).zip(&self.partitions).skip(first.into());
        let partitions = partitions.filter(|(_, state)| !state.ceiling().is_empty());
        partitions.flat_map(move |(partition, state)| {
            let raise = Change::Raise {
                partition,
                floor: state.floor().clone(),
                dependencies: state.dependencies().clone(),
            };
            let entries = state.entries_after(key).map(|(key, entry)| Change::Set {
                key: key.clone(),
                entry: entry.clone(),
                dot: None,
            });
            let [older, newer] = state.recent.clone();
            let recent = Change::Recent {
                partition,
                older,
                newer,
            };
            [raise].into_iter().chain(entries).chain([recent])
        })
    }

    fn change(&mut self, partition: u8, change: impl FnOnce(&mut Partition)) {
        let partition = &mut self.partitions[usize::from(partition)];
        self.bytes -= partition.bytes();
        change(partition);
        self.bytes += partition.bytes();
    }
}

impl Default for Stored {
    fn default() -> Self {
        Self {
            owner: None,
            starts: StorageStarts::default(),
            met: BTreeMap::new(),
            list: None,
            vote: Vote::default(),
            settings: None,
            blank: BTreeSet::new(),
            filled: BTreeSet::new(),
            partitions: vec![Partition::default(); 256],
            bytes: 0,
            repeated: None,
            logged: 0,
        }
    }
}

impl Journaled for Record {
    const KIND: &str = "synod-replicate values 1";
    const CHECKPOINTS: Option<CheckpointMarks<Self>> = Some(CheckpointMarks {
        begins: |record| matches!(record.change, Change::Checkpoint),
        ends: |record| matches!(record.change, Change::Repeated { key: None, .. }),
    });

    type State = Stored;

    fn apply(self, stored: &mut Stored) {
        stored.logged = stored.logged.saturating_add(self.change.weight() as u64);
        match self.change {
            // After a crash in its first piece, a checkpoint must begin again.
            Change::Checkpoint => {}
            Change::Repeated { key, logged } => (stored.repeated, stored.logged) = (key, logged),
            Change::Start { id, cluster } => stored.owner = Some((id, cluster)),
            Change::Actor { .. } => {}
            Change::Members { list } => {
                if stored.list.as_ref().map(|it| it.number) != Some(list.number) {
                    (stored.vote.promised, stored.vote.proposal) = Default::default();
                }
                stored.list = Some(list);
            }
            Change::Vote { vote } => stored.vote = vote,
            Change::Blank { partitions } => stored.blank = partitions.into_iter().collect(),
            Change::Settings { settings } => stored.settings = Some(settings),
            Change::Recent {
                partition,
                older,
                newer,
            } => stored.change(partition, |state| state.recent = [older, newer]),
            Change::Starts { starts } => stored.starts = starts,
            Change::Met { peer, start } => _ = stored.met.insert(peer, start),
            Change::Forget { partition, stable } => {
                stored.change(partition, |state| state.forget(&stable));
            }
            Change::Filled {
                partition,
                is_filled,
            } => {
                match is_filled {
                    true => stored.filled.insert(partition) | stored.blank.remove(&partition),
                    false => stored.filled.remove(&partition),
                };
            }
            Change::Set { key, entry, dot } => stored.change(key.partition(), |partition| {
                if let Some(dot) = dot {
                    partition.reflect(dot);
                }
                partition.set(&key, entry);
            }),
            Change::Raise {
                partition,
                floor,
                dependencies,
            } => stored.change(partition, |state| state.raise(&floor, &dependencies)),
            Change::Drop { partition } => {
                stored.change(partition, |state| *state = Partition::default());
            }
        }
    }

    fn records(stored: &Stored) -> impl Iterator<Item = Self> {
        let changes = stored.globals().chain(stored.data_after(None));
        let (key, logged) = (stored.repeated.clone(), stored.logged);
        let progress = Change::Repeated { key, logged };
        changes.chain([progress]).map(|change| Self { change })
    }
}

impl Change {
    /// Returns about as many bytes as the record takes in memory.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Set { key, entry, .. } => weight(key, entry),
            Self::Raise { floor, .. } => 128 + floor.bytes(),
            _ => 128,
        }
    }
}

synod_core::codec! {
    struct Record { change };

    enum Change: "a record of a replica" {
        0 => Start { id, cluster },
        1 => Actor { actor },
        2 => Set { key, entry, dot },
        3 => Raise { partition, floor, dependencies },
        4 => Drop { partition },
        5 => Filled { partition, is_filled },
        6 => Starts { starts },
        7 => Met { peer, start },
        8 => Forget { partition, stable },
        9 => Recent { partition, older, newer },
        14 => Checkpoint,
        15 => Repeated { key, logged },
        16 => Members { list via boxed },
        17 => Vote { vote },
        18 => Blank { partitions },
        19 => Settings { settings },
    };
}
