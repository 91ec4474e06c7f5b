//! One run: it passes the simulator's events to the servers and clients, and decides when they have
//! finished.

use synod_core::machine::Rng;
use synod_core::replicated_log::{EntryKind, LogCommand};
use synod_sim::{Fault, Plan, Scenario, ScenarioFactory};

use super::client::Client;
use super::context::{Context, Item};
use super::log::Event;
use super::oracle::Oracle;
use super::replica::{Replica, Work};
use super::setup::{Ensemble, MILLI, Regime, SETTLED};

pub(crate) struct Workload;

impl ScenarioFactory<Ensemble> for Workload {
    type Scene<'a> = Run;

    fn scene(&self, ensemble: &Ensemble, plan: &Plan) -> Run {
        Run {
            oracle: Oracle::new(ensemble, plan.nodes.len()),
            replicas: plan.nodes.iter().map(|_| None).collect(),
            clients: Vec::new(),
            leader: None,
            elected_at: 0,
        }
    }

    fn plays(&self, fault: Fault) -> bool {
        !matches!(fault, Fault::Burst | Fault::Learner)
    }
}

pub(crate) struct Run {
    oracle: Oracle,
    replicas: Vec<Option<Replica>>,
    clients: Vec<Client>,
    /// The node that has last become the leader, unless it has stepped down or crashed since.
    leader: Option<usize>,
    elected_at: u64,
}

impl Run {
    fn audit(&self, cx: &mut Context<'_>) {
        cx.later(100 * MILLI, Item::Audit);
        let steady_since = match Regime::of(cx.plan()) {
            Regime::Chaos => SETTLED,
            _ if self.leader.is_none() => return,
            Regime::Flapping => self.elected_at,
            // A node that was cut off gives its sessions their whole time-out again.
            Regime::Failovers | Regime::Blackouts => {
                let returns = self.oracle.back_at.iter().filter(|&&at| at != u64::MAX);
                returns.copied().fold(self.elected_at, u64::max)
            }
        };
        self.oracle.sessions.check_expiries(cx, steady_since);
    }

    fn cut_off(&mut self, cx: &mut Context<'_>, node: usize, rng: &mut Rng) {
        let outage = cx.plan().faults.outage.draw(rng);
        cx.partition_for(&[node], outage);
        self.oracle.back_at[node] = cx.now() + outage;
    }
}

impl Scenario<Ensemble> for Run {
    type Item = Item;

    fn on_start(&mut self, cx: &mut Context<'_>) {
        let count = cx.plan().work.clients as usize;
        self.clients = (0..count).map(|index| Client::start(cx, index)).collect();
        self.audit(cx);
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, item: Item) {
        match item {
            Item::Server(node, item) => {
                let replica = self.replicas[node].as_mut().unwrap();
                replica.on_timer(cx, item, &self.oracle.history);
            }
            Item::Client(client, item) => self.clients[client].on_timer(cx, item, &mut self.oracle),
            Item::Audit => self.audit(cx),
        }
    }

    fn event(&mut self, cx: &mut Context<'_>, node: usize, event: Event) {
        let replica = self.replicas[node].as_mut().unwrap();
        match event {
            Event::Committed(committed) => {
                for (index, kind, entry, _) in committed.iter() {
                    if kind == EntryKind::Command {
                        self.oracle.on_commit(cx, index, entry);
                    }
                }
                replica.push(cx, Work::Apply(committed));
            }
            Event::Restore(meta) => replica.push(cx, Work::Restore(meta)),
            Event::Leader(leader) => {
                if leader == Some(cx.id(node)) {
                    cx.mark("elections won");
                    self.leader = Some(node);
                    self.elected_at = cx.now();
                } else {
                    self.leader.take_if(|leader| *leader == node);
                }
                replica.on_leader(cx, leader);
            }
            Event::ProposalFailed => replica.on_proposal_failed(cx),
            Event::Stopped(stop) => panic!("the log has stopped: {stop}"),
            Event::Other => {}
        }
    }

    fn on_node_start(&mut self, cx: &mut Context<'_>, node: usize) {
        let replica = Replica::start(cx, node, &self.oracle.history);
        self.replicas[node].insert(replica).drive(cx);
        self.oracle.back_at[node] = cx.now();
    }

    fn on_node_crash(&mut self, cx: &mut Context<'_>, node: usize) {
        self.replicas[node].take().unwrap().crash(cx);
        self.oracle.back_at[node] = u64::MAX;
        self.leader.take_if(|leader| *leader == node);
    }

    fn leads(&self, _: &Context<'_>) -> Option<usize> {
        self.leader
    }

    /// Lets the leader hand over to `node`, or cuts off the leader or the lock holder's node.
    /// The checks must know which node may lose its clients, and the simulator does not report its
    /// own partitions.
    fn provoke(&mut self, cx: &mut Context<'_>, _: Fault, node: usize, rng: &mut Rng) {
        if Regime::of(cx.plan()) == Regime::Flapping {
            return self.cut_off(cx, 0, rng);
        }
        let Some(leader) = self.leader else {
            return;
        };
        let mut clients = self.clients.iter();
        let holder = clients.find_map(|client| client.node_of_holder(&self.oracle));
        match rng.below(4) {
            0 => {
                cx.strike("hand-overs");
                cx.call(leader, LogCommand::Transfer(cx.id(node)));
            }
            1 => self.cut_off(cx, leader, rng),
            _ => self.cut_off(cx, holder.unwrap_or(leader), rng),
        }
    }

    /// In the end each client has written, and no session, connection or watch is left.
    fn pending_work(&self, _: &Context<'_>) -> Option<String> {
        if let Some(client) = self.clients.iter().find(|client| !client.is_done) {
            return Some(format!("{client:?}"));
        }
        if let Some(session) = self.oracle.sessions.open().first() {
            return Some(format!("the session {session} is open"));
        }
        let last = self.oracle.history.last_index();
        let is_idle = |replica: &Replica| {
            let statistics = replica.server.statistics();
            replica.applied >= last && statistics.connections == 0 && statistics.watches == 0
        };
        let mut replicas = self.replicas.iter();
        let busy = replicas.position(|replica| !replica.as_ref().is_some_and(is_idle))?;
        Some(format!("node {busy} is behind {last}, or has a connection"))
    }

    fn verify(&mut self, cx: &mut Context<'_>) {
        for replica in self.replicas.iter().flatten() {
            replica.compared_snapshot(cx, &self.oracle.history);
        }
    }
}
