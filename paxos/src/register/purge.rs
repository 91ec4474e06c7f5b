//! Deletion (CASPaxos §3.1): the purge of tombstones from all disks.
//!
//! A delete is a change like any other. It writes a tombstone to a quorum, and the caller gets the
//! result. The node that deleted the register then purges the tombstone in two steps:
//!
//! 1. *Bury* (§3.1, 2a): the tombstone is proposed again in one ballot *t*, until **every**
//!    acceptor has accepted it in *t*. If the register is in use again, the purge ends. If an
//!    acceptor knows a higher ballot, it starts again.
//! 2. *Erase* (2d): every acceptor that still has the tombstone of ballot *t* removes the register.
//!
//! **Why no deleted value returns.** A purge before step 1 is complete can restore values. In the
//! paper's example, an acceptor has the value 42 in ballot 2 and has missed the tombstone in
//! ballot 3. When the others have removed the tombstone, a quorum reports 42. After step 1, no acceptor
//! reports a vote lower than *t*. Two risks are left: proposals lower than *t* that are still on
//! their way, and proposers' caches from before *t*. In the paper, the job visits every proposer,
//! drops its cache, advances its counter and raises its age, and acceptors refuse messages of lower
//! ages (2b, 2c). Here, an acceptor that removes a register raises its durable *floor* to at least
//! *t* and to its promise for the register. It refuses lower ballots for every absent register.
//! That includes late proposals and proposals from old caches. The refusal names the floor, and the
//! proposer advances to it. A cache from *t* or later whose ballot was promised stays valid: it
//! continues from the tombstone or from something newer. The job does not need to know or to reach
//! the proposers.
//!
//! **After a crash** nothing else has to be restored: a tombstone on the disk shows that its purge
//! is not complete. A restarted node purges the tombstones of its own ballots, and
//! [`Command::Collect`](crate::register::Command::Collect) those of other nodes. Every step can be
//! repeated.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use synod_core::{Instant, NodeId};
use synod_quorum::NodeSet;

use crate::Ballot;
use crate::register::job::{Job, Purpose};
use crate::register::message::{Accept, Body};
use crate::register::node::Node;
use crate::register::planted::planted;
use crate::register::proposer::{Proposer, ask_acceptor};
use crate::register::{Event, Key};

/// The maximum number of registers that are purged at the same time.
const ACTIVE: usize = 16;

/// The purges of this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Purges {
    /// Tombstones with the time at which their purge may begin. Sorted, because the delay is always
    /// the same.
    waiting: VecDeque<(Instant, Key)>,
    queued: BTreeSet<Key>,
    burying: BTreeSet<Key>,
    active: BTreeMap<Key, Purge>,
}

/// The purge of a tombstone that a quorum has accepted.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Purge {
    tombstone: Accept,
    step: Step,
    /// The time at which to repeat the request.
    due: Instant,
    /// The time at which to start again.
    until: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Step {
    /// The acceptors that have accepted the tombstone.
    Bury(NodeSet),
    /// The acceptors that have removed it.
    Erase(NodeSet),
}

impl Purges {
    /// Queues the purge of a tombstone. If the queue is full, the tombstone stays on the disks.
    pub(crate) fn enqueue(&mut self, node: &Node, key: Key) {
        let known = self.queued.contains(&key)
            || self.burying.contains(&key)
            || self.active.contains_key(&key);
        if !known && self.waiting.len() < node.config.limits.purges {
            let at = node.now + node.config.timing.purge_delay;
            self.waiting.push_back((at, key.clone()));
            self.queued.insert(key);
        }
    }

    pub(crate) fn tick(&mut self, node: &mut Node, proposer: &mut Proposer) {
        while self.burying.len() + self.active.len() < ACTIVE
            && self.waiting.front().is_some_and(|(at, _)| *at <= node.now)
        {
            let Some((_, key)) = self.waiting.pop_front() else {
                break;
            };
            self.queued.remove(&key);
            self.bury(node, proposer, key);
        }
        let keys: VecDeque<Key> = self.active.keys().cloned().collect();
        for key in keys {
            self.tick_active(node, key);
        }
    }

    fn bury(&mut self, node: &mut Node, proposer: &mut Proposer, key: Key) {
        let (_, vote) = node.store.view(&key);
        if vote.is_some_and(|vote| vote.state.value.is_some()) {
            return;
        }
        if proposer.slots.waiting(&key) > 0 {
            return self.enqueue(node, key);
        }
        self.burying.insert(key.clone());
        let until = node.now + node.config.timing.change;
        let job = Job::new(Purpose::Bury, Some(until));
        proposer.submit(node, key, job);
    }

    fn tick_active(&mut self, node: &mut Node, key: Key) {
        let Some(purge) = self.active.get_mut(&key) else {
            return;
        };
        if purge.until <= node.now {
            return self.again(node, &key);
        }
        if purge.due <= node.now {
            purge.due = node.now + node.config.timing.retry;
            purge.ask(node);
        }
    }

