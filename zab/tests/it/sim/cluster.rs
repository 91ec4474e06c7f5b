//! Starts ZAB nodes in the simulator.

use core::time::Duration;

use synod_core::machine::Envelope;
use synod_core::replicated_log::{LogEvent, LogLimits, MemoryLog};
use synod_core::{GroupId, NodeId};
use synod_sim::check::Observer;
use synod_sim::{
    Bounds, Budget, Fault, Framed, Kv, LogUnderTest, Plan, Simulation, Start, SystemUnderTest, Wire,
};
use synod_testkit::settings::{self, Draw};
use synod_zab::ElectionKind::{AskAll, Fast};
use synod_zab::{Body, Config, ConfigBuilder, ElectionKind, Message, Zab, ZabEvent};

use super::observer::Primaries;

/// The codec of messages.
static WIRE: Framed = Framed(GroupId(1));

/// A ZAB cluster, possibly with a planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) bug: Option<synod_zab::planted::Bug>,
    /// A change to the plan of every seed.
    pub(crate) focus: Option<fn(&mut Plan)>,
}

impl Cluster {
    /// Returns a cluster whose leadership is often transferred.
    pub(crate) fn transferring() -> Self {
        Self {
            bug: None,
            focus: Some(|plan| plan.focus_on(Fault::Transfer)),
        }
    }

    /// Returns a cluster that loses disks while its voters change.
    pub(crate) fn losing_disks() -> Self {
        Self {
            focus: Some(Plan::lose_disks_while_voters_change),
            ..Self::default()
        }
    }

    pub(crate) const fn simulation(self) -> Simulation<Self, Kv> {
        Simulation::new(self, Kv)
    }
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

    fn budget(&self, voters: usize) -> Budget {
        settings::budget(voters)
    }

    fn adjust_plan(&self, plan: &mut Plan) {
        if let Some(focus) = self.focus {
            focus(plan);
        }
    }

    fn bounds(&self, plan: &Plan) -> Bounds {
        settings::bounds(&Settings::draw(plan).limits)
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

/// The settings of all nodes and starts of a run.
struct Settings {
    sync_limit: u64,
    ping: u64,
    finalise_wait: u64,
    commit_delay: u64,
    request_timeout: u64,
    forwards: bool,
    epoch_entries: u64,
    limits: LogLimits,
    election: ElectionKind,
}

impl Settings {
    fn draw(plan: &Plan) -> Self {
        let mut draw = Draw::new(plan, 0x007a_6162);
        let (sync_limit, ping) = draw.one_of(&[(300, 20), (600, 50), (1_000, 100)]);
        Self {
            sync_limit,
            ping,
            finalise_wait: draw.one_of(&[0, 50, 200]),
            commit_delay: draw.one_of(&[0, 500, 20_000]),
            request_timeout: draw.one_of(&[100, 500, 2_000]),
            forwards: draw.one_of(&[false, true, true, true]),
            epoch_entries: draw.one_of(&[30, 300, u64::from(u32::MAX), u64::from(u32::MAX)]),
            limits: draw.limits(0),
            election: draw.one_of(&[Fast, Fast, Fast, AskAll]),
        }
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
            .limits(self.limits)
    }
}
