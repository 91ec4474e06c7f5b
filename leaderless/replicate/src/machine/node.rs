//! What the jobs of a node share: its settings, data, links and outputs.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::convert::Infallible;

use synod_core::journal::Journaled as _;
use synod_core::machine::{Envelope, LinkId, Outbox, WriteId, mix};
use synod_core::{Instant, NodeId};

use super::command::Event;
use super::config::Config;
use super::links::{Exchange, Link, Peer};
use super::list::{List, Placement, Report};
use super::message::{Body, Mark, Message};
use super::planted::planted;
use super::record::{Change, Record, Stored};
use crate::copies::Copies;
use crate::entry::{Entry, Key};
use crate::error::{Exceeded, Limit};
use crate::layout::Layout;
use crate::partition::{BUCKETS, Partition, bucket};
use crate::vector::{Dot, Vector};

/// The most bytes that a write leaves under one key.
pub(crate) const MAX_ENTRY_BYTES: usize = 4 << 20;

/// The most bytes of records and answers that wait for the disk.
const MAX_BACKLOG_BYTES: usize = 64 << 20;

/// The bytes that a waiting record counts for, beside its entry.
const OVERHEAD: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) config: Config,
    pub(super) stored: Stored,
    states: Vec<PartitionState>,
    /// The stored list of members, or else that of the settings.
    pub(super) list: List,
    /// The current layout, and during a change the next one.
    pub(super) sides: Vec<Side>,
    /// The members, and the replicas of each partition, in any of these layouts.
    pub(super) members: BTreeSet<NodeId>,
    replicas: Arc<[Vec<NodeId>]>,
    /// The partitions of the next layout that this node has yet to fetch.
    pub(super) unmoved: BTreeSet<u8>,
    /// The members that the running change does without. They have had no link since an operator
    /// accepted their loss.
    pub(super) given_up: BTreeSet<NodeId>,
    /// The partitions that are blank on all their replicas.
    pub(super) lost: BTreeSet<u8>,
    /// The last durable report of this node.
    pub(super) report: Option<Report>,
    /// Whether something has happened that may concern the members or the report.
    pub(super) is_stirred: bool,
    pub(super) peers: BTreeMap<NodeId, Peer>,
    /// The links that carry data.
    pub(super) links: BTreeMap<NodeId, Link>,
    /// The peers whose links have a queue.
    queued: Vec<NodeId>,
    /// A note is a body with its receiver and link. A body for this node itself has no link.
    pub(super) outbox: Outbox<Message, Record, Event, Infallible, (NodeId, Option<LinkId>, Body)>,
    /// Messages to this node itself that wait for no write.
    loopback: VecDeque<Body>,
    /// The last write that is durable.
    pub(super) durable: WriteId,
    /// The number of writes since the last piece of a checkpoint, or since the start.
    pub(super) writes: u64,
    /// The bytes that wait for each later write.
    backlog: BTreeMap<WriteId, usize>,
    /// Whether a key has changed since the last start that this node has recorded.
    pub(super) has_new_data: bool,
    pub(super) max_entry_bytes: usize,
    /// The fingerprint of the layout.
    pub(super) layout: u64,
    /// The writes that all replicas of their partition have in this layout. No token or entry needs
    /// to name them: a replica with a new disk answers no session before it is filled.
    pub(super) stable: Vector,
    /// Dots beyond the floors, up to which this node has all writes that any member has.
    pub(super) gaps: Vector,
    pub(super) exchanges: BTreeMap<NodeId, Exchange>,
    /// The number of the last summary that this node has sent.
    pub(super) summaries: u64,
    /// The time until which a replica that is filling waits for all members.
    pub(super) waits_until: Option<Instant>,
    /// The end of an operator's command to found a cluster. It is in the past while the node waits
    /// for one, and `None` if the node needs none.
    pub(super) founds_until: Option<Instant>,
}

/// A layout with the quorums that this node uses in it.
#[derive(Clone, Debug)]
pub(super) struct Side {
    pub(super) layout: Layout,
    pub(super) copies: Copies,
}

