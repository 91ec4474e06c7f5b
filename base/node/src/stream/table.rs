//! The table of peers: their addresses and their current links.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::sync::atomic::AtomicBool;
use core::task::Waker;
use std::sync::Mutex;

use synod_core::machine::LinkId;
use synod_core::{Instant, NodeId};

use super::names::LookUp;
use super::outbound::Outbound;
use super::pending_handshakes::host;
use super::successor::Successor;
use super::{KIND_PING, Refusal};
use crate::sync::lock;

/// An incarnation of a link.
pub(crate) struct LinkState {
    pub(crate) id: LinkId,
    pub(crate) peer: NodeId,
    /// The newest protocol version that both nodes speak.
    pub(crate) protocol: u16,
    /// The random number of the start of the peer's transport.
    pub(crate) boot: u64,
    /// The number of the peer's confirmation, if the peer confirms the connections between the two
    /// nodes.
    pub(crate) number: Option<u64>,
    pub(crate) since: Instant,
    pub(crate) out: Outbound,
    pub(crate) successor: Successor,
    /// Held during a long inquiry of the peer.
    pub(super) inquiry: futures::lock::Mutex<()>,
    pub(super) liveness: Mutex<Liveness>,
    /// Whether a message was queued since the last bytes arrived.
    pub(super) is_unanswered: AtomicBool,
}

impl LinkState {
    /// Asks the peer for a sign of life.
    pub(super) fn ping(&self) {
        lock(&self.liveness).pings += 1;
        self.out.push_signal(KIND_PING);
    }
}

/// The signs of life on a link.
#[derive(Default, Debug)]
pub(super) struct Liveness {
    /// The number of reads that have brought bytes.
    pub(super) reads: u64,
    /// Whether reading waits until the driver has taken earlier messages.
    pub(super) is_paused: bool,
    pub(super) pings: u64,
    /// The number of answers. A link has no gaps, so they belong to the pings in their order.
    pub(super) pongs: u64,
    /// The value of `reads` during the last silence.
    pub(super) silent_at: Option<u64>,
    /// The value of `reads` at the last look of the application, and its looks at that value.
    pub(super) looked_at: u64,
    pub(super) quiet_looks: u32,
}

impl Liveness {
    /// Returns whether a test has found the link silent, and nothing has arrived since.
    pub(super) fn is_silent(&self) -> bool {
        self.silent_at == Some(self.reads)
    }
}

/// The peers in the address book, and others that have a link.
pub(crate) struct Table {
    peers: BTreeMap<NodeId, Peer>,
    next_link: u64,
    next_entry: u64,
    max_peers: usize,
    accept_unknown: bool,
    /// New peers in the address book that have no dialler yet.
    new: Vec<(NodeId, Entry)>,
    /// Look-ups that need a task, because no caller waits for them.
    look_ups: Vec<LookUp>,
    closing: bool,
}

/// The number of an entry in the address book, which distinguishes it from later ones for the same
/// node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry(u64);

struct Peer {
    entry: Entry,
    /// `None` for a peer that is not in the address book and has dialled this node.
    address: Option<String>,
    /// Increases with each change of the address.
    edition: u64,
    link: Option<Arc<LinkState>>,
    /// The number of consecutive attempts that failed or whose link did not last.
    failures: u32,
    /// Whether its link has ended, and the driver has not been told that it is gone.
    is_lost: bool,
    dialler: Option<Waker>,
}

/// An address to dial, and the number of failed attempts.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) peer: NodeId,
    pub(crate) entry: Entry,
    pub(crate) address: String,
    pub(crate) failures: u32,
    edition: u64,
}

/// The task of a dialler.
#[derive(Debug)]
pub(crate) enum Need {
    /// The peer has a link, so there is nothing to do.
    Nothing,
    /// The dialler must dial the peer.
    Dial(Target),
    /// The dialler must end: the peer was removed, or the transport is closed.
    End,
}

impl Table {
    pub(crate) const fn new(max_peers: usize, accept_unknown: bool) -> Self {
        Self {
            peers: BTreeMap::new(),
            next_link: 1,
            next_entry: 0,
            max_peers,
            accept_unknown,
            new: Vec::new(),
            look_ups: Vec::new(),
            closing: false,
        }
    }

    /// Returns the current link to `peer`.
    pub(crate) fn link(&self, peer: NodeId) -> Option<&Arc<LinkState>> {
        self.peers.get(&peer)?.link.as_ref()
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = &Arc<LinkState>> {
        self.peers.values().filter_map(|peer| peer.link.as_ref())
    }

    /// Returns whether this node has several peers and no link. The likely cause is then its own
    /// network or proxy, and not the end of all peers at once.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.peers.len() > 1 && self.links().next().is_none()
    }

    /// Returns whether a peer in the address book has this host.
    pub(crate) fn has_host(&self, wanted: &str) -> bool {
        let mut addresses = self
            .peers
            .values()
            .filter_map(|peer| peer.address.as_deref());
        addresses.any(|address| host(address) == wanted)
    }

    /// Returns whether this node dials `peer`.
    pub(crate) fn has_address(&self, peer: NodeId) -> bool {
        self.address(peer).is_some()
    }

    pub(super) fn address(&self, peer: NodeId) -> Option<&str> {
        self.peers.get(&peer)?.address.as_deref()
    }

    pub(crate) const fn closing(&self) -> bool {
        self.closing
    }

    /// Closes the table to new links.
    pub(crate) fn close(&mut self) {
        self.closing = true;
        // A look-up keeps the network, and so the port on which this node listens.
        self.look_ups.clear();
        self.peers.values_mut().for_each(Peer::wake);
    }

