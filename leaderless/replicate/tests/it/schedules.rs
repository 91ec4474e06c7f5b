//! Single schedules of the N/W/R machine, on a cluster that moves only when the test says so.

mod admission;
mod bad_input;
mod checkpoints;
mod copies;
mod durability;
mod exploration;
mod formats;
mod init;
mod listing;
mod members;
mod moving;
mod older;
mod repair;
mod sessions;
mod versions;

use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::time::Duration;

use synod_core::journal::Journaled as _;
use synod_core::machine::{Envelope, Ticket, mix};
use synod_core::{Encode as _, Instant, Machine, NodeId};
use synod_replicate::machine::{Action, Command, Config, Event, Message, Record, Replica};
use synod_replicate::machine::{Request, Stored};
use synod_replicate::{Copies, Error, Layout, Seen, Status, Token, Versions};
use synod_sim::Journal;
use synod_testkit::cluster::{Cluster, Polling, Protocol, ms, n};

/// Longer than two rounds of comparisons.
const ROUNDS: Duration = Duration::from_secs(11);

#[derive(Clone)]
struct Settings {
    copies: Copies,
    layout: Layout,
    adjust: fn(Config) -> Config,
}

impl Protocol for Settings {
    type Machine = Replica;
    type Disk = Journal<Record>;
    type Application = ();

    fn start(&self, id: NodeId, life: u64, disk: &Self::Disk, now: Instant) -> Replica {
        let random = mix(id.0, life);
        let config = Config::new(id, self.copies.clone(), self.layout.clone(), random);
        Replica::new((self.adjust)(config), fold(disk.records().to_vec()), now).unwrap()
    }
}

fn fold(records: impl IntoIterator<Item = Record>) -> Stored {
    let mut stored = Stored::default();
    records.into_iter().for_each(|it| it.apply(&mut stored));
    stored
}

struct Shop(Cluster<Settings>);

impl Shop {
    /// Starts the nodes from 1 to `size`, with majorities of three copies.
    fn new(size: u64) -> Self {
        Self::adjusted(size, |config| config)
    }

    fn adjusted(size: u64, adjust: fn(Config) -> Config) -> Self {
        Self::with(size, Copies::majority(3).unwrap(), adjust)
    }

    fn with(size: u64, copies: Copies, adjust: fn(Config) -> Config) -> Self {
        let mut shop = Self::unstarted(size, copies, adjust);
        (1..=size).for_each(|id| shop.restart(id));
        shop.settle();
        shop
    }

    fn unstarted(size: u64, copies: Copies, adjust: fn(Config) -> Config) -> Self {
        let settings = Settings {
            copies,
            layout: layout(1..=size),
            adjust,
        };
        Self(Cluster::empty(settings, Polling::EachMessage))
    }

    fn call(&mut self, id: u64, command: Command) -> Ticket {
        self.input(id, |machine, now| machine.call(now, command))
    }

    /// Begins a request for the key "k".
    fn begin(&mut self, id: u64, action: Action) -> Ticket {
        self.call(id, Command::Request(Request::new("k", action)))
    }

    fn ending(&self, id: u64, wanted: Ticket) -> Option<(Result<Versions, Error>, Token)> {
        let mut events = self.node(id).events.iter().rev();
        events.find_map(|event| match event {
            Event::Done {
                ticket,
                result,
                token,
            } if *ticket == wanted => Some((result.clone(), token.clone())),
            _ => None,
        })
    }

    /// Runs until the request has ended.
    fn request(&mut self, id: u64, request: Request) -> (Result<Versions, Error>, Token) {
        let began = self.now;
        let ticket = self.call(id, Command::Request(request));
        self.settle();
        loop {
            if let Some(ending) = self.ending(id, ticket) {
                return ending;
            }
            assert!(self.now.since(began) < ms(2100), "a request has an end");
            self.run(ms(1));
        }
    }

    fn act(&mut self, id: u64, key: &str, action: Action) -> Result<Versions, Error> {
        self.request(id, Request::new(key.to_owned(), action)).0
    }

    fn read(&mut self, id: u64, key: &str) -> Versions {
        self.act(id, key, Action::Read).unwrap()
    }

    fn write(&mut self, id: u64, key: &str, value: &str, seen: &Seen) -> Versions {
        self.act(id, key, write(value, seen)).unwrap()
    }

    fn create(&mut self, id: u64, key: &str, value: &str) -> Versions {
        self.write(id, key, value, &Seen::default())
    }

    fn local(&self, id: u64, key: &str) -> Vec<String> {
        texts(&self.node(id).machine.local(key))
    }

    fn status(&self, id: u64) -> Status {
        self.node(id).machine.status()
    }

    /// Returns the members in the order in which the key prefers them.
    fn preference<const N: usize>(&self, key: &str) -> [u64; N] {
        std::array::from_fn(|at| self.protocol.layout.preference(key)[at].0)
    }

    /// Gives the running nodes, and those that start later, a new layout.
    fn place(&mut self, members: impl IntoIterator<Item = u64>) {
        let layout = layout(members);
        self.protocol.layout = layout.clone();
        for id in self.running() {
            self.call(id.0, Command::Place(layout.clone()));
        }
    }

    /// Asks one node for a change, and runs until only time can advance it.
    fn ask(&mut self, id: u64, members: impl IntoIterator<Item = u64>) {
        self.call(id, Command::Place(layout(members)));
        self.settle();
    }

    /// Ends the links between these nodes and all others.
    fn split(&mut self, side: &[u64]) {
        for other in self.ids().iter().filter(|id| !side.contains(&id.0)) {
            side.iter().for_each(|id| self.disconnect(*id, *other));
        }
    }

    fn reconnect(&mut self) {
        for id in self.running() {
            self.connect_to_all(id);
        }
    }
}

impl Deref for Shop {
    type Target = Cluster<Settings>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Shop {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

fn layout(members: impl IntoIterator<Item = u64>) -> Layout {
    Layout::new(members.into_iter().map(n)).unwrap()
}

fn write(value: &str, seen: &Seen) -> Action {
    Action::Write(value.to_owned().into(), seen.clone())
}

fn create(value: &str) -> Action {
    write(value, &Seen::default())
}

fn delete(versions: &Versions) -> Action {
    Action::Delete(versions.seen().clone())
}

fn texts(versions: &Versions) -> Vec<String> {
    let values = versions.values().iter();
    Vec::from_iter(values.map(|value| String::from_utf8_lossy(value).into()))
}

/// Returns whether a message has a body of this kind, such as `Put`.
fn is(kind: &str, envelope: &Envelope<Message>) -> bool {
    let text = format!("{:?}", envelope.message);
    text.contains(&format!("[{kind} {{")) || text.contains(&format!("}}, {kind} {{"))
}

/// Returns a filter that loses the messages of one kind.
fn loses(kind: &'static str) -> Option<synod_testkit::cluster::Filter<Settings>> {
    Some(Rc::new(move |envelope| !is(kind, envelope)))
}
