//! The links of a node on datagrams, without I/O.

use alloc::collections::BTreeMap;
use core::fmt::Display;
use core::mem;
use core::time::Duration;

use bytes::Bytes;
use synod_core::io::Delivery;
use synod_core::machine::{ClusterKey, Envelope, Link, LinkId};
use synod_core::{ClusterId, Decode, Encode, Instant, NodeId, frame};
use synod_time::{Backoff, lockstep};

use super::endpoint::Endpoint;
use super::framed::{Broken, Framed};
use super::greeting::{self, Handshake, Identity, Standing, Step};
use super::planted::planted;
use crate::stream::{Hello, InsecurePlaintext, Refusal, TransportEvent};

/// The most bytes that wait for a peer.
const QUEUE: usize = 64 << 20;

/// The most links.
const PEERS: usize = 1024;

/// The most handshakes that other nodes have begun. A further one ends the oldest.
const HANDSHAKES: usize = 64;

/// The pauses between the attempts to reach a peer.
const DIALS: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The links of a node on datagrams, for an event loop of your own. It does no I/O and reads no
/// clock, and its links keep the contract of a [`Transport`](synod_core::Transport).
///
/// In each turn of the loop:
///
/// 1. [`deliver`](Self::deliver) the datagrams that have arrived.
/// 2. Pass the results of [`recv`](Self::recv) and [`receiving`](Self::receiving) to the machine.
/// 3. [`send`](Self::send) the envelopes of the machine.
/// 4. [`flush`](Self::flush), and wait for a datagram until the time that it returns.
///
/// A link ends if nothing has arrived for 5 s, so the loop must not block that long.
pub struct Links {
    endpoint: Endpoint,
    own: Identity,
    book: BTreeMap<NodeId, Entry>,
    handshakes: Vec<Handshake>,
    links: BTreeMap<NodeId, Linked>,
    last_link: LinkId,
    /// The changes of links that `recv` has yet to return.
    changes: Vec<(NodeId, Link)>,
    refusal: Option<TransportEvent>,
    /// The time of the first and of the latest call that has told it.
    started: Instant,
    now: Instant,
}

/// A peer in the address book.
struct Entry {
    address: String,
    /// The attempts since the last link, and the earliest time for the next one.
    attempts: u32,
    next_attempt: Instant,
}

struct Linked {
    id: LinkId,
    stream: Framed,
    /// The newest protocol version of the peer.
    protocol: u16,
}

impl Links {
    /// The length of the longest message, for
    /// [`Machine::limit_messages`](synod_core::Machine::limit_messages).
    pub const MAX_MESSAGE_BYTES: usize = greeting::MAX_MESSAGE_BYTES;

    /// Makes the links of `node`, on a medium whose longest datagram has `max_bytes`.
    ///
    /// The links refuse other clusters, but have no TLS: any program that reaches the node and
    /// knows `cluster` can pose as a member. The last argument says that you accept this.
    ///
    /// # Panics
    ///
    /// `max_bytes` is less than 128.
    #[must_use]
    pub fn new(node: NodeId, cluster: ClusterId, max_bytes: usize, _: InsecurePlaintext) -> Self {
        let key = None;
        Self {
            endpoint: Endpoint::new(max_bytes, lockstep::random()),
            own: Identity { node, cluster, key },
            book: BTreeMap::new(),
            handshakes: Vec::new(),
            links: BTreeMap::new(),
            last_link: LinkId(0),
            changes: Vec::new(),
            refusal: None,
            started: Instant::NEVER,
            now: Instant::START,
        }
    }

    /// Replaces the random number of this start, and plants a bug.
    #[cfg(feature = "planted")]
    #[doc(hidden)]
    pub fn plant(&mut self, secret: u64, bug: Option<super::PlantedBug>) {
        self.endpoint.plant(secret, bug);
    }

    /// Sets the address at which this node dials `peer` while they have no link. Of two nodes, one
    /// must know the address of the other. The own id is ignored.
    pub fn set_peer(&mut self, peer: NodeId, address: impl Into<String>) {
        let entry = Entry {
            address: address.into(),
            attempts: 0,
            next_attempt: Instant::START,
        };
        let is_known = (self.book.get(&peer)).is_some_and(|it| it.address == entry.address);
        if peer != self.own.node && !is_known {
            self.abort_handshakes(|it| it.dialled == Some(peer));
            self.book.insert(peer, entry);
        }
    }