    /// Adds `node` to the address book, or changes its address.
    pub(crate) fn set(&mut self, node: NodeId, address: String) -> Result<(), Refusal> {
        self.room(node)?;
        let peer = self.entry(node);
        // A new edition would cancel the attempt under way, and reset the back-off.
        if peer.address.as_ref() == Some(&address) {
            return Ok(());
        }
        let fresh = peer.address.is_none();
        peer.address = Some(address);
        peer.edition += 1;
        peer.failures = 0;
        peer.wake();
        let entry = peer.entry;
        if fresh {
            self.new.push((node, entry));
        }
        Ok(())
    }

    /// Removes `node` and returns its link, which the caller must end.
    pub(crate) fn remove(&mut self, node: NodeId) -> Option<Arc<LinkState>> {
        let mut peer = self.peers.remove(&node)?;
        peer.wake();
        peer.link
    }

    /// Takes the new entries, each of which needs a dialler.
    pub(crate) fn take_new(&mut self) -> Vec<(NodeId, Entry)> {
        core::mem::take(&mut self.new)
    }

    pub(super) fn add_look_up(&mut self, look_up: LookUp) {
        if !self.closing {
            self.look_ups.push(look_up);
        }
    }

    pub(super) fn take_look_ups(&mut self) -> Vec<LookUp> {
        core::mem::take(&mut self.look_ups)
    }

    /// Checks that `node` may have a link.
    pub(crate) fn admits(&self, node: NodeId) -> Result<(), Refusal> {
        if self.closing {
            return Err(Refusal::Closing);
        }
        if !self.has_address(node) && !self.accept_unknown {
            return Err(Refusal::UnknownPeer(node));
        }
        self.room(node)
    }

    fn room(&self, node: NodeId) -> Result<(), Refusal> {
        if self.peers.contains_key(&node) || self.peers.len() < self.max_peers {
            return Ok(());
        }
        Err(Refusal::Full(self.max_peers as u64))
    }

    /// Returns a new link id.
    pub(crate) const fn next_link(&mut self) -> LinkId {
        let id = LinkId(self.next_link);
        self.next_link += 1;
        id
    }

    /// Makes `link` the current link of its peer, and returns the one that it replaces.
    pub(crate) fn install(&mut self, link: Arc<LinkState>) -> Option<Arc<LinkState>> {
        let peer = self.entry(link.peer);
        peer.is_lost = false;
        peer.wake();
        peer.link.replace(link)
    }

    /// Removes `link` if it is still the current one. A link that has not `lasted` counts as a
    /// failure.
    pub(crate) fn uninstall(&mut self, link: &LinkState, lasted: bool) {
        let Some(peer) = self.peers.get_mut(&link.peer) else {
            return;
        };
        if peer.link.as_ref().is_none_or(|now| now.id != link.id) {
            return;
        }
        peer.link = None;
        peer.is_lost = true;
        // A peer that accepts each link and closes it at once must cause a back-off, too.
        peer.failures = if lasted {
            0
        } else {
            peer.failures.saturating_add(1)
        };
        peer.wake();
        // No dialler needs this entry, and it would count towards `max_peers` forever.
        if peer.address.is_none() {
            self.peers.remove(&link.peer);
        }
    }

    /// Counts a failed attempt.
    pub(crate) fn failed(&mut self, target: &Target) {
        if let Some(peer) = self.peers.get_mut(&target.peer) {
            // The count starts again for a new address.
            if peer.entry == target.entry && peer.edition == target.edition {
                peer.failures = peer.failures.saturating_add(1);
            }
        }
    }

    /// Returns whether `node` has lost its link and is not known to be gone.
    pub(crate) fn is_lost(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.is_lost)
    }

    pub(crate) fn mark_gone(&mut self, node: NodeId) {
        self.entry(node).is_lost = false;
    }

    /// Returns the task of the dialler of this entry, which is woken when it changes.
    pub(crate) fn need(&mut self, node: NodeId, entry: Entry, waker: &Waker) -> Need {
        let closing = self.closing;
        let peer = self
            .peers
            .get_mut(&node)
            .filter(|p| p.entry == entry && !closing);
        let Some(peer) = peer else {
            return Need::End;
        };
        peer.dialler = Some(waker.clone());
        match (&peer.link, &peer.address) {
            (None, Some(address)) => Need::Dial(Target {
                peer: node,
                entry,
                address: address.clone(),
                failures: peer.failures,
                edition: peer.edition,
            }),
            _ => Need::Nothing,
        }
    }

    fn entry(&mut self, node: NodeId) -> &mut Peer {
        self.peers.entry(node).or_insert_with(|| {
            self.next_entry += 1;
            Peer {
                entry: Entry(self.next_entry),
                address: None,
                edition: 0,
                link: None,
                failures: 0,
                is_lost: false,
                dialler: None,
            }
        })
    }
}

impl Target {
    /// Returns whether this target must no longer be dialled.
    pub(crate) fn outdated(&self, need: &Need) -> bool {
        !matches!(need, Need::Dial(now) if now.edition == self.edition)
    }

    /// Returns whether this is no longer the address of the peer, even if the peer has a link now.
    pub(crate) fn is_withdrawn(&self, need: &Need) -> bool {
        match need {
            Need::Nothing => false,
            Need::Dial(now) => now.edition != self.edition,
            Need::End => true,
        }
    }
}

impl Peer {
    fn wake(&mut self) {
        if let Some(dialler) = self.dialler.take() {
            dialler.wake();
        }
    }
}
