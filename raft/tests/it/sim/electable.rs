//! Checks that no node could be elected without a committed entry, by the configuration on its own disk.

use std::collections::BTreeMap;

use synod_core::replicated_log::{LogRecord, Stamp};
use synod_core::replication::LeaderLog;
use synod_core::{Decode, LogIndex, Status};
use synod_quorum::RaftQuorums;
use synod_raft::Membership;
use synod_sim::check::{Cluster, InvariantViolation, Observer, Stored};

/// An observer of clusters whose voters change.
#[derive(Default)]
pub(crate) struct Electable {
    /// The quorums of every configuration that a node has written.
    configs: BTreeMap<(LogIndex, Stamp), RaftQuorums>,
    voters_changed: bool,
}

impl Electable {
    /// Returns the quorums with which a node would start, if it knows any.
    fn quorums(&self, node: &Stored, founders: &[Stored]) -> Option<RaftQuorums> {
        let on_disk = |((index, stamp), _): &(&(LogIndex, Stamp), _)| {
            node.image.stamp_at(*index) == Some(*stamp)
        };
        if let Some((_, quorums)) = self.configs.iter().rev().find(on_disk) {
            return Some(quorums.clone());
        }
        if let Some(snapshot) = node.image.snapshot() {
            return decode(&snapshot.config).phases().cloned();
        }
        let founding = RaftQuorums::majority(founders.iter().map(|node| node.id)).ok();
        founding.filter(|quorums| quorums.position(node.id).is_some())
    }
}

fn decode(bytes: &bytes::Bytes) -> Membership {
    Membership::decode_all(bytes.clone()).expect("a node writes readable configurations")
}

impl Observer for Electable {
    fn writes(
        &mut self,
        _: usize,
        _: &Status,
        records: &[LogRecord],
        _: Cluster<'_>,
    ) -> Result<(), InvariantViolation> {
        for record in records {
            let LogRecord::Put(entries) = record else {
                continue;
            };
            for (index, entry) in LeaderLog::configs(entries) {
                let membership = decode(&entry.payload);
                self.voters_changed |= membership.is_joint();
                let quorums = membership.phases().expect("a leader knows the voters");
                self.configs
                    .insert((index, entries.stamp()), quorums.clone());
            }
        }
        Ok(())
    }

    fn commits(
        &mut self,
        _: usize,
        last: LogIndex,
        stamp: Stamp,
        cluster: Cluster<'_>,
    ) -> Result<(), InvariantViolation> {
        if !self.voters_changed {
            // `RaftSafety` checks this.
            return Ok(());
        }
        let end = |node: &Stored| {
            (
                node.image.stamp_at(node.image.last()).unwrap_or_default(),
                node.image.last(),
            )
        };
        let nodes = cluster.stored.iter().filter(|node| node.lost == 0);
        for candidate in nodes.clone().filter(|node| !node.holds(last, stamp)) {
            let Some(quorums) = self.quorums(candidate, &cluster.stored[..cluster.voters]) else {
                continue;
            };
            let votes = nodes.clone().filter(|voter| end(candidate) >= end(voter));
            let election = quorums.election();
            if election.is_quorum(election.set(votes.map(|voter| voter.id))) {
                let evidence = format!(
                    "{} could be elected by {election:?} without {last} {stamp:?}",
                    candidate.id
                );
                return Err(InvariantViolation::new(
                    "no configuration elects a node that lacks a committed entry (Raft §6)",
                    evidence,
                ));
            }
        }
        Ok(())
    }
}