/// What a node knows of a partition beside its data. A restart forgets it.
#[derive(Clone, Default, Debug)]
pub(super) struct PartitionState {
    /// The last write with a record of the partition, and of each of its buckets.
    pub(super) written: Option<WriteId>,
    written_buckets: [Option<WriteId>; BUCKETS],
    /// Whether this node is a replica whose answers count for read quorums.
    pub(super) is_filled: bool,
    /// The write with which the disk has that, too.
    pub(super) filled_by: Option<WriteId>,
    /// The durable floor of each replica at its last summary.
    pub(super) floors: BTreeMap<NodeId, Vector>,
    /// The peers whose data this node has taken since it has started or become a replica, each with
    /// the last summary of this node that the peer had received at its offer.
    pub(super) compared: BTreeMap<NodeId, u64>,
    /// A number that grows with each change of the data or the layout.
    pub(super) edition: u64,
    /// The replicas that have taken this edition.
    pub(super) taken_by: BTreeSet<NodeId>,
}

impl Node {
    pub(super) fn new(config: Config, stored: Stored) -> Self {
        let (layout, counts) = (config.layout.clone(), config.copies.counts());
        let unfounded = List::unfounded(Placement { layout, counts });
        let mut node = Self {
            list: stored.list.as_deref().cloned().unwrap_or(unfounded),
            sides: Vec::new(),
            members: BTreeSet::new(),
            replicas: Arc::default(),
            unmoved: BTreeSet::new(),
            given_up: BTreeSet::new(),
            lost: BTreeSet::new(),
            report: None,
            is_stirred: true,
            peers: BTreeMap::new(),
            states: alloc::vec![PartitionState::default(); 256],
            layout: 0,
            stable: Vector::default(),
            exchanges: BTreeMap::new(),
            summaries: 0,
            gaps: Vector::default(),
            waits_until: None,
            founds_until: config.waits_for_init.then(Instant::default),
            backlog: BTreeMap::new(),
            config,
            stored,
            has_new_data: false,
            queued: Vec::new(),
            links: BTreeMap::new(),
            outbox: Outbox::new(1),
            loopback: VecDeque::new(),
            durable: WriteId(0),
            writes: 0,
            max_entry_bytes: MAX_ENTRY_BYTES,
        };
        node.follow_list();
        node
    }

    /// Derives the layouts and the replicas from the list.
    pub(super) fn follow_list(&mut self) {
        self.sides = self.list.placements().map(|it| self.side(it)).collect();
        let sides = self.sides.iter();
        let members = sides.clone().flat_map(|side| side.layout.members());
        self.members = members.copied().collect();
        let replicas = |at| {
            let all = BTreeSet::from_iter(sides.clone().flat_map(|side| side.replicas(at)));
            all.into_iter().copied().collect()
        };
        self.replicas = (0..=u8::MAX).map(replicas).collect();
        let fingerprints = sides.map(|side| side.layout.fingerprint(side.copies.count()));
        self.layout = fingerprints.reduce(mix).expect("a list has a layout");
        self.given_up.clear();
        self.lost.clear();
        self.move_again();
    }

    pub(super) fn move_again(&mut self) {
        let next = self.sides.get(1);
        let next = next.filter(|_| !planted!(self.config, EndBeforeMove));
        let is_own = |at: &u8| next.is_some_and(|it| it.replicas(*at).contains(&self.config.id));
        self.unmoved = (0..=u8::MAX).filter(is_own).collect();
        self.is_stirred = true;
    }

    pub(super) fn side(&self, placement: &Placement) -> Side {
        Side {
            layout: placement.layout.clone(),
            copies: self.config.copies.or(placement.counts),
        }
    }

    pub(super) const fn is_changing(&self) -> bool {
        self.list.next.is_some()
    }

    /// Returns whether this node is set to another N than its list has.
    pub(super) fn has_other_copies(&self) -> bool {
        self.config.copies.count() != usize::from(self.list.target().counts.copies)
    }

    /// Returns the report of a peer or of this node, if it is one under the present list.
    pub(super) fn report_of(&self, id: NodeId) -> Option<&Report> {
        let report = match id == self.config.id {
            true => &self.report,
            false => &self.peers.get(&id)?.report,
        };
        report.as_ref().filter(|it| it.number == self.list.number)
    }

