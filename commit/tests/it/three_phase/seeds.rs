//! One transaction for each seed. `synod-sim` has no bound on delays, so these runs have their own agenda.

use std::collections::BTreeMap;

use synod_commit::protocol::Decision;
use synod_commit::three_phase::{Command, Event, Message, Record, Site};
use synod_core::machine::{Envelope, Link, LinkId, Output, Rng, WriteId};
use synod_core::{Instant, Machine, NodeId};
use synod_sim::Campaign;
use synod_testkit::seeds;

use crate::protocol::cases::{BOUND, sites};

/// The longest delay that is below the bound on the fastest clock.
const DELAY: u64 = BOUND.as_nanos() as u64 * 995 / 1000;
const SPLIT: &str = "two sites have different decisions";

#[derive(Clone, Copy, PartialEq)]
enum Network {
    AsAssumed,
    Partitioned,
    Slow,
}

enum Item {
    Start,
    Call(Command),
    Deliver(Envelope<Message>),
    Persisted(WriteId, Record),
    Tick,
}

struct Host {
    fresh: Site,
    site: Option<Site>,
    disk: Option<Record>,
    starts: u32,
    /// The rate of the clock, in thousandths.
    rate: u64,
    is_dead: bool,
    has_voted_yes: bool,
    has_decided: bool,
}

struct Run {
    rng: Rng,
    network: Network,
    now: u64,
    /// By time and number. An item other than a message is for one start of its host.
    agenda: BTreeMap<(u64, u64), (usize, u32, Item)>,
    items: u64,
    hosts: Vec<Host>,
    decision: Option<Decision>,
    crashes_per_million: u32,
    deaths_per_million: u32,
    /// The longest write, and the longest work before a vote. Messages take the rest of the bound.
    longest_work: u64,
    has_fault: bool,
}

impl Run {
    fn new(seed: u64, network: Network) -> Self {
        let mut rng = Rng::new(seed);
        let size = match rng.chance(1_000) {
            true => 64,
            false => *rng.pick(&[2, 3, 3, 4, 4, 5, 7]).unwrap(),
        };
        let host = |fresh| Host {
            fresh,
            site: None,
            disk: None,
            starts: 0,
            rate: 1000 + 5 * rng.below(2),
            is_dead: false,
            has_voted_yes: false,
            has_decided: false,
        };
        Self {
            hosts: sites(size).map(host).collect(),
            crashes_per_million: rng.pick(&[0, 400_000, 800_000, 1_500_000]).unwrap() / size as u32,
            deaths_per_million: *rng.pick(&[0, 500_000]).unwrap(),
            longest_work: rng.below(2) * DELAY / 4,
            rng,
            network,
            now: 0,
            agenda: BTreeMap::new(),
            items: 0,
            decision: None,
            has_fault: false,
        }
    }

