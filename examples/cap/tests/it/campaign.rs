//! Each mode keeps its promises under the faults that seeds draw, and planted bugs break them.
//!
//! `SYNOD_SEEDS` sets the number of seeds for each mode.

use std::collections::{BTreeMap, BTreeSet};

use synod_cap::operation::{Answer, Item, Key, Op};
use synod_cap::primary_backup::{Bug, Entry, Epoch, Event, Mode, Node, Record, Settings};
use synod_core::NodeId;
use synod_core::machine::{Rng, Ticket};
use synod_sim::linear::{Register, RegisterOp, RegisterRet};
use synod_sim::{
    Campaign, ClientScenario, Clients, DurationRange, Fault, Journal, Plan, Scenario,
    ScenarioFactory, Service, Settled, SimContext, Simulation, Start, SystemUnderTest, Turn,
    Workload,
};
use synod_testkit::hunt::{BUDGET, Hunt};
use synod_testkit::seeds;

const MASTER: NodeId = NodeId(100);

const ON_DISKS: &str = "an acknowledged write is on the disks that its mode promises";
const SURVIVES: &str = "an acknowledged write survives as its mode promises";
const LINEARIZABLE: &str = "histories are linearizable";

const fn is_synchronous(mode: Mode) -> bool {
    matches!(mode, Mode::Synchronous | Mode::Chain)
}

struct Cluster {
    mode: Mode,
    bug: Option<Bug>,
}

impl SystemUnderTest for Cluster {
    type Machine = Node;
    type Disk = Journal<Record>;

    fn start(&self, start: Start<'_, Vec<Record>>) -> Node {
        let settings = Settings {
            mode: self.mode,
            master: MASTER,
            replicas: start.voters.to_vec(),
            bug: self.bug,
        };
        Node::new(start.id, settings, start.restored, start.now)
    }

    fn sizes(&self) -> &[usize] {
        &[2, 3, 3, 4]
    }

    fn needs_order(&self) -> bool {
        true
    }

    /// Adds the master, and lets faults last long enough for it to act.
    fn adjust_plan(&self, plan: &mut Plan) {
        plan.nodes.push(MASTER);
        plan.faults.kinds.push(Fault::IsolateLeader);
        plan.faults.every = DurationRange::millis(100, 1_200);
        plan.faults.outage = DurationRange::millis(100, 1_500);
        // Each record of a journal counts as a promise, and each loss breaks a link.
        plan.faults.promise_crash_per_million /= 50;
        plan.network.lost_per_million /= 20;
        plan.network.delay.high = plan.network.delay.high.min(20_000_000);
        plan.work.clients = 4;
        plan.think = DurationRange::millis(20, 200);
        plan.patience = DurationRange::millis(50, 300);
    }
}

/// The sets as registers, whose value is the item that was added last.
struct Registers(Mode);

impl Service<Cluster> for Registers {
    type Model = Register<u64, u64>;

    fn model(&self) -> Self::Model {
        Register::new(0)
    }

    /// Draws only writes in the modes that promise nothing about reads.
    fn draw(&self, rng: &mut Rng, work: &Workload, unique: u64) -> RegisterOp<u64, u64> {
        let key = rng.below(work.keys);
        if is_synchronous(self.0) && rng.chance(work.reads_per_million) {
            RegisterOp::Read { key }
        } else {
            RegisterOp::Write { key, value: unique }
        }
    }

    fn command(&self, op: &RegisterOp<u64, u64>) -> Op {
        match *op {
            RegisterOp::Read { key } => Op::Read(Key(key)),
            RegisterOp::Write { key, value } => Op::Add(Key(key), Item(value)),
            RegisterOp::Cas { .. } => unreachable!("no client draws it"),
        }
    }

    fn reply(&self, ticket: Option<Ticket>) -> Result<Ticket, Settled<RegisterRet<u64>>> {
        ticket.ok_or(Settled::Refused)
    }