    pub(super) fn partition(&self, partition: u8) -> &Partition {
        self.stored.partition(partition)
    }

    /// Returns the entry of a key with a brief context: it names the actors of the values, and the
    /// recent ones.
    pub(super) fn entry(&self, key: &Key) -> Entry {
        self.entry_naming(key, &Vector::default())
    }

    /// Returns an entry whose context also names these actors. A join needs that for the other
    /// side's values, or it would accept one that was deleted long ago.
    pub(super) fn entry_naming(&self, key: &Key, named: &Vector) -> Entry {
        let mut entry = self.partition(key.partition()).entry(key, named);
        self.prune(&mut entry);
        entry
    }

    /// Removes the dependencies that every replica satisfies.
    pub(super) fn prune(&self, entry: &mut Entry) {
        entry.dependencies.subtract(&self.stable);
    }

    pub(super) fn state(&self, partition: u8) -> &PartitionState {
        &self.states[usize::from(partition)]
    }

    pub(super) fn state_mut(&mut self, partition: u8) -> &mut PartitionState {
        &mut self.states[usize::from(partition)]
    }

    pub(super) fn replicas(&self, partition: u8) -> &[NodeId] {
        &self.replicas[usize::from(partition)]
    }

    pub(super) fn has_all_copies(&self) -> bool {
        self.list.current.has_all_copies()
    }

    /// Returns whether a node without a stored list belongs to a cluster that began without one.
    pub(super) fn has_past(&self) -> bool {
        self.stored.blank.len() < 256 || !self.links.is_empty()
    }

    /// Returns whether this node founds a cluster only at the command of an operator. Nodes with a
    /// past need none, since their volumes are evidently there.
    pub(super) fn waits_for_init(&self) -> bool {
        self.founds_until.is_some() && !self.list.is_founded() && !self.has_past()
    }

    /// Returns whether a peer has the key of a cluster, and this node has another or none.
    pub(super) fn is_foreign(&self, peer: &Peer) -> bool {
        peer.key.is_some_and(|key| key != 0 && key != self.list.key)
    }

    /// Returns whether this node has no open link, and a member belongs to a cluster without it.
    pub(super) fn is_outside(&self) -> bool {
        let mut members = self.members.iter().filter_map(|id| self.peers.get(id));
        self.links.is_empty() && members.any(|peer| self.is_foreign(peer))
    }

    pub(super) fn is_replica(&self, partition: u8) -> bool {
        self.replicas(partition).contains(&self.config.id)
    }

    pub(super) fn is_filling(&self, partition: u8) -> bool {
        !self.state(partition).is_filled && self.is_replica(partition)
    }

    /// Returns whether this node has data of a partition of which it is not a replica.
    pub(super) fn hands_over(&self, partition: u8) -> bool {
        !self.partition(partition).ceiling().is_empty() && !self.is_replica(partition)
    }

    pub(super) fn hint_bytes(&self) -> usize {
        let partitions = (0..=u8::MAX).filter(|partition| self.hands_over(*partition));
        partitions
            .map(|number| self.partition(number).bytes())
            .sum()
    }

    pub(super) fn reaches(&self, node: NodeId) -> bool {
        node == self.config.id || self.links.contains_key(&node)
    }

    pub(super) fn is_durable(&self, key: &Key) -> bool {
        let written = self.state(key.partition()).written_buckets[bucket(key)];
        written <= Some(self.durable) || planted!(self.config, AnswerBeforeDisk)
    }

    /// Changes the state in memory and on the disk.
    pub(super) fn record(&mut self, change: Change) -> WriteId {
        let bytes = change.weight();
        let record = Record { change };
        record.clone().apply(&mut self.stored);
        let write = self.outbox.write(record);
        *self.backlog.entry(write).or_default() += bytes + OVERHEAD;
        write
    }

    pub(super) fn persisted(&mut self, write: WriteId) {
        self.outbox.persisted(write);
        self.durable = self.durable.max(write);
        self.backlog.retain(|pending, _| *pending > write);
    }

    /// Refuses more work for a disk that is too slow. Requests end on the other replicas, so
    /// nothing else would limit its backlog. Comparisons bring the missed writes later.
    pub(super) fn check_backlog(&self) -> Result<(), Exceeded> {
        Limit::Backlog.check(self.backlog.values().sum(), MAX_BACKLOG_BYTES)
    }

