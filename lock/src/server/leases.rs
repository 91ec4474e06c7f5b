//! The leases of one lock, and the questions that the rules ask about them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::ops::RangeInclusive;
use core::{fmt, mem, ops};

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode, Instant};

use super::index::{Crowd, Index, Place, step};
use super::lease::Lease;
use crate::fence::Token;
use crate::protocol::Owner;

/// The most leases for which a pass over a list is cheaper than the upkeep of the indexes.
pub(super) const FEW: usize = 32;

/// The leases of a lock in the order of arrival. Only they are stored and compared.
///
/// A replica that has loaded a snapshot may have a list where another has a crowd. The answers must
/// be the same, which `each_decision_and_each_byte_is_that_of_a_scan` checks.
#[derive(Clone, Default)]
pub(crate) struct Leases {
    /// The leases, unless there is a crowd. Their places are their positions.
    list: Vec<Lease>,
    /// The leases, once there have been more than [`FEW`].
    crowd: Option<Box<Crowd>>,
    /// No lease ends later than its length after this time.
    latest_start: Instant,
}

fn start(lease: &Lease) -> Instant {
    lease.expires - lease.length
}

impl Leases {
    fn new(list: Vec<Lease>) -> Self {
        let mut leases = Self {
            latest_start: list.iter().map(start).max().unwrap_or_default(),
            list,
            crowd: None,
        };
        leases.index_above(FEW);
        leases
    }

    /// Turns a list of more than `len` leases into a crowd.
    pub(super) fn index_above(&mut self, len: usize) {
        if self.list.len() > len {
            self.crowd = Some(Box::new(Crowd::new(mem::take(&mut self.list))));
        }
    }

    pub(crate) fn len(&self) -> usize {
        let crowd = self.crowd.as_ref();
        crowd.map_or(self.list.len(), |crowd| crowd.all.len())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lease> {
        let crowd = self.crowd.iter().flat_map(|crowd| crowd.all.values());
        let all = self.list.iter().chain(crowd.map(|lease| &**lease));
        all.inspect(|_| step())
    }

    pub(crate) fn has_token(&self, token: Token) -> bool {
        let mut found = false;
        self.visit(Index::Token, token.0..=token.0, |_| found = true);
        found
    }

    /// Returns the first lease of an owner that is `wanted`. Only a record that another program has
    /// written has several leases of one owner.
    pub(super) fn of(&self, owner: Owner, wanted: impl Fn(&Lease) -> bool) -> Option<Place> {
        let is_own = |lease: &Lease| lease.owner == owner && wanted(lease);
        match &self.crowd {
            Some(crowd) => crowd.similar(owner).find(|place| is_own(&self[*place])),
            None => self.list.iter().position(is_own).map(|at| at as Place),
        }
    }

    /// Calls `each` for the leases that an index selects from the list, in the order of arrival.
    /// This and its callers are inlined, so that the loop tests only for one index.
    #[inline(always)]
    fn scan(&self, index: Index, mut each: impl FnMut(u64, Place)) {
        for (place, lease) in (0..).zip(&self.list) {
            step();
            if let Some(number) = index.number(lease) {
                each(number, place);
            }
        }
    }

    #[inline(always)]
    pub(super) fn count(&self, index: Index) -> usize {
        let mut count = self.crowd.as_ref().map_or(0, |crowd| crowd.count(index));
        self.scan(index, |_, _| count += 1);
        count
    }

    #[inline(always)]
    pub(super) fn first(&self, index: Index) -> Option<(u64, Place)> {
        let mut first = self.crowd.as_ref().and_then(|crowd| crowd.first(index));
        self.scan(index, |number, place| {
            if first.is_none_or(|(least, _)| number < least) {
                first = Some((number, place));
            }
        });
        first
    }

    /// Returns the earliest end of a lease, and a lease that ends then.
    pub(super) fn next_to_end(&self) -> Option<(Instant, Place)> {
        let Some(crowd) = &self.crowd else {
            let ends = self.list.iter().map(|lease| lease.expires);
            return ends.zip(0..).min_by_key(|(end, _)| *end);
        };
        let first = [Index::HolderEnd, Index::OtherEnd].map(|index| crowd.first(index));
        let (nanos, place) = first.into_iter().flatten().min()?;
        Some((Instant::from_nanos(nanos), place))
    }

    /// Calls `each` for the leases with these numbers. The order must not affect a result.
    #[inline(always)]
    pub(super) fn visit(
        &self,
        index: Index,
        numbers: RangeInclusive<u64>,
        mut each: impl FnMut(Place),
    ) {
        match &self.crowd {
            Some(crowd) => crowd
                .range(index, numbers)
                .for_each(|(_, place)| each(place)),
            None => self.scan(index, |number, place| {
                if numbers.contains(&number) {
                    each(place);
                }
            }),
        }
    }

    pub(super) fn waiter_before(&self, place: Place) -> Option<Place> {
        let Some(crowd) = &self.crowd else {
            let ahead = &self.list[..place.min(self.list.len() as Place) as usize];
            return ahead.iter().rposition(Lease::waits).map(|at| at as Place);
        };
        crowd.waiter_before(place)
    }

    /// Returns `false` only if no lease ends later than its length after `now`.
    pub(super) fn may_begin_after(&self, now: Instant) -> bool {
        self.latest_start > now
    }

    pub(super) fn push(&mut self, lease: Lease) {
        self.latest_start = self.latest_start.max(start(&lease));
        match &mut self.crowd {
            Some(crowd) => crowd.push(lease),
            None => self.list.push(lease),
        }
        self.index_above(FEW);
    }

    pub(super) fn update(&mut self, place: Place, change: impl FnOnce(&mut Lease)) {
        let change = |lease: &mut Lease| {
            change(lease);
            self.latest_start = self.latest_start.max(start(lease));
        };
        match &mut self.crowd {
            Some(crowd) => crowd.update(place, change),
            None => change(&mut self.list[place as usize]),
        }
    }

    pub(super) fn remove(&mut self, place: Place) {
        match &mut self.crowd {
            Some(crowd) => crowd.remove(place),
            None => drop(self.list.remove(place as usize)),
        }
        self.crowd.take_if(|crowd| crowd.all.is_empty());
    }

    /// Changes all leases, and keeps those for which `keep` returns `true`.
    pub(crate) fn rebuild(&mut self, keep: impl FnMut(&mut Lease) -> bool) {
        let mut list = mem::take(&mut self.list);
        if let Some(crowd) = self.crowd.take() {
            list.extend(crowd.all.into_values().map(|lease| *lease));
        }
        list.retain_mut(keep);
        *self = Self::new(list);
    }
}

impl ops::Index<Place> for Leases {
    type Output = Lease;

    fn index(&self, place: Place) -> &Lease {
        match &self.crowd {
            Some(crowd) => &crowd.all[&place],
            None => &self.list[place as usize],
        }
    }
}

impl PartialEq for Leases {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Leases {}

impl Hash for Leases {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|lease| lease.hash(state));
    }
}

impl fmt::Debug for Leases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// The bytes of a list.
impl Encode for Leases {
    fn encode(&self, out: &mut BytesMut) {
        (self.len() as u32).encode(out);
        self.iter().for_each(|lease| lease.encode(out));
    }
}

impl Decode for Leases {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Vec::decode(input).map(Self::new)
    }
}
