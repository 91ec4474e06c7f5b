//! A single decree.

mod judge;
mod setups;

use std::collections::BTreeMap;

use synod_core::machine::{Envelope, StorageId};
use synod_core::{Instant, NodeId};
use synod_paxos::single::planted::Bug;
use synod_paxos::single::{Body, Decree, Message, Record, Value};
use synod_quorum::PaxosQuorums;
use synod_testkit::explore::{
    self, Action, Change, Driver, Event, Host, Input, Model, Network, Node, NodeOf, Packet, Scene,
    Unordered, World,
};
use synod_testkit::invariant::Violation;

use super::script::{self, State, Words};
use setups::Setup;

struct Single {
    setup: Setup,
    ids: Vec<NodeId>,
    quorums: PaxosQuorums,
    /// The numbers of the first nodes, as long as they differ only in their ids.
    alike: Vec<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Trigger {
    Propose(u8),
    Tick,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct History {
    /// The nodes that got a proposal since they started, as a bit mask.
    proposed: u8,
    crashes: u8,
}

/// The last record of each kind. A storage may drop the others, and states that differ only in them
/// are equal.
type Disk = BTreeMap<(u8, u64), Record>;

const fn keyed(record: Record) -> ((u8, u64), Record) {
    let key = match &record {
        Record::Storage { .. } => (0, 0),
        Record::Known { node, .. } => (1, node.0),
        Record::Ballot(_) => (2, 0),
        Record::Promised(_) => (3, 0),
        Record::Voted { .. } => (4, 0),
        Record::Chosen(_) => (5, 0),
        Record::Fenced { .. } => (6, 0),
        Record::Markers(_) => (7, 0),
        Record::Quorums(_) => (8, 0),
    };
    (key, record)
}

impl explore::Setup for Setup {
    type Space = World<Single>;
    type Bug = Bug;

    fn name(&self) -> String {
        self.name.into()
    }

    fn start(&self, bug: Option<Bug>) -> (World<Single>, State) {
        let mut setup = self.clone();
        setup.bug = bug;
        let single = Single {
            setup,
            ids: self.ids(),
            quorums: self.config(NodeId(1)).quorums().clone(),
            alike: Vec::new(),
        };
        let history = History {
            proposed: 0,
            crashes: self.crashes,
        };
        let (mut world, mut state) = World::new(single, history);
        let mut packets = state.network.packets().to_vec();
        packets.extend(self.spontaneous().map(|nudge| world.nodes.packet(nudge)));
        state.network = Unordered::new(packets);
        for line in self.opening().lines() {
            // The promises beyond a quorum change nothing.
            let action = script::parse(&world, &state, line);
            world.play(&mut state, action);
        }
        world.nodes.host.alike = state.nodes[..self.acceptors_apart()].to_vec();
        script::play(&mut world, &mut state, self.script);
        (world, state)
    }
}

impl Host for Single {
    type Machine = Decree;
    type Disk = Disk;
    type App = ();
    type Trigger = Trigger;
    type Effect = ();
    type View = ();

    fn ids(&self) -> Vec<NodeId> {
        self.ids.clone()
    }

    /// A new node knows its peers' storage ids. Another test covers the first contact.
    fn start(&self, id: NodeId, crashed: Option<&NodeOf<Self>>) -> NodeOf<Self> {
        let name = |node: NodeId| {
            let generation = StorageId(node.0);
            match node == id {
                true => Record::Storage { node, generation },
                false => Record::Known { node, generation },
            }
        };
        let new = || self.ids().into_iter().map(name).map(keyed).collect();
        let disk: Disk = crashed.map_or_else(new, |node| node.disk.clone());
        let decree = Decree::new(
            self.setup.config(id),
            disk.values().cloned(),
            Instant::START,
        );
        Node::new(decree.unwrap(), disk, ())
    }

    fn trigger(&self, driver: &mut Driver<'_, Self>, trigger: Trigger) {
        match trigger {
            Trigger::Propose(number) => {
                let value = Value::new(driver.id.0, number.into(), "".into());
                driver.node.machine.propose(Instant::START, value).unwrap();
            }
            Trigger::Tick => driver.tick(),
        }
    }

    fn store(&self, driver: &mut Driver<'_, Self>, record: Record) {
        driver.node.disk.extend([keyed(record)]);
    }

    fn on_event(&self, _: &mut Driver<'_, Self>, _: Event<Self>) {}

    fn check(&self, decree: &Decree) {
        if self.setup.bug.is_none() {
            decree.check();
        }
    }

    fn is_within_bounds(&self, node: &NodeOf<Self>, _: &[Envelope<Message>]) -> bool {
        let ballot = node.machine.ballot();
        ballot.is_none_or(|ballot| ballot.round <= self.setup.rounds)
    }

    /// The judge knows votes from their messages. So a node also crashes between a write and the
    /// messages that it releases.
    fn is_torn(&self, kept: usize, len: usize) -> bool {
        kept <= len
    }

    fn view(&self, _: NodeId, _: &NodeOf<Self>) {}
}

impl Model for Single {
    type Network = Unordered;
    type History = History;

    fn triggers(&self, scene: &Scene<'_, Self>, place: usize, out: &mut Vec<Trigger>) {
        let id = self.ids[place].0;
        if self.setup.values.contains(&id) && scene.history.proposed & (1 << place) == 0 {
            out.push(Trigger::Propose(self.setup.crashes - scene.history.crashes));
        }
        if self.setup.awake.is_empty() || self.setup.awake.contains(&id) {
            out.push(Trigger::Tick);
        }
    }

    fn crash_points(&self, history: &History) -> usize {
        if history.crashes > 0 { 3 } else { 0 }
    }

    /// A proposal or a timer writes a single record, and no message is sent before it is durable.
    fn may_crash_in(&self, input: Input<Trigger>) -> bool {
        matches!(input, Input::Message(_))
    }

    /// Among the nodes that are still alike, only the first one gets a message. The first step of
    /// another one leads to the same state with exchanged ids, because the machine uses ids only to
    /// distinguish nodes.
    fn may_arrive(&self, scene: &Scene<'_, Self>, packet: Packet) -> bool {
        let is_alike = |place| self.alike.get(place) == Some(&scene.state.nodes[place]);
        let is_vote = matches!(scene.envelope(packet).message.body, Body::Accepted { .. });
        let is_first = !is_alike(packet.to()) || !(0..packet.to()).any(is_alike);
        is_first && !(self.setup.blind && is_vote)
    }

    fn counts(&self, action: Action<Trigger>) -> bool {
        matches!(action.input, Input::Trigger(Trigger::Propose(_)))
    }

    fn judge(&self, history: &mut History, change: &Change<'_, Self>) -> Result<(), Violation> {
        if change.action.is_crash() {
            history.crashes -= 1;
            history.proposed &= !(1 << change.action.place);
        } else if self.counts(change.action) {
            history.proposed |= 1 << change.action.place;
        }
        judge::check(self, change)
    }
}

impl Words for Single {
    fn is_called(message: &Message, kind: &str, ballot: &str) -> bool {
        let body = format!("{:?}", message.body).to_lowercase();
        let named = ballot == "-" || body.contains(&format!("ballot: b{ballot}"));
        named && body.starts_with(&format!("{kind} "))
    }

    fn parse(&self, word: &str, _: &History) -> Trigger {
        match word {
            "ticks" => Trigger::Tick,
            "proposes" => Trigger::Propose(0),
            other => panic!("{other} is not known"),
        }
    }
}
