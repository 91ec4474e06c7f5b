//! The machine: its phases, and the rules of a running node.

mod arrival;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_core::replication::IdentityEvent;
use synod_core::{Instant, NodeId, Status};

use super::contacts::Source;
use super::founding::{Arrival, Founding};
use super::gossip::Gossip;
use super::interface::planted;
use super::predecessors::Predecessors;
use super::reports::{Reports, unheard};
use super::succession::{self, Obstacle, Succession};
use super::{
    Announcement, Contact, Contacts, Input, Output, Reply, Report, Setup, Stop, StorageKind,
    Volume, Weights,
};
use crate::cause::Cause;

/// The time between two ticks of a running node.
const TICK: Duration = Duration::from_millis(100);

/// The time after its start in which an empty node expects calls of nodes with data.
const LISTEN: Duration = Duration::from_millis(1500);

/// How long a process counts as a part of its cluster after it has last had a leader.
const LED: Duration = Duration::from_secs(10);

/// The time after which a write is reported. It has two syncs.
const HUNG: Duration = Duration::from_secs(15);

/// The machine that decides who a node is, and with whom it runs, from one start to its end.
pub(crate) struct Lifecycle {
    pub(crate) contacts: Contacts,
    /// Whether the log may have voted as an older copy since this start.
    pub(crate) has_voted_as_copy: bool,
    /// Whether this start has forgotten the stored addresses. Those from operators must go, too.
    pub(crate) is_relocated: bool,
    /// Whether a call or an input besides those of a tick has come. The driver resets this.
    pub(crate) has_news: bool,
    /// The peers whose links are up, and bring nothing.
    pub(crate) unheard: Vec<NodeId>,
    /// The result of the last survey of this node, since the last command to found, with the
    /// failures by address.
    pub(crate) arrival: Option<(Arrival, Vec<(String, Cause)>)>,
    pub(crate) predecessors: Predecessors,
    setup: Setup,
    phase: Phase,
    began: Instant,
    /// The time from the start to the latest input.
    age: Duration,
    /// Whether this process has drawn its id. Any other id may have voted with data that is lost.
    has_new_id: bool,
    /// Whether this process has found a member's data in a storage of the application, and a
    /// directory that has met no other member. Only then may the storage be that of another name.
    may_be_misnamed: bool,
    founding: Founding,
    gossip: Gossip,
    succession: Succession,
    reports: Reports,
    /// The addresses that the transport has.
    dialled: BTreeMap<NodeId, String>,
    has_had_link: bool,
    /// The age at which this process has last had a leader that does not refuse it.
    led_at: Option<Duration>,
    /// The peers that follow another process with this id, with the age at their first refusal.
    refused_by: BTreeMap<NodeId, Duration>,
    /// The last call of each node that has moved or is a clone, with its time.
    contested: BTreeMap<NodeId, (Announcement, Instant)>,
    /// The news in the file `members`, after the write under way.
    stored: Option<Announcement>,
    /// The contacts in that file, as of the last completed write.
    durable: Vec<Contact>,
    /// The age at which the write under way began.
    storing_since: Option<Duration>,
    outputs: VecDeque<Output>,
}

#[derive(Clone, PartialEq, Eq)]
enum Phase {
    /// The node has a log and a new address, and asks whether it still runs at the former one.
    Moved,
    /// The node has a new address, and waits until its peers have stored it. Otherwise the cluster
    /// could look healthy while a peer that moves next knows only the former address.
    Announcing,
    /// The node has a log that its directory does not know, and asks its peers whether it is its own.
    Unconfirmed,
    /// The node is empty, and asks its peers whether to found or to join.
    Waiting,
    /// The node stores its id, to offer it for a founding.
    Offering,
    /// The node stores that it has given up its id, to stop afterwards.
    Withdrawing,
    /// The node starts its log with these first voters, after the write under way.
    Starting(Weights),
    Running,
    Stopped,
}

