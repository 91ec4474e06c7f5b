//! Failure detection: probes, checks, suspicions and the health of this node.

use alloc::vec::Vec;
use core::net::SocketAddr;

use synod_core::{Instant, Machine};

use super::{ANNOUNCEMENTS, ATTEMPTS, Probe, Swim};
use crate::event::Change;
use crate::machine::checks::{Check, Purpose, draw_nonce};
use crate::machine::planted::planted;
use crate::machine::suspicions::{Evidence, Timeouts};
use crate::member::Member;
use crate::message::{Ack, Incarnation, Item, Life, Nonce, Record};

/// The members that an indirect probe asks: *k* in SWIM §3.1.
const HELPERS: usize = 3;

/// The limit of the local health multiplier: *S* in Lifeguard §IV-A.
const WORST_HEALTH: u32 = 8;

impl Swim {
    /// Sets the time of an input, and notices whether this node has missed its deadline.
    ///
    /// After such a stall, missing acks prove nothing: they may wait in the socket, or their pings
    /// may never have left (restate#5156). Acks that do wait may come from members that have died
    /// since. Every verdict and every admission ends a check, so it is enough to repeat the checks.
    pub(super) fn advance(&mut self, now: Instant) {
        let tolerance = self.config.probe_interval / 4;
        let has_stalled = now > self.now + tolerance
            && self.deadline().is_some_and(|due| now > due.at + tolerance);
        self.now = self.now.max(now);
        if has_stalled && !planted!(self.config, IgnoreStall) {
            self.health = WORST_HEALTH.min(self.health + 1);
            self.probe = None;
            self.checks.restart(now, &mut self.rng);
            self.last_heard = now;
        }
    }

    /// Runs the protocol period (SWIM §3.1), which an unhealthy node stretches (Lifeguard §IV-A).
    pub(super) fn run_probe(&mut self) {
        if let Some(probe) = &mut self.probe
            && probe.indirect_at.take_if(|at| *at <= self.now).is_some()
        {
            let mut probe = probe.clone();
            probe.missing_nacks =
                self.ask_helpers(probe.target.member.life(), probe.nonce, HELPERS);
            self.probe = Some(probe);
        }
        if self.now < self.next_probe {
            return;
        }
        if let Some(probe) = self.probe.take() {
            self.fail_probe(&probe);
        }
        self.detect_isolation();
        let stretch = self.health + 1;
        self.next_probe = self.now + self.config.probe_interval * stretch;
        let target = self.rival.as_ref().or_else(|| self.table.next_target());
        if let Some(target) = target.cloned() {
            let nonce = draw_nonce(&mut self.rng);
            self.ping(&target.member, nonce, None);
            self.probe = Some(Probe {
                target,
                nonce,
                indirect_at: Some(self.now + self.config.ack_timeout() * stretch),
                missing_nacks: 0,
            });
        }
    }

    fn fail_probe(&mut self, probe: &Probe) {
        let life = probe.target.member.life();
        if let Some(rival) = self.rival.take_if(|rival| rival.member.life() == life) {
            return self.outrank(rival.incarnation);
        }
        let penalty = 1 + u32::from(probe.missing_nacks > 0);
        self.health = WORST_HEALTH.min(self.health + penalty);
        // The incarnation at the start of the probe: a refutation since then stays valid.
        self.suspect(life, probe.target.incarnation, Evidence::Probe(self.life()));
    }

    /// Gives up all members after the longest suspicion without any packet. Probes alone would need
    /// up to nine intervals for each member. The fault is probably local, so no rumor is spread.
    fn detect_isolation(&mut self) {
        let timeouts = Timeouts::new(self.config.probe_interval, self.table.len());
        if self.now.since(self.last_heard) > timeouts.max {
            for life in Vec::from_iter(self.members().skip(1).map(Member::life)) {
                self.declare_down(life);
            }
        }
    }

    /// Turns expired suspicions into checks, and continues the checks that are due.
    pub(super) fn run_checks(&mut self) {
        while let Some(life) = self.suspicions.pop_due(self.now) {
            let suspect = self.table.get(life).expect("a suspect is a member").clone();
            self.checks
                .start(suspect, Purpose::Conclude, self.now, &mut self.rng);
        }
        while let Some(mut check) = self.checks.pop_due(self.now) {
            if check.attempts == ATTEMPTS {
                self.fail_check(&check);
                continue;
            }
            self.ping(&check.target.member, check.nonce, None);
            if check.attempts > 0 {
                self.ask_helpers(check.target.member.life(), check.nonce, 1);
            }
            check.attempts += 1;
            let timeout = self.config.ack_timeout() * (self.health + 1);
            self.checks.schedule(check, self.now + timeout);
        }
    }

    fn fail_check(&mut self, check: &Check) {
        let life = check.target.member.life();
        let incarnation = check.target.incarnation;
        match check.purpose {
            Purpose::Admit(_) => {}
            Purpose::Compare => self.suspect(life, incarnation, Evidence::Probe(self.life())),
            Purpose::Conclude => {
                self.out
                    .rumors
                    .push(life, &Item::Down { life, incarnation });
                self.declare_down(life);
            }
        }
    }

    fn ping(&mut self, target: &Member, nonce: Nonce, requester: Option<Life>) {
        let life = target.life();
        let ping = Item::Ping {
            nonce,
            target: Some(life),
            requester,
        };
        let items = [self.accusation(life), Some(ping)];
        self.send(Some(life), target.address(), &items);
    }

