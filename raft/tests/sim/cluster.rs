//! Starts Raft nodes in the simulator.

use core::time::Duration;

use synod_core::machine::{Envelope, Rng, mix};
use synod_core::replicated_log::{LogEvent, LogLimits, MemoryLog};
use synod_core::replication::IdentitySource;
use synod_core::{GroupId, NodeId, ReadLevel, Role};
use synod_raft::{Body, Config, ConfigBuilder, Message, Raft, RaftEvent};
use synod_sim::check::{Observer, RaftSafety};
use synod_sim::{Bounds, Budget, Framed, LogUnderTest, Plan, Start, SystemUnderTest, Wire};

use crate::electable::Electable;
use crate::options::Options;

/// The codec of messages.
static WIRE: Framed = Framed(GroupId(1));

/// A Raft cluster, possibly with a planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) bug: Option<synod_raft::planted::Bug>,
    pub(crate) change_bug: Option<synod_raft::planted::ChangeBug>,
    pub(crate) lease_bug: Option<synod_raft::planted::LeaseBug>,
    /// Whether each seed draws [`Options`].
    pub(crate) has_options: bool,
    /// Whether idle nodes stop their timers.
    pub(crate) quiesces: bool,
    /// A change to the plan of every seed.
    pub(crate) focus: Option<fn(&mut Plan)>,
}

impl Cluster {
    fn options(&self, plan: &Plan) -> Option<Options> {
        self.has_options.then(|| Options::draw(plan))
    }
}

impl SystemUnderTest for Cluster {
    type Machine = Raft;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> Raft {
        let mut builder = Config::builder(start.id)
            .seed(start.seed)
            .identities(IdentitySource::Seed);
        if start.voters.contains(&start.id) {
            builder = builder.voters(start.voters.iter().copied());
        }
        let settings = Settings::draw(start.plan);
        if let Some(options) = self.options(start.plan) {
            builder = options.give(builder, &start, Duration::from_millis(settings.shortest));
        }
        if self.quiesces {
            builder = builder.quiesce_after(Duration::from_millis(settings.longest));
        }
        if let Some(bug) = self.lease_bug {
            builder = builder.danger_plant_lease(bug);
        }
        let builder = settings.give(builder);
        let builder = match self.bug {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        let builder = match self.change_bug {
            Some(bug) => builder.danger_plant_change(bug),
            None => builder,
        };
        let config = builder.build().expect("all drawn settings are valid");
        Raft::new(config, start.restored, start.now).expect("what was durable can be restored")
    }

    fn check(&self, log: &Raft) {
        log.check();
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
            // A leader appends the first entry of its term even if its limit is reached.
            uncommitted_bytes: settings.uncommitted + Settings::COMMAND,
            // A leader sends another message while a byte of its limit is free, and the message
            // ends with the entry that exceeds the limit.
            in_flight_bytes: settings.append * (settings.window + 1) + Settings::COMMAND,
            writes: settings.writes as usize,
            ..Bounds::default()
        }
    }

    fn wire(&self) -> Option<&dyn Wire<Message>> {
        Some(&WIRE)
    }

    fn vow(&self, envelope: &Envelope<Message>) -> Option<(u64, NodeId)> {
        let term = envelope.message.term.0;
        match envelope.message.body {
            Body::Vote { pre: false, .. } => Some((term, envelope.from)),
            Body::Voted {
                pre: false,
                candidacy,
                granted: true,
            } => Some((candidacy.0, envelope.to)),
            _ => None,
        }
    }

