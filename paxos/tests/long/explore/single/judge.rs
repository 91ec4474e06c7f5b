//! The rules for every state. They are checked with all votes that were ever sent, independently of
//! what the machines know.

use std::collections::{BTreeMap, BTreeSet};

use synod_core::NodeId;
use synod_core::machine::Envelope;
use synod_paxos::Ballot;
use synod_paxos::single::{Body, Message, ValueId};
use synod_quorum::PaxosQuorums;
use synod_testkit::explore::Change;
use synod_testkit::invariant::{Violation, ensure};

use super::Single;

/// Checks the votes, and that a node learns only the chosen value, which was proposed.
pub(super) fn check(single: &Single, change: &Change<'_, Single>) -> Result<(), Violation> {
    let was = change.before.node(change.action.place).machine.chosen();
    let is = change.after.node(change.action.place).machine.chosen();
    let stays = was.is_none() || is == was || change.action.is_crash();
    ensure(stays, "a learned value stays", || {
        format!("{was:?}, {is:?}")
    })?;
    if change.sent.is_empty() && is == was {
        return Ok(());
    }
    let packets = change.after.state.network.packets().iter();
    let votes = Votes::of(packets.map(|packet| change.after.envelope(*packet)));
    let chosen = votes.check(&single.quorums)?;
    let evidence = || format!("{is:?} is learned, and chosen is {chosen:?}");
    let is_chosen = is.is_none_or(|learned| chosen.contains(&learned.id));
    ensure(is_chosen, "a learned value is chosen", evidence)?;
    let is_proposed = |id: &ValueId| single.setup.values.contains(&id.client);
    ensure(
        chosen.iter().all(is_proposed),
        "a chosen value was proposed",
        evidence,
    )
}

/// All votes, by ballot and value.
#[derive(Default)]
struct Votes(BTreeMap<(Ballot, ValueId), BTreeSet<NodeId>>);

impl Votes {
    fn of<'a>(net: impl Iterator<Item = &'a Envelope<Message>>) -> Self {
        let mut votes = Self::default();
        for envelope in net {
            if let Body::Accepted { vote, .. } = &envelope.message.body {
                let key = (vote.ballot, vote.value.id);
                votes.0.entry(key).or_default().insert(envelope.from);
            }
        }
        votes
    }

    /// Returns the chosen values, according to the real quorums.
    fn chosen(&self, phases: &PaxosQuorums) -> BTreeSet<ValueId> {
        let enough = |((ballot, _), voters): &(&(Ballot, ValueId), &BTreeSet<NodeId>)| {
            let quorum = if ballot.is_fast() {
                phases.fast()
            } else {
                Some(phases.phase2())
            };
            quorum.is_some_and(|quorum| quorum.is_quorum(quorum.set(voters.iter().copied())))
        };
        self.0
            .iter()
            .filter(enough)
            .map(|((_, id), _)| *id)
            .collect()
    }

    /// Checks that at most one value is chosen, that a classic ballot has one value, and that an
    /// acceptor votes once in a ballot.
    fn check(&self, phases: &PaxosQuorums) -> Result<BTreeSet<ValueId>, Violation> {
        let chosen = self.chosen(phases);
        ensure(chosen.len() <= 1, "one value is chosen", || {
            format!("{chosen:?}")
        })?;
        let mut ballots = BTreeMap::new();
        for (ballot, id) in self.0.keys().filter(|(ballot, _)| !ballot.is_fast()) {
            let other = ballots.insert(*ballot, *id);
            let evidence = || format!("{ballot} has {other:?} and {id}");
            ensure(other.is_none(), "a ballot has one value", evidence)?;
        }
        let mut seen = BTreeSet::new();
        for ((ballot, _), voters) in &self.0 {
            for voter in voters {
                let is_first = seen.insert((*ballot, *voter));
                let evidence = || format!("{voter} in {ballot}");
                ensure(is_first, "an acceptor votes once in a ballot", evidence)?;
            }
        }
        Ok(chosen)
    }
}
