//! The state of a simulated directory.

use alloc::collections::{BTreeMap, BTreeSet};
use core::hash::{Hash, Hasher};
use core::mem;
use std::hash::DefaultHasher;
use std::io;

use synod_core::machine::Rng;

use super::handles::{Handles, denied};
use super::inode::{Inode, InodeId};
use super::survival::Survival;

/// A fault of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Fault {
    /// The process ends before the operation: this and all later operations fail.
    Crash,
    /// The operation fails with an input/output error. A failed write has written a part of its
    /// bytes. A failed sync has made some data durable, and no later sync writes the rest.
    Fail,
    /// The operation fails because the disk is full.
    Full,
}

/// An operation on the directory or on a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// The kind: `write`, `sync`, `rename`, …
    pub kind: &'static str,
    /// The name of the file; empty for the directory.
    pub name: String,
}

#[derive(Clone, Hash, Debug)]
enum DirOp {
    Link(String, InodeId),
    Rename(String, String),
    Remove(String),
}

#[derive(Clone, Debug)]
pub(super) struct World {
    /// The names that programs see.
    names: BTreeMap<String, InodeId>,
    /// The names on the disk.
    stored: BTreeMap<String, InodeId>,
    /// The changes of names since the last sync of the directory.
    pending: Vec<DirOp>,
    inodes: BTreeMap<InodeId, Inode>,
    pub(super) locks: BTreeSet<String>,
    life: u64,
    pub(super) capacity: u64,
    pub(super) has_direct_writes: bool,
    pub(super) has_windows_rules: bool,
    pub(super) handles: Handles,
    pub(super) trace: Vec<Operation>,
    pub(super) faults: BTreeMap<u64, Fault>,
    crashed: bool,
    pub(super) rng: Rng,
    /// The state before each operation that changes something, if it is kept.
    pub(super) moments: Option<Vec<(Operation, Self)>>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            names: BTreeMap::new(),
            stored: BTreeMap::new(),
            pending: Vec::new(),
            inodes: BTreeMap::new(),
            locks: BTreeSet::new(),
            life: 0,
            capacity: u64::MAX,
            has_direct_writes: false,
            has_windows_rules: false,
            handles: Handles::default(),
            trace: Vec::new(),
            faults: BTreeMap::new(),
            crashed: false,
            rng: Rng::new(seed),
            moments: None,
        }
    }

    /// Records an operation of process `life` and returns its planned fault.
    pub(super) fn attempt(&mut self, life: u64, kind: &'static str, name: &str) -> io::Result<()> {
        if !self.is_alive(life) {
            return Err(io::Error::other("the process has crashed"));
        }
        let number = self.trace.len() as u64;
        let operation = Operation {
            kind,
            name: name.to_string(),
        };
        if self.moments.is_some() && !READS.contains(&kind) {
            let before = (operation.clone(), self.without_past());
            self.moments.get_or_insert_default().push(before);
        }
        self.trace.push(operation);
        match self.faults.get(&number) {
            None => Ok(()),
            Some(Fault::Crash) => {
                self.crashed = true;
                Err(io::Error::other("the process has crashed"))
            }
            Some(Fault::Fail) => Err(io::Error::other("simulated input/output error")),
            Some(Fault::Full) => Err(io::ErrorKind::StorageFull.into()),
        }
    }

    /// Records an operation on an open file, with the present name of that file.
    pub(super) fn attempt_on(
        &mut self,
        life: u64,
        kind: &'static str,
        inode: InodeId,
    ) -> io::Result<()> {
        let mut names = self.names.iter();
        let name = names.find(|(_, id)| **id == inode);
        let name = name.map_or_else(|| "removed".to_string(), |(name, _)| name.clone());
        self.attempt(life, kind, &name)
    }

    pub(super) const fn is_alive(&self, life: u64) -> bool {
        self.life == life && !self.crashed
    }

    pub(super) fn next_life(&mut self) -> u64 {
        self.life += 1;
        self.crashed = false;
        self.faults.clear();
        self.locks.clear();
        for name in self.handles.close_all() {
            self.remove(&name).ok();
        }
        self.life
    }

    pub(super) fn below(&mut self, bound: u64) -> usize {
        usize::try_from(self.rng.below(bound)).unwrap_or(0)
    }

    pub(super) fn files(&self) -> Vec<(String, u64)> {
        let size = |(name, inode): (&String, &InodeId)| (name.clone(), self.inodes[inode].size());
        self.names.iter().map(size).collect()
    }

    pub(super) fn create(&mut self, name: &str) -> InodeId {
        if let Some(inode) = self.names.get(name).copied() {
            self.inode(inode).set_len(0);
            return inode;
        }
        let id = InodeId(
            self.inodes
                .last_key_value()
                .map_or(0, |(last, _)| last.0 + 1),
        );
        self.inodes.insert(id, Inode::default());
        self.names.insert(name.to_string(), id);
        self.pending.push(DirOp::Link(name.to_string(), id));
        id
    }

    pub(super) fn find(&self, name: &str) -> io::Result<InodeId> {
        let inode = self.names.get(name).copied();
        inode.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let inode = self.find(from)?;
        if self.blocking_handle(to).is_some() {
            return Err(denied(to, "is open"));
        }
        self.names.remove(from);
        self.names.insert(to.to_string(), inode);
        self.pending
            .push(DirOp::Rename(from.to_string(), to.to_string()));
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> io::Result<()> {
        self.find(name)?;
        self.names.remove(name);
        self.pending.push(DirOp::Remove(name.to_string()));
        Ok(())
    }

    /// Removes a name now, or under the rules of Windows when its file is closed.
    pub(super) fn remove_when_allowed(&mut self, name: &str) -> io::Result<()> {
        let Some(inode) = self.blocking_handle(name) else {
            return self.remove(name);
        };
        self.handles.removed.insert(inode, name.to_string());
        Ok(())
    }

    pub(super) fn open(&mut self, life: u64, inode: InodeId) {
        if self.is_alive(life) {
            self.handles.open(inode);
        }
    }

    /// Closes a handle of the process `life`. That of a crashed process stays until the next life.
    pub(super) fn close(&mut self, life: u64, inode: InodeId) {
        if self.is_alive(life)
            && let Some(name) = self.handles.close(inode)
        {
            self.remove(&name).ok();
        }
    }

    /// Returns the file with this name, if Windows would keep the name because the file is open.
    fn blocking_handle(&self, name: &str) -> Option<InodeId> {
        let inode = self.find(name).ok()?;
        (self.has_windows_rules && self.handles.is_open(inode)).then_some(inode)
    }

    pub(super) fn sync_dir(&mut self) {
        self.stored = self.names.clone();
        self.pending.clear();
    }

    pub(super) fn inode(&mut self, id: InodeId) -> &mut Inode {
        self.inodes.entry(id).or_default()
    }

    /// Returns the file with a name, or panics with the message `expected`.
    pub(super) fn file(&mut self, name: &str, expected: &str) -> &mut Inode {
        self.inode(self.find(name).expect(expected))
    }

    /// Returns how many bytes can be written to a file from `offset` on.
    pub(super) fn room(&self, id: InodeId, offset: u64) -> u64 {
        let used: u64 = self
            .names
            .values()
            .map(|inode| self.inodes[inode].size())
            .sum();
        let size = self.inodes.get(&id).map_or(0, Inode::size);
        let limit = size.saturating_add(self.capacity.saturating_sub(used));
        limit.saturating_sub(offset)
    }

    /// Applies a failed sync: some of its data are on the disk, and no later sync writes the rest.
    pub(super) fn fail_sync(&mut self, id: InodeId) {
        let mut rng = self.rng.fork();
        self.inode(id).fail_sync(&mut rng);
    }

    pub(super) fn drop_lock(&mut self, life: u64, name: &str) {
        if self.life == life {
            self.locks.remove(name);
        }
    }

    /// Applies a loss of power. `rng` chooses the unsynced data that survive.
    pub(super) fn lose_power(&mut self, rng: &mut Rng) {
        self.handles = Handles::default();
        let pending = mem::take(&mut self.pending);
        let survival = Survival::draw(rng);
        for op in pending {
            if survival.keeps(rng) {
                self.store(op);
            }
        }
        self.names = self.stored.clone();
        let named: BTreeSet<InodeId> = self.names.values().copied().collect();
        self.inodes.retain(|id, _| named.contains(id));
        let survival = Survival::draw(rng);
        for inode in self.inodes.values_mut() {
            inode.lose_power(survival, rng);
        }
    }

    /// Makes a change of names durable, if the earlier changes on which it depends are durable.
    fn store(&mut self, op: DirOp) {
        match op {
            DirOp::Link(name, inode) => _ = self.stored.insert(name, inode),
            DirOp::Rename(from, to) => {
                if let Some(inode) = self.stored.remove(&from) {
                    self.stored.insert(to, inode);
                }
            }
            DirOp::Remove(name) => _ = self.stored.remove(&name),
        }
    }
}

