//! Starts ZAB nodes in the simulator.

use core::time::Duration;

use synod_core::machine::{Envelope, Rng, mix};
use synod_core::replicated_log::{LogEvent, LogLimits, MemoryLog};
use synod_core::{GroupId, NodeId};
use synod_sim::check::Observer;
use synod_sim::{Bounds, Budget, Framed, LogUnderTest, Plan, Start, SystemUnderTest, Wire};
use synod_zab::{Body, Config, ConfigBuilder, ElectionKind, Message, Zab, ZabEvent};

use crate::observer::Primaries;

/// The codec of messages.
static WIRE: Framed = Framed(GroupId(1));

/// A ZAB cluster, possibly with a planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) bug: Option<synod_zab::planted::Bug>,
    /// A change to the plan of every seed.
    pub(crate) focus: Option<fn(&mut Plan)>,
}

impl SystemUnderTest for Cluster {
    type Machine = Zab;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> Zab {
        let mut builder = Config::builder(start.id)
            .seed(start.seed)
            .identities(synod_core::replication::IdentitySource::Seed);
        if start.voters.contains(&start.id) {
            builder = builder.voters(start.voters.iter().copied());
        }
        let builder = Settings::draw(start.plan).give(builder);
        let builder = match self.bug {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        let config = builder.build().expect("all drawn settings are valid");
        Zab::new(config, start.restored, start.now).expect("what was durable can be restored")
    }

    fn check(&self, log: &Zab) {
        log.check();
    }

    fn needs_order(&self) -> bool {
        true
    }

    fn notices_older_copies(&self) -> bool {
        true
    }

    /// Fewer than half of the voters may lose their disks. Members may join and leave, as voters or
    /// observers.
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
            // A leader appends the first entry of its epoch even if its limit is reached.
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

    /// In an epoch, a node follows one leader or leads.
    fn vow(&self, envelope: &Envelope<Message>) -> Option<(u64, NodeId)> {
        match &envelope.message.body {
            Body::AckEpoch(told) if told.current.is_some() => Some((told.epoch.0, envelope.to)),
            Body::NewEpoch { epoch, .. } => Some((epoch.0, envelope.from)),
            _ => None,
        }
    }

    fn mark(&self, event: &LogEvent<ZabEvent>) -> Option<&'static str> {
        if matches!(event, LogEvent::Role(change) if change.why == "it transfers the leadership") {
            return Some("zab: transfers completed");
        }
        let LogEvent::Detail(detail) = event else {
            return None;
        };
        match detail {
            ZabEvent::Election { .. } => Some("zab: elections"),
            ZabEvent::Discovery { .. } => Some("zab: epochs proposed"),
            ZabEvent::Synchronising { .. } => Some("zab: nodes brought up to date"),
            ZabEvent::SnapshotOffered { .. } => Some("zab: snapshots offered"),
            ZabEvent::SnapshotInstalled { .. } => Some("zab: snapshots installed"),
            ZabEvent::Truncated { .. } => Some("zab: logs truncated"),
            ZabEvent::Compacted { .. } => Some("zab: logs compacted"),
            ZabEvent::TransferAborted { .. } => Some("zab: transfers aborted"),
            _ => None,
        }
    }
}

impl LogUnderTest for Cluster {
    fn observers(&self) -> Vec<Box<dyn Observer>> {
        vec![Box::new(Primaries::default())]
    }
}

/// The settings of all nodes and starts of a run. Small limits are more frequent than large ones.
struct Settings {
    sync_limit: u64,
    ping: u64,
    finalise_wait: u64,
    commit_delay: u64,
    request_timeout: u64,
    forwards: bool,
    epoch_entries: u64,
    append: usize,
    messages: usize,
    /// The limit of data in flight, in messages.
    window: usize,
    uncommitted: usize,
    reads: usize,
    unapplied: usize,
    log: usize,
    retained: u64,
    chunk: usize,
    writes: u64,
    election: ElectionKind,
}

impl Settings {
    /// The largest command of the key-value map, in bytes.
    const COMMAND: usize = 600;

    fn draw(plan: &Plan) -> Self {
        let mut rng = Rng::new(mix(plan.seed, 0x007a_6162));
        let mut one_of = |choices: &[u64]| {
            rng.pick(choices)
                .copied()
                .expect("lists of choices are not empty")
        };
        let bytes = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        let (sync_limit, ping) = match one_of(&[0, 1, 2]) {
            0 => (300, 20),
            1 => (600, 50),
            _ => (1_000, 100),
        };
        let mut drawn = Self {
            sync_limit,
            ping,
            finalise_wait: one_of(&[0, 50, 200]),
            commit_delay: one_of(&[0, 500, 20_000]),
            request_timeout: one_of(&[100, 500, 2_000]),
            forwards: one_of(&[0, 1, 1, 1]) == 1,
            epoch_entries: one_of(&[30, 300, u64::from(u32::MAX), u64::from(u32::MAX)]),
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
            election: match one_of(&[0, 0, 0, 1]) {
                0 => ElectionKind::Fast,
                _ => ElectionKind::AskAll,
            },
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
            .election(self.election)
            .sync_limit(ms(self.sync_limit))
            .heartbeat_interval(ms(self.ping))
            .finalise_wait(ms(self.finalise_wait))
            .notification_interval(ms(100)..=ms(1_000))
            .commit_delay(Duration::from_micros(self.commit_delay))
            .request_timeout(ms(self.request_timeout))
            .forward_proposals(self.forwards)
            .epoch_entries(self.epoch_entries)
            .limits(LogLimits {
                command_bytes: Self::COMMAND,
                message_bytes: self.append,
                in_flight_messages: self.messages,
                in_flight_bytes: self.append * self.window,
                uncommitted_bytes: self.uncommitted,
                unapplied_bytes: self.unapplied,
                log_bytes: self.log,
                retained_entries: self.retained,
                pending_reads: self.reads,
                snapshot_chunk_bytes: self.chunk,
                writes_in_flight: self.writes,
            })
    }
}