    fn event(&self, event: Event) -> Option<(Ticket, Settled<RegisterRet<u64>>)> {
        let settled = match event.answer {
            Some(Answer::Added(_)) => Settled::Done(RegisterRet::Written),
            Some(Answer::Items(items)) => {
                Settled::Done(RegisterRet::Value(items.last().map_or(0, |item| item.0)))
            }
            None => Settled::Unknown,
        };
        Some((event.ticket, settled))
    }
}

/// The simulator's clients, which check linearizability, with checks of the disks and the logs.
struct Promises(Clients<Registers>);

impl ScenarioFactory<Cluster> for Promises {
    type Scene<'a> = Checks<'a>;

    fn scene<'a>(&'a self, cluster: &'a Cluster, plan: &Plan) -> Checks<'a> {
        Checks {
            clients: self.0.scene(cluster, plan),
            disks: vec![DiskCursor::default(); plan.voters],
            writes: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
        }
    }

    /// Leaves out jumps of clocks: a master whose clock jumps ends the leases early.
    fn plays(&self, fault: Fault) -> bool {
        self.0.plays(fault) && fault != Fault::Jump
    }
}

struct Checks<'a> {
    clients: ClientScenario<'a, Cluster, Registers>,
    disks: Vec<DiskCursor>,
    writes: BTreeMap<Item, Write>,
    acknowledged: BTreeSet<Item>,
}

/// The part of a replica's disk that the checks have read.
#[derive(Clone, Default)]
struct DiskCursor {
    records: usize,
    epoch: Epoch,
}

/// The history of a write on the disks.
struct Write {
    /// The epoch in which the write first became durable, on the primary.
    epoch: Epoch,
    /// The replicas on which the write has been durable, from the primary on.
    holders: Vec<NodeId>,
}

type Context<'a> = SimContext<'a, Cluster, Turn>;

impl Checks<'_> {
    /// Reads the new records. It runs after every step, so it finds a write on the primary first.
    fn read_disks(&mut self, context: &Context<'_>) {
        for (node, cursor) in self.disks.iter_mut().enumerate() {
            let id = context.id(node);
            for record in &context.stored(node).image.records()[cursor.records..] {
                cursor.records += 1;
                let entries: &[Entry] = match record {
                    Record::Configuration(configuration) => {
                        cursor.epoch = configuration.epoch;
                        &[]
                    }
                    Record::Log(log) => &log.entries,
                    Record::Entry(entry) => std::slice::from_ref(entry),
                };
                for (_, item) in entries {
                    let write = self.writes.entry(*item).or_insert_with(|| Write {
                        epoch: cursor.epoch,
                        holders: Vec::new(),
                    });
                    if !write.holders.contains(&id) {
                        write.holders.push(id);
                    }
                }
            }
        }
    }

    fn is_on_promised_disks(&self, context: &Context<'_>, item: Item) -> bool {
        let Some(write) = self.writes.get(&item) else {
            return false;
        };
        match context.subject().mode {
            Mode::Asynchronous => true,
            Mode::SemiSynchronous => write.holders.len() >= 2,
            Mode::Synchronous | Mode::Chain => {
                let members = &epochs(context)[write.epoch.0 as usize];
                members.iter().all(|id| write.holders.contains(id))
            }
        }
    }
}

/// Returns the members of each epoch, from the disk of the master.
fn epochs(context: &Context<'_>) -> Vec<Vec<NodeId>> {
    let plan = context.plan();
    let mut epochs = vec![plan.nodes[..plan.voters].to_vec()];
    for record in context.stored(plan.voters).image.records() {
        if let Record::Configuration(configuration) = record {
            epochs.push(configuration.members.clone());
        }
    }
    epochs
}

