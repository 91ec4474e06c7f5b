//! Clusters of up to seven nodes with various quorums, under crashes, partitions and lost disks.
//! The histories of their clients must be linearizable.

use std::time::Duration;

use synod_core::GroupId;
use synod_core::journal::Journaled;
use synod_core::machine::{Rng, Ticket};
use synod_quorum::{Quorum, ReadWriteQuorums};
use synod_replicate::register::{Abd, Bug, Command, Config, Error, Event, Message, Record, Stored};
use synod_sim::{Budget, Clients, Fault, Framed, Journal, Plan, Service, Settled, Simulation};
use synod_sim::{Campaign, Start, SystemUnderTest, Wire, Workload};
use synod_testkit::hunt::{self, Hunt};
use synod_testkit::seeds;

use super::{Numbers, Op, command, number};

#[test]
fn no_seed_breaks_the_register() {
    let summary = seeds::campaign(60, "").run(&simulation(None));
    let rare = [("unknown writes", 100), ("lost storages", 20)];
    seeds::assert_passed(&summary, &rare);
}

/// The other bugs need a fault at one moment of a start. The exploration finds them.
#[test]
fn the_simulator_finds_planted_bugs() {
    let bugs = [Bug::NoWriteBack, Bug::AnswerBeforeDisk, Bug::RepeatedTag];
    for bug in hunt::selected(bugs) {
        let campaign = Campaign::new(seeds::DEFAULT_BASE, hunt::BUDGET);
        let violation = Hunt::new(bug, simulation).find(campaign);
        assert_eq!(violation.rule, "histories are linearizable");
    }
}

fn simulation(bug: Option<Bug>) -> Simulation<Nodes, Clients<ReadsAndWrites>> {
    Simulation::new(Nodes(bug), Clients(ReadsAndWrites))
}

struct Nodes(Option<Bug>);

/// Draws majorities, counts or weights. Only majorities always survive the loss of a disk.
fn quorums(start: &Start<'_, Vec<Record>>) -> ReadWriteQuorums {
    let mut rng = Rng::new(start.world);
    let members = start.voters.iter().copied();
    if start.plan.lost_disks > 0 {
        return ReadWriteQuorums::majority(members).unwrap();
    }
    let heaviest = rng.within(1, 2);
    let weights = Vec::from_iter(members.map(|id| (id, rng.within(1, heaviest) as u32)));
    let total = weights.iter().map(|(_, weight)| u64::from(*weight)).sum();
    ReadWriteQuorums::from_writes(&Quorum::weighted(rng.within(1, total), weights).unwrap())
}

impl SystemUnderTest for Nodes {
    type Machine = Abd;
    type Disk = Journal<Record>;

    fn start(&self, start: Start<'_, Vec<Record>>) -> Abd {
        let quorums = quorums(&start);
        let mut config = Config::default();
        config.timeout =
            Duration::from_millis(500) + Duration::from_nanos(start.plan.round_trip()) * 8;
        config.seed = Some(start.seed);
        config.planted = self.0;
        let mut stored = Stored::default();
        for record in start.restored {
            record.apply(&mut stored);
        }
        Abd::new(start.id, quorums, config, stored).unwrap()
    }

    fn needs_order(&self) -> bool {
        true
    }

    fn budget(&self, voters: usize) -> Budget {
        Budget {
            lost_disks: (voters - 1) / 2,
            ..Budget::default()
        }
    }

    fn adjust_plan(&self, plan: &mut Plan) {
        // A node with a damaged disk may stay down before it has admitted all others.
        let faults = plan.faults.kinds.iter_mut();
        for fault in faults.filter(|fault| **fault == Fault::Rot) {
            *fault = Fault::LostDisk;
        }
        plan.focus_on(match plan.lost_disks {
            0 => Fault::Flap,
            _ => Fault::LostDisk,
        });
        plan.work.keys = plan.work.keys.min(2);
    }

    fn wire(&self) -> Option<&dyn Wire<Message>> {
        Some(&Framed(GroupId(0)))
    }

    fn mark(&self, event: &Event) -> Option<&'static str> {
        match event {
            Event::Done(_, Err(Error::Unknown)) => Some("unknown writes"),
            Event::Done(..) => None,
            Event::Stopped(_) => Some("lost storages"),
        }
    }
}

struct ReadsAndWrites;

impl Service<Nodes> for ReadsAndWrites {
    type Model = Numbers;

    fn model(&self) -> Numbers {
        Numbers
    }

    fn draw(&self, rng: &mut Rng, work: &Workload, unique: u64) -> Op {
        let key = rng.below(work.keys);
        match rng.below(2) {
            0 => Op::Read { key },
            _ => Op::Write { key, value: unique },
        }
    }

    fn command(&self, op: &Op) -> Command {
        command(op)
    }

    fn reply(&self, reply: Result<Ticket, Error>) -> Result<Ticket, Settled<u64>> {
        reply.map_err(failed)
    }

    fn event(&self, event: Event) -> Option<(Ticket, Settled<u64>)> {
        let Event::Done(ticket, result) = event else {
            return None;
        };
        let done = |value| Settled::Done(number(value));
        Some((ticket, result.map_or_else(failed, done)))
    }
}

fn failed(error: Error) -> Settled<u64> {
    match error.may_have_effect() {
        true => Settled::Unknown,
        false => Settled::Refused,
    }
}
