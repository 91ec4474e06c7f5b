//! The packets of gossip, in the decoder and in the machine.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use synod_core::machine::{Envelope, Output};
use synod_core::{Instant, Machine, NodeId};
use synod_gossip::machine::{Command, Config, Event, Packet, Swim};
use synod_gossip::{Change, Keys, Life, Member};

use crate::mesh::{self, NODES, Peer};

const MAX_MEMBERS: usize = 4;
const PACKET_BYTES: usize = 1232;

/// Gives `data` as one packet to a node without a key and to a node with one, and runs it as the
/// script of a cluster.
pub fn step_anything(data: &[u8]) {
    let packet = Packet {
        peer: address(NODES[1]),
        bytes: Bytes::copy_from_slice(data),
    };
    let now = Instant::START;
    let mut node = Swim::start(NODES[0], 1, &(), now);
    node.step(now, packet.clone().into());
    node.check();

    let mut node = Swim::start(NODES[0], 1, &(), now);
    node.call(now, Command::SetKeys(keys()))
        .expect("the node runs");
    while node.poll().is_some() {}
    node.step(now, packet.into());
    let output = node.poll();
    assert!(
        matches!(output, Some(Output::Event(Event::Dropped { .. }))),
        "a packet from a sender without the key has caused {output:?}"
    );

    mesh::run::<Swim>(data);
}

/// Returns the first packet of a node that joins.
pub fn packet_seed() -> Vec<u8> {
    let mut node = Swim::start(NODES[1], 2, &(), Instant::START);
    node.tick(Instant::START);
    let packet = std::iter::from_fn(|| node.poll()).find_map(|output| match output {
        Output::Send(envelope) => Some(envelope.message.bytes.into()),
        _ => None,
    });
    packet.expect("a node pings its seed at once")
}

fn address(id: NodeId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, id.0 as u8], 7946))
}

fn keys() -> Keys {
    Keys::new([7; 32]).expect("the secret is long enough")
}

impl Peer for Swim {
    type Disk = ();
    type Client = ();

    fn start(id: NodeId, start: u64, (): &(), now: Instant) -> Self {
        let config = Config::builder("c", id.0.to_string())
            .seeds([address(NODES[0])])
            .max_members(MAX_MEMBERS)
            .build(address(id));
        Self::new(config.expect("valid settings"), Life(start), now)
    }

    fn command((): &(), script: &mut Unstructured<'_>) -> Result<Command> {
        let len = *script.choose(&[0, 1, 381, 512, 513])?;
        Ok(match script.int_in_range(0..=15)? {
            0 => Command::Leave,
            1 => Command::SetKeys(keys().accept_unsigned()),
            2..=8 => Command::Broadcast(vec![0; len].into()),
            _ => Command::SetTag {
                key: "k".into(),
                value: (len > 0).then(|| "v".repeat(len)),
            },
        })
    }

    fn encode(envelope: Envelope<Packet>) -> (NodeId, Bytes) {
        let Packet { peer, bytes } = envelope.message;
        assert!(bytes.len() <= PACKET_BYTES, "{} bytes", bytes.len());
        let to = NODES.into_iter().find(|id| address(*id) == peer);
        (to.unwrap_or(envelope.to), bytes)
    }

    fn decode(from: NodeId, bytes: Bytes) -> Option<Packet> {
        let peer = address(from);
        Some(Packet { peer, bytes })
    }

    fn write((): &mut (), record: Infallible) {
        match record {}
    }

    fn observe((): &mut (), event: Event) {
        if let Event::Change(Change::Up(member) | Change::Changed(member)) = event {
            let tag_bytes = member.tags().map(|(key, value)| key.len() + value.len());
            assert!(tag_bytes.sum::<usize>() <= 384, "{member:?}");
        }
    }

    fn check(&self) {
        let status = self.status();
        assert!(status.members <= MAX_MEMBERS, "{status:?}");
        assert!(status.suspects < status.members, "{status:?}");
        let names = BTreeSet::from_iter(self.members().map(Member::name));
        let addresses = BTreeSet::from_iter(self.members().map(Member::address));
        assert_eq!(names.len(), status.members, "each name is listed once");
        assert_eq!(
            addresses.len(),
            status.members,
            "each address is listed once"
        );
    }
}
