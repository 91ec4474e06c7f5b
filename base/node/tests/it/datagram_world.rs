//! Two `Links` on a simulated medium, with checks of all that they deliver. The fuzz target
//! `step_datagrams` shares this file.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::io::Delivery;
use synod_core::machine::{Envelope, Link, LinkId};
use synod_core::{ClusterId, Decode, DecodeError, Encode, Instant, NodeId};
use synod_node::datagram::{Links, PlantedBug};
use synod_node::stream::InsecurePlaintext;

pub(crate) type Checked = Result<(), String>;

pub(crate) const NEEDLESS_END: &str = "a link has ended without a cause";

/// The faults of a medium. Chances are in percent, and times in milliseconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct Medium {
    pub(crate) loss: u64,
    pub(crate) repeats: u64,
    pub(crate) damage: u64,
    /// The time that each datagram takes beyond 5 ms.
    pub(crate) distance: u64,
    /// The most that a datagram takes beyond that.
    pub(crate) jitter: u64,
    /// The chance that a datagram takes up to 8 s.
    pub(crate) stragglers: u64,
    /// The time that each datagram occupies a wire, which queues up to 20 of them.
    pub(crate) wire_time: u64,
}

/// A message that names its place.
struct Note {
    /// The number of the sender's link, among all links of the run.
    incarnation: u64,
    number: u64,
    filler: Bytes,
}

/// The filler of a message that cannot be decoded.
const POISON: &[u8] = b"poison";

impl Encode for Note {
    fn encode(&self, out: &mut BytesMut) {
        (self.incarnation, self.number).encode(out);
        self.filler.encode(out);
    }
}

impl Decode for Note {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (incarnation, number) = Decode::decode(input)?;
        let filler = Bytes::decode(input)?;
        let (what, why) = ("note", "is poison");
        if filler == POISON {
            return Err(DecodeError::Invalid { what, why });
        }
        Ok(Self {
            incarnation,
            number,
            filler,
        })
    }
}

pub(crate) struct Node {
    pub(crate) links: Links,
    pub(crate) link: Option<LinkId>,
    /// Whether the loop takes what has arrived.
    pub(crate) reads: bool,
    deadline: Instant,
    /// The incarnation and the number of the next message that it sends.
    sends: (u64, u64),
    /// The last incarnation of the peer that it has heard, and its messages on the current link.
    heard: u64,
    pub(crate) received: u64,
    wire_is_free: Instant,
}

