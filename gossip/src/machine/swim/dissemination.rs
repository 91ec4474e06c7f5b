//! Dissemination: how members enter and leave the table, and how tables converge.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::Instant;

use super::{ATTEMPTS, Phase, Pull, Swim};
use crate::event::{Change, DropCause, Event};
use crate::machine::checks::{Purpose, Source, draw_nonce};
use crate::machine::planted::planted;
use crate::machine::rumors::Rumors;
use crate::machine::table::Known;
use crate::member::Member;
use crate::message::{Incarnation, Item, Life, Record};

/// The members that one round of gossip reaches.
const FANOUT: usize = 3;

/// The rounds of gossip in one probe interval.
const ROUNDS: u32 = 5;

/// The probe intervals between two attempts to reach absent addresses, and between two pulls.
const CONTACT_INTERVALS: u32 = 5;
const PULL_INTERVALS: u32 = 10;

/// The most members that one page is compared with. A peer that has just joined lists few members,
/// and its one page covers all lives.
const COMPARED: usize = 64;

impl Swim {
    /// Handles the statement that a life is alive.
    ///
    /// | the life is | this node |
    /// |---|---|
    /// | a member | takes a later incarnation and later tags |
    /// | its own | does nothing |
    /// | another one with its name | contests the name |
    /// | outranked by a member with the same name | does nothing |
    /// | unknown | checks it |
    pub(super) fn on_alive(&mut self, record: &Record<'_>, source: Source) {
        if let Some(peer) = self.table.get(record.life) {
            if record.incarnation > peer.incarnation || record.version > peer.member.version() {
                self.update(record, source);
            }
            return;
        }
        if record.life == self.life() {
            return;
        }
        if record.name == self.local.member.name() {
            return self.contest(record);
        }
        if let Some(check) = self.checks.get_mut(record.life) {
            return check.target.merge(record);
        }
        let holder = self.table.named(record.name);
        let is_outranked = holder.is_some_and(|peer| peer.known.record().outranks(record));
        if is_outranked || record.address == self.config.address {
            return;
        }
        if self.checks.len() >= self.config.max_members {
            return self.count_drop(DropCause::Full, record.address);
        }
        let known = Known::new(record);
        if planted!(self.config, TrustHearsay) {
            return self.admit(known, source, self.now);
        }
        self.checks
            .start(known, Purpose::Admit(source), self.now, &mut self.rng);
    }

    /// Handles an incarnation of a member that has arrived without a record.
    pub(super) fn on_incarnation(&mut self, life: Life, incarnation: Incarnation) {
        let outdated = self
            .table
            .get(life)
            .filter(|peer| peer.incarnation < incarnation);
        if let Some(peer) = outdated.cloned() {
            self.update(&peer.member.record(incarnation), Source::Rumor);
        }
    }

    fn update(&mut self, record: &Record<'_>, source: Source) {
        let life = record.life;
        let before = self.table.get(life).expect("the life is a member").clone();
        self.table.update(record);
        let after = self.table.get(life).expect("the life is a member");
        let is_refuted = after.incarnation > before.incarnation;
        if is_refuted && !planted!(self.config, SuspicionOutlivesIncarnation) {
            self.suspicions.remove(life);
            self.checks.remove(life);
        }
        if after.member.version() > before.member.version() {
            self.out.report(Change::Changed(after.member.clone()));
        }
        if source == Source::Rumor {
            self.out.rumors.push(life, &Item::Alive(after.record()));
        }
    }

    /// Handles another life with the name of this node: an earlier start, or a twin that runs.
    ///
    /// This node takes the name only when a probe of the rival has failed. Twins would otherwise
    /// take the name from each other forever.
    fn contest(&mut self, record: &Record<'_>) {
        if !record.outranks(&self.local.record()) {
            return;
        }
        if record.address == self.config.address {
            return self.outrank(record.incarnation);
        }
        match &mut self.rival {
            Some(rival) if rival.member.life() == record.life => rival.merge(record),
            Some(rival) if rival.record().outranks(record) => {}
            Some(_) | None => {
                self.rival = Some(Known::new(record));
                self.probe = None;
                self.next_probe = self.now;
            }
        }
    }

