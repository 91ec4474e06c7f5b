//! Random schedules on the test cluster, with lost, repeated and reordered messages, and crashes during writes. The
//! simulator of `synod-sim` does this in more depth.

use std::collections::BTreeMap;

use synod_core::machine::{Rng, Ticket};
use synod_core::replicated_log::LogEvent;
use synod_core::{LogIndex, NodeId, ReadLevel, ReplicatedLog, Role};
use synod_testkit::{cases, with_limits};

use super::cluster::{Cluster, for_seeds, ms, n};

struct RandomSchedule {
    cluster: Cluster,
    rng: Rng,
    /// The leader of each term.
    leaders: BTreeMap<u64, NodeId>,
    /// How many events of each node were checked.
    seen: BTreeMap<NodeId, usize>,
    /// The last index that was delivered to each node since its start.
    delivered: BTreeMap<NodeId, LogIndex>,
    /// The unresolved tickets of each node since its start, with the number of the proposal, or 0 for a read.
    open: BTreeMap<(NodeId, Ticket), u64>,
    /// The lowest index that each read must see.
    floors: BTreeMap<(NodeId, Ticket), LogIndex>,
    acknowledged: u64,
    proposals: u64,
}

impl RandomSchedule {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let size = [1, 2, 3, 3, 3, 4, 5][rng.below(7) as usize];
        let cluster = Cluster::with(
            size,
            with_limits!(retained_entries: 3, snapshot_chunk_bytes: 3, log_bytes: 400, message_bytes: 200, in_flight_messages: 4, in_flight_bytes: 1000, unapplied_bytes: 300, uncommitted_bytes: 1 << 21),
        );
        Self {
            cluster,
            rng,
            leaders: BTreeMap::new(),
            seen: BTreeMap::new(),
            delivered: BTreeMap::new(),
            open: BTreeMap::new(),
            floors: BTreeMap::new(),
            acknowledged: 0,
            proposals: 0,
        }
    }

    fn any(&mut self) -> NodeId {
        n(self.rng.within(1, self.cluster.nodes.len() as u64))
    }

    fn step(&mut self) {
        let id = self.any();
        let up = self.cluster.node(id).up;
        match self.rng.below(100) {
            0..40 => self.deliver(),
            40..60 if up => {
                self.cluster.sync(id);
            }
            60..70 => {
                let step = [0, 1, 5, 20, 100][self.rng.below(5) as usize];
                self.cluster.now = self.cluster.now + ms(step);
                self.cluster.tick();
            }
            70..82 if up => self.propose(id),
            82..90 if up => self.read(id),
            90..92 if up => self.snapshot(id),
            92..94 if up => self.crash(id),
            94..97 if !up => {
                self.forget(id);
                self.cluster.restart(id);
            }
            97 => {
                let other = self.any();
                self.cluster.cut.push((id, other));
            }
            98.. => self.cluster.cut.clear(),
            _ => {}
        }
        let ids: Vec<NodeId> = self.cluster.ids();
        for id in ids {
            self.cluster.pump(id);
            self.check_events(id);
        }
    }

    fn deliver(&mut self) {
        let len = self.cluster.network.len() as u64;
        if len == 0 {
            return;
        }
        let at = self.rng.below(len) as usize;
        let envelope = self.cluster.network[at].clone();
        if !self.rng.chance(50_000) {
            self.cluster.network.remove(at);
        }
        if self.rng.chance(50_000) {
            return;
        }
        self.cluster.deliver(envelope);
    }

    fn propose(&mut self, id: NodeId) {
        self.proposals += 1;
        let command = format!("{}", self.proposals);
        if let Ok(ticket) = self.cluster.propose(id, &command) {
            let twice = self.open.insert((id, ticket), self.proposals);
            assert_eq!(twice, None, "a ticket is given out once");
        }
    }

    fn read(&mut self, id: NodeId) {
        let level = if self.rng.chance(800_000) {
            ReadLevel::Linearizable
        } else {
            ReadLevel::Stale
        };
        if let Ok(ticket) = self.cluster.read(id, level) {
            self.open.insert((id, ticket), 0);
            if level == ReadLevel::Linearizable {
                let last = self.cluster.protocol.committed.keys().next_back();
                let last = last.copied().unwrap_or_default();
                self.floors.insert((id, ticket), last);
            }
        }
    }

    /// Takes a snapshot of everything that the node has applied.
    fn snapshot(&mut self, id: NodeId) {
        let node = self.cluster.node_mut(id);
        let at = node.status().applied;
        if node.writing.is_empty() && node.machine.describe(at).is_some() {
            node.snapshot(at, format!("state at {at}").as_bytes());
        }
    }

    /// Stops a node. Of its writes under way, a random part survives.
    fn crash(&mut self, id: NodeId) {
        let writing = self.cluster.node(id).writing.iter();
        let pending: usize = writing.map(|(_, records)| records.len()).sum();
        let kept = self.rng.below(pending as u64 + 1) as usize;
        self.cluster.crash_keeping(id, kept);
        self.forget(id);
    }

    fn forget(&mut self, id: NodeId) {
        self.open.retain(|(node, _), _| *node != id);
        self.floors.retain(|(node, _), _| *node != id);
        self.seen.remove(&id);
        self.delivered.remove(&id);
    }

    fn check_events(&mut self, id: NodeId) {
        let server = &self.cluster.node(id);
        if !server.up {
            return;
        }
        let from = self.seen.insert(id, server.events.len()).unwrap_or(0);
        let status = server.status();
        if status.role == Role::Leader {
            let leader = *self.leaders.entry(status.era).or_insert(id);
            assert_eq!(
                leader, id,
                "election safety: one leader in term {}",
                status.era
            );
        }
        let new = server.events[from..].to_vec();
        for event in new {
            self.check_event(id, event);
        }
    }

    fn check_event(&mut self, id: NodeId, event: synod_raft::Event) {
        match event {
            LogEvent::Committed(committed) => {
                for (index, _, command, ticket) in committed.iter() {
                    self.delivered.insert(id, index);
                    if let Some(ticket) = ticket {
                        let proposal = self.open.remove(&(id, ticket)).expect("an open ticket");
                        assert_eq!(
                            command,
                            &proposal.to_string(),
                            "the ticket is for this command"
                        );
                        self.acknowledged += 1;
                    }
                }
            }
            LogEvent::Restore(meta) => {
                let image = &self.cluster.node(id).disk;
                // A newer snapshot may have replaced this one. Then it has an event of its own.
                let current = image.snapshot().expect("a snapshot to restore is on disk");
                if *current == meta {
                    let contents = image.snapshot_contents().unwrap();
                    assert_eq!(contents, format!("state at {}", meta.index()));
                } else {
                    assert!(
                        current.index() > meta.index(),
                        "a snapshot to restore is on disk"
                    );
                }
                self.delivered.insert(id, meta.index());
            }
            LogEvent::Read { ticket, index } => {
                self.open.remove(&(id, ticket)).expect("an open read");
                let delivered = self.delivered.get(&id).copied().unwrap_or_default();
                assert!(
                    delivered >= index || index == LogIndex::START,
                    "{id} has applied {index}"
                );
                if let Some(floor) = self.floors.remove(&(id, ticket)) {
                    assert!(
                        index >= floor,
                        "a read at {id} sees {index}, {floor} was committed"
                    );
                }
            }
            LogEvent::Displaced(ticket)
            | LogEvent::Unknown(ticket)
            | LogEvent::Refused(ticket, _) => {
                let proposal = self.open.remove(&(id, ticket)).expect("an open ticket");
                if !matches!(event, LogEvent::Unknown(_)) && proposal > 0 {
                    let text = proposal.to_string();
                    let mut log = self.cluster.protocol.committed.values();
                    assert!(log.all(|it| it.1.payload != text), "{text} did not happen");
                }
                self.floors.remove(&(id, ticket));
            }
            LogEvent::Stopped(why) => panic!("{id}: {why}"),
            LogEvent::Role(_) | LogEvent::Detail(_) => {}
        }
    }

    /// Ends all faults. The cluster must make progress and agree.
    fn recover(&mut self) {
        self.cluster.cut.clear();
        let ids: Vec<NodeId> = self.cluster.ids();
        for &id in &ids {
            if !self.cluster.node(id).up {
                self.forget(id);
                self.cluster.restart(id);
            }
        }
        for _ in 0..300 {
            self.cluster.run(ms(20));
            ids.iter().for_each(|id| self.check_events(*id));
            if let Some(leader) = self.cluster.leader() {
                self.propose(leader);
                self.cluster.settle();
                self.cluster.run(ms(5));
                ids.iter().for_each(|id| self.check_events(*id));
                let last = self.cluster.status(leader).last;
                let caught_up = |id: &NodeId| {
                    let status = self.cluster.status(*id);
                    status.committed == last && status.applied == last
                };
                if ids.iter().all(caught_up) && self.open.is_empty() {
                    return;
                }
            }
        }
        for (id, server) in &self.cluster.nodes {
            println!("{id}: {:?}", server.status());
        }
        panic!("no progress after the faults, open: {:?}", self.open);
    }
}

fn run(seed: u64) -> u64 {
    let mut schedule = RandomSchedule::new(seed);
    for _ in 0..1500 {
        schedule.step();
    }
    schedule.recover();
    schedule.acknowledged
}

#[test]
fn random_schedules_break_no_invariant() {
    let acknowledged = for_seeds(cases!(20, 200), run);
    let sum: u64 = acknowledged.iter().sum();
    assert!(sum > acknowledged.len() as u64 * 10, "{acknowledged:?}");
}
