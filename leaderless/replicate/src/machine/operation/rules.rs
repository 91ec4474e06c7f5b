//! The rules by which an operation has enough answers, or has failed.

use alloc::vec::Vec;

use synod_core::{Instant, NodeId};
use synod_quorum::NodeSet;

use super::{Operation, Phase, Shared};
use crate::copies::Copies;
use crate::error::{Error, Missing};
use crate::machine::command::Action;
use crate::machine::node::Node;
use crate::token::Level;

impl Operation {
    /// Returns whether a stand-in is among the replicas. A read then repairs nothing, or the reads
    /// of an outage would copy all keys into the space for hints.
    pub(super) fn has_stand_in(&self, node: &Node) -> bool {
        let replicas = node.replicas(self.key.partition());
        self.copies.is_sloppy() && !self.replicas.iter().all(|one| replicas.contains(one))
    }

    pub(super) fn reachable(&self, node: &Node) -> NodeSet {
        let mut reachable = NodeSet::EMPTY;
        for (position, replica) in self.replicas.iter().enumerate() {
            if node.reaches(*replica) {
                reachable.insert(position);
            }
        }
        reachable
    }

    pub(super) fn needs_entry_of(&self, position: usize) -> bool {
        !self.answers.filled.contains(position)
            || self.action == Action::Read && !self.reflects_token()
    }

    /// Returns whether the level of a read lets a single replica answer it.
    fn reads_one(&self, node: &Node) -> bool {
        let token_suffices = || node.has_all_copies() && self.token.suffices_in(node.layout);
        self.action == Action::Read
            && self.level.is_some_and(|level| level != Level::Strong)
            && (!self.checks_token() || token_suffices())
    }

    fn checks_token(&self) -> bool {
        matches!(
            self.level,
            Some(Level::ReadYourWrites | Level::MonotonicReads | Level::Causal)
        )
    }

    /// Returns whether the replicas with links suffice. A write waits for that before it begins, so
    /// that it fails with a certain outcome.
    pub(super) fn can_succeed(&self, node: &Node) -> bool {
        // An empty node with data of its own could no longer join its cluster.
        if !node.list.is_founded() && !node.has_past() {
            return false;
        }
        let reachable = self.reachable(node);
        match self.action {
            Action::Read => self.reads_one(node) || self.is_read_quorum(reachable),
            Action::Write(..) | Action::Delete(_) | Action::Overwrite(_) => {
                self.is_write_quorum(reachable)
            }
        }
    }

    /// Returns whether enough replicas have answered. A replica that is filling counts only where
    /// nothing is promised, and no better answer can come. An empty one counts for no read.
    pub(super) fn has_read(&self, node: &Node) -> bool {
        let is_enough = |set: NodeSet| match self.reads_one(node) {
            true => !set.is_empty(),
            false => self.are_quorums(Copies::is_read_quorum, set, self.answers.all),
        };
        let promises = self.action == Action::Read && self.checks_token();
        let is_weak = !promises && (self.reads_one(node) || !self.copies.overlap());
        let has_all = self.reachable(node).is_subset(self.answers.all);
        let weak = match self.action == Action::Read {
            true => self.answers.usable,
            false => self.answers.all,
        };
        is_enough(self.answers.filled) || is_weak && has_all && is_enough(weak)
    }

    /// Returns whether the answers have the writes of the session, as far as any node has them.
    pub(super) fn reflects_token(&self) -> bool {
        self.answers.entry.context.covers(&self.required) || self.search.is_exhausted()
    }

    /// Returns whether this is a read that all replicas have answered without satisfying its token.
    pub(super) fn is_searching(&self) -> bool {
        let has_all = self.answers.filled.len() == self.copies.count().max(self.replicas.len());
        let is_reading = self.action == Action::Read && self.phase == Phase::Gather;
        has_all && is_reading && !self.reflects_token()
    }