pub(crate) struct World<'a> {
    /// Returns a number below its argument.
    choose: &'a mut dyn FnMut(u64) -> u64,
    bug: Option<PlantedBug>,
    pub(crate) medium: Medium,
    pub(crate) now: Instant,
    pub(crate) nodes: Vec<Node>,
    /// The limit on datagrams of each node, and which nodes know the address of the other.
    max_bytes: [usize; 2],
    dials: [bool; 2],
    /// The datagrams under way with their receivers, by their time of arrival.
    under_way: BTreeMap<(Instant, u64), (usize, Vec<u8>)>,
    /// All datagrams that were sent, with their receivers.
    pub(crate) history: Vec<(usize, Bytes)>,
    counter: u64,
    /// The number of links that have ended.
    pub(crate) ends: u64,
}

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl<'a> World<'a> {
    pub(crate) fn new(
        choose: &'a mut dyn FnMut(u64) -> u64,
        max_bytes: [usize; 2],
        bug: Option<PlantedBug>,
    ) -> Self {
        let dials = [[true, true], [true, false], [false, true]][choose(3) as usize];
        let mut world = Self {
            choose,
            bug,
            medium: Medium::default(),
            now: Instant::START,
            nodes: Vec::new(),
            max_bytes,
            dials,
            under_way: BTreeMap::new(),
            history: Vec::new(),
            counter: 0,
            ends: 0,
        };
        world.nodes = vec![world.start(0), world.start(1)];
        world
    }

    fn start(&mut self, at: usize) -> Node {
        let id = NodeId(at as u64);
        let mut links = Links::new(id, ClusterId(1), self.max_bytes[at], InsecurePlaintext);
        self.counter += 1;
        links.plant(self.counter, self.bug);
        if self.dials[at] {
            links.set_peer(NodeId(1 - id.0), (1 - at).to_string());
        }
        Node {
            links,
            link: None,
            reads: true,
            deadline: self.now,
            sends: (0, 0),
            heard: self.nodes.get(at).map_or(0, |it| it.heard),
            received: 0,
            wire_is_free: self.now,
        }
    }

    pub(crate) fn restart(&mut self, at: usize) {
        self.nodes[at] = self.start(at);
    }

    /// Sends a message of `len` bytes, or one that cannot be decoded.
    pub(crate) fn send(&mut self, at: usize, len: Option<usize>) {
        let node = &mut self.nodes[at];
        let Some(link) = node.link else { return };
        let (incarnation, number) = node.sends;
        node.sends.1 += 1;
        let filler = len.map_or_else(|| POISON.to_vec(), |len| vec![number as u8; len]);
        node.deadline = self.now;
        node.links.send(&Envelope {
            from: NodeId(at as u64),
            to: NodeId(1 - at as u64),
            link,
            message: Note {
                incarnation,
                number,
                filler: filler.into(),
            },
        });
    }

    /// Lets a datagram arrive after `delay`.
    pub(crate) fn post(&mut self, to: usize, delay: Duration, bytes: Vec<u8>) {
        self.counter += 1;
        let key = (self.now + delay, self.counter);
        self.under_way.insert(key, (to, bytes));
    }

    /// Runs for `time` milliseconds. A node has a turn only for a datagram or at its deadline.
    pub(crate) fn run(&mut self, time: u64) -> Checked {
        let (end, mut turns) = (self.now + millis(time), 0);
        loop {
            let arrival = self.under_way.keys().next().map(|(at, _)| *at);
            let deadlines = self.nodes.iter().map(|it| it.deadline);
            let next = deadlines.chain(arrival).fold(end, Ord::min);
            turns = if next > self.now { 0 } else { turns + 1 };
            assert!(turns < 100_000, "a deadline stays at {next:?}");
            self.now = next;
            if self.now == end {
                return Ok(());
            }
            if arrival == Some(self.now)
                && let Some((_, (to, bytes))) = self.under_way.pop_first()
            {
                self.nodes[to].links.deliver(self.now, 1 - to, &bytes);
                self.turn(to)?;
            } else {
                self.turn(usize::from(self.nodes[0].deadline > self.now))?;
            }
        }
    }

    fn turn(&mut self, at: usize) -> Checked {
        if self.nodes[at].reads {
            for delivery in self.nodes[at].links.recv() {
                self.check(at, delivery)?;
            }
        }
        let (node, mut sent) = (&mut self.nodes[at], Vec::new());
        node.deadline = node.links.flush(self.now, |to, bytes| {
            assert_eq!(to.parse::<usize>(), Ok(1 - at), "the address of a datagram");
            sent.push(bytes);
        });
        if !node.reads {
            node.deadline = node.deadline.max(self.now + millis(1));
        }
        for bytes in sent {
            if bytes.len() > self.max_bytes[at] {
                return Err(format!("a datagram has {} bytes", bytes.len()));
            }
            self.carry(1 - at, &bytes);
            self.history.push((1 - at, bytes));
        }
        Ok(())
    }

    fn carry(&mut self, to: usize, bytes: &[u8]) {
        let medium = self.medium;
        let queued = self.nodes[to].wire_is_free.since(self.now);
        if queued > millis(20 * medium.wire_time) {
            return;
        }
        self.nodes[to].wire_is_free = self.now + queued + millis(medium.wire_time);
        let copies = u8::from(!self.chance(medium.loss)) + u8::from(self.chance(medium.repeats));
        for _ in 0..copies {
            // The buffer of the receiver cuts a longer datagram.
            let mut bytes = bytes[..bytes.len().min(self.max_bytes[to])].to_vec();
            if self.chance(medium.damage) {
                let at = self.below(bytes.len().min(128) as u64) as usize;
                bytes[at] ^= 1 << self.below(8);
            }
            let is_late = self.chance(medium.stragglers);
            let delay = 5 + self.below(if is_late { 8000 } else { medium.jitter + 1 });
            self.post(to, queued + millis(medium.distance + delay), bytes);
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        if bound > 1 { (self.choose)(bound) } else { 0 }
    }

    fn chance(&mut self, percent: u64) -> bool {
        percent > 0 && self.below(100) + percent >= 100
    }

    fn check(&mut self, at: usize, delivery: Delivery<Note>) -> Checked {
        let node = &mut self.nodes[at];
        let (link, note) = match delivery {
            Delivery::Link(_, Link::Up(link)) => {
                self.counter += 1;
                node.link = Some(link);
                node.sends = (self.counter, 0);
                node.received = 0;
                return Ok(());
            }
            Delivery::Link(_, Link::Down) => {
                node.link = None;
                self.ends += 1;
                return Ok(());
            }
            Delivery::Message(envelope) => (envelope.link, envelope.message),
        };
        let is_current = match node.received {
            0 => note.incarnation > node.heard,
            _ => note.incarnation == node.heard,
        };
        if !is_current || node.link != Some(link) {
            return Err("a message of an earlier link arrives".into());
        }
        if note.number != node.received {
            return Err(format!("a gap: {} for {}", note.number, node.received));
        }
        if note.filler != vec![note.number as u8; note.filler.len()] {
            return Err("a message is damaged".into());
        }
        node.heard = note.incarnation;
        node.received += 1;
        Ok(())
    }

    /// Checks that a sound medium leads to a link on which all messages arrive.
    pub(crate) fn heal(&mut self) -> Checked {
        self.medium = Medium::default();
        for node in &mut self.nodes {
            node.reads = true;
            node.deadline = self.now;
        }
        self.run(20_000)?;
        for at in 0..2 {
            self.send(at, Some(1));
        }
        self.run(100)?;
        let has_all = |at: usize| self.nodes[at].received == self.nodes[1 - at].sends.1;
        if (0..2).all(|at| self.nodes[at].link.is_some() && has_all(at)) {
            return Ok(());
        }
        Err("messages are missing although the medium is sound".into())
    }

    /// Does one thing that may end a link.
    fn disturb(&mut self, at: usize) -> Checked {
        match self.below(4) {
            0 => self.restart(at),
            1 => self.send(at, None),
            2 => {
                let loss = std::mem::replace(&mut self.medium.loss, 100);
                let time = self.below(7000);
                self.run(time)?;
                self.medium.loss = loss;
            }
            // A broker delivers its old datagrams again, to a node that has no link.
            _ => {
                match self.below(2) {
                    0 => self.restart(at),
                    _ => self.send(at, None),
                }
                self.run(6)?;
                let old = Vec::from_iter(self.history.iter().take(200).cloned());
                for (to, bytes) in old {
                    self.post(to, Duration::ZERO, bytes.into());
                }
            }
        }
        Ok(())
    }
}

/// Sends messages for `steps` steps under faults. In every second run, only the medium has faults,
/// and no link may end.
pub(crate) fn simulate(
    choose: &mut dyn FnMut(u64) -> u64,
    steps: u64,
    bug: Option<PlantedBug>,
) -> Checked {
    let max_bytes = [(); 2].map(|()| [1200, 400, 9000, 1200][choose(4) as usize]);
    let medium = Medium {
        loss: [0, 1, 10, 20][choose(4) as usize],
        repeats: choose(3) * 10,
        damage: choose(2) * 3,
        jitter: [0, 4, 40][choose(3) as usize],
        stragglers: choose(2) * 5,
        ..Medium::default()
    };
    let is_calm = choose(2) == 0;
    let mut world = World::new(choose, max_bytes, bug);
    world.medium = medium;
    for _ in 0..steps {
        let at = world.below(2) as usize;
        match world.below(20) {
            0 => world.send(at, Some(30_000)),
            1 if !is_calm => world.disturb(at)?,
            _ => {
                let len = world.below(1500) as usize;
                world.send(at, Some(len));
            }
        }
        let pause = [0, 1, 10, 100][world.below(4) as usize];
        world.run(pause)?;
    }
    world.heal()?;
    if is_calm && world.ends > 0 {
        return Err(NEEDLESS_END.into());
    }
    Ok(())
}

/// Delivers `raw`, and datagrams with changed fields that pass for whole ones. Their messages may be
/// wrong, so only a panic or an endless loop is a failure.
pub(crate) fn forge(choose: &mut dyn FnMut(u64) -> u64, steps: u64, raw: &[u8]) {
    let mut world = World::new(choose, [1200; 2], Some(PlantedBug::SkipChecksum));
    world.post(0, Duration::ZERO, raw.to_vec());
    for _ in 0..steps {
        let (at, len) = (world.below(2) as usize, world.below(5000) as usize);
        world.send(at, Some(len));
        _ = world.run(4);
        let back = world.below(4) as usize;
        let Some((to, bytes)) = world.history.iter().rev().nth(back).cloned() else {
            continue;
        };
        let mut bytes = bytes.to_vec();
        let start = world.below(bytes.len().min(128) as u64) as usize;
        let (len, value) = (1 << world.below(4), world.below(512).min(255) as u8);
        bytes
            .iter_mut()
            .skip(start)
            .take(len)
            .for_each(|it| *it = value);
        world.post(to, Duration::ZERO, bytes);
    }
    _ = world.heal();
}