/// The operations that change nothing.
const READS: [&str; 5] = ["list", "open", "lock", "size", "read"];

/// The enumeration of all possible outcomes, where the other methods choose one at random.
impl World {
    fn without_past(&self) -> Self {
        Self {
            names: self.names.clone(),
            stored: self.stored.clone(),
            pending: self.pending.clone(),
            inodes: self.inodes.clone(),
            locks: self.locks.clone(),
            life: self.life,
            capacity: self.capacity,
            has_direct_writes: self.has_direct_writes,
            has_windows_rules: self.has_windows_rules,
            handles: self.handles.clone(),
            trace: Vec::new(),
            faults: BTreeMap::new(),
            crashed: self.crashed,
            rng: self.rng.clone(),
            moments: None,
        }
    }

    /// Returns each possible state after a loss of power once.
    pub(super) fn power_losses(&self, parts: usize) -> Vec<Self> {
        let mut worlds = Vec::new();
        for names in self.names_left(parts) {
            let mut lost = vec![BTreeMap::new()];
            let named: BTreeSet<InodeId> = names.values().copied().collect();
            for id in named {
                let left = self.inodes[&id].power_losses(parts);
                let with = |inodes: &BTreeMap<InodeId, Inode>, inode: &Inode| {
                    let mut inodes = inodes.clone();
                    inodes.insert(id, inode.clone());
                    inodes
                };
                let all = lost.iter();
                lost = all
                    .flat_map(|inodes| left.iter().map(|inode| with(inodes, inode)))
                    .collect();
            }
            worlds.extend(lost.into_iter().map(|inodes| Self {
                names: names.clone(),
                stored: names.clone(),
                pending: Vec::new(),
                inodes,
                handles: Handles::default(),
                ..self.without_past()
            }));
        }
        worlds
    }