    /// Returns whether enough replicas have the entry that a read would return.
    ///
    /// A later read meets a write quorum if they overlap, and a read quorum if R is a majority. If
    /// R is not, waiting for W replicas would take from such reads the availability that they
    /// chose.
    pub(super) fn is_stable(&self, node: &Node) -> bool {
        self.reads_one(node) && (!self.answers.is_volatile || !self.answers.holders.is_empty())
            || self.copies.overlap() && self.is_write_quorum(self.answers.holders)
            || self.level != Some(Level::Strong) && self.is_read_quorum(self.answers.holders)
    }

    /// Returns the replicas that may begin the write.
    pub(super) fn candidates(&self, node: &Node) -> NodeSet {
        let reachable = self.reachable(node).iter();
        reachable
            .filter(|at| !self.lagging.contains(&self.replicas[*at]))
            .collect()
    }

    /// Returns the replica that can begin the write now.
    pub(super) fn writer(&self, node: &Node, shared: &Shared) -> Option<NodeId> {
        let must_read = matches!(self.action, Action::Overwrite(_)) && !self.has_read(node);
        if self.action == Action::Read || must_read || !self.can_succeed(node) {
            return None;
        }
        let partition = self.key.partition();
        if node.state(partition).is_filled && !self.lagging.contains(&node.config.id) {
            return Some(node.config.id);
        }

        let candidates = self.candidates(node);
        let prompt = shared
            .writers
            .get(&partition)
            .filter(|it| shared.prompt.contains(it));
        let is_filled =
            |at: &usize| self.answers.filled.contains(*at) || prompt == Some(&self.replicas[*at]);
        // A stand-in, or a replica that is filling, may lack values and is the last choice.
        let is_last_choice = !self.copies.overlap()
            && node.waits_until.is_none()
            && candidates.is_subset(self.answers.all);
        let filled = candidates.iter().find(is_filled);
        let position = filled.or_else(|| candidates.iter().find(|_| is_last_choice))?;
        Some(self.replicas[position])
    }

    /// Returns whether the time is up. A request that still waits for the window gives up early: a
    /// write that began just before its deadline would end as unknown, and delay the next one.
    pub(crate) fn has_expired(&self, node: &Node, shared: &Shared, now: Instant) -> bool {
        let is_queued = self.phase == Phase::Gather && shared.window.is_waiting(self.ticket);
        now >= self.deadline || is_queued && now + node.config.timeout / 2 >= self.deadline
    }

    /// Returns the error of an operation that ends in its present phase.
    pub(crate) fn failure(&self, node: &Node, shared: &Shared) -> Error {
        if self.phase == Phase::Gather
            && let Some(why) = shared.window.refusal(self.ticket)
        {
            return why.into();
        }
        let nodes = |keep: &dyn Fn(usize) -> bool| {
            let positions = (0..self.replicas.len()).filter(|position| keep(*position));
            Vec::from_iter(positions.map(|position| self.replicas[position]))
        };
        let mut missing = Missing {
            vacant: self.copies.count().saturating_sub(self.replicas.len()),
            is_outside: node.is_outside(),
            waits_for_init: node.waits_for_init(),
            ..Missing::default()
        };
        match self.phase {
            Phase::Gather if !self.can_succeed(node) => {
                missing.silent = nodes(&|at| !node.reaches(self.replicas[at]));
            }
            Phase::Gather => {
                missing.silent = nodes(&|at| !self.answers.all.contains(at));
                missing.filling =
                    nodes(&|at| self.answers.all.contains(at) && !self.answers.filled.contains(at));
            }
            Phase::Begin(writer) => missing.silent.push(writer),
            Phase::Spread(_) => missing.silent = nodes(&|at| !self.answers.holders.contains(at)),
        }
        let is_behind = !self.answers.all.is_empty() && !self.reflects_token();
        match self.phase {
            Phase::Gather if self.action == Action::Read && is_behind => Error::Behind(missing),
            Phase::Gather | Phase::Spread(None) => Error::Unavailable(missing),
            Phase::Begin(_) | Phase::Spread(Some(_)) => Error::Unknown(missing),
        }
    }
}
