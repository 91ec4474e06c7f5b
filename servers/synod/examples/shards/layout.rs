//! The layout: the hosts, and the hosts of each group. It is the state of one more Raft group, the
//! directory, in which all hosts vote.
//!
//! A ring gives each shard a *target* of three hosts. The *holders* of a group are the hosts that
//! must keep a replica. A move first adds the target to the holders. The others leave the holders
//! only when the group has committed their removal, so a host may delete what it does not hold.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use synod_core::{GroupId, NodeId};
use synod_hashring::{KeyHash, Placement as _, Ring};

/// The group of the layout. The shards are the groups from 1 on.
pub(crate) const DIRECTORY: GroupId = GroupId(0);

pub(crate) const REPLICAS: usize = 3;
const MAX_SHARDS: u64 = 20_000;

/// The most groups that move at the same time. Each may send a snapshot.
const MAX_MOVES: usize = 16;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Layout {
    /// The number of changes so far.
    pub(crate) version: u64,
    pub(crate) hosts: BTreeMap<NodeId, Address>,
    /// The hosts that are leaving or have left. Their ids are never used again.
    pub(crate) removed: BTreeSet<NodeId>,
    /// The groups, by their ids. There are none before [`Change::Init`].
    groups: Vec<Group>,
    pub(crate) moves: BTreeMap<GroupId, Move>,
    /// The shards up to this one are at their target, or are moving there.
    planned: u64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) holders: Vec<NodeId>,
    /// The first voters. The first move clears them: a founder that starts late could otherwise be
    /// elected by the empty replica of a host that has left the group and has come back.
    pub(crate) founders: Vec<NodeId>,
}

impl Group {
    pub(crate) fn founded_by(founders: Vec<NodeId>) -> Self {
        let holders = founders.clone();
        Self { holders, founders }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Move {
    /// The future voters, with the preferred leader first.
    pub(crate) target: Vec<NodeId>,
    /// The version that has set this target.
    pub(crate) since: u64,
}

/// A command of the directory. Each is safe to repeat, so the directory needs no sessions.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Change {
    Init { shards: u64, founders: Vec<Address> },
    Add(Address),
    Remove(NodeId),
    Moved { group: GroupId, since: u64 },
}

impl synod::Replicated for Layout {
    type Command = Change;
    type Response = Result<(), String>;
    /// The version that the caller knows.
    type Query = u64;
    /// The layout, if it is newer.
    type Answer = Option<Self>;

    fn apply(&mut self, change: Change) -> Result<(), String> {
        match change {
            Change::Init { shards, founders } => self.init(shards, founders)?,
            _ if self.groups.is_empty() => return Err(NO_SHARDS.into()),
            Change::Add(address) => self.add(address)?,
            Change::Remove(id) => self.remove(id)?,
            Change::Moved { group, since } => self.finish_move(group, since),
        }
        self.version += 1;
        self.plan();
        Ok(())
    }

    fn query(&self, known: &u64) -> Option<Self> {
        (self.version > *known).then(|| self.clone())
    }
}

pub(crate) const NO_SHARDS: &str = "the cluster has no shards: if it is new, run `init`";

impl Layout {
    pub(crate) const fn shards(&self) -> u64 {
        self.groups.len().saturating_sub(1) as u64
    }

    pub(crate) fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(usize::try_from(id.0).ok()?)
    }

    /// Returns the shards that a host holds.
    pub(crate) fn held_by(&self, host: NodeId) -> impl Iterator<Item = (GroupId, &Group)> {
        let shards = (0..).map(GroupId).zip(&self.groups).skip(1);
        shards.filter(move |(_, group)| group.holders.contains(&host))
    }

    /// Returns whether `group` is a shard that `host` does not hold.
    pub(crate) fn is_surplus(&self, group: GroupId, host: NodeId) -> bool {
        group != DIRECTORY
            && self
                .group(group)
                .is_some_and(|it| !it.holders.contains(&host))
    }

    fn init(&mut self, shards: u64, founders: Vec<Address>) -> Result<(), String> {
        if !(1..=MAX_SHARDS).contains(&shards) {
            return Err(format!("shards ({shards}) must be from 1 to {MAX_SHARDS}"));
        }
        match self.shards() {
            0 => {}
            present if present == shards => return Ok(()),
            present => return Err(format!("the cluster has {present} shards, not {shards}")),
        }
        self.hosts = founders.into_iter().map(|it| (it.id, it)).collect();
        let ring = self.ring();
        let placed = (1..=shards).map(|shard| target(&ring, GroupId(shard)));
        let all = [self.staying()].into_iter().chain(placed);
        self.groups.extend(all.map(Group::founded_by));
        Ok(())
    }