    /// Returns all possible sets of names after a loss of power.
    fn names_left(&self, parts: usize) -> BTreeSet<BTreeMap<String, InodeId>> {
        let part = self.pending.len().div_ceil(parts).max(1);
        let groups: Vec<&[DirOp]> = self.pending.chunks(part).collect();
        let left = (0..1_u32 << groups.len()).map(|kept| {
            let mut world = Self::new(0);
            world.stored = self.stored.clone();
            let groups = groups.iter().enumerate();
            let kept = groups.filter(|(at, _)| kept >> at & 1 == 1);
            kept.flat_map(|(_, ops)| ops.iter())
                .for_each(|op| world.store(op.clone()));
            world.stored
        });
        left.collect()
    }

    /// Returns each possible state after a failed sync of a file once.
    pub(super) fn failed_syncs(&self, name: &str, parts: usize) -> Vec<Self> {
        let id = self.find(name).expect("a file to sync");
        let left = self.inodes[&id].failed_syncs(parts).into_iter();
        left.map(|inode| {
            let mut world = self.without_past();
            world.inodes.insert(id, inode);
            world
        })
        .collect()
    }

    /// Returns a hash of all data that can be read or can survive.
    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.names, &self.stored, &self.pending).hash(&mut hasher);
        self.handles.removed.hash(&mut hasher);
        let linked = self.pending.iter().filter_map(|op| match op {
            DirOp::Link(_, id) => Some(id),
            DirOp::Rename(..) | DirOp::Remove(_) => None,
        });
        let named = self.names.values().chain(self.stored.values());
        for id in named.chain(linked).collect::<BTreeSet<_>>() {
            (id, self.inodes.get(id)).hash(&mut hasher);
        }
        hasher.finish()
    }
}
