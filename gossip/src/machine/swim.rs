//! The machine: its state, and the dispatch of commands, packets and timers.

mod detection;
mod dissemination;

use alloc::string::String;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::net::SocketAddr;

use bytes::Bytes;
use synod_core::machine::{Envelope, Link, LoadId, Output, Rng, Wake, WriteId};
use synod_core::{Instant, Machine, NodeId};

use super::checks::{Checks, Source};
use super::config::Config;
use super::contacts::Contacts;
use super::outgoing::{Outgoing, Packet};
use super::suspicions::{Evidence, Suspicions};
use super::table::{Known, Table};
use crate::codec::decode;
use crate::error::{Error, check_range};
use crate::event::{Change, DropCause, Drops, Event, Status};
use crate::keys::Keys;
use crate::limits::BROADCAST_BYTES;
use crate::member::Member;
use crate::message::{Incarnation, Item, Life, Nonce, Record};

/// The attempts of a check or a pull.
const ATTEMPTS: u32 = 3;

/// The rounds of gossip in which a node announces a change of its own.
const ANNOUNCEMENTS: u32 = 3;

/// The broadcasts in the queue at which a node refuses its own. Receivers remember as many.
const OWN_BROADCASTS: usize = 128;

/// One node of SWIM with Lifeguard.
///
/// Call `tick` at the deadline. The node takes a delay of more than a quarter of the probe interval
/// for a stall of its own, and then repeats its open probes before it judges any member.
#[derive(Clone, Debug)]
pub struct Swim {
    config: Config,
    local: Known,
    phase: Phase,
    /// Another life that outranks this node under its name, and may still run.
    rival: Option<Known>,
    /// The last life that was reported as a conflict.
    twin: Option<Life>,
    table: Table,
    checks: Checks,
    suspicions: Suspicions,
    contacts: Contacts,
    probe: Option<Probe>,
    pull: Option<Pull>,
    /// The local health multiplier (Lifeguard §IV-A).
    health: u32,
    /// The rounds of gossip that are due even without rumors, since each packet has `local`.
    announcements: u32,
    broadcasts: u64,
    /// The time of the latest input.
    now: Instant,
    last_heard: Instant,
    next_probe: Instant,
    next_gossip: Instant,
    next_contact: Instant,
    next_pull: Instant,
    rng: Rng,
    drops: Drops,
    out: Outgoing,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// The node has no member yet, and reports that at this time.
    Joining(Instant),
    Running,
    Leaving,
    Left,
}

/// The probe of the current protocol period (SWIM §3.1).
#[derive(Clone, Debug)]
struct Probe {
    target: Known,
    nonce: Nonce,
    /// The time to ask helpers, until they are asked.
    indirect_at: Option<Instant>,
    missing_nacks: usize,
}

/// A transfer of a peer's table, one page at a time.
#[derive(Clone, Copy, Debug)]
struct Pull {
    peer: Life,
    first: Life,
    retries: u32,
}

/// A request of the application. The reply is the status after the command, or an error.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Command {
    /// Sets a tag of this node, or removes it.
    SetTag {
        /// The key.
        key: String,
        /// The value, or `None` to remove the tag.
        value: Option<String>,
    },
    /// Spreads up to 512 bytes to the other members, without a guarantee of delivery or order.
    Broadcast(Bytes),
    /// Replaces the keys.
    SetKeys(Keys),
    /// Replaces the seeds, for example after their host names were resolved again.
    SetSeeds(Vec<SocketAddr>),
    /// Announces that this node leaves. `Change::Left` for this node follows when that is done.
    Leave,
    /// Changes nothing.
    Status,
}