    /// Forgets the address of `peer`, and ends its link. The peer may still dial this node.
    pub fn remove_peer(&mut self, peer: NodeId) {
        self.book.remove(&peer);
        self.abort_handshakes(|it| it.peer() == Some(peer));
        self.end(peer);
    }

    /// Sets the key that [`Machine::cluster`](synod_core::Machine::cluster) returns, once the
    /// machine no longer [admits other clusters](synod_core::Machine::admits_other_clusters). From then
    /// on, a peer with another key is refused.
    pub const fn enter_cluster(&mut self, key: ClusterKey) {
        self.own.key = Some(key);
    }

    /// Takes a datagram that has arrived, and ignores anything else. `from` is the address at which
    /// its sender is reached.
    pub fn deliver(&mut self, now: Instant, from: impl Display, datagram: &[u8]) {
        self.set_time(now);
        let Some(id) = self.endpoint.deliver(now, &from, datagram, &|| true) else {
            return;
        };
        let accepted = || self.handshakes.iter().filter(|it| it.dialled.is_none());
        if accepted().count() >= HANDSHAKES {
            let oldest = accepted().next().map(|it| it.stream.id);
            self.abort_handshakes(|it| Some(it.stream.id) == oldest);
        }
        let handshake = Handshake::new(Framed::new(id), &self.own, None);
        self.handshakes.push(handshake);
    }

    /// Returns the messages and the changes of links since the last call, in their order. A message
    /// that cannot be decoded ends its link.
    pub fn recv<M: Decode>(&mut self) -> Vec<Delivery<M>> {
        let mut into = Vec::new();
        // The links come first, because a handshake must not be refused for one that has ended.
        self.read_links(&mut into);
        self.step_handshakes();
        if !self.changes.is_empty() {
            self.read_links(&mut into);
        }
        into
    }

    /// Returns a link on which [`recv`](Self::recv) has found a further part of a long message, for
    /// [`Machine::receiving`](synod_core::Machine::receiving). Call it until it returns `None`.
    pub fn receiving(&mut self) -> Option<(NodeId, LinkId)> {
        let mut links = self.links.iter_mut();
        links
            .find_map(|(peer, it)| mem::take(&mut it.stream.is_receiving).then_some((*peer, it.id)))
    }

    /// Queues a message, or drops it if its link is not the current one. The link ends if the
    /// message is too long, or if 64 MiB wait for the peer.
    pub fn send<M: Encode>(&mut self, envelope: &Envelope<M>) {
        let Envelope { to, message, .. } = envelope;
        let link = self.links.get_mut(to).filter(|it| it.id == envelope.link);
        let Some(link) = link.filter(|it| it.protocol >= message.since_protocol()) else {
            return;
        };
        let before = link.stream.queued();
        link.stream.push(&|out| message.encode(out));
        let after = link.stream.queued();
        if after > QUEUE || after - before > frame::HEADER + Self::MAX_MESSAGE_BYTES {
            self.end(*to);
        }
    }

    /// Passes each datagram that is due to `send`, with its address. Returns the time for the next
    /// turn of the loop if no datagram arrives, which may be [`Instant::NEVER`].
    pub fn flush(&mut self, now: Instant, mut send: impl FnMut(&str, Bytes)) -> Instant {
        self.set_time(now);
        let next_attempt = self.dial();
        let links = self.links.values_mut().map(|it| &mut it.stream);
        for stream in links.chain(self.handshakes.iter_mut().map(|it| &mut it.stream)) {
            stream.write(&mut self.endpoint);
        }
        let mut has_news = !self.changes.is_empty();
        self.endpoint.flush(
            now,
            &mut |address, datagram| send(address, datagram),
            &mut |_, connection| has_news |= connection.has_failed(),
        );
        if has_news {
            return now;
        }
        self.endpoint.deadline().min(next_attempt)
    }

    /// Returns the last refusal by this node or of this node, once. Log it: it shows a wrong address
    /// or a wrong cluster.
    pub const fn take_refusal(&mut self) -> Option<TransportEvent> {
        self.refusal.take()
    }

    fn set_time(&mut self, now: Instant) {
        self.started = self.started.min(now);
        self.now = now;
    }