    /// Returns the decision, or the rule that the run breaks.
    fn finish(mut self) -> Result<Option<Decision>, &'static str> {
        let end = 6 * (self.hosts.len() as u64 + 12) * DELAY;
        for node in 0..self.hosts.len() {
            self.start(node)?;
            // The application gives up if it is not asked for its vote.
            self.later(3 * DELAY, node, Item::Call(Command::No));
        }
        self.later(0, 0, Item::Call(Command::Yes));
        while let Some(((at, _), (node, starts, item))) = self.agenda.pop_first()
            && at < end
        {
            self.now = at;
            if matches!(item, Item::Deliver(_)) || starts == self.hosts[node].starts {
                self.happen(node, item)?;
            }
        }
        let is_anyone_dead = self.hosts.iter().any(|host| host.is_dead);
        let may_block = |host: &Host| host.is_dead || (host.starts > 1 && is_anyone_dead);
        if !self
            .hosts
            .iter()
            .all(|host| host.has_decided || may_block(host))
        {
            return Err("a site blocks");
        }
        if !self.has_fault && self.decision != Some(Decision::Commit) {
            return Err("a run without faults aborts");
        }
        Ok(self.decision)
    }

    fn later(&mut self, after: u64, node: usize, item: Item) {
        self.items += 1;
        let item = (node, self.hosts[node].starts, item);
        self.agenda.insert((self.now + after, self.items), item);
    }

    /// Draws a duration, and often one of the extremes.
    fn up_to(&mut self, most: u64) -> u64 {
        let any = self.rng.below(most);
        *self.rng.pick(&[0, any, most, most]).unwrap()
    }

    fn local(&self, node: usize) -> Instant {
        Instant::from_nanos(self.now * self.hosts[node].rate / 1000)
    }

    fn start(&mut self, node: usize) -> Result<(), &'static str> {
        let (now, size, host) = (self.local(node), self.hosts.len(), &mut self.hosts[node]);
        let mut site = host.fresh.clone();
        if host.starts > 0 {
            site = site.restored(host.disk, now);
        }
        (0..size as u64).for_each(|peer| site.link(now, NodeId(peer), Link::Up(LinkId(1))));
        (host.site, host.starts) = (Some(site), host.starts + 1);
        self.drain(node)
    }

    fn happen(&mut self, node: usize, item: Item) -> Result<(), &'static str> {
        let (now, host) = (self.local(node), &mut self.hosts[node]);
        match (item, &mut host.site) {
            (Item::Start, _) => return self.start(node),
            (_, None) => return Ok(()),
            (Item::Call(vote), Some(site)) => {
                host.has_voted_yes |= site.call(now, vote).is_ok() && vote == Command::Yes;
            }
            (Item::Deliver(envelope), Some(site)) => site.step(now, envelope),
            (Item::Tick, Some(site)) => site.tick(now),
            (Item::Persisted(write, record), Some(site)) => {
                host.disk = Some(record);
                site.persisted(now, write);
            }
        }
        self.drain(node)
    }

    fn drain(&mut self, node: usize) -> Result<(), &'static str> {
        while let Some(output) = self.hosts[node].site.as_mut().unwrap().poll() {
            // Votes are spared more often, or few runs would reach the termination protocol.
            let is_early = self.hosts[0].disk.is_none() && self.rng.chance(900_000);
            if !is_early && self.hosts[node].starts < 4 && self.rng.chance(self.crashes_per_million)
            {
                self.crash(node, &output);
                return Ok(());
            }
            match output {
                Output::Send(envelope) => self.send(envelope),
                Output::Persist(write, records) => {
                    let (after, last) = (self.up_to(self.longest_work), records.iter().last());
                    self.later(after, node, Item::Persisted(write, *last.unwrap()));
                }
                Output::Event(Event::Prepare) => {
                    let (after, refuses) = (self.up_to(self.longest_work), self.rng.chance(20_000));
                    self.has_fault |= refuses;
                    let vote = if refuses { Command::No } else { Command::Yes };
                    self.later(after, node, Item::Call(vote));
                }
                Output::Event(Event::Decided(decision)) => self.decide(node, decision)?,
            }
        }
        let host = &self.hosts[node];
        if let Some(wake) = host.site.as_ref().unwrap().deadline() {
            let at = (wake.at.as_nanos() * 1000)
                .div_ceil(host.rate)
                .max(self.now);
            // One item for each deadline is enough.
            let tick = (node, host.starts, Item::Tick);
            self.agenda.insert((at, u64::MAX - node as u64), tick);
        }
        Ok(())
    }

    fn send(&mut self, envelope: Envelope<Message>) {
        let is_across = (envelope.from.0 + envelope.to.0) % 2 == 1 && self.now > 2 * DELAY;
        let most = match self.network {
            Network::Partitioned if is_across => return,
            Network::Slow if self.now > DELAY => 8 * DELAY,
            // An input can wait for the application or an earlier write, and then for its own write.
            _ => DELAY - 2 * self.longest_work,
        };
        let after = self.up_to(most);
        self.later(after, envelope.to.0 as usize, Item::Deliver(envelope));
    }

    fn crash(
        &mut self,
        node: usize,
        next: &Output<Message, Record, Event, core::convert::Infallible>,
    ) {
        let host = &mut self.hosts[node];
        if let Output::Persist(_, records) = next {
            let kept = records.iter().take(self.rng.below(3) as usize).last();
            host.disk = kept.copied().or(host.disk);
        }
        (host.site, host.has_decided, self.has_fault) = (None, false, true);
        host.is_dead = self.rng.chance(self.deaths_per_million);
        if !host.is_dead {
            let after = self.up_to(10 * DELAY);
            self.later(after, node, Item::Start);
        }
    }

    fn decide(&mut self, node: usize, decision: Decision) -> Result<(), &'static str> {
        self.hosts[node].has_decided = true;
        if *self.decision.get_or_insert(decision) != decision {
            return Err(SPLIT);
        }
        if decision == Decision::Commit && !self.hosts.iter().all(|host| host.has_voted_yes) {
            return Err("a commit lacks a vote");
        }
        Ok(())
    }
}

/// A seed of this simulation takes a hundredth of the time of one in `synod-sim`.
fn seeds() -> impl Iterator<Item = u64> {
    let campaign = Campaign::new(&seeds::base(), 0);
    (0..100 * seeds::count(20)).map(move |place| campaign.seed(place))
}

#[test]
fn c5_under_the_assumption_all_sites_agree_and_running_ones_decide() {
    let mut decisions = BTreeMap::new();
    for seed in seeds() {
        let run = Run::new(seed, Network::AsAssumed);
        let decision = run
            .finish()
            .unwrap_or_else(|rule| panic!("seed {seed}: {rule}"));
        *decisions.entry(decision).or_insert(0) += 1;
    }
    assert_eq!(decisions.len(), 3, "{decisions:?}");
}

#[test]
fn c5_a_partition_or_a_late_message_breaks_the_agreement() {
    for network in [Network::Partitioned, Network::Slow] {
        assert!((0..2_000).any(|seed| Run::new(seed, network).finish() == Err(SPLIT)));
    }
}
