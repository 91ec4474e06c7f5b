//! The indexes that spare a request a pass over the leases of a crowded lock.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use synod_core::machine::mix;

use super::lease::Lease;
use crate::protocol::{LeaseState, Owner};
use crate::request::Mode;

/// The number of a lease, which grows in the order of arrival. It differs between replicas, so only
/// its order may affect a result. It is valid until a lease is removed.
pub(super) type Place = u64;

/// A selection of the leases, in the order of a number and then of their arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Index {
    /// The leases that occupy the lock, by their end.
    HolderEnd,
    /// The other leases, by their end.
    OtherEnd,
    /// The waiters, all at 0.
    Waiter,
    /// The readers that occupy the lock. Those that a writer would recall are at [`Self::RECALLABLE`].
    Reader,
    /// The permits that occupy the lock, by their limit.
    Permit,
    /// The holders, by their token.
    Token,
    /// All leases, by a hash of their owner.
    Owner,
    /// All leases, by their version.
    Version,
    /// The broken leases whose owners were not woken yet, all at 0.
    Broken,
}

impl Index {
    pub(super) const RECALLABLE: u64 = 1;

    const ALL: [Self; 9] = [
        Self::HolderEnd,
        Self::OtherEnd,
        Self::Waiter,
        Self::Reader,
        Self::Permit,
        Self::Token,
        Self::Owner,
        Self::Version,
        Self::Broken,
    ];

    /// Returns the number of a lease in this index, or `None` if the index does not select it.
    #[inline(always)]
    pub(super) fn number(self, lease: &Lease) -> Option<u64> {
        let occupies = lease.occupies();
        match self {
            Self::HolderEnd => occupies.then_some(lease.expires.as_nanos()),
            Self::OtherEnd => (!occupies).then_some(lease.expires.as_nanos()),
            Self::Waiter => lease.waits().then_some(0),
            Self::Reader => match lease.mode {
                Mode::ReadLease if lease.token().is_some() && !lease.is_woken => {
                    Some(Self::RECALLABLE)
                }
                Mode::Shared | Mode::ReadLease => occupies.then_some(0),
                Mode::Exclusive | Mode::Permit(_) => None,
            },
            Self::Permit => match lease.mode {
                Mode::Permit(limit) => occupies.then_some(limit.into()),
                Mode::Exclusive | Mode::Shared | Mode::ReadLease => None,
            },
            Self::Token => lease.token().map(|token| token.0),
            Self::Owner => Some(hash(lease.owner)),
            Self::Version => Some(lease.version),
            Self::Broken => {
                (matches!(lease.state, LeaseState::Broken(_)) && !lease.is_woken).then_some(0)
            }
        }
    }
}

/// The number of a lease in each of [`Index::ALL`].
type Numbers = [Option<u64>; Index::ALL.len()];

fn numbers(lease: &Lease) -> Numbers {
    let mut numbers = Numbers::default();
    for (number, index) in numbers.iter_mut().zip(Index::ALL) {
        *number = index.number(lease);
    }
    numbers
}

fn hash(
    Owner {
        client,
        claim,
        serial,
    }: Owner,
) -> u64 {
    mix(
        mix((client.0 >> 64) as u64 ^ client.0 as u64, claim.0),
        serial,
    )
}

/// The leases of a crowded lock, with one tree for all indexes.
#[derive(Clone, Default)]
pub(super) struct Crowd {
    /// The boxes keep the nodes of the tree small.
    pub(super) all: BTreeMap<Place, Box<Lease>>,
    keys: BTreeSet<(Index, u64, Place)>,
    counts: [u32; Index::ALL.len()],
}

impl Crowd {
    pub(super) fn new(leases: Vec<Lease>) -> Self {
        let (mut keys, mut counts) = (Vec::new(), [0; _]);
        for (place, lease) in (0..).zip(&leases) {
            step();
            for (index, number) in Index::ALL.into_iter().zip(numbers(lease)) {
                counts[index as usize] += u32::from(number.is_some());
                keys.extend(number.map(|number| (index, number, place)));
            }
        }
        Self {
            all: (0..).zip(leases.into_iter().map(Box::new)).collect(),
            keys: BTreeSet::from_iter(keys),
            counts,
        }
    }

    /// Returns the leases of an owner, and those of other owners with the same hash.
    pub(super) fn similar(&self, owner: Owner) -> impl Iterator<Item = Place> {
        let hash = hash(owner);
        self.range(Index::Owner, hash..=hash)
            .map(|(_, place)| place)
    }

    pub(super) const fn count(&self, index: Index) -> usize {
        self.counts[index as usize] as usize
    }

    pub(super) fn first(&self, index: Index) -> Option<(u64, Place)> {
        self.range(index, 0..=u64::MAX).next()
    }

    pub(super) fn range(
        &self,
        index: Index,
        numbers: RangeInclusive<u64>,
    ) -> impl Iterator<Item = (u64, Place)> {
        let (least, most) = numbers.into_inner();
        let mut keys = (self.count(index) > 0).then(|| self.keys.range((index, least, 0)..));
        core::iter::from_fn(move || {
            step();
            let &(found, number, place) = keys.as_mut()?.next()?;
            (found == index && number <= most).then_some((number, place))
        })
    }

    pub(super) fn waiter_before(&self, place: Place) -> Option<Place> {
        let &(index, _, before) = self.keys.range(..(Index::Waiter, 0, place)).next_back()?;
        (index == Index::Waiter).then_some(before)
    }

    pub(super) fn push(&mut self, lease: Lease) {
        let place = self.all.last_key_value().map_or(0, |(last, _)| last + 1);
        self.reindex(place, Numbers::default(), numbers(&lease));
        self.all.insert(place, Box::new(lease));
    }

    pub(super) fn update(&mut self, place: Place, change: impl FnOnce(&mut Lease)) {
        let lease = self.all.get_mut(&place).expect("a place has a lease");
        let before = numbers(lease);
        change(lease);
        let after = numbers(lease);
        self.reindex(place, before, after);
    }

    pub(super) fn remove(&mut self, place: Place) {
        let lease = self.all.remove(&place).expect("a place has a lease");
        self.reindex(place, numbers(&lease), Numbers::default());
    }

    fn reindex(&mut self, place: Place, before: Numbers, after: Numbers) {
        step();
        for at in (0..Index::ALL.len()).filter(|at| before[*at] != after[*at]) {
            let index = Index::ALL[at];
            if let Some(number) = before[at] {
                self.keys.remove(&(index, number, place));
                self.counts[index as usize] -= 1;
            }
            if let Some(number) = after[at] {
                self.keys.insert((index, number, place));
                self.counts[index as usize] += 1;
            }
        }
    }
}

#[cfg(test)]
std::thread_local! {
    /// The number of leases and keys that this thread has visited.
    pub(super) static STEPS: core::cell::Cell<u64> = const { core::cell::Cell::new(0) };
}

pub(super) fn step() {
    #[cfg(test)]
    STEPS.set(STEPS.get() + 1);
}