impl Lifecycle {
    /// Returns the machine for one start, or the other node to which the volume belongs.
    pub(crate) fn new(
        setup: Setup,
        mut volume: Volume,
        seed: u64,
        now: Instant,
    ) -> Result<Self, String> {
        let is_relocated = setup.relocate(&mut volume);
        let contacts = setup.first_contacts(&volume, seed)?;
        let stored = setup.valid_announcement(&volume);
        let announcement = contacts.announcement();
        let former =
            stored.filter(|it| it.own.is_reachable() && it.own.address != announcement.own.address);

        let may_be_misnamed = volume.storage != StorageKind::InDirectory
            && announcement.key.is_some()
            && !announcement.has_met_member();

        let mut outputs = VecDeque::new();
        let phase = if volume.log.is_none() {
            Phase::Waiting
        } else if volume.storage == StorageKind::Unknown && announcement.key.is_some() {
            Phase::Unconfirmed
        } else if is_relocated {
            // The former address may be that of the original, which a copy must not call.
            Phase::Announcing
        } else if let Some(former) = former {
            outputs.push_back(Output::Ask {
                address: former.own.address.clone(),
                expected: Some(announcement.own.node),
                announcement: Box::new(announcement),
            });
            Phase::Moved
        } else {
            Phase::Starting(Weights::new())
        };

        let is_current = |it: &&Announcement| it.listed == Some(setup.listed());
        let mut gossip = Gossip::default();
        gossip.locations.is_on_tcp = setup.is_on_tcp;
        gossip.is_frugal = setup.is_group;
        Ok(Self {
            has_new_id: contacts.own().is_waiting() && stored.is_none(),
            may_be_misnamed,
            stored: stored.filter(is_current).map(Announcement::news),
            durable: stored.map(|it| it.others.clone()).unwrap_or_default(),
            succession: Succession::new(&setup, &volume),
            contacts,
            has_voted_as_copy: false,
            is_relocated,
            has_news: false,
            arrival: None,
            unheard: Vec::new(),
            predecessors: Predecessors::default(),
            setup,
            phase,
            began: now,
            age: Duration::ZERO,
            founding: Founding::default(),
            gossip,
            reports: Reports::default(),
            dialled: BTreeMap::new(),
            has_had_link: false,
            led_at: None,
            refused_by: BTreeMap::new(),
            contested: BTreeMap::new(),
            storing_since: None,
            outputs,
        })
    }

    pub(crate) const fn id(&self) -> NodeId {
        self.contacts.own().own.node
    }

    pub(crate) fn handle(&mut self, input: Input, now: Instant) {
        if self.phase == Phase::Stopped {
            return;
        }
        self.age = now.since(self.began);
        self.contacts.expire(now);

        // A running node acts only at ticks, which limits the rate of its writes and retries.
        let acts = self.phase != Phase::Running || matches!(input, Input::Tick(_));
        self.has_news |= !matches!(input, Input::Tick(_) | Input::Log(..) | Input::Unheard(_));
        match input {
            Input::Tick(links) => {
                self.has_had_link |= !links.is_empty();
                self.refused_by.retain(|peer, _| !links.contains_key(peer));
                self.contacts.observe_links(links.keys().copied().collect());
                self.gossip.links = links;
                self.gossip.pin(&mut self.contacts);
            }
            Input::Unheard(peers) => self.unheard = peers,
            Input::Located(ip) => self.gossip.locations.own = Some(ip),
            Input::Reply(address, reply) => self.on_reply(&address, reply, now),
            Input::Log(status, key) => {
                if status
                    .leader
                    .is_some_and(|it| !self.refused_by.contains_key(&it))
                {
                    self.led_at = Some(self.age);
                }
                self.contacts.observe(&status, key);
                self.succession.status = Some(status);
            }
            Input::Identity(event) => self.has_voted_as_copy |= event == IdentityEvent::NoticedLate,
            Input::Stored(outcome) => self.on_stored(outcome),
            Input::Changed => self.succession.end_step(),
            Input::Duplicate(peer) => self.on_duplicate(peer),
        }
        // The caller has moved if its former address falls silent. It may not call again in time.
        self.contested.retain(|_, (call, at)| {
            now.since(*at) < LISTEN && !self.contacts.meet(call, Source::Call, now)
        });
        self.predecessors.expire(&mut self.contacts, now);
        if acts {
            self.act(now);
        }
    }

    /// Learns from the announcement of a caller, and returns the announcement of this node.
    pub(crate) fn answer(&mut self, call: &Announcement, now: Instant) -> Announcement {
        self.has_news = true;
        if self.stop_if_misnamed(call) {
            return self.contacts.announcement();
        }
        self.gossip.hear(&self.contacts, call);
        self.predecessors.meet(&mut self.contacts, call, None, now);
        if self.contacts.is_contested(&call.own) {
            // The caller is a clone only for as long as the original answers.
            let address = self.contacts.address(call.own.node);
            self.gossip.repeat(&address.unwrap_or_default());
            self.contested.insert(call.own.node, (call.clone(), now));
        } else if (call.has_data || self.contacts.own().other_protocol(call).is_none())
            && self.contacts.meet(call, Source::Call, now)
        {
            self.gossip.locations.learn(call, &self.gossip.links);
            // An emptied node that returns may catch up before the next tick.
            self.nominate();
        }

        // A caller that has moved learns which of its addresses this node would know after a
        // restart.
        let mut answer = self.contacts.announcement();
        let has_moved = |it: &&Contact| it.node == call.own.node && it.address != call.own.address;
        if let Some(durable) = self.durable.iter().find(has_moved)
            && let Some(listed) = answer.others.iter_mut().find(|it| it.node == durable.node)
            && listed.address == call.own.address
        {
            listed.clone_from(durable);
        }
        self.gossip.locations.added_to(answer, &self.gossip.links)
    }

