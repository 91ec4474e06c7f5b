//! All states of real registers that compete for one seat.
//!
//! Each manager reads the seat, takes it whatever its lease says, and writes it. A store executes
//! each request at any later time or never, also after its command has ended. Its response arrives
//! at once: a register has one request at each store, so a later response equals a slower manager.
//! A manager that takes no further step has crashed or is paused. Its first read is one step, since
//! it only chooses a ballot and the versions for the first writes.

use std::rc::Rc;

use synod_commit::xa::register::planted::Bug;
use synod_commit::xa::register::{Command, Event, Failure, Message, Record, Register};
use synod_core::machine::{Envelope, Ghost, Output};
use synod_core::{Encode as _, Instant, Machine as _, NodeId};
use synod_testkit::explore::{Fingerprints, LINK, Limits, Report, Space, Transition, search};
use synod_testkit::invariant::Violation;

use super::model::{Chosen, LOG, Store, TIMEOUT, history, seat};

/// The bounds of an exploration.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    stores: usize,
    /// The number of accepts of each manager.
    accepts: &'static [u8],
    /// The pairs of a manager and a store that it never reaches.
    partitions: &'static [(usize, usize)],
    /// The responses that may be lost, after the store has executed the request or before.
    failures: u8,
    /// Whether the seat has had a holder. If not, the first store has no record, and the others an
    /// empty one.
    is_used: bool,
    /// Whether the first store may lose its data.
    may_lose_data: bool,
    /// The writes of crashed managers that may reach the first store after its loss: one for each
    /// version from 0. The first creates the record, and the others promise the first ballot.
    late_writes: u64,
}

#[derive(Clone, Hash)]
struct World {
    managers: Vec<Rc<Manager>>,
    stores: Vec<Store>,
    /// The requests that no store has executed, in the order of their managers and stores.
    requests: Vec<Request>,
    chosen: Chosen,
    partitions: &'static [(usize, usize)],
    failures: u8,
    may_lose_data: bool,
    late_writes: u64,
}

#[derive(Clone, Hash, Debug)]
struct Request {
    manager: usize,
    store: usize,
    /// Only its effect on the manager distinguishes states, and `is_late` says that.
    serial: Ghost<u64>,
    is_late: bool,
    message: Message,
}

#[derive(Clone, Hash)]
struct Manager {
    register: Option<Register>,
    stage: Stage,
    accepts: u8,
}

#[derive(Clone, Hash)]
enum Stage {
    Reading,
    /// Phase 1, which has begun when this value was chosen.
    Preparing(Chosen),
    Accepting(String),
}

impl World {
    fn new(bounds: Bounds, bug: Option<Bug>) -> Self {
        let mut stores = vec![Store::default(); bounds.stores];
        let record = match bounds.is_used {
            true => Record {
                promised: 1,
                accepted: (1, 1),
                value: seat(""),
            },
            false => Record::default(),
        };
        for store in &mut stores[usize::from(!bounds.is_used)..] {
            store.execute(Message::Write(0, record.to_bytes()));
        }
        let mut world = Self {
            managers: Vec::new(),
            stores,
            requests: Vec::new(),
            chosen: Chosen::default(),
            partitions: bounds.partitions,
            failures: bounds.failures,
            may_lose_data: bounds.may_lose_data,
            late_writes: bounds.late_writes,
        };
        for &accepts in bounds.accepts {
            let mut register = Register::new(LOG, 0, bounds.stores, TIMEOUT);
            register.bug = bug;

            world.managers.push(Rc::new(Manager {
                register: Some(register),
                stage: Stage::Reading,
                accepts,
            }));
        }
        world
    }

    fn register(&mut self, manager: usize) -> Option<&mut Register> {
        Rc::make_mut(&mut self.managers[manager]).register.as_mut()
    }

