//! A host with one socket, which maps addresses to the ids and links of a simulated network.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use synod_core::machine::{Envelope, Link, LinkId, LoadId, Output, Wake, WriteId};
use synod_core::{Instant, Machine, NodeId};
use synod_gossip::machine::{Command, Event, Packet, Swim};
use synod_gossip::{Error, Status};

pub(crate) const PORT: u16 = 7946;

/// The source port, the destination port and the content.
pub(crate) type Datagram = ((u16, u16), Bytes);

/// Returns the address of the host with this id. No test sends a real packet there.
pub(crate) fn address(id: u64) -> SocketAddr {
    SocketAddr::from(([10, 0, (id >> 8) as u8, id as u8], PORT))
}

#[derive(Clone, Debug)]
pub(crate) struct Host {
    pub(crate) swim: Swim,
    id: NodeId,
    port: u16,
    links: BTreeMap<NodeId, LinkId>,
}

impl Host {
    pub(crate) fn new(id: NodeId, swim: Swim) -> Self {
        let port = swim.status().local.address().port();
        let links = BTreeMap::new();
        Self {
            swim,
            id,
            port,
            links,
        }
    }
}

impl Machine for Host {
    type Command = Command;
    type Reply = Result<Status, Error>;
    type Message = Datagram;
    type Record = Infallible;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    fn call(&mut self, now: Instant, command: Command) -> Self::Reply {
        self.swim.call(now, command)
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Datagram>) {
        let ((source, destination), bytes) = envelope.message;
        if destination == self.port {
            let peer = SocketAddr::new(address(envelope.from.0).ip(), source);
            self.swim.step(now, Packet { peer, bytes }.into());
        }
    }

    fn link(&mut self, _: Instant, peer: NodeId, link: Link) {
        match link {
            Link::Up(link) => self.links.insert(peer, link),
            Link::Down => self.links.remove(&peer),
        };
    }

    fn tick(&mut self, now: Instant) {
        self.swim.tick(now);
    }

    fn poll(&mut self) -> Option<Output<Datagram, Infallible, Event, Infallible>> {
        loop {
            let Packet { peer, bytes } = match self.swim.poll()? {
                Output::Send(envelope) => envelope.message,
                Output::Event(event) => return Some(Output::Event(event)),
                Output::Persist(..) => unreachable!("gossip has no records"),
            };
            assert!(bytes.len() <= 1232, "a packet has {} bytes", bytes.len());
            let IpAddr::V4(ip) = peer.ip() else {
                unreachable!("all hosts have IPv4");
            };
            let to = NodeId(u64::from(ip.to_bits() & 0xffff));
            if let Some(&link) = self.links.get(&to) {
                return Some(Output::Send(Envelope {
                    from: self.id,
                    to,
                    link,
                    message: ((self.port, peer.port()), bytes),
                }));
            }
        }
    }

    fn deadline(&self) -> Option<Wake> {
        self.swim.deadline()
    }

    fn persisted(&mut self, _: Instant, _: WriteId) {}

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}
}