    /// Changes a partition as a whole.
    pub(super) fn change(&mut self, partition: u8, change: Change) {
        let written = Some(self.record(change));
        let state = self.state_mut(partition);
        state.written = written;
        state.written_buckets.fill(written);
        state.next_edition();
    }

    /// Replaces the entry of a key by one that includes it.
    pub(super) fn set(&mut self, key: Key, mut entry: Entry, dot: Option<Dot>) {
        let partition = key.partition();
        entry.context.subtract(self.partition(partition).floor());
        let bucket = bucket(&key);
        let written = Some(self.record(Change::Set { key, entry, dot }));
        let state = self.state_mut(partition);
        state.written = written;
        state.written_buckets[bucket] = written;
        state.next_edition();
        self.has_new_data = true;
    }

    /// Sends a body without waiting for the disk. It must acknowledge nothing. It may have entries
    /// that a crash would lose, since no later start repeats their dots.
    pub(super) fn send(&mut self, to: NodeId, body: Body) {
        if to == self.config.id {
            self.loopback.push_back(body);
        } else if let Some(link) = self.links.get_mut(&to) {
            if link.queue.is_empty() {
                self.queued.push(to);
            }
            link.queue.push(body);
        }
    }

    /// Sends a body that acknowledges nothing, also on a link that is not open.
    pub(super) fn tell(&mut self, to: NodeId, body: Body) {
        if self.links.contains_key(&to) {
            self.send(to, body);
        } else {
            self.send_alone(to, body);
        }
    }

    /// Sends such a body in a message of its own, which may overtake the queue of the link.
    pub(super) fn send_alone(&mut self, to: NodeId, body: Body) {
        if let Some(peer) = self.peers.get(&to) {
            self.outbox.send_now(Envelope {
                from: self.config.id,
                to,
                link: peer.link,
                message: Message::of(body),
            });
        }
    }

    /// Sends a message once the present data of a partition is durable.
    pub(super) fn send_when_durable(&mut self, partition: u8, to: NodeId, body: Body) {
        let written = self.state(partition).written;
        if written <= Some(self.durable) || planted!(self.config, AnswerBeforeDisk) {
            self.send(to, body);
        } else {
            self.send_after(to, body);
        }
    }

    /// Sends a message once all present data is durable.
    pub(super) fn send_after(&mut self, to: NodeId, body: Body) {
        if let Some(mut backlog) = self.backlog.last_entry() {
            *backlog.get_mut() += body.bytes();
        }
        let link = self.links.get(&to).map(|link| link.id);
        self.outbox.note_after((to, link, body));
    }

    /// Sends the bodies whose writes are durable, and returns the next one for this node itself.
    pub(super) fn receive_own(&mut self) -> Option<Body> {
        while self.loopback.is_empty() {
            let (to, link, body) = self.outbox.next_note()?;
            if link == self.links.get(&to).map(|link| link.id) {
                self.send(to, body);
            }
        }
        self.loopback.pop_front()
    }

    /// Turns the queues of the links into messages. Their bodies have already waited for the disk
    /// where they had to.
    pub(super) fn flush(&mut self, mark: Mark) {
        for to in self.queued.drain(..) {
            let Some(link) = self.links.get_mut(&to).filter(|it| !it.queue.is_empty()) else {
                continue;
            };
            let id = link.id;
            link.flush(mark, self.max_entry_bytes, |message| {
                self.outbox.send_now(Envelope {
                    from: self.config.id,
                    to,
                    link: id,
                    message,
                });
            });
        }
    }
}

impl Side {
    pub(super) fn replicas(&self, partition: u8) -> &[NodeId] {
        self.layout.split(partition, self.copies.count()).0
    }

    /// Returns the replicas in the order of their positions in a quorum.
    pub(super) fn sorted_replicas(&self, partition: u8) -> Vec<NodeId> {
        let mut replicas = self.replicas(partition).to_vec();
        replicas.sort_unstable();
        replicas
    }
}

impl PartitionState {
    pub(super) fn next_edition(&mut self) {
        self.edition += 1;
        self.taken_by.clear();
    }
}
