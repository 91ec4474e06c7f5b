//! `LocalCache` beside a model that scans one list, under random operations with weights, expiry and loads.

use synod_cache::planted::Bug;
use synod_cache::{Cause, LocalCache, Policy};
use synod_core::machine::Rng;

use crate::support::{POLICIES, Removals, assert_found, at, ms};

#[derive(Clone, Copy, Debug)]
struct Entry {
    key: u64,
    value: u64,
    hits: u64,
    is_small: bool,
    limit: u64,
    used: u64,
}

/// Values carry their weight, which may be zero or above the capacity.
fn weight(value: u64) -> u64 {
    value % 100
}

fn charge(value: u64) -> u64 {
    weight(value).max(1)
}

struct Model {
    policy: Policy,
    capacity: u64,
    idle: u64,
    now: u64,
    /// From the front of the queues to their back.
    entries: Vec<Entry>,
    ghosts: Vec<(u64, u64)>,
    removed: Vec<(u64, u64, Cause)>,
}

impl Model {
    fn is_live(&self, entry: &Entry) -> bool {
        self.now < self.end(entry)
    }

    fn end(&self, entry: &Entry) -> u64 {
        entry.limit.min(entry.used.saturating_add(self.idle))
    }

    fn find(&self, key: u64) -> Option<usize> {
        self.entries.iter().position(|entry| entry.key == key)
    }

    fn weight(&self, counts: impl Fn(&&Entry) -> bool) -> u64 {
        self.entries
            .iter()
            .filter(counts)
            .map(|entry| charge(entry.value))
            .sum()
    }

    fn remove(&mut self, at: usize, cause: Cause) -> Entry {
        let entry = self.entries.remove(at);
        self.removed.push((entry.key, entry.value, cause));
        entry
    }

    fn hit(&mut self, at: usize) {
        self.entries[at].hits += 1;
        self.entries[at].used = self.now;
        if matches!(self.policy, Policy::Lru | Policy::Lfu) {
            self.entries[at..].rotate_left(1);
        }
    }

    fn get(&mut self, key: u64) -> Option<u64> {
        let at = self
            .find(key)
            .filter(|at| self.is_live(&self.entries[*at]))?;
        let value = self.entries[at].value;
        self.hit(at);
        Some(value)
    }

    fn invalidate(&mut self, key: u64) {
        self.find(key).map(|at| self.remove(at, Cause::Invalidated));
    }

    /// The cache may choose among expired entries, so `reported` has its choices.
    fn insert(&mut self, key: u64, value: u64, limit: u64, reported: &[(u64, u64, Cause)]) {
        if weight(value) > self.capacity || limit <= self.now {
            return self.invalidate(key);
        }
        let used = self.now;
        let mut new = Entry {
            key,
            value,
            hits: 0,
            is_small: true,
            limit,
            used,
        };
        if let Some(at) = self.find(key).filter(|at| self.is_live(&self.entries[*at])) {
            let old = self.remove(at, Cause::Replaced);
            (new.hits, new.is_small) = (old.hits, old.is_small);
            if charge(old.value) == charge(value) {
                self.entries.insert(at, new);
                return self.hit(at);
            }
            new.hits += 1;
        } else {
            self.find(key).map(|at| self.remove(at, Cause::Expired));
            new.is_small = self.ghosts.extract_if(.., |ghost| ghost.0 == key).count() == 0;
        }
        self.make_room(charge(value), reported);
        self.entries.push(new);
    }

    fn remove_expired(&mut self) {
        while let Some(at) = self.entries.iter().position(|entry| !self.is_live(entry)) {
            self.remove(at, Cause::Expired);
        }
    }

    fn oldest(&mut self) -> Option<usize> {
        self.remove_expired();
        (0..self.entries.len()).min_by_key(|at| match self.policy {
            Policy::Lfu => self.entries[*at].hits,
            Policy::S3Fifo => u64::from(!self.entries[*at].is_small),
            _ => 0,
        })
    }

    fn trim_ghosts(&mut self) {
        let share = self.capacity - self.capacity / 10;
        while self.ghosts.iter().map(|ghost| ghost.1).sum::<u64>() > share {
            self.ghosts.remove(0);
        }
    }

