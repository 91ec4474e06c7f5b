//! What the network of a run has really done. Tests hold pages to this, so it uses no frames.

use synod_core::machine::Envelope;

use super::scene::Testimony;
use super::stage::{Letter, Play, Stage, row};
use crate::cluster::Effect;

/// The first call begins the record, so it returns no sent or received messages.
pub(super) fn testify<P: Play>(stage: &mut Stage<P>) -> Testimony {
    let received = stage.cluster.received.replace(Vec::new());
    let end = stage.cluster.sent.len();
    let start = stage.witnessed.replace(end).unwrap_or(end);
    let mut sent = stage.cluster.sent.iter();
    let probe = sent.find(|it| !P::is_background(&it.message));
    Testimony {
        sent: stage.flights(&stage.cluster.sent[start..]),
        received: stage.flights(&received.unwrap_or_default()),
        flying: stage.flights(&[&stage.cluster.network[..], &stage.delayed].concat()),
        broken: probe.map(|probe| probe_links(stage.clone(), probe)),
    }
}

/// Lets each running node send `probe` to all others. Returns the directions that lose it.
fn probe_links<P: Play>(mut stage: Stage<P>, probe: &Letter<P>) -> Vec<(usize, usize)> {
    // A probe makes no sense to its receiver, which must not act on it.
    stage.cluster.hung = stage.cluster.ids();
    for node in stage.cluster.nodes.values_mut() {
        node.is_checked = false;
    }
    stage.cluster.network.clear();
    stage.cluster.history.clear();

    let mut ways = Vec::new();
    for from in stage.cluster.ids() {
        for to in stage.cluster.ids().into_iter().filter(|to| *to != from) {
            ways.push((from, to));
            if stage.cluster.node(from).up {
                let letter = Envelope {
                    from,
                    to,
                    ..probe.clone()
                };
                stage.cluster.network.push(letter.clone());
                stage
                    .cluster
                    .history
                    .push((stage.cluster.now, from, Effect::Sent(letter)));
            }
        }
    }
    stage.report().expect("no node has stored or told anything");
    stage.cluster.deliver_all(|_| true);

    let received = stage.cluster.received.unwrap_or_default();
    ways.retain(|way| received.iter().all(|it| (it.from, it.to) != *way));
    Vec::from_iter(ways.into_iter().map(|(from, to)| (row(from), row(to))))
}
