//! Bugs that are planted around a correct log: one for each level of reads, and a restless timer.

use core::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Envelope, Link, LoadId, Output, Rng, Ticket, Wake, WriteId};
use synod_core::replicated_log::{
    LogCommand, LogEvent, LogLoad, LogLoaded, LogRecord, MemoryLog, SnapshotMeta,
};
use synod_core::{
    Change, Instant, LogIndex, Machine, NodeId, ReadLevel, Rejected, ReplicatedLog, Status,
};
use synod_raft::{Message, Raft, RaftEvent};
use synod_sim::check::InvariantViolation;
use synod_sim::{Campaign, Kv, LogUnderTest, Plan, Simulation, Start, SystemUnderTest};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    /// The timer is due again as soon as it has fired. A real node would use a core permanently.
    Restless,
    /// A linearizable read asks no other node.
    Unconfirmed,
    /// Every node reads as if it held a lease.
    LeaseAssumed,
    /// A read of a session ignores its token.
    TokenIgnored,
    /// A stale read is answered at the end of the log, which may not be committed.
    Uncommitted,
    /// The reads that renew a bound on the staleness ask no other node.
    BoundUnconfirmed,
}

/// Raft with a bug.
struct Planted {
    bug: Bug,
    /// The latest stale read.
    stale: Option<Ticket>,
    raft: Raft,
    now: Instant,
}

impl Machine for Planted {
    type Command = LogCommand;
    type Reply = Result<Option<Ticket>, Rejected>;
    type Message = Message;
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Event = LogEvent<RaftEvent>;

    fn call(&mut self, now: Instant, command: LogCommand) -> Self::Reply {
        self.raft.call(now, command)
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Message>) {
        self.raft.step(now, envelope);
    }

    fn link(&mut self, now: Instant, peer: NodeId, link: Link) {
        self.raft.link(now, peer, link);
    }

    fn tick(&mut self, now: Instant) {
        self.now = now;
        self.raft.tick(now);
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        self.raft.persisted(now, write);
    }

    fn loaded(&mut self, now: Instant, load: LoadId, answer: Option<LogLoaded>) {
        self.raft.loaded(now, load, answer);
    }

    fn poll(&mut self) -> Option<Output<Message, LogRecord, LogEvent<RaftEvent>, LogLoad>> {
        let mut output = self.raft.poll()?;
        if let Output::Event(LogEvent::Read { ticket, index }) = &mut output
            && self.bug == Bug::Uncommitted
            && self.stale == Some(*ticket)
        {
            *index = self.raft.status().last;
        }
        Some(output)
    }

    fn deadline(&self) -> Option<Wake> {
        let (at, why) = (self.now, "as always");
        (self.bug == Bug::Restless)
            .then_some(Wake { at, why })
            .or_else(|| self.raft.deadline())
    }
}

impl ReplicatedLog for Planted {
    type Detail = RaftEvent;

    fn propose(&mut self, now: Instant, command: Bytes) -> Result<Ticket, Rejected> {
        self.raft.propose(now, command)
    }

    fn read(&mut self, now: Instant, level: ReadLevel) -> Result<Ticket, Rejected> {
        let served = match (self.bug, level) {
            (Bug::Unconfirmed | Bug::BoundUnconfirmed, ReadLevel::Linearizable)
            | (Bug::LeaseAssumed, ReadLevel::Lease)
            | (Bug::TokenIgnored, ReadLevel::Session(_)) => ReadLevel::Stale,
            (_, ReadLevel::Lease) => ReadLevel::Linearizable,
            (_, level) => level,
        };
        let ticket = self.raft.read(now, served)?;
        if level == ReadLevel::Stale {
            self.stale = Some(ticket);
        }
        Ok(ticket)
    }

    fn reconfigure(&mut self, now: Instant, change: Change) -> Result<Ticket, Rejected> {
        self.raft.reconfigure(now, change)
    }

    fn transfer(&mut self, now: Instant, to: NodeId) -> Result<(), Rejected> {
        self.raft.transfer(now, to)
    }

    fn applied(&mut self, now: Instant, through: LogIndex) {
        self.raft.applied(now, through);
    }

    fn describe(&self, applied: LogIndex) -> Option<SnapshotMeta> {
        self.raft.describe(applied)
    }

    fn compact(&mut self, now: Instant, snapshot: SnapshotMeta) {
        self.raft.compact(now, snapshot);
    }

    fn status(&self) -> Status {
        self.raft.status()
    }
}

impl SystemUnderTest for Bug {
    type Machine = Planted;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> Planted {
        Planted {
            bug: *self,
            stale: None,
            now: start.now,
            raft: crate::cluster::OnRaft.start(start),
        }
    }
}

impl LogUnderTest for Bug {
    fn strict_level(&self, _: &Plan, _: &mut Rng) -> ReadLevel {
        if *self == Self::Unconfirmed {
            ReadLevel::Linearizable
        } else {
            ReadLevel::Lease
        }
    }

    fn max_staleness(&self, _: &Plan, _: &mut Rng) -> Option<Duration> {
        (*self == Self::BoundUnconfirmed).then_some(Duration::from_millis(100))
    }
}

fn violation(bug: Bug, seeds: u64) -> InvariantViolation {
    let campaign = Campaign::new("restless", seeds).shrink(None);
    let failure = campaign.run(&Simulation::new(bug, Kv)).failure;
    let (_, failure, _) = failure.unwrap_or_else(|| panic!("{bug:?} is not found"));
    failure.breach
}

#[test]
fn a_machine_that_never_lets_time_pass_is_found_out() {
    assert_eq!(violation(Bug::Restless, 1).rule, "time goes on");
}

#[test]
fn a_bug_is_found_at_each_level_of_reads() {
    let fresh = "a read sees what was committed before it was asked";
    for (bug, rule, evidence) in [
        (Bug::Unconfirmed, fresh, "Linearizable"),
        (Bug::LeaseAssumed, fresh, "Linearizable"),
        (Bug::TokenIgnored, fresh, "Session"),
        (
            Bug::Uncommitted,
            "a read is ready once its index is handed out",
            "answers a read",
        ),
        (
            Bug::BoundUnconfirmed,
            "a read is no staler than its bound",
            "100ms",
        ),
    ] {
        let found = violation(bug, 30);
        assert!(
            found.rule == rule && found.evidence.contains(evidence),
            "{bug:?}: {found}"
        );
    }
}