    /// Asks up to `count` members to ping `target`. Returns how many it has asked.
    fn ask_helpers(&mut self, target: Life, nonce: Nonce, count: usize) -> usize {
        let items = [
            self.accusation(target),
            Some(Item::PingReq { nonce, target }),
        ];
        let others = self
            .table
            .sample(&mut self.rng)
            .filter(|life| *life != target);
        let mut asked = 0;
        for helper in others.take(count) {
            self.send_to(helper, &items);
            asked += 1;
        }
        asked
    }

    /// Returns the suspicion that goes before each ping of a suspect, so that the ack carries the
    /// refutation (the buddy system, Lifeguard §IV-C).
    fn accusation(&self, life: Life) -> Option<Item<'static>> {
        Some(Item::Suspect {
            life,
            accuser: self.suspicions.accuser(life)?,
            incarnation: self.table.get(life)?.incarnation,
        })
    }

    pub(super) fn on_ping(
        &mut self,
        from: SocketAddr,
        sender: &Record<'_>,
        nonce: Nonce,
        target: Option<Life>,
        requester: Option<Life>,
    ) {
        // The ping is for an earlier life at this address, which must not appear to be alive.
        if target.is_some_and(|life| life != self.life()) {
            return;
        }
        if target.is_some() && sender.name == self.local.member.name() {
            self.report_twin(Member::new(sender));
        }
        // A restarted sender learns here which incarnation it must exceed.
        let holder = match self.table.get(sender.life) {
            Some(_) => None,
            None => self.table.named(sender.name).map(|peer| peer.known.clone()),
        };
        let ack = Item::Ack(Ack {
            nonce,
            life: self.life(),
            incarnation: self.local.incarnation,
            requester,
        });
        let record = holder.as_ref().map(|holder| Item::Alive(holder.record()));
        self.send(Some(sender.life), from, &[record, Some(ack)]);
    }

    /// Lifeguard sends the nack shortly before the requester's time-out. A nack that leaves at once
    /// proves the same, that the requester can send and receive, and needs no timer at the helper.
    pub(super) fn on_ping_req(&mut self, requester: Life, nonce: Nonce, target: Life) {
        self.send_to(requester, &[Some(Item::Nack(nonce))]);
        if let Some(target) = self.table.get(target).cloned() {
            self.ping(&target.member, nonce, Some(requester));
        }
    }

    pub(super) fn on_ack(&mut self, ack: Ack) {
        if let Some(requester) = ack.requester {
            let forwarded = Ack {
                requester: None,
                ..ack
            };
            return self.send_to(requester, &[Some(Item::Ack(forwarded))]);
        }
        self.on_incarnation(ack.life, ack.incarnation);
        let is_answered = |target: &Member, nonce| target.life() == ack.life && nonce == ack.nonce;
        let probe = self
            .probe
            .take_if(|probe| is_answered(&probe.target.member, probe.nonce));
        if let Some(probe) = probe {
            self.health = self.health.saturating_sub(1);
            if probe.target.member.name() == self.local.member.name() {
                self.report_twin(probe.target.member);
            }
        }
        // Only a refutation ends the check of a suspect, since the suspicion would remain.
        if let Some(check) = self.checks.get_mut(ack.life)
            && check.nonce == ack.nonce
            && check.purpose != Purpose::Conclude
            && let Some(check) = self.checks.remove(ack.life)
            && let Purpose::Admit(source) = check.purpose
        {
            self.admit(check.target, source, check.started);
        }
    }

    /// Applies evidence against an incarnation (SWIM §4.2).
    pub(super) fn suspect(&mut self, life: Life, incarnation: Incarnation, evidence: Evidence) {
        if life == self.life() && incarnation >= self.local.incarnation {
            // A healthy node would have answered the probe (Lifeguard §IV-A).
            self.health = WORST_HEALTH.min(self.health + 1);
            return self.outrank(incarnation);
        }
        self.on_incarnation(life, incarnation);
        if self
            .table
            .get(life)
            .is_none_or(|peer| peer.incarnation > incarnation)
        {
            return;
        }
        let timeouts = Timeouts::new(self.config.probe_interval, self.table.len());
        if let Some(accuser) = self.suspicions.add(life, evidence, self.now, timeouts) {
            let item = Item::Suspect {
                life,
                incarnation,
                accuser,
            };
            self.out.rumors.push(life, &item);
        }
    }

    /// Raises the incarnation of this node beyond `other`, and announces it.
    pub(super) fn outrank(&mut self, other: Incarnation) {
        self.local.incarnation = self.local.incarnation.max(other.next());
        self.announcements = ANNOUNCEMENTS;
        let local = self.local.record();
        self.rival.take_if(|rival| local.outranks(&rival.record()));
    }

    fn declare_down(&mut self, life: Life) {
        if let Some(member) = self.remove(life) {
            if !planted!(self.config, ForgetLostAddresses) {
                self.contacts.lose(member.address());
            }
            self.out.report(Change::Down(member));
            self.become_alone_if_last();
        }
    }

    fn report_twin(&mut self, twin: Member) {
        if self.twin.replace(twin.life()) != Some(twin.life()) {
            self.out.report(Change::Conflict(twin));
        }
    }
}
