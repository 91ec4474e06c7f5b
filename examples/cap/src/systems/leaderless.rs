//! Sets on N/W/R. A value is a whole set, so a client adds an item by a read and a write.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_core::journal::Journaled;
use synod_core::machine::Ticket;
use synod_replicate::machine::{self, Command, Config, Event, Record, Replica, Request, Stored};
use synod_replicate::{Copies, Layout, Versions};
use synod_sim::{Journal, Plan, Start, SystemUnderTest};

use crate::operation::{Answer, Item, Key, Op};
use crate::script::{Action, System, steady};

/// Five nodes, of which N store each key, and the rule for concurrent writes.
#[derive(Clone, Debug)]
pub struct OnLeaderless(pub Copies, pub Conflicts);

/// The treatment of writes that have not seen each other.
#[derive(Clone, Copy, Debug)]
pub enum Conflicts {
    /// All values stay as siblings, and a reader takes their union.
    Merge,
    /// The value with the latest timestamp stays.
    LastWriterWins,
}

impl SystemUnderTest for OnLeaderless {
    type Machine = Replica;
    type Disk = Journal<Record>;

    fn start(&self, start: Start<'_, Vec<Record>>) -> Replica {
        let mut stored = Stored::default();
        for record in start.restored {
            record.apply(&mut stored);
        }
        let layout = Layout::new(start.voters.iter().copied()).expect("the ids differ");
        let config = Config::new(start.id, self.0.clone(), layout, start.seed);
        Replica::new(config, stored, start.now).expect("the disk belongs to this node")
    }

    fn adjust_plan(&self, plan: &mut Plan) {
        steady(plan);
    }
}

impl System for OnLeaderless {
    /// The items whose read has ended.
    type Memory = BTreeSet<Item>;

    fn is_leader(_: &Replica) -> bool {
        false
    }

    fn command(&self, (Op::Read(key) | Op::Add(key, _)): Op) -> Command {
        Command::Request(Request::new(key.0.to_string(), machine::Action::Read))
    }

    fn ticket(ticket: Ticket) -> Option<Ticket> {
        Some(ticket)
    }

    fn handle(
        &self,
        writing: &mut BTreeSet<Item>,
        op_of: &dyn Fn(Ticket) -> Option<Op>,
        event: Event,
    ) -> Vec<Action<Command>> {
        let Event::Done { ticket, result, .. } = event else {
            return Vec::new();
        };
        let action = op_of(ticket).zip(result.ok()).map(|(op, found)| match op {
            Op::Read(_) => Action::Answer(ticket, Answer::Items(self.items(&found))),
            Op::Add(key, item) if writing.insert(item) => {
                Action::Continue(ticket, self.write(key, item, &found))
            }
            Op::Add(_, item) => Action::Answer(ticket, Answer::Added(item)),
        });
        Vec::from_iter(action)
    }
}

impl OnLeaderless {
    /// Returns the set that the values of a key stand for.
    fn items(&self, found: &Versions) -> Vec<Item> {
        let values = match self.1 {
            Conflicts::Merge => found.values(),
            Conflicts::LastWriterWins => found.latest().map_or(&[][..], std::slice::from_ref),
        };
        let numbers = values.iter().flat_map(|value| value.as_chunks().0);
        let union = BTreeSet::from_iter(numbers.map(|it| Item(u64::from_be_bytes(*it))));
        Vec::from_iter(union)
    }

    /// Returns the write of the set that a read has found, with one more item.
    fn write(&self, key: Key, item: Item, found: &Versions) -> Command {
        let items = self.items(found).into_iter().chain([item]);
        let value = Bytes::from_iter(items.flat_map(|item| item.0.to_be_bytes()));
        let action = match self.1 {
            Conflicts::Merge => machine::Action::Write(value, found.seen().clone()),
            Conflicts::LastWriterWins => machine::Action::Overwrite(value),
        };
        let mut request = Request::new(key.0.to_string(), action);
        // Items ascend with time, so all nodes have the same perfect clock.
        request.wall_micros = item.0 * 1_000;
        Command::Request(request)
    }
}
