//! What the network of a run has really done. Tests hold pages to this, so it uses no frames.

use synod_core::machine::Envelope;

use super::frames::{Flight, row};
use super::stage::{Letter, Play, Stage};
use crate::cluster::Effect;

/// The cluster's own record of a part of a run, without the messages that are never shown.
#[derive(Default)]
pub struct Testimony {
    /// The messages that machines have put out.
    pub sent: Vec<Flight>,
    /// The messages that machines were given.
    pub received: Vec<Flight>,
    /// The messages that can still be delivered at the end.
    pub flying: Vec<Flight>,
    /// The directions (from, to) in which a probe does not arrive at the end. The probe is a copy
    /// of an earlier message, so there is none before the first message of the run.
    pub broken: Option<Vec<(usize, usize)>>,
}

impl<P: Play> Stage<P> {
    /// The first call begins the record, so it returns no sent or received messages.
    pub(super) fn testimony(&mut self) -> Testimony {
        let received = self.cluster.received.replace(Vec::new());
        let end = self.cluster.sent.len();
        let start = self.witnessed.replace(end).unwrap_or(end);
        let mut sent = self.cluster.sent.iter();
        let probe = sent.find(|it| !P::is_background(&it.message));
        Testimony {
            sent: self.flights(&self.cluster.sent[start..]),
            received: self.flights(&received.unwrap_or_default()),
            flying: self.flights(&[&self.cluster.network[..], &self.delayed].concat()),
            broken: probe.map(|probe| self.clone().probe_links(probe)),
        }
    }

    /// Lets each running node send `probe` to all others. Returns the directions that lose it.
    fn probe_links(mut self, probe: &Letter<P>) -> Vec<(usize, usize)> {
        // A probe makes no sense to its receiver, which must not act on it.
        self.cluster.hung = self.cluster.ids();
        for node in self.cluster.nodes.values_mut() {
            node.is_checked = false;
        }
        self.cluster.network.clear();
        self.cluster.history.clear();

        let mut ways = Vec::new();
        for from in self.cluster.ids() {
            for to in self.cluster.ids().into_iter().filter(|to| *to != from) {
                ways.push((from, to));
                if self.cluster.node(from).up {
                    let letter = Envelope {
                        from,
                        to,
                        ..probe.clone()
                    };
                    self.cluster.network.push(letter.clone());
                    self.cluster
                        .history
                        .push((self.cluster.now, from, Effect::Sent(letter)));
                }
            }
        }
        self.report().expect("no node has stored or told anything");
        self.cluster.deliver_all(|_| true);

        let received = self.cluster.received.unwrap_or_default();
        ways.retain(|way| received.iter().all(|it| (it.from, it.to) != *way));
        Vec::from_iter(ways.into_iter().map(|(from, to)| (row(from), row(to))))
    }
}
