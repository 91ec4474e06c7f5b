//! The sources and the pace of snapshots. The leader requests every chunk, also one that a follower sends:
//!
//! ```text
//! leader --SendChunk--> follower --Chunk--> receiver --SnapshotGot--> leader
//! ```

use synod_core::NodeId;
use synod_core::replicated_log::{LogLoad, SnapshotId};

use crate::node::Node;
use crate::progress::{Mode, Peer, Source};
use crate::{Extension, RaftEvent, relay};

/// After this many requests in a row without progress, the leader sends its own snapshot.
const MAX_TIMEOUTS: u8 = 2;

/// The snapshot bytes that the leader may still request, for all peers, until its next heartbeat.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct SnapshotBudget {
    allowance: Option<usize>,
}

impl SnapshotBudget {
    /// Returns the allowance of one heartbeat interval.
    pub(super) fn new(node: &Node) -> Self {
        Self {
            allowance: node.config.snapshot_allowance(),
        }
    }

    /// Requests the next chunk for a peer, if it needs one and the bandwidth allows it.
    #[cold]
    pub(super) fn advance(&mut self, node: &mut Node, peers: &mut [Peer], slot: usize) {
        // With shared bandwidth, each transfer could be too slow to end before the next snapshot.
        let must_wait = self.allowance.is_some()
            && !is_urgent(node, &peers[slot])
            && peers.iter().any(|peer| is_urgent(node, peer));
        choose_source(node, peers, slot);
        let peer = &mut peers[slot];
        let knows_leader = knows_leader(peer);
        let longest = node.replica.limits.snapshot_chunk_bytes;
        let on_own_link = longest.min(peer.window.bytes());
        if must_wait || self.allowance == Some(0) {
            return;
        }
        if core::mem::take(&mut peer.copy_wanted)
            && let Some((id, offset)) = next_copy(node, peer)
        {
            peer.copy_bytes = self.take(on_own_link);
            return relay::send_chunk(node, peer.id, (id, offset), peer.copy_bytes);
        }
        if let Mode::Snapshot {
            id,
            offset,
            source,
            waiting,
            waiting_since,
            chunk_bytes,
            ..
        } = &mut peer.mode
            && !*waiting
            && peer.load.is_none()
            && (*source == Source::Leader || knows_leader)
        {
            *waiting = true;
            *chunk_bytes = 0;
            *waiting_since = node.replica.now;
            let (to, id, offset) = (peer.id, *id, *offset);
            if let Source::Follower(follower) = *source {
                let max_bytes = u32::try_from(self.take(longest)).unwrap_or(u32::MAX);
                // Safe before any write: a request promises nothing.
                node.send_now(
                    follower,
                    Extension::SendChunk {
                        to,
                        id,
                        offset,
                        max_bytes,
                    }
                    .into(),
                );
            } else {
                let max_bytes = self.take(on_own_link);
                peer.load = Some(node.replica.outbox.load(LogLoad::Snapshot {
                    id,
                    offset,
                    max_bytes,
                }));
            }
        }
    }

    /// Takes up to `wanted` bytes from the allowance.
    fn take(&mut self, wanted: usize) -> usize {
        let taken = self.allowance.map_or(wanted, |left| left.min(wanted));
        self.allowance = self.allowance.map(|left| left - taken);
        taken
    }
}

/// Starts a snapshot for a peer whose next entry is compacted.
pub(super) fn offer(node: &Node, peer: &mut Peer) {
    let Some(id) = node.replica.pipeline.snapshot().map(|snapshot| snapshot.id) else {
        // A log is compacted only up to a snapshot.
        debug_assert!(false, "{} needs a snapshot and there is none", peer.id);
        return peer.become_probe(node.replica.log.base().index.next());
    };
    peer.become_snapshot(id, Source::Undecided);
}

/// Delegates a new transfer to a follower if possible, and takes over a delegated one that has failed.
fn choose_source(node: &mut Node, peers: &mut [Peer], slot: usize) {
    let to = peers[slot].id;
    let Mode::Snapshot {
        id,
        source,
        timeouts,
        ..
    } = peers[slot].mode
    else {
        return;
    };
    let others = peers.iter().filter(|peer| peer.id != to);
    let mut served = others.filter_map(|peer| served_snapshot(node, peer));
    let delegate = match source {
        Source::Leader => return,
        Source::Follower(from) if timeouts < MAX_TIMEOUTS && served.any(|of| of == (from, id)) => {
            return;
        }
        Source::Follower(_) => None,
        Source::Undecided => match served.max_by_key(|(_, id)| id.index) {
            Some(_) if !knows_leader(&peers[slot]) => return,
            // A peer of the first release accepts only the leader's chunks.
            best => best.filter(|_| node.replica.identity.is_introduced(to)),
        },
    };
    if let Some((from, id)) = delegate {
        peers[slot].become_snapshot(id, Source::Follower(from));
        node.replica
            .report_event(RaftEvent::SnapshotDelegated { from, to, id });
    } else if let Some(id) = node.replica.pipeline.snapshot().map(|own| own.id) {
        peers[slot].become_snapshot(id, Source::Leader);
        node.replica
            .report_event(RaftEvent::SnapshotOffered { to, id });
    }
}

/// Returns the snapshot that a peer would send, if the leader's log continues it.
fn served_snapshot(node: &Node, peer: &Peer) -> Option<(NodeId, SnapshotId)> {
    let id = peer.profile.snapshot?;
    let fits = id.index >= node.replica.log.base().index;
    (peer.profile.serves_snapshots && answers(node, peer) && fits).then_some((peer.id, id))
}

/// Whether a peer has answered on its current link. Until then it may drop the chunks of a follower.
fn knows_leader(peer: &Peer) -> bool {
    peer.heard > peer.relinked_at
}

fn answers(node: &Node, peer: &Peer) -> bool {
    node.replica.now.since(peer.heard) <= node.config.timing.election_max
}

/// Whether a voter waits for a snapshot. It precedes learners, and the copies of witnesses.
fn is_urgent(node: &Node, peer: &Peer) -> bool {
    matches!(peer.mode, Mode::Snapshot { .. })
        && node.membership().is_voter(peer.id)
        && answers(node, peer)
}

/// Returns the chunk of this node's snapshot that a witness needs next, so that it can compact its log.
fn next_copy(node: &Node, witness: &Peer) -> Option<(SnapshotId, u64)> {
    let id = node.replica.pipeline.snapshot()?.id;
    let is_newer = witness
        .profile
        .snapshot
        .is_none_or(|has| has.index < id.index);
    let staged = witness.profile.staged.filter(|(staged, _)| *staged == id);
    (is_newer && witness.matched >= id.index).then_some((id, staged.map_or(0, |(_, bytes)| bytes)))
}
