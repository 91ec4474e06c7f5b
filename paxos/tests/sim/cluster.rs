//! Multi-Paxos as a cluster of the simulator.

use core::time::Duration;

use synod_core::machine::{Rng, mix};
use synod_core::replicated_log::{LogEvent, LogLimits, MemoryLog};
use synod_core::{GroupId, ReadLevel};
use synod_paxos::log::planted::Bug;
use synod_paxos::log::{Config, ConfigBuilder, Message, MultiPaxos, PaxosEvent};
use synod_sim::check::Observer;
use synod_sim::{Bounds, Budget, Fault, Framed, LogUnderTest, Plan, Start, SystemUnderTest, Wire};

use crate::observer::Ballots;

/// The encoding of messages on the links.
static WIRE: Framed = Framed(GroupId(1));

/// Multi-Paxos in classic or fast rounds, optionally with a planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) bug: Option<Bug>,
    pub(crate) fast: bool,
    /// A change to the plan of every seed.
    pub(crate) focus: Option<fn(&mut Plan)>,
}

impl SystemUnderTest for Cluster {
    type Machine = MultiPaxos;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> MultiPaxos {
        let mut builder = Config::builder(start.id)
            .seed(start.seed)
            .identities(synod_core::replication::IdentitySource::Seed);
        if start.voters.contains(&start.id) {
            builder = builder.voters(start.voters.iter().copied());
        }
        let settings = Settings::draw(start.plan);
        let builder = match settings.priorities {
            true => builder.priority((mix(start.world, start.id.0) % 3) as u32),
            false => builder,
        };
        let builder = settings.give(builder);
        let builder = if self.fast {
            builder.fast_rounds()
        } else {
            builder
        };
        let builder = match self.bug {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        let config = builder.build().expect("all drawn settings are valid");
        MultiPaxos::new(config, start.restored, start.now)
            .expect("what was durable can be restored")
    }

    /// With one or two voters, fast rounds do not differ from classic ones.
    fn sizes(&self) -> &[usize] {
        if self.fast {
            &[3, 3, 4, 4, 4, 5, 5, 5, 5, 6]
        } else {
            &[1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5, 5, 5, 6, 7]
        }
    }

    /// A planted bug may break the machine's own checks, but the simulator must find it by its
    /// effects.
    fn check(&self, log: &MultiPaxos) {
        if self.bug.is_none() {
            log.check();
        }
    }

    fn notices_older_copies(&self) -> bool {
        true
    }

    /// Fewer than half of the voters may lose their disks. Other nodes may join and leave.
    fn budget(&self, voters: usize) -> Budget {
        Budget {
            lost_disks: (voters - 1) / 2,
            learners: 2,
            voters: true,
        }
    }

    fn adjust_plan(&self, plan: &mut Plan) {
        if let Some(focus) = self.focus {
            focus(plan);
        }
    }

    fn bounds(&self, plan: &Plan) -> Bounds {
        let settings = Settings::draw(plan);
        Bounds {
            // A new leader proposes the entries that it recovers, whatever the limit says. In fast
            // rounds, each voter also accepts its own offers.
            uncommitted_bytes: if self.fast {
                usize::MAX
            } else {
                settings.uncommitted + Settings::COMMAND
            },
            // The leader sends another message while there is room for one byte. The message ends
            // with the entry that exceeds the limit.
            in_flight_bytes: settings.append * (settings.window + 1) + Settings::COMMAND,
            writes: settings.writes as usize,
            ..Bounds::default()
        }
    }

    fn wire(&self) -> Option<&dyn Wire<Message>> {
        Some(&WIRE)
    }

    fn mark(&self, event: &LogEvent<PaxosEvent>) -> Option<&'static str> {
        let LogEvent::Detail(detail) = event else {
            return None;
        };
        match detail {
            PaxosEvent::Preparing { .. } => Some("paxos: phases 1"),
            PaxosEvent::Recovered { blanks: 0, .. } => Some("paxos: leaders"),
            PaxosEvent::Recovered { .. } => Some("paxos: leaders that filled gaps"),
            PaxosEvent::FastOpened { .. } => Some("paxos: slots opened"),
            PaxosEvent::Collided { .. } => Some("paxos: slots recovered"),
            PaxosEvent::Fetching { .. } => Some("paxos: followers that asked for more"),
            PaxosEvent::SnapshotInstalled { .. } => Some("paxos: snapshots installed"),
            PaxosEvent::Compacted { .. } => Some("paxos: logs compacted"),
            PaxosEvent::Membership { epoch, .. } if epoch.0 > 0 => {
                Some("paxos: later epochs entered")
            }
            PaxosEvent::LeftOut { .. } => Some("paxos: nodes left out"),
            _ => None,
        }
    }
}

impl LogUnderTest for Cluster {
    fn observers(&self) -> Vec<Box<dyn Observer>> {
        vec![Box::new(Ballots::default())]
    }

