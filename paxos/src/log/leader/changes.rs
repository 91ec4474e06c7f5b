//! Changes of the configuration by a leader: one at a time.

use synod_core::replication::LocalLog as _;
use synod_core::{Change, LogIndex, NodeId, Refusal};

use super::peers::Peers;
use crate::log::node::Node;
use crate::log::{Epoch, Membership};

/// The most slots that a learner may lack when it becomes a voter. It receives so many while the change is chosen,
/// and the new voters continue without a pause.
const MAX_LACKING: u64 = 1_000;

/// The latest change, and the end of the epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Changes {
    /// The epoch of the ballot.
    pub(super) epoch: Epoch,
    /// Earlier ballots may have chosen entries in the slots up to here. The leader knows all of them when it has had
    /// them chosen again.
    pub(crate) recovered: LogIndex,
    /// The last change of the configuration that this leader has proposed.
    pub(super) latest: LogIndex,
    /// The stop-sign that ends the epoch, once it is proposed. The leader proposes nothing after it.
    pub(super) stop: Option<LogIndex>,
}

impl Changes {
    /// Returns the slot of the change under way, if there is one. Before the slots of earlier ballots are chosen,
    /// their changes are unknown, so the last of these slots counts as one.
    pub(super) fn under_way(&self, chosen: LogIndex) -> Option<LogIndex> {
        let latest = self.recovered.max(self.latest);
        (chosen < latest).then_some(latest)
    }

    /// Returns the configuration after `change`, if the leader may propose it now.
    pub(super) fn next(
        &self,
        node: &Node,
        peers: &Peers,
        change: &Change,
    ) -> Result<Membership, Refusal> {
        if let Some(index) = self.under_way(node.chosen()) {
            return Err(Refusal::ChangeUnderWay(index));
        }
        let own = (node.id(), node.replica.storage());
        let storages = [node.replica.identity.known(), &[own]].concat();
        let next = node.membership().after(change, &storages)?;
        let is_new = |voter: &&NodeId| !node.membership().is_voter(**voter);
        for voter in next.voters().iter().filter(is_new) {
            if next.epoch() > self.epoch && !has_caught_up(node, peers, *voter) {
                return Err(Refusal::BadChange {
                    node: *voter,
                    rule: "lacks more than 1,000 slots or has not answered for two rounds: a voter is \
                           there and has the log",
                });
            }
        }
        Ok(next)
    }
}

fn has_caught_up(node: &Node, peers: &Peers, id: NodeId) -> bool {
    let timeout = node.config.timing.round.saturating_mul(2);
    let peer = peers.get(id);
    let peer = peer.filter(|peer| peer.linked && peer.leaving.is_none());
    peer.is_some_and(|peer| {
        // It has answered in this ballot, whose first slots are beyond those that were chosen when it began.
        let held = peer.acked.through();
        held > LogIndex::START
            && held.plus(MAX_LACKING) >= node.replica.log.last()
            && node.replica.now.since(peer.heard) <= timeout
    })
}
