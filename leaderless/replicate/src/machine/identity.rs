//! How a node learns that its disk, or its whole machine, has gone back in time.
//!
//! A node records a *start* when it starts, and further ones while it stores data. Its peers store
//! the latest, as they do in the replicated logs. They also remember the *mark* of the last write
//! that it has begun. A link carries no data until each side has told the other both:
//!
//! ```text
//! a -> b   Greeting
//! b -> a   Hello { the start and the mark of a }
//! ```

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_core::machine::mix;
use synod_core::replication::StorageStart;
use synod_core::{Instant, NodeId};

use super::message::{Body, Mark};
use super::node::Node;
use super::record::{Change, Stored};
use super::writer::Writer;

#[derive(Clone, Default, Debug)]
pub(super) struct Identity {
    /// The last mark of each peer that this process has met.
    pub(super) marks: BTreeMap<NodeId, Mark>,
    /// The earliest time for a further start.
    next_start: Instant,
}

/// What a peer's hello shows about this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Age {
    Current,
    /// The process has started on an empty disk or an older copy.
    OlderDisk,
    /// The running process has gone back, too, and may have repeated dots since.
    OlderMachine,
}

impl Identity {
    pub(super) fn hello(&self, stored: &Stored, peer: NodeId) -> Body {
        Body::Hello {
            start: stored.met.get(&peer).copied().unwrap_or_default(),
            mark: self.marks.get(&peer).copied(),
        }
    }

    pub(super) fn age(
        &self,
        node: &Node,
        writer: &Writer,
        peer: NodeId,
        start: StorageStart,
        mark: Option<Mark>,
    ) -> Age {
        let lacks_start = !node.stored.starts.contain(start);
        // An older disk would have shown when this process first met the peer.
        let has_met = self.marks.contains_key(&peer);
        if lacks_start && has_met || mark.is_some_and(|mark| writer.lacks(mark)) {
            Age::OlderMachine
        } else if lacks_start {
            Age::OlderDisk
        } else {
            Age::Current
        }
    }

    /// Records a further start after new data, so that the peers recognise any earlier copy.
    pub(super) fn renew(&mut self, node: &mut Node, now: Instant) {
        if self.next_start <= now && core::mem::take(&mut node.has_new_data) {
            self.next_start = now + node.config.compare_every;
            begin_start(node, now, StorageStart::default());
        }
    }
}

/// Records a start that follows `known`, and tells the peers once it is durable.
pub(super) fn begin_start(node: &mut Node, now: Instant, known: StorageStart) {
    let mut starts = node.stored.starts.clone();
    let token = mix(node.config.random, now.as_nanos());
    match starts.contain(known) {
        true => starts.begin(token),
        false => starts.begin_after(known, token),
    }
    node.record(Change::Starts { starts });
    for peer in Vec::from_iter(node.links.keys().copied()) {
        tell_start(node, peer);
    }
}

pub(super) fn tell_start(node: &mut Node, peer: NodeId) {
    let start = node.stored.starts.latest();
    node.send_after(peer, Body::Started { start });
}
