//! CASPaxos with one register.
//!
//! Each operation of a short list is requested once, on its node, at any time. The acceptors do not
//! change.

mod judge;
mod linear;
mod member;
mod setups;

use std::collections::BTreeMap;

use synod_paxos::Ballot;
use synod_paxos::register::planted::Bug;
use synod_paxos::register::{Message, State};
use synod_testkit::explore::{self, Change, Model, Scene, Unordered, World};
use synod_testkit::invariant::Violation;

use super::script::{self, Words};
use linear::Asked;
use member::{Register, Trigger};
use setups::Setup;

/// The number of nodes, all of them acceptors.
const ACCEPTORS: usize = 3;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct History {
    crashes: u8,
    expiries: u8,
    /// The requested operations, in the order of the list, with their results.
    asked: Vec<Option<Asked>>,
    /// The proposal of each ballot.
    proposals: BTreeMap<Ballot, State>,
    /// The voters whose votes for it were ever durable, as a bit mask.
    votes: BTreeMap<Ballot, u8>,
    /// The highest ballot that each node has reported as promised or accepted.
    said: [Ballot; ACCEPTORS],
}

impl explore::Setup for Setup {
    type Space = World<Register>;
    type Bug = Bug;

    fn name(&self) -> String {
        self.name.into()
    }

    fn start(&self, bug: Option<Bug>) -> (World<Register>, script::State) {
        let history = History {
            crashes: self.crashes,
            expiries: self.expiries,
            asked: vec![None; self.ops.len()],
            proposals: BTreeMap::new(),
            votes: BTreeMap::new(),
            said: [Ballot::START; ACCEPTORS],
        };
        let setup = Self { bug, ..*self };
        let (mut world, mut state) = World::new(Register { setup }, history);
        script::play(&mut world, &mut state, self.script);
        (world, state)
    }
}

impl Model for Register {
    type Network = Unordered;
    type History = History;

    fn triggers(&self, scene: &Scene<'_, Self>, place: usize, out: &mut Vec<Trigger>) {
        for (op, (node, _)) in self.setup.ops.iter().enumerate() {
            if *node == place as u64 + 1 && scene.history.asked[op].is_none() {
                out.push(Trigger::Ask(op as u8));
            }
        }
        out.push(Trigger::Tick);
        if scene.history.expiries > 0 {
            out.push(Trigger::Expire);
        }
    }

    fn crash_points(&self, history: &History) -> usize {
        if history.crashes > 0 { 2 } else { 0 }
    }

    fn judge(&self, history: &mut History, change: &Change<'_, Self>) -> Result<(), Violation> {
        judge::update(history, change, self.setup.ops)
    }
}

impl Words for Register {
    fn is_called(message: &Message, what: &str, ballot: &str) -> bool {
        let body = format!("{:?}", message.body).to_lowercase();
        let named = body.contains(&format!("ballot: b{ballot}"));
        named && body.split(|c: char| !c.is_alphabetic()).next() == Some(what)
    }

    /// `asks-0` requests the first operation of the list.
    fn parse(&self, word: &str, _: &History) -> Trigger {
        match word.split_once('-') {
            Some(("asks", op)) => Trigger::Ask(op.parse().unwrap()),
            None if word == "ticks" => Trigger::Tick,
            None if word == "expires" => Trigger::Expire,
            Some(_) | None => panic!("{word} is not known"),
        }
    }
}