    /// Dials the peers that are due, and returns the time at which the next one is.
    fn dial(&mut self) -> Instant {
        let mut next = Instant::NEVER;
        for (&peer, entry) in &mut self.book {
            let is_dialled = self.handshakes.iter().any(|it| it.dialled == Some(peer));
            if is_dialled || self.links.contains_key(&peer) {
                continue;
            }
            if self.now < entry.next_attempt {
                next = next.min(entry.next_attempt);
                continue;
            }
            entry.next_attempt = self.now + DIALS.ceiling(entry.attempts);
            entry.attempts = entry.attempts.saturating_add(1);
            let stream = Framed::new(self.endpoint.connect(self.now, &entry.address));
            let handshake = Handshake::new(stream, &self.own, Some(peer));
            self.handshakes.push(handshake);
        }
        next
    }

    fn read_links<M: Decode>(&mut self, into: &mut Vec<Delivery<M>>) {
        let change = |(peer, link)| Delivery::Link(peer, link);
        into.extend(self.changes.drain(..).map(change));
        let mut broken = Vec::new();
        for (&from, link) in &mut self.links {
            loop {
                let read = link
                    .stream
                    .read(&mut self.endpoint, Self::MAX_MESSAGE_BYTES);
                match read.map(|body| body.map(M::decode_all)) {
                    Ok(None) => break,
                    Ok(Some(Ok(message))) => into.push(Delivery::Message(Envelope {
                        from,
                        to: self.own.node,
                        link: link.id,
                        message,
                    })),
                    Ok(Some(Err(_))) if planted!(self.endpoint.planted, SkipUndecodable) => {}
                    // A link has no gaps, so all that follows on it is dropped, too.
                    Ok(Some(Err(_))) | Err(Broken) => {
                        broken.push(from);
                        break;
                    }
                }
            }
        }
        broken.into_iter().for_each(|peer| self.end(peer));
        into.extend(self.changes.drain(..).map(change));
    }

    fn step_handshakes(&mut self) {
        let mut at = 0;
        while let Some(handshake) = self.handshakes.get_mut(at) {
            let mut doubted = None;
            let mut standing = |peer| Standing {
                has_dialled_for: self.book.get(&peer).map(|_| self.now.since(self.started)),
                admission: match self.links.get(&peer) {
                    Some(link) if self.own.node > peer => {
                        doubted = Some(link.stream.id);
                        Err(Refusal::Superseded)
                    }
                    None if self.links.len() >= PEERS => Err(Refusal::Full(PEERS as u64)),
                    _ => Ok(()),
                },
            };
            match handshake.step(&mut self.endpoint, &self.own, &mut standing) {
                Step::Waits => at += 1,
                Step::Linked(hello) => {
                    let stream = self.handshakes.remove(at).stream;
                    self.begin(&hello, stream);
                    at = 0;
                }
                Step::Failed(event) => {
                    let stream = self.handshakes.remove(at).stream;
                    self.fail(stream, event);
                }
            }
            // If the peer dials because it has restarted, the old link ends within a round trip.
            if let Some(id) = doubted {
                self.endpoint.get(id).poke();
            }
        }
    }

    fn begin(&mut self, hello: &Hello, stream: Framed) {
        let peer = hello.from;
        self.end(peer);
        self.abort_handshakes(|it| it.peer() == Some(peer));
        self.book.entry(peer).and_modify(|it| it.attempts = 0);
        self.last_link.0 += 1;
        let link = Linked {
            id: self.last_link,
            stream,
            protocol: hello.newest,
        };
        self.changes.push((peer, Link::Up(link.id)));
        self.links.insert(peer, link);
    }

    fn fail(&mut self, mut stream: Framed, event: Option<TransportEvent>) {
        // The two exceptions are usual when both nodes dial.
        if let Some(TransportEvent::Refused { why, .. } | TransportEvent::RefusedBy { why, .. }) =
            &event
            && !matches!(why, Refusal::NewNode | Refusal::Superseded)
        {
            self.refusal = event;
        }
        stream.write(&mut self.endpoint);
        self.endpoint.release(self.now, stream.id);
    }

    fn end(&mut self, peer: NodeId) {
        if let Some(link) = self.links.remove(&peer) {
            self.endpoint.note_black_hole(self.now, link.stream.id);
            self.endpoint.abort(link.stream.id);
            self.changes.push((peer, Link::Down));
        }
    }

    fn abort_handshakes(&mut self, ends: impl Fn(&Handshake) -> bool) {
        for handshake in self.handshakes.extract_if(.., |it| ends(it)) {
            self.endpoint.abort(handshake.stream.id);
        }
    }
}

crate::debug::opaque!(Links);
