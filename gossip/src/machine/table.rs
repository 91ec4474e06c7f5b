//! The other members, as this node sees them.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use synod_core::Instant;
use synod_core::machine::{Rng, mix};

use crate::member::Member;
use crate::message::{Incarnation, Life, Record};

/// The live members other than this node. It has no record of the dead: see `checks`.
#[derive(Clone, Debug)]
pub(super) struct Table {
    peers: BTreeMap<Life, Peer>,
    by_name: BTreeMap<Box<str>, Life>,
    by_address: BTreeMap<SocketAddr, Life>,
    /// The order of probes: sorted by a hash with `salt`, so each node has a random order of its
    /// own, in which a new member gets a random position (SWIM §4.3).
    order: Vec<Life>,
    salt: u64,
    /// The hash of the last member that was probed.
    cursor: u64,
    /// The XOR of all fingerprints.
    digest: u64,
}

/// The latest state of one life that this node has heard of.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub(super) member: Member,
    pub(super) incarnation: Incarnation,
}

#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) known: Known,
    pub(super) admitted: Instant,
    broadcasts: Window,
}

impl Table {
    pub(super) const fn new(salt: u64) -> Self {
        Self {
            peers: BTreeMap::new(),
            by_name: BTreeMap::new(),
            by_address: BTreeMap::new(),
            order: Vec::new(),
            salt,
            cursor: 0,
            digest: 0,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.order.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn get(&self, life: Life) -> Option<&Known> {
        self.peers.get(&life).map(|peer| &peer.known)
    }

    pub(super) fn named(&self, name: &str) -> Option<&Peer> {
        self.peers.get(self.by_name.get(name)?)
    }

    pub(super) fn at(&self, address: SocketAddr) -> Option<&Peer> {
        self.peers.get(self.by_address.get(&address)?)
    }

    /// Returns the members in the order of their lives, from `first` on.
    pub(super) fn starting_at(&self, first: Life) -> impl Iterator<Item = &Known> {
        self.peers.range(first..).map(|(_, peer)| &peer.known)
    }

    /// Adds a member whose life, name and address are not in the table.
    pub(super) fn insert(&mut self, known: Known, now: Instant) {
        let life = known.member.life();
        self.by_name.insert(known.member.name().into(), life);
        self.by_address.insert(known.member.address(), life);
        let index = self.index_after(mix(self.salt, life.0));
        self.order.insert(index, life);
        self.digest ^= known.fingerprint();
        let peer = Peer {
            known,
            admitted: now,
            broadcasts: Window::default(),
        };
        self.peers.insert(life, peer);
    }

    /// Merges a record into the state of a member.
    pub(super) fn update(&mut self, record: &Record<'_>) {
        if let Some(peer) = self.peers.get_mut(&record.life) {
            self.digest ^= peer.known.fingerprint();
            peer.known.merge(record);
            self.digest ^= peer.known.fingerprint();
        }
    }

    pub(super) fn remove(&mut self, life: Life) -> Option<Known> {
        let known = self.peers.remove(&life)?.known;
        self.by_name.remove(known.member.name());
        self.by_address.remove(&known.member.address());
        // `mix` is a bijection, so the member is the last one with its hash.
        let index = self.index_after(mix(self.salt, life.0)) - 1;
        self.order.remove(index);
        self.digest ^= known.fingerprint();
        Some(known)
    }

    /// Returns the next member to probe.
    pub(super) fn next_target(&mut self) -> Option<&Known> {
        let next = self.order.get(self.index_after(self.cursor));
        let life = *next.or_else(|| self.order.first())?;
        self.cursor = mix(self.salt, life.0);
        self.get(life)
    }

    /// Returns up to four different members at random.
    pub(super) fn sample(&self, rng: &mut Rng) -> impl Iterator<Item = Life> + use<> {
        let start = rng.below(self.len() as u64) as usize;
        let mut around = self.order[start..].iter().chain(&self.order[..start]);
        let picked = [(); 4].map(|()| around.next().copied());
        picked.into_iter().flatten()
    }

    /// Records a broadcast of a member. Returns the member if the broadcast is new.
    pub(super) fn record_broadcast(&mut self, origin: Life, number: u64) -> Option<&Member> {
        let peer = self.peers.get_mut(&origin)?;
        peer.broadcasts.insert(number).then_some(&peer.known.member)
    }

    fn index_after(&self, hash: u64) -> usize {
        self.order
            .partition_point(|life| mix(self.salt, life.0) <= hash)
    }
}

impl Known {
    pub(super) fn new(record: &Record<'_>) -> Self {
        Self {
            member: Member::new(record),
            incarnation: record.incarnation,
        }
    }

    pub(super) fn record(&self) -> Record<'_> {
        self.member.record(self.incarnation)
    }

    /// Takes the later incarnation and the later tags. The two are independent, because acks and
    /// suspicions carry an incarnation without tags. Name and address are fixed for a life.
    pub(super) fn merge(&mut self, record: &Record<'_>) {
        self.incarnation = self.incarnation.max(record.incarnation);
        if record.version > self.member.version() {
            self.member = Member::new(&Record {
                version: record.version,
                tags: record.tags,
                ..self.record()
            });
        }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let identity = mix(self.member.life().0, self.incarnation.0);
        mix(identity, self.member.version().into())
    }
}

/// The numbers of the latest 128 broadcasts of one member that have arrived.
#[derive(Clone, Default, Debug)]
struct Window {
    highest: u64,
    /// Bit `n` stands for the number `highest - n`.
    seen: u128,
}

impl Window {
    /// Returns whether `number` is new. A number before the window is not.
    fn insert(&mut self, number: u64) -> bool {
        let shift = |bits: u128, by: u64| bits.unbounded_shl(by.min(128) as u32);
        self.seen = shift(self.seen, number.saturating_sub(self.highest));
        self.highest = self.highest.max(number);
        let bit = shift(1, self.highest - number);
        let is_new = bit & !self.seen != 0;
        self.seen |= bit;
        is_new
    }
}
