//! The replica that begins a write, and gives it its dot.
//!
//! Two writes must never have the same dot, and an actor's replica must have all its earlier dots.
//! A dot leaves its replica only when it is durable there, so a crash breaks neither rule. A disk
//! from a backup breaks both, and looks like any other. After a start, a node therefore continues
//! its actor only once it has compared with the nodes that may have later dots. Otherwise it takes
//! a new actor, which is always safe, but lengthens the contexts of the partition forever.

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::machine::Rng;

use super::message::Write;
use super::node::Node;
use super::planted::planted;
use super::record::Change;
use crate::entry::{Entry, Sibling};
use crate::error::{Exceeded, Limit, MAX_SIBLINGS};
use crate::partition::weight;
use crate::vector::{Actor, Dot, Vector};

#[derive(Clone, Debug)]
pub(super) struct Writer {
    rng: Rng,
}

impl Writer {
    pub(super) const fn new(random: u64) -> Self {
        let rng = Rng::new(random);
        Self { rng }
    }

    /// Applies a write, and returns the new entry with the write's dot.
    pub(super) fn begin(
        &mut self,
        node: &mut Node,
        write: Write,
    ) -> Result<(Entry, Dot), Exceeded> {
        node.check_backlog()?;
        let partition = write.key.partition();
        let dot = self.next_dot(node, partition, &write.seen);
        let mut entry = node.entry(&write.key);
        let is_new = entry.siblings.is_empty();
        let former_bytes = entry.value_bytes();
        entry.join(&Entry {
            siblings: alloc::vec::Vec::new(),
            context: write.seen,
            dependencies: write.dependencies,
        });
        entry.context.add(dot);
        if let Some(value) = write.value {
            entry.insert(Sibling {
                dot,
                timestamp: write.timestamp,
                // The value may be a slice that would keep a large buffer alive.
                value: Bytes::copy_from_slice(&value),
            });
            if write.last_writer_wins {
                let last = entry.siblings.iter().map(Sibling::rank).max();
                entry.siblings.retain(|own| Some(own.rank()) == last);
            }
            Limit::Siblings.check(entry.siblings.len(), MAX_SIBLINGS)?;
            Limit::SiblingBytes.check(entry.bytes(), node.max_entry_bytes)?;
            if is_new || entry.value_bytes() > former_bytes {
                let bytes = node.stored.bytes + weight(&write.key, &entry);
                Limit::StoredBytes.check(bytes, node.config.max_bytes)?;
            }
        }
        if node.stored.actors.get(&partition) != Some(&dot.actor) {
            node.record(Change::Actor { actor: dot.actor });
        }
        node.state_mut(partition).has_written = true;
        node.set(write.key, entry.clone(), Some(dot));
        Ok((entry, dot))
    }

    fn next_dot(&mut self, node: &Node, partition: u8, seen: &Vector) -> Dot {
        let data = node.partition(partition);
        let has_all_dots = |actor: &Actor| {
            let highest = data.ceiling().counter(*actor).max(seen.counter(*actor));
            highest == data.floor().counter(*actor) && highest < u64::MAX
        };
        let stored = node.stored.actors.get(&partition).copied();
        let actor = match stored.filter(|_| has_heard_all(node, partition)) {
            _ if planted!(node.config, ActorReused) => Actor::new(partition, node.config.id.0 << 8),
            Some(actor) if has_all_dots(&actor) => actor,
            _ => Actor::new(partition, self.rng.next_u64()),
        };
        let counter = data.floor().counter(actor) + 1;
        Dot { actor, counter }
    }
}

/// Returns whether this node would know of a later dot of its actor.
///
/// Such a dot may be in a hint on any member.
fn has_heard_all(node: &Node, partition: u8) -> bool {
    let state = node.state(partition);
    let has_heard = |peer: &NodeId| *peer == node.config.id || state.compared.contains(peer);
    let members = node.config.layout.members();
    let mut peers = members.iter().chain(node.links.keys());
    state.has_written || peers.all(has_heard)
}