impl Scenario<Cluster> for Checks<'_> {
    type Item = Turn;

    fn on_start(&mut self, context: &mut Context<'_>) {
        self.clients.on_start(context);
    }

    fn on_timer(&mut self, context: &mut Context<'_>, turn: Turn) {
        self.clients.on_timer(context, turn);
    }

    fn event(&mut self, context: &mut Context<'_>, node: usize, event: Event) {
        if let Some(Answer::Added(item)) = event.answer {
            self.acknowledged.insert(item);
            self.read_disks(context);
            let holds = self.is_on_promised_disks(context, item);
            context.ensure(holds, ON_DISKS, || format!("{item:?}"));
            if context.is_calm() {
                context.mark("writes after the faults");
            }
        }
        self.clients.event(context, node, event);
    }

    fn on_node_crash(&mut self, context: &mut Context<'_>, node: usize) {
        self.clients.on_node_crash(context, node);
    }

    fn after_step(&mut self, context: &mut Context<'_>, _: usize) {
        self.read_disks(context);
    }

    fn leads(&self, context: &Context<'_>) -> Option<usize> {
        context.place(epochs(context).last()?[0])
    }

    fn on_faults_end(&mut self, context: &mut Context<'_>) {
        self.clients.on_faults_end(context);
    }

    /// Waits until all replicas are members and have the same log.
    fn pending_work(&self, context: &Context<'_>) -> Option<String> {
        let epochs = epochs(context);
        let replicas = context.plan().voters;
        let log = |node| context.machine(node).map(Node::log);
        let has_converged = epochs.last()?.len() == replicas
            && log(0).is_some_and(|log| log.epoch.0 as usize == epochs.len() - 1)
            && (1..replicas).all(|node| log(node) == log(0));
        if !has_converged {
            return Some("the replicas have not converged".into());
        }
        self.clients.pending_work(context)
    }

    /// The synchronous modes lose no write, and the others only if its primary was replaced.
    fn verify(&mut self, context: &mut Context<'_>) {
        self.clients.verify(context);
        let epochs = epochs(context);
        let log = context.machine(0).expect("all nodes run").log();
        let survivors = BTreeSet::from_iter(log.entries.iter().map(|(_, item)| *item));
        for item in self.acknowledged.difference(&survivors) {
            let since = &epochs[self.writes[item].epoch.0 as usize..];
            let had_failover = since.iter().any(|members| members[0] != since[0][0]);
            let may_be_lost = had_failover && !is_synchronous(context.subject().mode);
            context.ensure(may_be_lost, SURVIVES, || format!("{item:?}"));
            context.mark("writes lost in a failover");
        }
        for _ in epochs.windows(2).filter(|two| two[0][0] != two[1][0]) {
            context.mark("failovers");
        }
    }
}

fn simulation(mode: Mode, bug: Option<Bug>) -> Simulation<Cluster, Promises> {
    Simulation::new(Cluster { mode, bug }, Promises(Clients(Registers(mode))))
}

#[test]
fn no_seed_breaks_the_promises_of_a_mode() {
    for mode in [
        Mode::Asynchronous,
        Mode::SemiSynchronous,
        Mode::Synchronous,
        Mode::Chain,
    ] {
        let summary = seeds::campaign(2, "").run(&simulation(mode, None));
        let rare = [("failovers", 2_000), ("writes after the faults", 1_000)];
        seeds::assert_passed(&summary, &rare);
    }
}

#[test]
fn each_planted_bug_is_found() {
    for (bug, mode, rules) in [
        (
            Bug::AckBeforeDurable,
            Mode::SemiSynchronous,
            &[ON_DISKS][..],
        ),
        (
            Bug::NoFence,
            Mode::Chain,
            &[ON_DISKS, SURVIVES, LINEARIZABLE],
        ),
        (Bug::ReadWithoutLease, Mode::Synchronous, &[LINEARIZABLE]),
        (
            Bug::PromoteNewMember,
            Mode::Synchronous,
            &[SURVIVES, LINEARIZABLE],
        ),
    ] {
        let hunt = Hunt::new(bug, |bug| simulation(mode, bug));
        let violation = hunt.find(Campaign::new("cap", BUDGET).threads(1));
        assert!(rules.contains(&violation.rule), "{bug:?}: {violation}");
    }
}