    /// Executes a request, and then all requests whose time makes no difference.
    fn execute(&mut self, position: usize) -> Outcome {
        let request = self.requests.remove(position);
        if let Message::Write(0, record) = &request.message {
            let rule = "one late write gives a lost store no promise";
            assert_eq!(*record, Record::default().to_bytes(), "{rule}");
        }
        let response = match self.partitions.contains(&(request.manager, request.store)) {
            true => Message::Failed(String::new()),
            false => self.stores[request.store].execute(request.message.clone()),
        };
        self.respond(&request, response)?;
        let is_immediate = |request: &Request| {
            let may_lose_data = self.may_lose_data && request.store == 0;
            matches!(self.managers[request.manager].stage, Stage::Reading)
                || self.partitions.contains(&(request.manager, request.store))
                || request.message == Message::ReadIdentity && !may_lose_data
        };
        match self.requests.iter().position(is_immediate) {
            Some(position) => self.execute(position),
            None => Ok(()),
        }
    }

    fn start(&mut self, manager: usize) -> Outcome {
        let register = self.register(manager).unwrap();
        register.call(Instant::START, Command::Read);
        self.drain(manager)?;
        let first = self.requests.iter().position(|it| it.manager == manager);
        self.execute(first.unwrap())
    }

    fn respond(&mut self, request: &Request, response: Message) -> Outcome {
        let envelope = Envelope {
            from: NodeId(request.store as u64),
            to: NodeId(u64::MAX),
            link: LINK,
            message: (*request.serial, response),
        };
        if let Some(register) = self.register(request.manager) {
            register.step(Instant::START, envelope);
        }
        self.drain(request.manager)
    }

    fn drain(&mut self, manager: usize) -> Outcome {
        while let Some(output) = self.register(manager).and_then(Register::poll) {
            match output {
                Output::Send(Envelope { to, message, .. }) => self.requests.push(Request {
                    manager,
                    store: to.0 as usize,
                    serial: Ghost(message.0),
                    is_late: false,
                    message: message.1,
                }),
                Output::Event(event) => self.on_event(manager, event)?,
                Output::Persist(..) | Output::Load(..) => unreachable!("it has no storage"),
            }
        }
        self.requests.retain(|request| match request.message {
            _ if !request.is_late => true,
            // Only a late write that can still succeed changes anything.
            Message::Write(expected, _) => {
                expected >= self.stores[request.store].version
                    || self.may_lose_data && request.store == 0
            }
            _ => false,
        });
        (self.requests).sort_by_key(|request| (request.manager, request.store));
        Ok(())
    }

    /// Checks the result of a command, and begins the next.
    fn on_event(&mut self, number: usize, event: Event) -> Outcome {
        for request in &mut self.requests {
            request.is_late |= request.manager == number;
        }
        let manager = Rc::make_mut(&mut self.managers[number]);
        let history = match (&manager.stage, event) {
            (Stage::Reading, Ok(_)) => {
                manager.stage = Stage::Preparing(self.chosen.clone());
                let register = manager.register.as_mut().unwrap();
                register.call(Instant::START, Command::Prepare);
                return Ok(());
            }
            (Stage::Preparing(chosen), Ok(reading)) => {
                chosen.is_in(&history(&reading.value))?;
                Some(history(&reading.value))
            }
            (Stage::Accepting(history), Ok(_)) => {
                self.chosen.add(history)?;
                Some(history.clone())
            }
            (Stage::Accepting(history), Err(Failure::Unavailable(_))) => Some(history.clone()),
            (_, Err(_)) => None,
        };
        if let Some(mut history) = history.filter(|_| manager.accepts > 0) {
            history.push(char::from(b'a' + 4 * number as u8 + manager.accepts));
            manager.accepts -= 1;
            let register = manager.register.as_mut().unwrap();
            register.call(Instant::START, Command::Accept(seat(&history)));
            manager.stage = Stage::Accepting(history);
        } else {
            *manager = Manager {
                register: None,
                stage: Stage::Reading,
                accepts: 0,
            };
        }
        Ok(())
    }
}

type Outcome = Result<(), Violation>;

#[derive(Clone, Debug)]
enum Label {
    Start(usize),
    /// The store executes a request, and responds.
    Execute(Request),
    /// The manager gets a failure. The store may still execute a write.
    Fail(Request),
    LoseData,
    LateWrite(Message),
}

struct Worlds;

impl Space for Worlds {
    type State = World;
    type Label = Label;
    type Visited = Fingerprints;