impl Swim {
    /// Starts a node. `life` must be random and new for each start; it also seeds all choices.
    #[must_use]
    pub fn new(mut config: Config, life: Life, now: Instant) -> Self {
        let mut rng = Rng::new(life.0);
        let local = Known::new(&Record {
            life,
            incarnation: Incarnation::FIRST,
            version: 0,
            address: config.address,
            name: &config.name,
            tags: &config.tags,
        });
        let mut contacts = Contacts::default();
        contacts.set_seeds(core::mem::take(&mut config.seeds), config.address, &mut rng);
        let mut out = Outgoing::new(config.max_members);
        out.report(Change::Up(local.member.clone()));
        Self {
            local,
            phase: Phase::Joining(now + config.probe_interval * 5),
            rival: None,
            twin: None,
            table: Table::new(rng.next_u64()),
            checks: Checks::default(),
            suspicions: Suspicions::new(config.ack_timeout() * ATTEMPTS),
            contacts,
            probe: None,
            pull: None,
            health: 0,
            announcements: 0,
            broadcasts: 0,
            now,
            last_heard: now,
            next_probe: now,
            next_gossip: now,
            next_contact: now,
            next_pull: now,
            rng,
            drops: Drops::default(),
            out,
            config,
        }
    }

    /// Returns this node, and then the other members. Suspects are members until they are down.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        let all = core::iter::once(&self.local).chain(self.table.starting_at(Life(0)));
        all.map(|known| &known.member)
    }

    /// Returns the state of this node.
    #[must_use]
    pub fn status(&self) -> Status {
        Status {
            local: self.local.member.clone(),
            members: self.table.len() + 1,
            suspects: self.suspicions.len(),
            health: self.health,
            queued: self.out.queued(),
            drops: self.drops,
        }
    }

    fn life(&self) -> Life {
        self.local.member.life()
    }

    const fn is_member(&self) -> bool {
        matches!(self.phase, Phase::Joining(_) | Phase::Running)
    }

    fn set_tag(&mut self, key: &str, value: Option<&str>) -> Result<(), Error> {
        if self.local.member.tag(key) != value {
            self.local.member = self.local.member.with_tag(key, value)?;
            self.announcements = ANNOUNCEMENTS;
            self.out.report(Change::Changed(self.local.member.clone()));
        }
        Ok(())
    }

    fn broadcast(&mut self, payload: &[u8]) -> Result<(), Error> {
        let what = "the size of a broadcast in bytes";
        check_range(what, payload.len(), 0..=BROADCAST_BYTES)?;
        if self.out.broadcasts.len() >= OWN_BROADCASTS {
            return Err(Error::Busy {
                what: "broadcasts",
                limit: OWN_BROADCASTS,
            });
        }
        self.broadcasts += 1;
        let origin = self.life();
        let number = self.broadcasts;
        let item = Item::Broadcast {
            origin,
            number,
            payload,
        };
        self.out.broadcasts.push((origin, number), &item);
        Ok(())
    }

    fn receive(&mut self, from: SocketAddr, sender: &Record<'_>, items: &[Item<'_>]) {
        self.last_heard = self.now;
        let is_leaving = items.contains(&Item::Left(sender.life));
        if !is_leaving {
            self.on_alive(sender, Source::Rumor);
        }
        let source = match items.last() {
            Some(Item::Page { .. }) => Source::Page,
            _ => Source::Rumor,
        };
        for item in items {
            match *item {
                Item::Alive(record) => self.on_alive(&record, source),
                Item::Suspect {
                    life,
                    incarnation,
                    accuser,
                } => self.suspect(life, incarnation, Evidence::Probe(accuser)),
                // A verdict of another node is only a suspicion here. A node that returns from a
                // partition has verdicts on healthy members, and these must be able to refute them.
                Item::Down { life, incarnation } => {
                    self.suspect(life, incarnation, Evidence::Verdict(sender.life));
                }
                // The last broadcasts of the sender follow, and need it as a member.
                Item::Left(life) if life == sender.life => {}
                Item::Left(life) => self.on_left(life),
                Item::Broadcast {
                    origin,
                    number,
                    payload,
                } => self.on_broadcast(origin, number, payload),
                Item::Ping {
                    nonce,
                    target,
                    requester,
                } => self.on_ping(from, sender, nonce, target, requester),
                Item::Ack(ack) => self.on_ack(ack),
                Item::PingReq { nonce, target } => self.on_ping_req(sender.life, nonce, target),
                Item::Nack(nonce) => {
                    if let Some(probe) = self.probe.as_mut().filter(|probe| probe.nonce == nonce) {
                        probe.missing_nacks = probe.missing_nacks.saturating_sub(1);
                    }
                }
                Item::Pull { first, digest } => self.on_pull(sender.life, first, digest),
                Item::Page { first, last } => self.on_page(sender.life, first, last, items),
            }
        }
        if is_leaving {
            self.on_left(sender.life);
        }
    }

    fn count_drop(&mut self, cause: DropCause, from: SocketAddr) {
        self.drops[cause as usize] += 1;
        self.out.emit(Event::Dropped { cause, from });
    }

    /// Sends `items` to `address`. Rumors ride along only if `to` is a member, so that strangers
    /// and the dead do not use up their transmissions.
    fn send(&mut self, to: Option<Life>, address: SocketAddr, items: &[Option<Item<'_>>]) {
        self.out.begin(&self.config, self.local.record(), items);
        if self.out.queued() > 0 && to.is_some_and(|life| self.table.get(life).is_some()) {
            self.out.add_rumors(self.table.len());
        }
        self.out.finish(address, &self.config.keys);
    }

    /// Sends `items` to a member, and does nothing for any other life.
    fn send_to(&mut self, to: Life, items: &[Option<Item<'_>>]) {
        if let Some(peer) = self.table.get(to) {
            self.send(Some(to), peer.member.address(), items);
        }
    }

    fn has_gossip(&self) -> bool {
        let has_news = self.announcements > 0 || self.out.queued() > 0;
        self.phase == Phase::Leaving || has_news && !self.table.is_empty()
    }
}

impl Machine for Swim {
    type Command = Command;
    type Reply = Result<Status, Error>;
    type Message = Packet;
    type Record = Infallible;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    fn call(&mut self, now: Instant, command: Command) -> Self::Reply {
        self.advance(now);
        match command {
            Command::Status => {}
            _ if !self.is_member() => return Err(Error::Left),
            Command::SetTag { key, value } => self.set_tag(&key, value.as_deref())?,
            Command::Broadcast(payload) => self.broadcast(&payload)?,
            Command::SetKeys(keys) => self.config.keys = keys,
            Command::SetSeeds(seeds) => {
                let own = self.config.address;
                self.contacts.set_seeds(seeds, own, &mut self.rng);
                if self.table.is_empty() {
                    self.next_contact = now;
                }
            }
            Command::Leave => {
                self.phase = Phase::Leaving;
                self.announcements = ANNOUNCEMENTS;
            }
        }
        Ok(self.status())
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Packet>) {
        self.advance(now);
        // A node that leaves answers no ping, so no member admits it again.
        if !self.is_member() {
            return;
        }
        let Packet { peer, bytes } = envelope.message;
        match decode(&bytes, &self.config.cluster, &self.config.keys) {
            // A seed was another address of this node.
            Ok((sender, _)) if sender.life == self.life() => {}
            Ok((sender, items)) => self.receive(peer, &sender, &items),
            Err(cause) => self.count_drop(cause, peer),
        }
        self.run_checks();
    }

    fn tick(&mut self, now: Instant) {
        self.advance(now);
        if self.is_member() {
            self.run_probe();
            self.run_checks();
            self.run_contacts();
            self.run_pull();
        }
        if self.phase != Phase::Left && self.has_gossip() && self.next_gossip <= now {
            self.gossip();
        }
    }

    fn poll(&mut self) -> Option<Output<Packet, Infallible, Event, Infallible>> {
        self.out.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Wake> {
        let wake = |at: Option<Instant>, why| {
            at.map(|at| Wake {
                at: at.max(self.now),
                why,
            })
        };
        let gossip = wake(self.has_gossip().then_some(self.next_gossip), "gossip");
        match self.phase {
            Phase::Left => return None,
            Phase::Leaving => return gossip,
            Phase::Joining(_) | Phase::Running => {}
        }
        let indirect_at = self.probe.as_ref().and_then(|probe| probe.indirect_at);
        let timers = [
            wake(indirect_at.or(Some(self.next_probe)), "probe"),
            wake(self.checks.deadline(), "check"),
            wake(self.suspicions.deadline(), "suspicion"),
            wake(Some(self.next_contact), "contact"),
            wake(Some(self.next_pull), "pull"),
        ];
        timers.into_iter().fold(gossip, Wake::earlier)
    }

    fn link(&mut self, _: Instant, _: NodeId, _: Link) {}

    fn persisted(&mut self, _: Instant, _: WriteId) {}

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}
}
