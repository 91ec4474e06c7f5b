//! Recovery from the loss of a majority: the log of a stopped node becomes a backup.

use alloc::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use synod_core::machine::LogProtocol;
use synod_core::machine::labels::Labels;
use synod_core::replicated_log::{Entry, EntryKind, SnapshotMeta};
use synod_core::replication::{Recoverable, StoredNode};
use synod_core::{Chunks, LogIndex, StateMachine, StateMachineError};

use super::error::BackupError;
use super::info::{BackupInfo, BackupKind};
use super::source::Backup;
use crate::wal::{self, Inspection, WalConfig};

/// The log of a stopped node whose cluster has lost its majority forever. It is only read.
///
/// ```no_run
/// use synod_node::backup::{self, Survivor};
/// use synod_node::wal::WalConfig;
///
/// # fn example(empty: impl synod_core::StateMachine + Send + 'static) -> Result<(), backup::BackupError> {
/// let survivor = Survivor::open::<synod_raft::Raft>("data/2", WalConfig::default())?;
/// println!("{}", survivor.report()); // compare all survivors, and read the risks
/// backup::save(survivor.into_backup(empty)?, "recovered.backup")?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Survivor {
    log: Inspection,
    report: SurvivorReport,
    command: fn(&Entry) -> Option<Bytes>,
    /// The last entry to apply.
    through: LogIndex,
}

impl Survivor {
    /// Verifies the log that a node of the protocol `L` has left in `directory`.
    ///
    /// # Errors
    ///
    /// [`BackupError::Storage`] if the log is in use, absent or damaged, [`BackupError::Protocol`]
    /// if another protocol wrote it, and [`BackupError::Nothing`] if it has no entries.
    pub fn open<L: Recoverable>(
        directory: impl AsRef<Path>,
        config: WalConfig,
    ) -> Result<Self, BackupError> {
        Self::new::<L>(wal::inspect(directory, config)?)
    }

    /// Verifies a log of the protocol `L`. [`Inspection::of`] reads it from a storage of your own.
    ///
    /// # Errors
    ///
    /// As for [`open`](Self::open).
    pub fn new<L: Recoverable>(log: Inspection) -> Result<Self, BackupError> {
        // A partly received snapshot is not used, so its damage must not prevent a recovery.
        log.snapshot().try_for_each(|chunk| chunk.map(drop))?;
        let contents = log.contents();
        let snapshot = contents
            .snapshot
            .as_ref()
            .map_or(LogIndex::START, SnapshotMeta::index);
        let last = contents.last().max(snapshot);
        let stored = L::examine(contents)?.filter(|_| last > LogIndex::START);
        let runs = contents.runs.iter().filter(|run| run.last > snapshot);
        let present = runs.map(|run| run.last.since(run.first.previous().max(snapshot)));
        let report = SurvivorReport {
            stored: stored.ok_or(BackupError::Nothing)?,
            snapshot,
            last,
            missing: last.since(snapshot) - present.sum::<u64>(),
        };
        Ok(Self {
            log,
            report,
            command: L::command,
            through: last,
        })
    }

    /// Returns the facts by which survivors are compared. Their text includes the risks.
    #[must_use]
    pub const fn report(&self) -> &SurvivorReport {
        &self.report
    }

    /// Leaves out the entries after `last`, for example those from [`StoredNode::outdated_from`] on.
    /// Entries that are proven to be committed always stay.
    #[must_use]
    pub fn through(mut self, last: LogIndex) -> Self {
        self.through = last.max(self.report.stored.committed).min(self.report.last);
        self
    }

    /// Restores the survivor's snapshot in `state_machine`, applies every later entry, and freezes
    /// the result. Uncommitted entries count, because the lost nodes may have acknowledged them.
    ///
    /// `state_machine` must be as on the first start of a node, with the same wrappers and limits.
    /// But if the survivor's database stands in for its snapshot, it must have that database, and
    /// continues from there.
    ///
    /// # Errors
    ///
    /// [`BackupError::StateMachineNotEmpty`], [`BackupError::StateMachine`] and
    /// [`BackupError::Storage`].
    pub fn into_backup(
        self,
        mut state_machine: impl StateMachine + Send + 'static,
    ) -> Result<Backup, BackupError> {
        let SurvivorReport { snapshot, last, .. } = self.report;
        let applied = state_machine.applied();
        let stored = self.log.contents().snapshot.as_ref();
        let has_marker = stored.is_some_and(|it| it.size == 0);
        if applied > LogIndex::START && (!has_marker || applied > last) {
            return Err(BackupError::StateMachineNotEmpty(applied));
        }
        let through = self.through.max(applied);
        if snapshot > applied {
            let unreadable = |error| StateMachineError::new(format!("{error}"));
            let chunks = self
                .log
                .snapshot()
                .map(move |chunk| chunk.map_err(unreadable));
            state_machine.restore(Chunks::new(chunks))?;
        }
        let last_copies = self.last_copies()?;
        for run in self.log.entries(snapshot.max(applied).next()..=through) {
            for (index, entry) in run?.iter() {
                let last_copy = self.name(entry).and_then(|name| last_copies.get(&name));
                if last_copy.is_none_or(|copy| *copy == index)
                    && let Some(command) = (self.command)(entry)
                {
                    // A slice would keep a whole block of the log in memory.
                    state_machine.apply(index, &Bytes::copy_from_slice(&command));
                }
            }
        }
        state_machine.end_batch(through)?;
        let info = BackupInfo::new(
            BackupKind::Recovered,
            self.report.stored.node,
            through,
            last,
        );
        // The chunks of a durable state machine may need its files.
        Ok(Backup::new(&info, state_machine.snapshot()?, state_machine))
    }

