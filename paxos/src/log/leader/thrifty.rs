//! Thrifty mode: the leader sends entries to one quorum first, and to the other members when they are chosen (Moraru,
//! Andersen, Kaminsky, *There Is More Consensus in Egalitarian Parliaments*, SOSP 2013, §6.2).

use alloc::vec::Vec;

use synod_core::{LogIndex, NodeId};

use super::peers::Peers;
use crate::log::node::Node;
use crate::log::peer::Peer;

/// The quorum that receives entries first.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Thrifty {
    /// `None` if all members receive entries at once.
    first: Option<Vec<NodeId>>,
}

impl Thrifty {
    /// The most chosen entries that wait for the next heartbeat on their way to the other members.
    const BACKLOG: u64 = 256;

    /// Keeps a quorum whose members answer. If there is none, or the mode is off, all members receive entries at
    /// once.
    pub(super) fn choose_quorum(&mut self, node: &Node, peers: &Peers) {
        if node.config.thrifty {
            self.renew_quorum(node, peers);
        }
    }

    #[inline(never)]
    fn renew_quorum(&mut self, node: &Node, peers: &Peers) {
        let Some(phases) = node.membership().phases() else {
            return;
        };
        let (quorum, round) = (phases.phase2(), node.config.timing.round);
        let answers = |peer: &&Peer| {
            let votes = quorum.position(peer.id).is_some() && peer.leaving.is_none();
            votes && peer.linked && !peer.is_late(node.replica.now, round)
        };
        if let Some(first) = &self.first {
            let set = quorum.set(first.iter().copied().chain([node.id()]));
            let mut all = first.iter();
            let stays = |id: &NodeId| peers.get(*id).is_some_and(|peer| answers(&peer));
            if quorum.is_quorum(set) && all.all(stays) {
                return;
            }
        }
        let mut answering: Vec<&Peer> = peers.iter().filter(answers).collect();
        // Members of the last quorum stay, because each new member receives the entries, too.
        let was = |id: NodeId| self.first.as_ref().is_some_and(|first| first.contains(&id));
        answering.sort_by_key(|peer| (!was(peer.id), core::cmp::Reverse(peer.heard), peer.id));
        let mut set = quorum.set([node.id()]);
        for peer in answering {
            if quorum.is_quorum(set) {
                break;
            }
            set = set | quorum.set([peer.id]);
        }
        self.first = quorum.shrink(set).map(|set| quorum.nodes(set).collect());
    }

    /// Returns the last slot up to `end` that a peer receives now. `due` says that it is to receive all chosen
    /// entries.
    pub(super) fn end_for(&self, node: &Node, peer: &Peer, end: LogIndex, due: bool) -> LogIndex {
        if self.is_first(peer) {
            return end;
        }
        let chosen = end.min(node.chosen());
        if due || chosen.since(peer.next.previous()) >= Self::BACKLOG {
            chosen
        } else {
            LogIndex::START
        }
    }

    /// Returns whether a peer learns without delay what is chosen: it receives entries first, or has just forwarded a
    /// request, for which a client waits there.
    pub(super) fn is_prompt(&self, node: &Node, peer: &Peer) -> bool {
        let round = node.config.timing.round;
        self.is_first(peer)
            || peer
                .asked
                .is_some_and(|at| node.replica.now.since(at) < round)
    }

    fn is_first(&self, peer: &Peer) -> bool {
        let first = self.first.as_ref();
        first.is_none_or(|first| first.contains(&peer.id))
    }
}
