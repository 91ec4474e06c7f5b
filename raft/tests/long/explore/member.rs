//! A node of the explored cluster: the real machine, with the rules for its writes.

use synod_core::machine::{Batch, mix};
use synod_core::replicated_log::{
    LogDisposition, LogEvent, LogLimits, LogLoad, LogLoaded, LogRecord, MemoryLog,
};
use synod_core::{Instant, NodeId, ReplicatedLog, Role};
use synod_raft::planted::Bug;
use synod_raft::{Config, Raft, RaftEvent};
use synod_testkit::explore::log::{LogApp, LogEffect, command, disk_after};
use synod_testkit::explore::{Driver, Host, Node, NodeOf};

use super::judge::View;

/// The settings of all nodes of a cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) nodes: u8,
    /// Whether followers forward proposals.
    pub(super) forward: bool,
    /// The length of a snapshot chunk, in bytes. A snapshot has a byte for each entry.
    pub(super) piece: usize,
    /// The number of entries before a snapshot that stay in the log.
    pub(super) retained: u64,
    pub(super) plant: Option<Bug>,
}

impl Settings {
    /// Starts a machine from a disk. `restarts` selects its seed.
    pub(super) fn raft(&self, id: NodeId, restarts: u8, disk: &MemoryLog) -> Raft {
        let builder = Config::builder(id)
            .voters(self.ids())
            .seed(mix(id.0, u64::from(restarts)))
            .forward_proposals(self.forward)
            .limits(LogLimits {
                retained_entries: self.retained,
                snapshot_chunk_bytes: self.piece,
                ..LogLimits::default()
            });
        let builder = match self.plant {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        let config = builder.for_exploration().expect("the settings are valid");
        let raft = Raft::new(config, disk.restored(usize::MAX), Instant::START);
        raft.expect("what was durable can be restored")
    }
}

/// An input of a node other than a message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Trigger {
    Tick,
    Propose(u8),
    Read,
    /// The pending write is durable.
    FinishWrite,
    /// The application takes a snapshot of all entries that it has applied.
    Snapshot,
    /// The operator asks for these voters. Only scripts do that.
    Voters(&'static [u64]),
}

/// The counters of a node that influence its messages.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Counters {
    restarts: u8,
    /// The numbers of proposals and reads since the last start, by which tickets are numbered.
    proposals: u8,
    reads: u8,
}

/// The removal of all entries from an index on.
#[derive(Debug)]
pub(super) struct Truncation {
    pub(super) index: u64,
    /// The term of the first removed entry.
    pub(super) term: u64,
}

impl Host for Settings {
    type Machine = Raft;
    type Disk = MemoryLog;
    type App = LogApp<Counters>;
    type Trigger = Trigger;
    type Effect = LogEffect<Truncation>;
    type View = View;

    fn ids(&self) -> Vec<NodeId> {
        (1..=u64::from(self.nodes)).map(NodeId).collect()
    }

    fn start(&self, id: NodeId, crashed: Option<&NodeOf<Self>>) -> NodeOf<Self> {
        let restarts = crashed.map_or(0, |node| node.app.own.restarts + 1);
        let disk = disk_after(crashed);
        let mut node = Node::new(self.raft(id, restarts, &disk), disk, Self::App::default());
        node.app.own.restarts = restarts;
        // The world decides for each write whether it completes at once.
        node.is_slow = true;
        node
    }

    fn found(&self, driver: &mut Driver<'_, Self>) {
        driver.finish_write();
    }

    fn trigger(&self, driver: &mut Driver<'_, Self>, trigger: Trigger) {
        match trigger {
            Trigger::Tick => driver.tick(),
            Trigger::Propose(command) => {
                driver.node.app.own.proposals += u8::from(driver.propose(command));
            }
            Trigger::Read => driver.node.app.own.reads += u8::from(driver.read()),
            Trigger::FinishWrite => driver.finish_write(),
            Trigger::Snapshot => {
                // With a byte for each entry, the judge can check a node that restores it.
                let applied = driver
                    .node
                    .disk
                    .iter()
                    .take(driver.node.app.applied as usize);
                driver.take_snapshot(applied.map(|(.., entry)| command(entry)).collect());
            }
            Trigger::Voters(voters) => {
                let is_accepted =
                    driver.change_voters(voters.iter().copied().map(NodeId).collect());
                assert!(is_accepted, "a script asks for possible changes");
            }
        }
    }

    /// Checks the records against the contract of the disk and the rules of figure 2.
    fn check_write(&self, driver: &mut Driver<'_, Self>, records: &Batch<LogRecord>) {
        let leads = driver.node.machine.status().role == Role::Leader;
        let mut log = driver.node.disk.clone();
        let mut records = records.iter().peekable();
        while let Some(record) = records.next() {
            match record {
                LogRecord::Put(entries) => {
                    let before = log.stamp_at(log.last()).unwrap_or_default();
                    if entries.first() != log.last().next() || before > entries.stamp() {
                        let text = format!("{entries:?} after {} {before:?}", log.last());
                        driver.violate("entries are appended, and terms rise (Raft §5.3)", text);
                    }
                }
                LogRecord::Truncate { from } => {
                    let dropped = log.stamp_at(*from);
                    let instead = match records.peek() {
                        Some(LogRecord::Put(new)) if new.first() == *from => Some(new.stamp()),
                        _ => None,
                    };
                    if leads || dropped.is_none() || instead.is_none() || dropped == instead {
                        let text = format!("drops {from} {dropped:?} and puts {instead:?}");
                        driver.violate("only a follower drops entries, to replace them", text);
                    }
                    driver.effects.push(LogEffect::Own(Truncation {
                        index: from.0,
                        term: dropped.unwrap_or_default().number,
                    }));
                }
                LogRecord::Activate {
                    meta,
                    log: LogDisposition::Replace,
                } => {
                    let agrees = log.stamp_at(meta.index()) == Some(meta.stamp);
                    if leads || agrees && log.last() > meta.index() {
                        let text = format!("has {} and installs {}", log.last(), meta.id);
                        driver.violate("a snapshot keeps a log that agrees (Raft §7)", text);
                    }
                }
                LogRecord::State(_)
                | LogRecord::Stage { .. }
                | LogRecord::Activate { .. }
                | LogRecord::Compact { .. } => {}
            }
            if let Err(error) = log.apply(record.clone()) {
                driver.violate("records keep the contract of the disk", error);
            }
        }
    }

    fn store(&self, driver: &mut Driver<'_, Self>, record: LogRecord) {
        driver.store_record(record);
    }

    fn load(&self, disk: &MemoryLog, load: &LogLoad) -> Option<LogLoaded> {
        disk.load(load)
    }

    fn on_event(&self, driver: &mut Driver<'_, Self>, event: LogEvent<RaftEvent>) {
        driver.on_log_event(event);
    }

    fn check(&self, raft: &Raft) {
        raft.check();
    }

    fn view(&self, id: NodeId, node: &NodeOf<Self>) -> View {
        View::of(self, id, node)
    }
}