    fn make_room(&mut self, weight: u64, reported: &[(u64, u64, Cause)]) {
        while self.weight(|_| true) + weight > self.capacity {
            let choice = reported.get(self.removed.len()).map(|(key, ..)| *key);
            let expired = (0..self.entries.len()).filter(|at| !self.is_live(&self.entries[*at]));
            if let Some(at) = expired.max_by_key(|at| Some(self.entries[*at].key) == choice) {
                self.remove(at, Cause::Expired);
            } else {
                let at = self.victim();
                self.remove(at, Cause::Evicted);
            }
        }
    }

    fn victim(&mut self) -> usize {
        match self.policy {
            Policy::Lfu => (0..self.entries.len())
                .min_by_key(|at| self.entries[*at].hits)
                .unwrap(),
            Policy::S3Fifo => self.s3_fifo_victim(),
            _ => 0,
        }
    }

    fn s3_fifo_victim(&mut self) -> usize {
        let share = self.capacity - self.capacity / 10;
        let from_small = self.weight(|entry| !entry.is_small) <= share;
        loop {
            let is_small = from_small && self.entries.iter().any(|entry| entry.is_small);
            let is_in_queue = |entry: &Entry| entry.is_small == is_small;
            let at = self.entries.iter().position(is_in_queue).unwrap();
            let entry = &mut self.entries[at];
            match (entry.is_small, entry.hits.min(3)) {
                (true, 0 | 1) => {
                    self.ghosts.extend(
                        Some((entry.key, charge(entry.value))).filter(|ghost| ghost.1 <= share),
                    );
                    self.trim_ghosts();
                    return at;
                }
                (true, _) => (entry.is_small, entry.hits) = (false, 0),
                (false, 0) => return at,
                (false, hits) => entry.hits = hits - 1,
            }
            self.entries[at..].rotate_left(1);
        }
    }
}