    /// Starts a purge after a quorum has accepted the tombstone.
    pub(crate) fn buried(&mut self, node: &mut Node, tombstone: Accept, accepted: NodeSet) {
        let key = tombstone.key.clone();
        self.burying.remove(&key);
        let timing = &node.config.timing;
        let purge = Purge {
            tombstone,
            step: Step::Bury(accepted),
            due: node.now + timing.retry,
            until: node.now + timing.change,
        };
        self.active.insert(key.clone(), purge);
        self.erase_if_everywhere(node, &key);
    }

    pub(crate) fn not_buried(&mut self, node: &Node, key: Key, again: bool) {
        if self.burying.remove(&key) && again {
            self.enqueue(node, key);
        }
    }

    /// Handles an acceptance of the tombstone.
    pub(crate) fn on_accepted(&mut self, node: &mut Node, from: NodeId, key: &Key, ballot: Ballot) {
        let place = place(node, from);
        if let (Some(purge), Some(place)) = (self.at(key, ballot), place)
            && let Step::Bury(accepted) = &mut purge.step
        {
            accepted.insert(place);
            self.erase_if_everywhere(node, key);
        }
    }

    fn erase_if_everywhere(&mut self, node: &mut Node, key: &Key) {
        let all = everybody(node);
        if let Some(purge) = self.active.get_mut(key)
            && let Step::Bury(accepted) = purge.step
            && (accepted == all || planted!(node, PurgeEarly))
        {
            purge.step = Step::Erase(NodeSet::EMPTY);
            purge.due = node.now + node.config.timing.retry;
            purge.ask(node);
        }
    }

    /// Handles the answer of an acceptor that has removed the tombstone.
    pub(crate) fn on_purged(&mut self, node: &mut Node, from: NodeId, key: &Key, ballot: Ballot) {
        let (place, all) = (place(node, from), everybody(node));
        if let (Some(purge), Some(place)) = (self.at(key, ballot), place)
            && let Step::Erase(erased) = &mut purge.step
        {
            erased.insert(place);
            if *erased == all {
                self.active.remove(key);
                if let Key::Data(key) = key {
                    node.tell(Event::Purged { key: key.clone() });
                }
            }
        }
    }

    /// Handles a refusal: an acceptor has promised a higher ballot, so not all will accept this
    /// one.
    pub(crate) fn on_refused(&mut self, node: &Node, key: &Key, ballot: Ballot) {
        if let Some(purge) = self.at(key, ballot)
            && matches!(purge.step, Step::Bury(_))
        {
            self.again(node, key);
        }
    }

    fn at(&mut self, key: &Key, ballot: Ballot) -> Option<&mut Purge> {
        let purge = self.active.get_mut(key)?;
        (purge.tombstone.ballot == ballot).then_some(purge)
    }

    fn again(&mut self, node: &Node, key: &Key) {
        self.active.remove(key);
        self.enqueue(node, key.clone());
    }

    /// Starts all purges again after a change of the configuration, because the set of all
    /// acceptors has changed.
    pub(crate) fn reconfigure(&mut self, node: &Node) {
        let keys: VecDeque<Key> = self.active.keys().cloned().collect();
        for key in keys {
            self.again(node, &key);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let room = self.burying.len() + self.active.len() < ACTIVE;
        let next = self.waiting.front().filter(|_| room).map(|(at, _)| *at);
        let active = self.active.values().map(|purge| purge.due.min(purge.until));
        active.chain(next).min()
    }

    pub(crate) fn check(&self) {
        assert_eq!(self.waiting.len(), self.queued.len());
        assert!(self.burying.len() + self.active.len() <= ACTIVE);
    }
}

impl Purge {
    /// Repeats the request to acceptors that have not answered.
    fn ask(&self, node: &mut Node) {
        let (Step::Bury(done) | Step::Erase(done)) = self.step;
        let Some(configuration) = node.configuration() else {
            return;
        };
        let quorum = configuration.phases().phase2().clone();
        for to in quorum.nodes(quorum.all() - done) {
            let body = match self.step {
                Step::Bury(_) => Body::Accept(alloc::boxed::Box::new(self.tombstone.clone())),
                Step::Erase(_) => Body::Purge {
                    key: self.tombstone.key.clone(),
                    ballot: self.tombstone.ballot,
                },
            };
            ask_acceptor(node, to, body);
        }
    }
}

fn place(node: &Node, from: NodeId) -> Option<usize> {
    let configuration = node.configuration()?;
    configuration.phases().phase2().position(from)
}

fn everybody(node: &Node) -> NodeSet {
    let configuration = node.configuration();
    configuration.map_or(NodeSet::EMPTY, |it| it.phases().phase2().all())
}