    /// Adds a life that has answered the check from `started`. It replaces the members that have
    /// its name or its address (foca#31).
    pub(super) fn admit(&mut self, known: Known, source: Source, started: Instant) {
        let record = known.record();
        let namesake = self.table.named(record.name);
        let holders = [namesake, self.table.at(record.address)];
        // A holder that was admitted during the check may be the later start, and the ack older.
        if holders.iter().flatten().any(|peer| peer.admitted > started)
            || namesake.is_some_and(|peer| peer.known.record().outranks(&record))
        {
            return;
        }
        let was_alone = self.table.is_empty();
        let replaced = holders.map(|holder| holder.map(|peer| peer.known.member.life()));
        for life in replaced.into_iter().flatten() {
            self.out.rumors.remove(life);
            if let Some(member) = self.remove(life) {
                self.out.report(Change::Down(member));
            }
        }
        if self.table.len() + 1 >= self.config.max_members {
            return self.count_drop(DropCause::Full, record.address);
        }
        match source {
            Source::Rumor => self.out.rumors.push(record.life, &Item::Alive(record)),
            Source::Page => self.out.rumors.remove(record.life),
        }
        let life = record.life;
        self.contacts.regain(record.address);
        self.out.report(Change::Up(known.member.clone()));
        self.table.insert(known, self.now);
        if was_alone {
            self.become_joined(life);
        }
    }

    fn become_joined(&mut self, peer: Life) {
        self.phase = Phase::Running;
        // From now on this node outranks a twin that starts later, and so keeps its name.
        if self.rival.is_none() {
            self.outrank(Incarnation::FIRST);
        }
        self.request_page(Pull {
            peer,
            first: Life(0),
            retries: ATTEMPTS,
        });
    }

    pub(super) fn on_left(&mut self, life: Life) {
        if let Some(member) = self.remove(life) {
            self.out.rumors.push(life, &Item::Left(life));
            self.out.report(Change::Left(member));
            self.become_alone_if_last();
        }
    }

    /// Forgets a life. Returns it if it was a member.
    pub(super) fn remove(&mut self, life: Life) -> Option<Member> {
        self.checks.remove(life);
        self.suspicions.remove(life);
        self.probe
            .take_if(|probe| probe.target.member.life() == life);
        self.table.remove(life).map(|known| known.member)
    }

    pub(super) fn become_alone_if_last(&mut self) {
        if self.table.is_empty() {
            self.phase = Phase::Running;
            self.health = 0;
            // The rumors would be stale when this node finds the cluster again.
            self.out.rumors = Rumors::new(self.config.max_members);
            self.out.report(Change::Alone);
        }
    }

    pub(super) fn on_broadcast(&mut self, origin: Life, number: u64, payload: &[u8]) {
        if let Some(from) = self.table.record_broadcast(origin, number) {
            let item = Item::Broadcast {
                origin,
                number,
                payload,
            };
            self.out.broadcasts.push((origin, number), &item);
            self.out.emit(Event::Broadcast {
                from: from.clone(),
                payload: Bytes::copy_from_slice(payload),
            });
        }
    }

    /// Sends rumors without waiting for a probe to carry them.
    pub(super) fn gossip(&mut self) {
        self.next_gossip = self.now + self.config.probe_interval / ROUNDS;
        let farewell = (self.phase == Phase::Leaving).then(|| Item::Left(self.life()));
        for peer in self.table.sample(&mut self.rng).take(FANOUT) {
            if self.has_gossip() {
                self.send_to(peer, &[farewell]);
            }
        }
        self.announcements = self.announcements.saturating_sub(1);
        if farewell.is_some() && (self.announcements == 0 || self.table.is_empty()) {
            self.phase = Phase::Left;
            self.out.report(Change::Left(self.local.member.clone()));
        }
    }