    fn successors(&mut self, world: &World, out: &mut Vec<Transition<Self>>) {
        let mut add = |label, state, outcome: Outcome| {
            out.push(Transition {
                label,
                state,
                violation: outcome.err(),
            });
        };
        if world.managers.iter().all(|it| it.register.is_none()) {
            return;
        }
        for (number, manager) in world.managers.iter().enumerate() {
            if manager.register.is_some() && matches!(manager.stage, Stage::Reading) {
                let mut next = world.clone();
                let outcome = next.start(number);
                add(Label::Start(number), next, outcome);
            }
        }
        for (position, request) in world.requests.iter().enumerate() {
            let mut next = world.clone();
            let outcome = next.execute(position);
            add(Label::Execute(request.clone()), next, outcome);
            if world.failures > 0 && !request.is_late {
                let mut next = world.clone();
                next.failures -= 1;
                next.requests[position].is_late = true;
                let outcome = next.respond(request, Message::Failed(String::new()));
                add(Label::Fail(request.clone()), next, outcome);
            }
        }
        if world.may_lose_data {
            let mut next = world.clone();
            next.may_lose_data = false;
            next.stores[0] = Store {
                has_lost_log: true,
                ..Store::default()
            };
            add(Label::LoseData, next, Ok(()));
        }
        let Store {
            version,
            has_lost_log,
            ..
        } = world.stores[0];
        if has_lost_log && version < world.late_writes {
            let record = Record {
                promised: version.min(1),
                ..Record::default()
            };
            let write = Message::Write(version, record.to_bytes());
            let mut next = world.clone();
            next.stores[0].execute(write.clone());
            add(Label::LateWrite(write), next, Ok(()));
        }
    }

    fn describe(&self, transition: &Transition<Self>) -> String {
        match &transition.label {
            Label::Start(manager) => format!("manager {manager} reads the seat"),
            Label::Execute(request) => format!("the store executes {request:?}"),
            Label::Fail(request) => format!("the manager gets a failure for {request:?}"),
            Label::LoseData => "store 0 loses its data".into(),
            Label::LateWrite(write) => format!("store 0 executes the late {write:?}"),
        }
    }
}

const ONE_STORE: Bounds = Bounds {
    stores: 1,
    accepts: &[2, 2, 1],
    partitions: &[],
    failures: 1,
    is_used: false,
    may_lose_data: false,
    late_writes: 0,
};

const THREE_STORES: Bounds = Bounds {
    stores: 3,
    accepts: &[1, 1],
    partitions: &[(0, 2)],
    failures: 1,
    is_used: true,
    may_lose_data: false,
    late_writes: 0,
};

/// The majorities of the managers share only the first store.
const ONE_IN_COMMON: Bounds = Bounds {
    accepts: &[2, 2],
    partitions: &[(0, 2), (1, 1)],
    failures: 2,
    ..THREE_STORES
};

const LOST_DATA: Bounds = Bounds {
    failures: 1,
    is_used: false,
    may_lose_data: true,
    late_writes: 2,
    ..ONE_IN_COMMON
};

fn explore(bounds: Bounds, bug: Option<Bug>) -> Report {
    search(
        &mut Worlds,
        &World::new(bounds, bug),
        Limits::from_env(300_000),
    )
}

#[test]
fn no_state_loses_a_chosen_value() {
    for bounds in [ONE_STORE, THREE_STORES, ONE_IN_COMMON, LOST_DATA] {
        let report = explore(bounds, None);
        println!("| {bounds:?} | {report} |");
        report.assert_no_violation("the register");
        assert!(report.is_complete);
    }
}

#[test]
fn the_exploration_finds_planted_bugs() {
    for (bug, bounds) in [
        (Bug::PromisesTwice, ONE_STORE),
        (Bug::AcceptsBelowPromise, ONE_STORE),
        (Bug::CountsLateResponse, ONE_IN_COMMON),
        (Bug::IgnoresLatestValue, THREE_STORES),
        (Bug::CountsMinority, ONE_IN_COMMON),
        (Bug::CountsStoreWithoutLog, LOST_DATA),
        (Bug::CreatesRecordWithPromise, LOST_DATA),
    ] {
        let report = explore(bounds, Some(bug));
        println!("| {bug:?} | {report} |");
        assert!(report.failure.is_some(), "{bug:?} is not found");
    }
}
