//! The replica that begins a write, and gives it its dot.
//!
//! Two writes must never have the same dot, and an actor's replica must have all its earlier dots.
//! A new actor is always safe, but lengthens the contexts of its partition forever. So a node
//! continues an actor for as long as it can prove both rules:
//!
//! | event | why the actor is replaced |
//! |---|---|
//! | a crash | dots leave before they are durable, so only a `Close` stores the actors |
//! | a restored disk | a replica knows a later dot, or not all replicas were compared |
//! | a dropped partition | the floor lacks the actor's dots |

use alloc::collections::BTreeMap;

use bytes::Bytes;
use synod_core::machine::{Rng, WriteId};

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
    /// The last dot of this start in each partition.
    last: BTreeMap<u8, Dot>,
    /// The last dots of the previous start, for the partitions that are not in `last`.
    inherited: BTreeMap<u8, Dot>,
    /// The write that removes these dots from the disk.
    started: WriteId,
}

impl Writer {
    pub(super) fn start(node: &mut Node) -> Self {
        let inherited = node.stored.closed.iter();
        let inherited = inherited.map(|dot| (dot.actor.partition(), *dot));
        let inherited = inherited.collect();
        let started = node.record(Change::Start {
            id: node.config.id,
            cluster: node.config.cluster,
        });
        Self {
            rng: Rng::new(node.config.random),
            last: BTreeMap::new(),
            inherited,
            started,
        }
    }

    /// Applies a write, and returns the new entry with the write's dot.
    pub(super) fn begin(
        &mut self,
        node: &mut Node,
        write: Write,
    ) -> Result<(Entry, Dot), Exceeded> {
        let partition = write.key.partition();
        let dot = self.next_dot(node, partition, &write.seen);
        let former = node.entry(&write.key);
        let mut entry = former.clone();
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
            if entry.value_bytes() > former.value_bytes() || former.siblings.is_empty() {
                let bytes = node.stored.bytes + weight(&write.key, &entry);
                Limit::StoredBytes.check(bytes, node.config.max_bytes)?;
            }
        }
        self.inherited.remove(&partition);
        self.last.insert(partition, dot);
        node.set(write.key, entry.clone(), Some(dot));
        Ok((entry, dot))
    }

    /// Stores the actors for the next start. Later writes of this start get new ones.
    pub(super) fn close(&mut self, node: &mut Node) {
        let mut dots = core::mem::take(&mut self.inherited);
        dots.append(&mut self.last);
        let dots = dots.into_values().collect();
        node.record(Change::Close { dots });
    }

    fn next_dot(&mut self, node: &Node, partition: u8, seen: &Vector) -> Dot {
        let data = node.partition(partition);
        if planted!(node.config, ActorReused) {
            let actor = Actor::new(partition, node.config.id.0 << 8);
            let counter = data.floor().counter(actor) + 1;
            return Dot { actor, counter };
        }
        let is_latest = |dot: &&Dot| {
            data.floor().contains(**dot)
                && data.ceiling().counter(dot.actor) == dot.counter
                && seen.counter(dot.actor) <= dot.counter
        };
        let last = self.last.get(&partition);
        let last = last.or_else(|| self.confirmed(node, partition));
        match last.filter(is_latest) {
            Some(last) => Dot {
                actor: last.actor,
                counter: last.counter + 1,
            },
            None => Dot {
                actor: Actor::new(partition, self.rng.next_u64()),
                counter: 1,
            },
        }
    }

    /// Returns the inherited dot, once a crash cannot inherit it again and a later dot of its actor
    /// on any replica would be known here.
    fn confirmed(&self, node: &Node, partition: u8) -> Option<&Dot> {
        let compared = &node.state(partition).compared;
        let mut replicas = node.replicas(partition).iter();
        let has_all = replicas.all(|peer| *peer == node.config.id || compared.contains(peer));
        let is_confirmed = has_all && node.durable >= self.started;
        self.inherited.get(&partition).filter(|_| is_confirmed)
    }
}