    /// Returns the address at which to dial a peer.
    pub(crate) fn route(&self, peer: NodeId) -> Option<String> {
        let address = self.contacts.peers().remove(&peer)?;
        Some(self.gossip.route(&self.contacts, peer, address))
    }

    /// Returns the IP addresses and ports at which clients find the nodes that have host names.
    pub(crate) fn detours_for_clients(&self) -> Vec<(NodeId, String)> {
        self.gossip
            .locations
            .for_clients(&self.contacts, &self.gossip.links)
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the time until the next tick.
    pub(crate) fn pause(&self) -> Duration {
        if self.phase == Phase::Running {
            TICK
        } else {
            TICK / 4
        }
    }

    /// Judges an order to recover from this node. Returns the names of the emptied voters.
    pub(crate) fn recovery(&self, status: &Status) -> Result<Vec<String>, Obstacle> {
        succession::check_recovery(status, &self.contacts)
    }

    #[cfg(all(test, feature = "planted"))]
    pub(crate) fn plant(&mut self, bug: super::Bug) {
        self.contacts.bug = Some(bug);
        self.has_new_id |= planted!(self.contacts, FoundsAgain);
    }

    fn on_reply(&mut self, address: &str, mut reply: Reply, now: Instant) {
        if matches!(&reply, Reply::Announcement(it) if self.stop_if_misnamed(it)) {
            return;
        }
        let own = self.contacts.own();
        if let Reply::Announcement(announcement) = &reply {
            if announcement.own.node == self.id() {
                // The former address may also lead to this process, or to another cluster.
                if announcement.own.address != own.own.address && announcement.key == own.key {
                    return self.on_twin(address, now);
                }
                reply = Reply::Failed("it has the id of this node".into());
            } else if let Some(why) = own.other_protocol(announcement) {
                // A node that has started is not stopped by an empty one.
                let has_started =
                    !announcement.view.voters.is_empty() && !announcement.is_waiting();
                if !own.has_data
                    && (announcement.has_data || has_started && self.phase == Phase::Waiting)
                {
                    return self.stop(Stop::Protocol(format!("at {address}, {why}")));
                }
                reply = Reply::Failed(Cause::Other(why));
            }
        }

        if self.phase == Phase::Moved {
            self.phase = Phase::Announcing;
        }
        if let Reply::Announcement(answer) = &reply {
            (self.predecessors).meet(&mut self.contacts, answer, Some(address), now);
        }
        self.gossip.record(&mut self.contacts, address, reply, now);
    }

    fn on_twin(&mut self, address: &str, now: Instant) {
        let why = format!("another process with its id answers at {address}");
        if self.phase == Phase::Moved {
            self.stop(Stop::Duplicate(why));
        } else {
            self.on_reply(address, Reply::Failed(Cause::Other(why)), now);
        }
    }

    fn on_stored(&mut self, outcome: Result<(), String>) {
        self.storing_since = None;
        if let (Some(stored), Ok(())) = (&self.stored, &outcome) {
            self.durable.clone_from(&stored.others);
        }
        match (&self.phase, outcome) {
            (Phase::Running, Err(_)) => self.stored = None,
            (_, Err(why)) => self.stop(Stop::Unwritable(why)),
            (Phase::Offering, Ok(())) => {
                self.contacts.allow_founding();
                self.phase = Phase::Waiting;
            }
            (Phase::Withdrawing, Ok(())) => self.stop(Stop::Outdated),
            (_, Ok(())) => {}
        }
    }

    /// Stops the one of two processes that the cluster does not follow. A peer that restarts may
    /// meet the clone first, so one refusal does not decide that.
    fn on_duplicate(&mut self, peer: NodeId) {
        // A wrong address may lead to another cluster with the same ids. The peer refuses again
        // after its announcement has arrived.
        let own = self.contacts.own();
        let reply = self.dialled.get(&peer).and_then(|it| self.gossip.reply(it));
        let has_our_key =
            matches!(reply, Some(Reply::Announcement(announcement)) if announcement.key == own.key);
        if !has_our_key && own.key.is_some() {
            return;
        }

        let since = *self.refused_by.entry(peer).or_insert(self.age);
        self.gossip.links.remove(&peer);
        let others = own.view.voters.iter().filter(|it| **it != own.own.node);
        let (against, rest): (Vec<&NodeId>, Vec<_>) =
            others.partition(|it| self.refused_by.contains_key(it));
        let is_outvoted = against.len() > rest.len();

        // If the peers are divided, the process without a leader yields. If the refusals go on,
        // each process leads one half, and the lowest id decides.
        let lacks_leader = self.led_at.is_none_or(|it| self.age > it + LED);
        let loses_tie = against.len() == rest.len()
            && against.iter().min() < rest.iter().min()
            && self.age > since + LED / 2;
        let yields = !self.gossip.links.is_empty() && (lacks_leader || loses_tie);
        if !self.has_had_link || is_outvoted || yields {
            let peer = self.contacts.label(peer);
            self.stop(Stop::Duplicate(format!("{peer} follows the other process")));
        }
    }

    fn act(&mut self, now: Instant) {
        match self.phase {
            // A host that is gone may never reply.
            Phase::Moved if self.age >= LISTEN => self.phase = Phase::Announcing,
            Phase::Announcing => {
                if self.gossip.announce(&self.contacts, self.age) || self.age >= 2 * LISTEN {
                    self.phase = Phase::Starting(Weights::new());
                }
            }
            Phase::Unconfirmed => self.confirm_log(),
            Phase::Waiting => self.arrive(now),
            Phase::Running => self.maintain(),
            Phase::Moved | Phase::Stopped => return,
            Phase::Starting(_) => self.report_obstacle(),
            Phase::Offering | Phase::Withdrawing => self.report(Vec::new()),
        }

        if let Phase::Starting(voters) = self.phase.clone()
            && self.storing_since.is_none()
            && self.obstacle().is_none()
        {
            self.phase = Phase::Running;
            self.connect();
            self.outputs.push_back(Output::Start(voters));
        } else if self.phase != Phase::Stopped {
            let inquiries = self.gossip.ask(&self.contacts, self.age);
            self.outputs.extend(inquiries);
        }
    }

    /// Keeps the links, the file and the members in line with what this running node knows.
    fn maintain(&mut self) {
        self.connect();
        self.nominate();

        let announcement = self.contacts.announcement();
        if self.storing_since.is_none() && self.stored != Some(announcement.news()) {
            self.store(announcement);
        }

        let mut conditions = self
            .reports
            .conditions(&self.contacts, &self.gossip, self.age);
        let is_stored = self.storing_since.is_none();
        let step = (self.succession).next_step(&self.contacts, is_stored, &mut conditions);
        conditions.extend(
            self.predecessors
                .warnings(&self.contacts)
                .map(Report::Warning),
        );
        conditions.extend(self.unfinished_founding());
        conditions.extend(self.unheard.iter().map(|it| unheard(*it, &self.contacts)));
        self.report(conditions);
        self.outputs.extend(step.map(Output::Change));
    }

    fn nominate(&mut self) {
        let nominees = self.succession.nominees(&self.contacts);
        // After a restart, the stored nominees stay until they have had time to answer.
        if nominees.is_some() || self.phase == Phase::Running && self.age >= LISTEN {
            self.contacts.nominees = nominees;
        }
    }

    /// Gives the present addresses to the transport.
    fn connect(&mut self) {
        let peers = self.contacts.peers();
        for (peer, _) in self.dialled.extract_if(.., |it, _| !peers.contains_key(it)) {
            self.outputs.push_back(Output::Unlink(peer));
        }
        for (peer, address) in peers {
            if !self.may_link(peer) {
                continue;
            }
            let address = self.gossip.route(&self.contacts, peer, address);
            if self.dialled.insert(peer, address.clone()).as_ref() != Some(&address) {
                self.outputs.push_back(Output::Link(peer, address));
            }
        }
    }

    fn store(&mut self, mut announcement: Announcement) {
        announcement.listed = Some(self.setup.listed());
        self.storing_since = Some(self.age);
        self.stored = Some(announcement.news());
        self.outputs
            .push_back(Output::Store(Box::new(announcement)));
    }

    /// Reports each of the present conditions, unless it held at the last call.
    fn report(&mut self, mut conditions: Vec<Report>) {
        if self.storing_since.is_some_and(|it| self.age >= it + HUNG) {
            let text = format!("has waited {HUNG:?} to write its file `members`: check its disk");
            conditions.push(Report::Warning(Cause::Other(text)));
        }
        let begun = self.reports.begun(conditions);
        self.outputs.extend(begun.into_iter().map(Output::Report));
    }

    fn stop(&mut self, why: Stop) {
        if planted!(self.contacts, FollowsClone) && matches!(why, Stop::Duplicate(_)) {
            return;
        }
        self.phase = Phase::Stopped;
        self.outputs.push_back(Output::Stop(why));
    }
}