    /// Returns the last index of each uncommitted proposal of fast rounds. A proposal that loses its
    /// slot is offered in a later one, so only its last copy can be committed.
    fn last_copies(&self) -> Result<BTreeMap<Bytes, LogIndex>, BackupError> {
        let first = self.report.stored.committed.next();
        let mut copies = BTreeMap::new();
        for run in self.log.entries(first..=self.through) {
            copies.extend(
                run?.iter()
                    .filter_map(|(index, entry)| Some((self.name(entry)?, index))),
            );
        }
        Ok(copies)
    }

    /// Returns the identity of a proposal, which follows the command in a named entry.
    fn name(&self, entry: &Entry) -> Option<Bytes> {
        let command = (self.command)(entry).filter(|_| entry.kind == EntryKind::Named)?;
        entry
            .payload
            .get(command.len()..)
            .map(Bytes::copy_from_slice)
    }
}

/// The contents of a [`Survivor`]. Of several survivors of one cluster, recover the one with the
/// greatest [`StoredNode::rank`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SurvivorReport {
    /// The node, its cluster and its rank.
    pub stored: StoredNode,
    /// The last entry that its snapshot covers.
    pub snapshot: LogIndex,
    /// Its last entry.
    pub last: LogIndex,
    /// The number of entries between the two that it lacks. Only Multi-Paxos leaves gaps.
    pub missing: u64,
}

impl SurvivorReport {
    /// Returns the text with the names of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_labels(&self, labels: &Labels) -> String {
        let stored = &self.stored;
        let cluster = stored.cluster.map(|key| format!("cluster {key}"));
        let (stamp, index) = stored.rank;
        format!(
            "{node} ({protocol}) in term {term}, {cluster}\n\
             voters {voters}, learners {learners}\n\
             snapshot up to {snapshot}, log up to {last}, proven commits up to {committed}\n\
             rank {rank:?}: compare from the left, and recover the survivor with the greatest\n\
             risks of a recovery:\n{risks}",
            node = labels.short(stored.node),
            protocol = stored.protocol,
            term = stored.term,
            cluster = cluster.as_deref().unwrap_or("without a cluster key"),
            voters = labels.list(&stored.voters),
            learners = labels.list(&stored.learners),
            snapshot = self.snapshot,
            last = self.last,
            committed = stored.committed,
            rank = (stamp.number, stamp.node, index.0),
            risks = self.risks(),
        )
    }

    fn risks(&self) -> String {
        let (stored, last, missing) = (&self.stored, self.last, self.missing);
        let mut text = "- acknowledged writes that never reached this node are lost\n".to_owned();
        if last > stored.committed {
            let first = stored.committed.next();
            text += &format!(
                "- the entries {first} to {last} take effect without proof of their commit; a client may have seen some fail\n"
            );
        }
        if missing > 0 {
            text += &format!(
                "- the log has gaps (missing entries: {missing}), and later entries are applied without them\n"
            );
        }
        if let Some(first) = stored.outdated_from {
            text += &format!(
                "- from {first} on there are entries of a deposed leader, which may overwrite later writes\n"
            );
        }
        if stored.protocol == LogProtocol::MultiPaxos {
            text += "- a survivor with a lower rank may have chosen entries that this node lacks; \
                 prefer it if its proven commits reach beyond this log\n\
                 - if this node lacks the entry that opened a session, all writes of that session are lost\n";
        }
        if !stored.voters.contains(&stored.node) {
            text += "- this node is not a voter, so no commit has waited for it\n";
        }
        text + "- if a majority of the old voters runs again, two clusters accept writes: keep all old nodes stopped"
    }
}

synod_core::display_with_ids!(SurvivorReport);