fn run(policy: Policy, seed: u64) -> Result<(), String> {
    let mut random = Rng::new(seed);
    let mut capacity = 1 + random.below(40);
    // Without weigher, listener and expiry, FIFO and LRU have a shorter way to insert.
    let is_plain = random.below(3) == 0;
    let heaviest = [1, 5, capacity + 3][random.below(if is_plain { 1 } else { 3 }) as usize];
    let mut time = || {
        let time = 1 + random.below(150);
        (!is_plain && random.below(2) == 0).then_some(time)
    };
    let (live, idle) = (time(), time());
    let removals = Removals::default();
    let mut builder = LocalCache::builder(capacity).policy(policy).seed(seed);
    if !is_plain {
        builder = builder.listener(removals.listener());
    }
    // Without a weigher, they reuse the slot of the victim, also beside a listener and expiry.
    if heaviest > 1 {
        builder = builder.weigher(|_, value| weight(*value));
    }
    if let Some(live) = live {
        builder = builder.time_to_live(ms(live));
    }
    if let Some(idle) = idle {
        builder = builder.time_to_idle(ms(idle));
    }
    let mut cache = builder.build().unwrap();
    let (live, idle) = (live.unwrap_or(u64::MAX), idle.unwrap_or(u64::MAX));
    let (entries, ghosts, removed) = Default::default();
    let mut model = Model {
        policy,
        capacity,
        idle,
        now: 0,
        entries,
        ghosts,
        removed,
    };
    // Each load has its ticket, its beginning, and whether it may still store.
    let mut loads: Vec<(synod_cache::LoadTicket<u64>, u64, bool)> = Vec::new();

    for step in 0..500 {
        model.now += random.below(2);
        let (now, keys) = (at(model.now), 1 + random.below(2 * capacity + 2));
        let (mut key, value) = (random.below(keys), step * 100 + random.below(heaviest + 1));
        let (mut limit, mut revokes, mut revokes_all) = (None, false, false);
        let check = |what, holds| match holds {
            true => Ok(()),
            false => Err(format!("{what} at step {step}")),
        };
        match random.below(100) {
            0..42 => {
                // Some runs of hits are longer than a batch of LRU.
                for _ in 0..if random.below(50) == 0 { 150 } else { 1 } {
                    let key = random.below(keys);
                    check("read", cache.get(now, &key).copied() == model.get(key))?;
                }
            }
            42..75 => {
                let is_stored = cache.insert(now, key, value).is_ok();
                check("refusal", is_stored == (weight(value) <= capacity))?;
                limit = Some(model.now.saturating_add(live));
            }
            75..78 if !is_plain => {
                let time = random.below(60);
                _ = cache.insert_for(now, key, value, ms(time));
                limit = Some(model.now + time);
            }
            78..85 => loads.push((cache.begin_load(now, key), model.now, true)),
            85..92 if !loads.is_empty() => {
                let (ticket, began, is_valid) =
                    loads.swap_remove(random.below(loads.len() as u64) as usize);
                key = *ticket.key();
                let is_accepted = cache.finish_load(now, ticket, value).unwrap_or(true);
                check("load", is_accepted == is_valid)?;
                limit = is_valid.then_some(began.saturating_add(live));
            }
            95 => {
                capacity = 1 + random.below(40);
                cache.set_capacity(now, capacity).unwrap();
                model.capacity = capacity;
                model.trim_ghosts();
            }
            96 => {
                let peeked = cache.peek_oldest(now).map(|(key, value)| (*key, *value));
                let oldest = model.oldest().map(|at| model.entries.remove(at));
                let oldest = oldest.map(|entry| (entry.key, entry.value));
                check(
                    "removals",
                    peeked == oldest && cache.take_oldest(now) == oldest,
                )?;
                (key, revokes) = oldest.map_or((key, false), |(key, _)| (key, true));
            }
            97 => {
                let value = cache.get_mut(now, &key).copied();
                check("read", value == model.get(key))?;
                revokes = value.is_some();
            }
            98 => {
                cache.invalidate_if(|key, _| key % 5 == 0);
                (0..=16).for_each(|key| model.invalidate(key * 5));
                revokes_all = true;
            }
            99 => {
                cache.remove_expired(now);
                model.remove_expired();
            }
            _ => {
                cache.invalidate(&key);
                model.invalidate(key);
                revokes = true;
            }
        }
        let mut reported = removals.take();
        if let Some(limit) = limit {
            model.insert(key, value, limit, &reported);
        }
        model.make_room(0, &reported);
        for (ticket, _, is_valid) in &mut loads {
            *is_valid &= !(revokes_all || (revokes || limit.is_some()) && *ticket.key() == key);
        }
        reported.sort_by_key(|removal| removal.0);
        model.removed.sort_by_key(|removal| removal.0);
        check("bound", cache.weight() <= capacity)?;
        let removed = std::mem::take(&mut model.removed);
        if is_plain {
            let is_kept = |entry: &Entry| cache.peek(now, &entry.key) == Some(&entry.value);
            check("removals", model.entries.iter().all(is_kept))?;
        } else {
            check("removals", reported == removed)?;
        }
        let mut listed = Vec::from_iter(cache.iter(now).map(|(key, value)| (*key, *value)));
        let live = model.entries.iter().filter(|entry| model.is_live(entry));
        let mut live = Vec::from_iter(live.map(|entry| (entry.key, entry.value)));
        listed.sort_unstable();
        live.sort_unstable();
        check("reported entries", listed == live)?;
        let size = (model.entries.len(), model.weight(|_| true));
        check("size", (cache.len(), cache.weight()) == size)?;
        // If the first timer is exact, no insertion has to catch up with earlier hits.
        let first = model.entries.iter().map(|entry| model.end(entry)).min();
        let first = first.filter(|end| *end < u64::MAX).map(at);
        check("reported expiry", cache.next_expiry() == first)?;
    }
    Ok(())
}

#[test]
fn f2_each_policy_reads_and_removes_as_its_model() {
    for seed in synod_testkit::seeds::fresh(30) {
        for policy in POLICIES {
            assert_eq!(run(policy, seed), Ok(()), "{policy:?}, seed {seed}");
        }
    }
}

#[test]
fn the_model_finds_planted_bugs() {
    for (bug, policy, invariant) in [
        (Bug::LruIgnoresHits, Policy::Lru, "removals"),
        (Bug::LfuForgetsCounts, Policy::Lfu, "removals"),
        (Bug::S3FifoIgnoresGhosts, Policy::S3Fifo, "removals"),
        (Bug::S3FifoPromotesAfterOneHit, Policy::S3Fifo, "removals"),
        (Bug::HitExtendsTimeToLive, Policy::Fifo, "re"),
        (Bug::EvictsBeforeExpired, Policy::Fifo, "removals"),
        (Bug::ReplacementEvictsNothing, Policy::Fifo, "bound"),
        (Bug::TicketSurvivesInvalidation, Policy::Fifo, "load"),
    ] {
        assert_found(bug, invariant, |seed| run(policy, seed));
    }
}
