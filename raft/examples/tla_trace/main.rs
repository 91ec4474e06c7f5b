//! Runs five nodes under seeded faults and changes of the voters, and prints a trace for `raft/spec/Trace.tla`.
//!
//! `cargo run -p synod-raft --example tla_trace -- [SEED [PLANTED_BUG]]`
#![allow(clippy::print_stdout, reason = "the trace is its output")]

mod traced;
mod values;

use std::time::Duration;

use synod_core::machine::{Envelope, Link, LinkId, Rng};
use synod_core::replicated_log::LogLimits;
use synod_core::{Change, Instant, Machine, NodeId, ReplicatedLog, Role};
use synod_raft::planted::{Bug, ChangeBug};
use synod_raft::{Config, ConfigBuilder, Message};

use traced::Traced;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const NODES: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];
const FOUNDERS: usize = 3;
const ROUNDS: u32 = 800;
const ROUND: Duration = Duration::from_millis(10);

fn main() -> Result {
    let mut arguments = std::env::args().skip(1);
    let seed = arguments.next().unwrap_or_else(|| "0".into());
    let seed = seed
        .parse()
        .map_err(|_| format!("the seed {seed:?} must be a number"))?;
    let mut cluster = Cluster::new(seed, arguments.next().as_deref())?;
    for _ in 0..ROUNDS {
        cluster.now = cluster.now + ROUND;
        for slot in 0..NODES.len() {
            cluster.inject_faults(slot)?;
            cluster.call_leader(slot)?;
            cluster.run(slot)?;
        }
        cluster.deliver()?;
    }
    Ok(())
}

/// The nodes, their network and their faults.
struct Cluster {
    rng: Rng,
    now: Instant,
    nodes: Vec<Traced>,
    network: Vec<(Instant, Envelope<Message>)>,
    /// The number of each node's last start. A link has the greater number of its ends.
    starts: [u64; NODES.len()],
    isolated_until: [Instant; NODES.len()],
    stalled_until: [Instant; NODES.len()],
}

impl Cluster {
    fn new(seed: u64, bug: Option<&str>) -> Result<Self> {
        let mut rng = Rng::new(seed);
        let mut nodes = Vec::new();
        for id in NODES {
            let mut config = Config::builder(id)
                .voters(NODES.into_iter().take(FOUNDERS))
                .learners(NODES.into_iter().skip(FOUNDERS))
                .election_timeout(ROUND * 15..=ROUND * 30)
                .limits(LogLimits {
                    writes_in_flight: rng.within(1, 2),
                    ..LogLimits::default()
                });
            if let Some(name) = bug {
                config = plant(config, name)?;
            }
            nodes.push(Traced::new(config, rng.next_u64())?);
        }
        let now = Instant::START;
        let mut cluster = Self {
            rng,
            now,
            nodes,
            network: Vec::new(),
            starts: [0; NODES.len()],
            isolated_until: [now; NODES.len()],
            stalled_until: [now; NODES.len()],
        };
        (0..NODES.len()).try_for_each(|slot| cluster.connect(slot))?;
        Ok(cluster)
    }

    /// Gives a node that has started new links. On an old one, a peer would take it for the earlier
    /// process, and its disk for an older copy.
    fn connect(&mut self, slot: usize) -> Result {
        self.starts[slot] = self.starts.into_iter().max().unwrap_or(0) + 1;
        let (now, link) = (self.now, Link::Up(LinkId(self.starts[slot])));
        for peer in (0..NODES.len()).filter(|peer| *peer != slot) {
            self.nodes[slot].input(now, |raft| raft.link(now, NODES[peer], link))?;
            self.nodes[peer].input(now, |raft| raft.link(now, NODES[slot], link))?;
        }
        Ok(())
    }

    fn inject_faults(&mut self, slot: usize) -> Result {
        let node = &mut self.nodes[slot];
        // Faults matter most during a write, and at the leader.
        let rarity = if node.pending_records() > 0 || node.role() == Role::Leader {
            90
        } else {
            600
        };
        let until = self.now + ROUND * self.rng.within(5, 60) as u32;
        match self.rng.below(rarity) {
            0 => {
                let kept = self.rng.within(0, node.pending_records() as u64);
                node.crash(self.now, kept as usize, self.rng.next_u64())?;
                self.connect(slot)?;
            }
            1 => self.isolated_until[slot] = until,
            2 => self.stalled_until[slot] = until,
            _ => {}
        }
        Ok(())
    }

    /// Makes a random request. A refusal is as good as any other step.
    fn call_leader(&mut self, slot: usize) -> Result {
        let (node, rng, now) = (&mut self.nodes[slot], &mut self.rng, self.now);
        if node.role() != Role::Leader {
            return Ok(());
        }
        let mut ids = NODES.to_vec();
        rng.shuffle(&mut ids);
        ids.truncate(rng.within(1, 5) as usize);
        match rng.below(100) {
            0..5 => node.input(now, |raft| {
                raft.propose(now, vec![rng.next_u64() as u8].into())
            }),
            5..10 => node.input(now, |raft| raft.reconfigure(now, Change::Voters(ids))),
            10 => node.input(now, |raft| raft.transfer(now, ids[0])),
            _ => Ok(()),
        }
    }

    fn run(&mut self, slot: usize) -> Result {
        let (node, now) = (&mut self.nodes[slot], self.now);
        node.input(now, |raft| {
            if raft.deadline().is_some_and(|wake| wake.at <= now) {
                raft.tick(now);
            }
        })?;
        if now >= self.stalled_until[slot] && self.rng.below(3) > 0 {
            node.finish_write(now)?;
        }
        for envelope in node.take_sent() {
            let late = now + ROUND * self.rng.below(40) as u32;
            let arrivals: &[Instant] = match self.rng.below(25) {
                0 => &[],
                1 => &[late],
                2 => &[now, late],
                _ => &[now],
            };
            self.network
                .extend(arrivals.iter().map(|at| (*at, envelope.clone())));
        }
        Ok(())
    }

    fn deliver(&mut self) -> Result {
        for (_, envelope) in self.network.extract_if(.., |(at, _)| *at <= self.now) {
            let [from, to] = [envelope.from, envelope.to].map(|id| id.0 as usize - 1);
            let is_open = envelope.link.0 == self.starts[from].max(self.starts[to]);
            // The isolated nodes form a partition of their own.
            let is_isolated = |slot: usize| self.now < self.isolated_until[slot];
            if is_open && is_isolated(from) == is_isolated(to) {
                self.nodes[to].receive(self.now, envelope)?;
            }
        }
        Ok(())
    }
}

fn plant(config: ConfigBuilder, name: &str) -> Result<ConfigBuilder> {
    let changes = [
        ChangeBug::Overlapping,
        ChangeBug::JointAsOneMajority,
        ChangeBug::LearnerCounted,
    ];
    if let Some(bug) = Bug::ALL.iter().find(|bug| format!("{bug:?}") == name) {
        Ok(config.danger_plant(*bug))
    } else if let Some(bug) = changes.iter().find(|bug| format!("{bug:?}") == name) {
        Ok(config.danger_plant_change(*bug))
    } else {
        Err(format!(
            "the bug {name:?} must be one of {:?} or {changes:?}",
            Bug::ALL
        )
        .into())
    }
}
