//! Dots and version vectors.

use alloc::vec::Vec;

/// The source of a sequence of writes: one replica in one partition. The highest byte is the
/// partition, and the rest is random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Actor(pub(crate) u64);

/// The name of one write: its actor, and its number there, from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Dot {
    pub(crate) actor: Actor,
    pub(crate) counter: u64,
}

/// A version vector: for each actor, the dots up to a counter. It is sorted by actor.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Vector(Vec<Dot>);

impl Actor {
    pub(crate) const fn new(partition: u8, random: u64) -> Self {
        Self((partition as u64) << 56 | random >> 8)
    }

    pub(crate) const fn partition(self) -> u8 {
        (self.0 >> 56) as u8
    }
}

impl Vector {
    /// Returns about as many bytes as the vector takes in a message.
    pub(crate) const fn bytes(&self) -> usize {
        16 * self.0.len() + 4
    }

    /// Returns the highest dot of each actor.
    pub(crate) fn dots(&self) -> &[Dot] {
        &self.0
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the highest counter of an actor, or 0.
    pub(crate) fn counter(&self, actor: Actor) -> u64 {
        self.search(actor).map_or(0, |at| self.0[at].counter)
    }

    pub(crate) fn contains(&self, dot: Dot) -> bool {
        dot.counter <= self.counter(dot.actor)
    }

    pub(crate) fn names(&self, actor: Actor) -> bool {
        self.search(actor).is_ok()
    }

    pub(crate) fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|dot| self.contains(*dot))
    }

    /// Adds a dot and all earlier ones of its actor.
    pub(crate) fn add(&mut self, dot: Dot) {
        match self.search(dot.actor) {
            Ok(at) => self.0[at].counter = self.0[at].counter.max(dot.counter),
            Err(at) => self.0.insert(at, dot),
        }
    }

    /// Adds the dots of `other`.
    pub(crate) fn join(&mut self, other: &Self) {
        if self.is_empty() {
            return self.0.clone_from(&other.0);
        }
        // Usually both have the same actors, and nothing is allocated.
        for dot in &other.0 {
            match self.search(dot.actor) {
                Ok(at) => self.0[at].counter = self.0[at].counter.max(dot.counter),
                Err(_) => return *self = self.0.iter().chain(&other.0).copied().collect(),
            }
        }
    }

    /// Adds the dots that `other` has of the named actors.
    pub(crate) fn copy(&mut self, other: &Self, named: impl Iterator<Item = Dot>) {
        for at in named.filter_map(|dot| other.search(dot.actor).ok()) {
            self.add(other.0[at]);
        }
    }

    /// Returns the dots that both vectors contain.
    pub(crate) fn meet(&self, other: &Self) -> Self {
        let lower = |dot: &Dot| Dot {
            actor: dot.actor,
            counter: dot.counter.min(other.counter(dot.actor)),
        };
        let dots = self.0.iter().map(lower);
        Self(dots.filter(|dot| dot.counter > 0).collect())
    }

    /// Removes the actors of which `floor` has all dots.
    pub(crate) fn subtract(&mut self, floor: &Self) {
        self.retain(|dot| !floor.contains(dot));
        self.0.shrink_to_fit();
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(Dot) -> bool) {
        self.0.retain(|dot| keep(*dot));
    }

    /// Returns the actors of one partition.
    pub(crate) fn within(&self, partition: u8) -> Self {
        self.filter(|dot| dot.actor.partition() == partition)
    }

    pub(crate) fn filter(&self, keep: impl Fn(Dot) -> bool) -> Self {
        Self(self.0.iter().copied().filter(|dot| keep(*dot)).collect())
    }

    fn search(&self, actor: Actor) -> Result<usize, usize> {
        self.0.binary_search_by_key(&actor, |dot| dot.actor)
    }
}

impl FromIterator<Dot> for Vector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut dots = Vec::from_iter(dots);
        // The sort merges sorted runs in linear time, and puts the highest dot of an actor first.
        dots.sort_by_key(|dot| (dot.actor, !dot.counter));
        dots.dedup_by_key(|dot| dot.actor);
        Self(dots)
    }
}

// The decoder of a dot refuses the counter 0.
synod_core::codec! {
    struct Vector: "a version vector" (dots),
        require |vector| vector.0.is_sorted_by(|one, next| one.actor < next.actor)
            => "its actors must ascend";
}