    /// Pings seeds and lost addresses. One ack is enough to merge two parts of a cluster: each end
    /// spreads the other as a rumor, and every node that checks a stranger is checked in return.
    pub(super) fn run_contacts(&mut self) {
        if self.now < self.next_contact {
            return;
        }
        if matches!(self.phase, Phase::Joining(until) if until <= self.now) {
            self.become_alone_if_last();
        }
        let intervals = match self.table.is_empty() {
            true => 1,
            false => CONTACT_INTERVALS,
        };
        self.next_contact = self.now + self.config.probe_interval * intervals;
        for address in self.contacts.pick(&self.table, &mut self.rng) {
            let ping = Item::Ping {
                nonce: draw_nonce(&mut self.rng),
                target: None,
                requester: None,
            };
            self.send(None, address, &[Some(ping)]);
        }
    }

    /// Repeats the request for a page, or begins the next pull. Pulls repair what rumors missed.
    pub(super) fn run_pull(&mut self) {
        if self.now < self.next_pull {
            return;
        }
        self.next_pull = self.now + self.config.probe_interval * PULL_INTERVALS;
        if let Some(pull) = self.pull.take().filter(|pull| pull.retries > 0) {
            let retries = pull.retries - 1;
            self.request_page(Pull { retries, ..pull });
        } else if let Some(peer) = self.table.sample(&mut self.rng).next() {
            // A peer with the same digest does not answer, so the first request is not repeated.
            self.request_page(Pull {
                peer,
                first: Life(0),
                retries: 0,
            });
        }
    }

    fn request_page(&mut self, pull: Pull) {
        if pull.retries > 0 {
            self.next_pull = self.now + self.config.ack_timeout();
        }
        self.pull = Some(pull);
        let request = Item::Pull {
            first: pull.first,
            digest: self.table.digest() ^ self.local.fingerprint(),
        };
        self.send_to(pull.peer, &[Some(request)]);
    }

    /// Answers members only, and at their advertised address, since a page is much larger than its
    /// request and the source of a datagram can be forged.
    pub(super) fn on_pull(&mut self, requester: Life, first: Life, digest: u64) {
        let differs = digest != self.table.digest() ^ self.local.fingerprint();
        if let Some(peer) = self.table.get(requester).filter(|_| differs) {
            self.out.begin(&self.config, self.local.record(), &[]);
            let records = self.table.starting_at(first).map(Known::record);
            self.out.add_page(first, records);
            self.out.finish(peer.member.address(), &self.config.keys);
        }
    }

    /// Checks the members that a page omits, and requests the next page. The records of the page
    /// are merged already.
    pub(super) fn on_page(&mut self, sender: Life, first: Life, last: Life, items: &[Item<'_>]) {
        let is_awaited = |pull: &mut Pull| pull.peer == sender && pull.first == first;
        if self.pull.take_if(is_awaited).is_none() {
            return;
        }
        let listed = Vec::from_iter(items.iter().filter_map(|item| match item {
            Item::Alive(record) => Some(record.life),
            _ => None,
        }));
        let peers = self.table.starting_at(first).take(COMPARED);
        for peer in peers.take_while(|peer| peer.member.life() <= last) {
            let life = peer.member.life();
            if life != sender && !listed.contains(&life) && self.checks.get_mut(life).is_none() {
                self.checks
                    .start(peer.clone(), Purpose::Compare, self.now, &mut self.rng);
            }
        }
        self.next_pull = self.now + self.config.probe_interval * PULL_INTERVALS;
        if let Some(next) = last.0.checked_add(1) {
            self.request_page(Pull {
                peer: sender,
                first: Life(next),
                retries: ATTEMPTS,
            });
        }
    }
}