    fn add(&mut self, address: Address) -> Result<(), String> {
        let id = address.id;
        if self.removed.contains(&id) {
            return Err(format!("host {} was removed: take a new id", id.0));
        }
        let mut others = self.hosts.values().filter(|it| **it != address);
        if let Some(other) = others.find(|it| it.id == id || it.peers == address.peers) {
            let Address { id, peers, clients } = other;
            return Err(format!("host {} is at {peers} and {clients}", id.0));
        }
        self.hosts.insert(id, address);
        self.planned = 0;
        Ok(())
    }

    fn remove(&mut self, id: NodeId) -> Result<(), String> {
        if self.removed.contains(&id) {
            return Ok(());
        }
        if !self.hosts.contains_key(&id) {
            return Err(format!("the cluster has no host {}", id.0));
        }
        if self.staying().len() <= REPLICAS {
            return Err(format!("{REPLICAS} hosts must stay: add another one first"));
        }
        self.removed.insert(id);
        self.planned = 0;
        Ok(())
    }

    fn finish_move(&mut self, group: GroupId, since: u64) {
        // The target may have changed since the leader of the group has read it.
        let Some(target) = self.moves.get(&group).filter(|it| it.since == since) else {
            return;
        };
        let holders = target.target.clone();
        self.moves.remove(&group);
        if group == DIRECTORY {
            self.hosts.retain(|id, _| holders.contains(id));
        }
        let founders = Vec::new();
        self.groups[group.0 as usize] = Group { holders, founders };
    }

    /// Gives the moves under way their present targets, and starts further ones.
    fn plan(&mut self) {
        let ring = self.ring();
        for shard in Vec::from_iter(self.moves.range(GroupId(1)..).map(|(shard, _)| *shard)) {
            self.aim(shard, target(&ring, shard));
        }
        while self.planned < self.shards() && self.moves.len() < MAX_MOVES {
            self.planned += 1;
            let shard = GroupId(self.planned);
            self.aim(shard, target(&ring, shard));
        }

        // A host that leaves needs the directory until its shards have moved.
        let are_shards_moving = self.moves.keys().any(|group| *group != DIRECTORY);
        if are_shards_moving {
            self.aim(DIRECTORY, self.hosts.keys().copied().collect());
        } else {
            self.aim(DIRECTORY, self.staying());
        }
    }

    /// Starts or redirects the move of a group, unless it is at `target` or is moving there.
    fn aim(&mut self, group: GroupId, target: Vec<NodeId>) {
        let holders = &mut self.groups[group.0 as usize].holders;
        if *self.moves.get(&group).map_or(&*holders, |it| &it.target) == target {
            return;
        }
        for host in &target {
            if !holders.contains(host) {
                holders.push(*host);
            }
        }
        let since = self.version;
        self.moves.insert(group, Move { target, since });
    }

    fn staying(&self) -> Vec<NodeId> {
        let hosts = self.hosts.keys().copied();
        hosts.filter(|id| !self.removed.contains(id)).collect()
    }

    fn ring(&self) -> Ring {
        let hosts = self.staying().into_iter();
        Ring::new(hosts.map(|id| synod_hashring::NodeId(id.0))).expect("a host stays")
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for id in self.hosts.keys() {
            let held = self.held_by(*id).count();
            let state = if self.removed.contains(id) {
                ", and is leaving"
            } else {
                ""
            };
            writeln!(
                f,
                "  host {} holds {held} of {} shards{state}",
                id.0,
                self.shards()
            )?;
        }
        write!(f, "  {} groups are moving", self.moves.len())
    }
}

fn target(ring: &Ring, shard: GroupId) -> Vec<NodeId> {
    let hosts = ring.replicas(KeyHash::of(&shard.0.to_le_bytes()), REPLICAS);
    hosts.iter().map(|id| NodeId(id.0)).collect()
}

/// A host with its ports, written as `ID=HOST:PEER_PORT:CLIENT_PORT`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Address {
    pub(crate) id: NodeId,
    pub(crate) peers: String,
    pub(crate) clients: String,
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (id, rest) = text.split_once('=')?;
            let (rest, client_port) = rest.trim().rsplit_once(':')?;
            let (host, peer_port) = rest.rsplit_once(':')?;
            Some(Self {
                id: NodeId(id.trim().parse().ok()?),
                peers: format!("{host}:{}", peer_port.parse::<u16>().ok()?),
                clients: format!("{host}:{}", client_port.parse::<u16>().ok()?),
            })
        };
        parse().ok_or("write a host as ID=HOST:PEER_PORT:CLIENT_PORT, such as 1=10.0.0.1:7000:8000")
    }
}
