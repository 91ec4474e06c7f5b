//! The machine under test: a sequence of migrations with their records on a disk.

use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeMap;

use synod_core::machine::{Envelope, Link, LoadId, Output, Rng, Wake, WriteId, mix};
use synod_core::{Instant, Machine, NodeId};
use synod_hashring::Plan;
use synod_hashring::migration::planted::Bug;
use synod_hashring::migration::{CatchUp, Command, Config, Event, Migration, Record};
use synod_sim::{Disk, Start, SystemUnderTest};

/// The size of a value in bytes.
pub(crate) const VALUE: u64 = 16;
/// The size of a log entry in bytes. With a greater size, some seeds would write faster than they
/// copy and never catch up.
pub(crate) const LINE: u64 = 1;

pub(crate) struct Coordinator {
    pub(crate) bug: Option<Bug>,
}

/// The method to catch up, on which the coordinator and the stores must agree.
pub(crate) const fn catch_up(seed: u64) -> CatchUp {
    if mix(seed, 1) & 1 == 0 {
        CatchUp::Log
    } else {
        CatchUp::Mirror
    }
}

impl SystemUnderTest for Coordinator {
    type Machine = Series;
    type Disk = Records;

    fn start(&self, start: Start<'_, Vec<Record>>) -> Series {
        let mut rng = Rng::new(start.seed);
        let moves = rng.within(1, 4);
        let mut config = Config::builder()
            .moves(moves as usize)
            .bytes(moves * VALUE * rng.within(1, 4))
            .catch_up(catch_up(start.plan.seed))
            .retry(Duration::from_millis(rng.within(20, 300)));
        if let Some(bug) = self.bug {
            config = config.danger_plant(bug);
        }
        let config = config.build().unwrap();
        let restored = (!start.restored.is_empty()).then_some(start.restored);
        let current = restored.map(|records| Migration::resume(config.clone(), records).unwrap());
        Series {
            config,
            current,
            before: 0,
            last: 0,
        }
    }

    fn sizes(&self) -> &[usize] {
        &[1]
    }
}

/// The latest migration. The next one starts when it has finished.
pub(crate) struct Series {
    config: Config,
    current: Option<Migration>,
    /// The number of writes of earlier migrations, and of all migrations.
    before: u64,
    last: u64,
}

impl Series {
    pub(crate) fn version(&self) -> Option<u64> {
        self.current.as_ref().map(Migration::version)
    }
}

pub(crate) enum Order {
    Begin(u64, Plan),
    Tell(Command),
}

impl Machine for Series {
    type Command = Order;
    type Reply = ();
    type Message = ();
    type Record = Record;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = (u64, Event);

    fn call(&mut self, now: Instant, order: Order) {
        match order {
            Order::Begin(version, plan) => {
                let migration = Migration::start(self.config.clone(), plan, version).unwrap();
                self.current = Some(migration);
                self.before = self.last;
            }
            Order::Tell(command) => {
                if let Some(migration) = &mut self.current {
                    migration.call(now, command).unwrap();
                }
            }
        }
    }

    fn step(&mut self, _: Instant, _: Envelope<()>) {}

    fn link(&mut self, _: Instant, _: NodeId, _: Link) {}

    fn tick(&mut self, now: Instant) {
        if let Some(migration) = &mut self.current {
            migration.tick(now);
        }
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        if let Some(migration) = &mut self.current
            && let Some(own) = write.0.checked_sub(self.before).filter(|own| *own > 0)
        {
            migration.persisted(now, WriteId(own));
        }
    }

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}

    fn poll(&mut self) -> Option<Output<(), Record, (u64, Event), Infallible>> {
        let migration = self.current.as_mut()?;
        Some(match migration.poll()? {
            Output::Send(envelope) => match envelope.message {},
            Output::Load(_, load) => match load {},
            Output::Event(event) => Output::Event((migration.version(), event)),
            Output::Persist(write, records) => {
                self.last = self.before + write.0;
                Output::Persist(WriteId(self.last), records)
            }
        })
    }

    fn deadline(&self) -> Option<Wake> {
        self.current.as_ref()?.deadline()
    }
}

/// A storage that keeps the last record of each key, for all migrations.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Records(BTreeMap<u64, Record>);

impl Disk for Records {
    type Record = Record;
    type Load = Infallible;
    type Loaded = Infallible;
    type Restored = Vec<Record>;

    fn apply(&mut self, record: Record) -> Result<(), String> {
        self.0.insert(record.key(), record);
        Ok(())
    }

    fn load(&self, load: &Infallible) -> Option<Infallible> {
        match *load {}
    }

    fn restored(&self, _: usize) -> Vec<Record> {
        self.0.values().cloned().collect()
    }

    fn explains(&self, found: &Vec<Record>) -> bool {
        self.restored(0) == *found
    }
}
