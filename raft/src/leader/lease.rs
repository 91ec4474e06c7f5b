//! The leader's side of its lease. [`crate::lease`] has the argument.

use core::time::Duration;

use synod_core::Instant;

use crate::Extension;
use crate::node::Node;
use crate::planted::planted;
use crate::progress::Peer;

/// The state of a leader's lease, besides the grant in each [`Peer`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Lease {
    /// The time of the latest release. Answers to requests up to then do not count.
    released: Option<Instant>,
}

impl Lease {
    /// Asks the voters for a lease that begins now.
    pub(super) fn renew(&self, node: &mut Node, peers: &[Peer]) {
        let Some(terms) = node.config.lease else {
            return;
        };
        // A successor with a slow disk asks for votes late. It would depose this leader and then find the voters bound.
        let pause = node.config.timing.election_min;
        if self
            .released
            .is_some_and(|at| node.replica.now < at + pause)
        {
            return;
        }
        let (requested, duration) = (node.replica.now, terms.duration);
        for peer in peers {
            if node.membership().is_voter(peer.id) {
                // Safe before any write: a request promises nothing.
                node.send_now(
                    peer.id,
                    Extension::Lease {
                        requested,
                        duration,
                    }
                    .into(),
                );
            }
        }
    }

    /// Counts a grant. `requested` is a time on this node's clock, because a node leads a term in one start only.
    pub(super) fn on_granted(
        &self,
        node: &Node,
        peer: &mut Peer,
        requested: Instant,
        duration: Duration,
    ) {
        if let Some(terms) = node.config.lease
            && Some(requested) > self.released
            && requested <= node.replica.now
        {
            let mut usable = duration.min(terms.duration);
            if !planted!(node, LeaseBug::IgnoresDrift) {
                usable = usable.saturating_sub(terms.max_drift);
            }
            peer.leased_until = peer.leased_until.max(requested + usable);
        }
    }

    /// Gives up the lease, so that the voters can elect a successor at once.
    pub(crate) fn release(&mut self, node: &mut Node, peers: &mut [Peer]) {
        if node.config.lease.is_none() {
            return;
        }
        let (term, through) = (node.term, node.replica.now);
        self.released = Some(through);
        for peer in peers {
            if !planted!(node, LeaseBug::ServedAfterTransfer) {
                peer.leased_until = Instant::START;
            }
            // Safe before any write: a leader that restarts has no lease either.
            node.send_now(peer.id, Extension::Release { term, through }.into());
        }
    }
}