    fn mark(&self, event: &LogEvent<RaftEvent>) -> Option<&'static str> {
        if matches!(event, LogEvent::Role(change) if change.role == Role::Witness) {
            return Some("raft: witnesses that follow");
        }
        let LogEvent::Detail(detail) = event else {
            return None;
        };
        match detail {
            RaftEvent::Election { pre: true, .. } => Some("raft: pre-votes"),
            RaftEvent::Election { pre: false, .. } => Some("raft: elections"),
            RaftEvent::SnapshotOffered { .. } => Some("raft: snapshots offered"),
            RaftEvent::SnapshotInstalled { .. } => Some("raft: snapshots installed"),
            RaftEvent::SnapshotDelegated { .. } => Some("raft: snapshots delegated"),
            RaftEvent::Quiesced => Some("raft: quiescent leaders"),
            RaftEvent::Truncated { .. } => Some("raft: logs truncated"),
            RaftEvent::TransferTimedOut { .. } => Some("raft: transfers timed out"),
            RaftEvent::Compacted { .. } => Some("raft: logs compacted"),
            _ => None,
        }
    }
}

impl LogUnderTest for Cluster {
    fn observers(&self) -> Vec<Box<dyn Observer>> {
        vec![Box::new(RaftSafety::new()), Box::new(Electable::default())]
    }

    fn strict_level(&self, plan: &Plan, rng: &mut Rng) -> ReadLevel {
        let has_leases = self.options(plan).is_some_and(|options| options.has_leases);
        if has_leases && rng.chance(900_000) {
            ReadLevel::Lease
        } else {
            ReadLevel::Linearizable
        }
    }

    fn max_staleness(&self, _: &Plan, rng: &mut Rng) -> Option<Duration> {
        (self.has_options && rng.chance(700_000)).then(|| Duration::from_millis(1 << rng.below(12)))
    }

    fn is_witness(&self, plan: &Plan, id: NodeId) -> bool {
        self.options(plan)
            .is_some_and(|options| options.is_witness(plan, id))
    }
}

/// The settings of all nodes and starts of a run. Small limits are more frequent than large ones.
struct Settings {
    shortest: u64,
    longest: u64,
    heartbeat: u64,
    commit_delay: u64,
    request_timeout: u64,
    forwards: bool,
    append: usize,
    messages: usize,
    /// The limit of data in flight, in appends.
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
    /// The largest command of the key-value map, in bytes.
    const COMMAND: usize = 600;

    fn draw(plan: &Plan) -> Self {
        let mut rng = Rng::new(mix(plan.seed, 0x7261_6674));
        let mut one_of = |choices: &[u64]| {
            rng.pick(choices)
                .copied()
                .expect("lists of choices are not empty")
        };
        let bytes = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        let (shortest, heartbeat) = match one_of(&[0, 1, 2]) {
            0 => (150, 20),
            1 => (300, 50),
            _ => (500, 100),
        };
        let mut drawn = Self {
            shortest,
            // With a narrow range of time-outs, split votes are frequent.
            longest: shortest * one_of(&[5, 8, 8, 20]) / 4,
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
        };
        // With one entry at a time, a follower that lacks many entries would not catch up.
        let each_second = 1_000_000_000 / plan.round_trip().max(1);
        // With one message per entry, a run with many operations is slow and tests nothing more.
        if plan.demand() > 400 {
            drawn.append = drawn.append.max(1_000);
            drawn.messages = drawn.messages.max(2);
        }
        let entries = drawn.append.div_ceil(200).max(1) * drawn.messages.min(drawn.window);
        if each_second * entries as u64 / 4 < plan.demand() {
            drawn.append = drawn.append.max(5_000);
            drawn.messages = drawn.messages.max(8);
        }
        if each_second * (drawn.chunk as u64) < 20_000 {
            drawn.chunk = 4_000;
        }
        drawn
    }

    fn give(self, builder: ConfigBuilder) -> ConfigBuilder {
        let ms = Duration::from_millis;
        builder
            .election_timeout(ms(self.shortest)..=ms(self.longest))
            .heartbeat_interval(ms(self.heartbeat))
            .commit_delay(Duration::from_micros(self.commit_delay))
            .request_timeout(ms(self.request_timeout))
            .forward_proposals(self.forwards)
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