    fn strict_level(&self, plan: &Plan, rng: &mut Rng) -> ReadLevel {
        if Settings::draw(plan).lease.is_some() && rng.chance(600_000) {
            ReadLevel::Lease
        } else {
            ReadLevel::Linearizable
        }
    }
}

/// The settings of one run, which all nodes and starts share. Limits are mostly small.
struct Settings {
    round: u64,
    heartbeat: u64,
    commit_delay: u64,
    request_timeout: u64,
    forwards: bool,
    quorum_reads: bool,
    thrifty: bool,
    /// Whether nodes have different priorities.
    priorities: bool,
    /// The duration of leases in ms, and the maximum drift of clocks in µs.
    lease: Option<(u64, u64)>,
    append: usize,
    messages: usize,
    /// The limit of bytes in flight, in appends.
    window: usize,
    uncommitted: usize,
    reads: usize,
    unapplied: usize,
    log: usize,
    retained: u64,
    chunk: usize,
    writes: u64,
}

impl Settings {
    /// An upper limit for the length of commands of the key-value map, in bytes.
    const COMMAND: usize = 600;

    fn draw(plan: &Plan) -> Self {
        let mut rng = Rng::new(mix(plan.seed, 0x7061_786f));
        let mut one_of = |choices: &[u64]| {
            rng.pick(choices)
                .copied()
                .expect("lists of choices are not empty")
        };
        let bytes = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        let (round, heartbeat) = match one_of(&[0, 1, 2]) {
            0 => (60, 20),
            1 => (100, 50),
            _ => (250, 100),
        };
        let mut drawn = Self {
            round,
            heartbeat,
            commit_delay: one_of(&[0, 500, 20_000]),
            request_timeout: one_of(&[100, 500, 2_000]),
            forwards: one_of(&[0, 1, 1, 1]) == 1,
            append: bytes(one_of(&[1, 200, 1_000, 1 << 20])),
            messages: bytes(one_of(&[1, 2, 8, 256])),
            window: bytes(one_of(&[1, 4, 16])),
            uncommitted: bytes(one_of(&[700, 5_000, 64 << 20])),
            reads: bytes(one_of(&[1, 5, 10_000])),
            unapplied: bytes(one_of(&[1, 300, 32 << 20])),
            log: bytes(one_of(&[1, 400, 5_000, 64 << 20])),
            retained: one_of(&[0, 3, 20, 10_000]),
            chunk: bytes(one_of(&[40, 400, 1 << 20])),
            writes: one_of(&[1, 1, 2, 5]),
            quorum_reads: one_of(&[0, 1]) == 1,
            thrifty: one_of(&[0, 0, 1]) == 1,
            priorities: one_of(&[0, 1]) == 1,
            lease: None,
        };
        let length = one_of(&[0, 0, 3 * heartbeat, 400, 1_500]);
        // Leases cannot be used with clocks that jump.
        if length > 0 && !plan.faults.kinds.contains(&Fault::Jump) {
            // One clock may be too fast and another one too slow by this much.
            let drift = 2 * length * plan.drift_ppm / 1_000 + 1_000;
            drawn.lease = Some((length, drift));
        }
        // One entry at a time is too slow for a follower that lacks many entries.
        let each_second = 1_000_000_000 / plan.round_trip().max(1);
        // With one message for each entry, a test of many operations would only be slow.
        if plan.demand() > 400 {
            drawn.append = drawn.append.max(1_000);
            drawn.messages = drawn.messages.max(2);
        }
        let entries = drawn.append.div_ceil(200).max(1) * drawn.messages.min(drawn.window);
        if each_second * entries as u64 / 4 < plan.demand() {
            drawn.append = drawn.append.max(5_000);
            drawn.messages = drawn.messages.max(8);
        }
        // A node that lacks entries requests one page at a time, and waits for its disk before the
        // next request.
        let page = 800 * plan.demand() / each_second.max(1);
        drawn.append = drawn.append.max(bytes(page));
        if each_second * (drawn.chunk as u64) < 20_000 {
            drawn.chunk = 4_000;
        }
        drawn
    }

    fn give(self, builder: ConfigBuilder) -> ConfigBuilder {
        let ms = Duration::from_millis;
        let builder = match self.lease {
            Some((length, drift)) => builder.leader_lease(ms(length), Duration::from_micros(drift)),
            None => builder,
        };
        builder
            .election_round(ms(self.round))
            .heartbeat_interval(ms(self.heartbeat))
            .commit_delay(Duration::from_micros(self.commit_delay))
            .request_timeout(ms(self.request_timeout))
            .forward_proposals(self.forwards)
            .quorum_reads(self.quorum_reads)
            .thrifty(self.thrifty)
            .limits(LogLimits {
                command_bytes: Self::COMMAND,
                message_bytes: self.append,
                in_flight_messages: self.messages,
                in_flight_bytes: self.append * self.window,
                uncommitted_bytes: self.uncommitted,
                pending_reads: self.reads,
                unapplied_bytes: self.unapplied,
                log_bytes: self.log,
                retained_entries: self.retained,
                snapshot_chunk_bytes: self.chunk,
                writes_in_flight: self.writes,
            })
    }
}
