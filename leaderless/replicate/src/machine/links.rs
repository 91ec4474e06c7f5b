//! The link to a peer, which gathers all that a round of the driver has for it into one message.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_core::machine::LinkId;

use super::list::Report;
use super::message::{Body, Mark, Message, Offer};
use crate::vector::Vector;

/// The size at which a message takes no further body.
const BATCH_BYTES: usize = 256 << 10;

/// What a node knows of a peer from its present link, whether that carries data or not.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) link: LinkId,
    /// The key of the peer's cluster or 0, once it has introduced itself.
    pub(super) key: Option<u64>,
    /// Whether the introduction has shown that the two disks have been in one cluster.
    pub(super) is_related: bool,
    /// The numbers of the last list from the peer, and of the last one to it.
    pub(super) number: u64,
    pub(super) told: u64,
    pub(super) report: Option<Report>,
    /// The N to which the peer is set, once its list has had another.
    pub(super) copies: Option<u8>,
    /// The last summary of this node from before it knew the peer's present list and report.
    pub(super) since: u64,
    /// Whether the peer has sent its greeting.
    pub(super) has_greeted: bool,
    /// Whether this node has sent its greeting, its hello, its latest report, and its N.
    pub(super) is_greeted: bool,
    pub(super) has_hello: bool,
    pub(super) has_report: bool,
    pub(super) has_copies: bool,
    /// Whether the peer has turned out to be of another cluster after the greeting.
    pub(super) is_shut: bool,
}

/// A link on which the peers have greeted each other.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) id: LinkId,
    pub(super) queue: Vec<Body>,
    /// The last mark that this link has carried.
    told: Option<Mark>,
}

/// The sum of the summaries on a link, which later ones do not repeat.
#[derive(Clone, Default, Debug)]
pub(super) struct Exchange {
    pub(super) told: BTreeMap<u8, Offer>,
    pub(super) told_stable: Vector,
    pub(super) heard: BTreeMap<u8, Offer>,
    /// The layout of the peer, and the partitions that it replicates there.
    pub(super) layout: u64,
    pub(super) wanted: Vec<u8>,
    /// The content of the peer's last [`Body::Numbered`].
    pub(super) number: u64,
    pub(super) echo: u64,
}

impl Peer {
    pub(super) fn new(link: LinkId, since: u64) -> Self {
        Self {
            link,
            key: None,
            is_related: false,
            number: 0,
            told: 0,
            report: None,
            copies: None,
            since,
            has_greeted: false,
            is_greeted: false,
            has_hello: false,
            has_report: false,
            has_copies: false,
            is_shut: false,
        }
    }
}

impl Link {
    pub(super) const fn new(id: LinkId) -> Self {
        Self {
            id,
            queue: Vec::new(),
            told: None,
        }
    }

    /// Sends the queue in order, and before it the mark of all writes that it may mention.
    pub(super) fn flush(&mut self, mark: Mark, max_bytes: usize, mut send: impl FnMut(Message)) {
        let mut bodies = Vec::with_capacity(self.queue.len() + 1);
        if self.told.replace(mark) != Some(mark) {
            bodies.push(Body::Wrote { mark });
        }
        let mut bytes = 0;
        for body in self.queue.drain(..) {
            let size = body.bytes();
            if bytes > 0 && bytes + size > BATCH_BYTES.min(max_bytes) {
                let bodies = core::mem::take(&mut bodies);
                send(Message { bodies });
                bytes = 0;
            }
            bytes += size;
            bodies.push(body);
        }
        send(Message { bodies });
    }
}
