//! The state machine of a server. Around the state of the application it keeps the sessions, the version of the cluster,
//! the timers, the feed and the built-in services. It starts no task, and its state depends on no clock.

mod app;
mod builds;
mod comparison;
mod control;
mod database;
pub(crate) mod failures;
pub(crate) mod feed_page;
mod freezes;
pub(crate) mod healing;
mod history;
mod hosted;
mod in_memory;
mod interests;
pub(crate) mod markers;
mod old_entries;
mod options;
mod origin;
mod panics;
pub(crate) mod queries;
pub(crate) mod records;
mod responses;
mod secret;
mod shared;
mod state_machine;
pub(crate) mod stored;
mod stream;
mod timers;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use synod_core::session::{Admission, SessionCommand, SessionResponse, SessionTable};
use synod_core::{Chunks, ClusterId, Decode as _, Encode as _, LogIndex, NodeId};

use crate::api::Step;
use crate::builtin::{Addressed, FENCED, ServiceControl, in_order};
use crate::durable::Result;
use crate::encoding::{failure, outline};
use crate::failure::{Failure, LACKS_IMPORT};
use crate::replicated::UPGRADE;
use crate::runtime::lock;
use crate::verification::Divergence;
pub(crate) use app::{App, OnDisk, Raw};
#[cfg(feature = "tables")]
pub(crate) use builds::FAILURES;
pub(crate) use comparison::hash;
pub(crate) use control::{Control, SESSION, Transfer};
pub(crate) use database::{Markers, QUICK};
pub(crate) use feed_page::FeedPage;
use history::History;
use hosted::Hosted;
#[cfg(feature = "planted")]
pub(crate) use hosted::SIMULATED_BUG;
pub(crate) use in_memory::InMemory;
pub(crate) use options::Options;
use origin::Origin;
pub(crate) use panics::contained;
#[cfg(feature = "tables")]
pub(crate) use panics::message_of;
use panics::naming;
use records::Records;
use responses::Responses;
pub(crate) use shared::{Comparisons, Intake, News, Part, Shared, State};
pub(crate) use stream::Reader;
pub(crate) use timers::LONGEST_TICK;
use watches::Written;
pub(crate) use watches::{Due, Lane, Waiter};

/// An application with the state that the server keeps for it.
pub(crate) struct Engine {
    /// The views of the application, until the node takes them.
    pub(crate) views: Vec<queries::View>,
    pub(crate) app: Box<dyn App>,
    pub(crate) options: Options,
    cluster: ClusterId,
    /// The id of this node, once it runs.
    node: Option<NodeId>,
    sessions: SessionTable,
    pub(crate) shared: Arc<Shared>,
    /// The last entry that the database has committed.
    stored: LogIndex,
    batch: Batch,
    history: History,
    hosted: Hosted,
    responses: Responses,
    written: Written,
    /// Declared last, so that the database is closed before.
    _end: End,
}

/// Its drop tells all that wait that the engine has ended.
struct End(Arc<Shared>);

impl Drop for End {
    fn drop(&mut self) {
        self.0.change(|state| state.has_ended = true);
    }
}

/// The state of the transaction.
enum Batch {
    None,
    Open,
    /// A snapshot has replaced the state, so all earlier records are void.
    Restored,
    /// Later entries are ignored, and the end of the batch stops the node.
    Failed(Failure),
    /// The state is missing or incomplete. Nothing is applied or committed until a restore succeeds.
    Void,
}

impl Engine {
    /// Continues from the records of a database, if the application has one. This blocks.
    pub(crate) fn new(app: Box<dyn App>, cluster: ClusterId, options: Options) -> Result<Self> {
        let records = app.records()?;
        let is_durable = records.is_some();
        let records = records.unwrap_or_default();
        let has_markers = stored::allows_markers(&records);
        let (mut records, sessions, stored) = stored::load(records, cluster)
            .map_err(|why| format!("the records of the server in the database are unusable: {why}; correct its path, or start with an empty database, and keep this one, which may be the only copy"))?;
        let contradicted = records.contradicted();
        let history = History::new(&mut records, stored, &options)?;
        if stored == LogIndex::START {
            records.begin_feed(stored);
            if is_durable {
                records.set_own_origin(Some(stored::origin(&*app)?));
            }
        }
        let shared = Shared::new(is_durable, app.variants());
        let hosted = Hosted::load(&shared, &mut records)?;
        let engine = Self {
            views: queries::start(&shared, app.views()?, stored, &options),
            app,
            options,
            cluster,
            node: None,
            sessions,
            _end: End(Arc::clone(&shared)),
            shared,
            stored,
            batch: Batch::None,
            history,
            hosted,
            responses: Responses::default(),
            written: Written::default(),
        };
        engine.check_version(records.version())?;
        (engine.shared.database).open(engine.app.syncer()?, engine.app.files(), has_markers)?;
        // It may fail at a table that `upgrade` has not made yet.
        let has_quick_digest = !matches!(contained(|| engine.app.quick_digest()), Ok(None));
        engine.shared.lock().comparisons.has_quick_digest = has_quick_digest;
        engine.publish(records);
        // `History::new` has refused the database unless this entry is skipped.
        contradicted.inspect(|verdict| old_entries::skip(&engine.shared, *verdict));
        old_entries::mark_stored(&engine.shared, stored, &engine.options.skipped);
        Ok(engine)
    }

    /// Returns the name and the content of the file that must exist before the first entry or
    /// snapshot. This blocks.
    pub(crate) fn origin_copy(&self) -> Result<Option<(String, Reader)>> {
        let own = self.shared.lock().records.own_origin();
        let own = own.filter(|_| self.stored == LogIndex::START);
        own.map_or(Ok(None), |own| stored::copy(own, &*self.app, &self.shared))
    }

    fn settle_origin(&mut self, cluster: Origin) -> Result<()> {
        // Each node may propose its own, also one that has not caught up. The first counts.
        if self.shared.missing_origin().is_none() {
            return Ok(());
        }
        self.check_origin(Some(cluster))?;
        self.shared.lock().records.set_origin(cluster);

        if self.shared.lacks_import() {
            // The data comes by a repair, which needs a running node and blocks the engine.
            if self.node.is_none() || !self.options.may_block {
                return Err(LACKS_IMPORT.into());
            }
            // The node does not stop: the only node with the data may need its vote.
            self.batch = Batch::Void;
            self.update_isolation();
        }
        Ok(())
    }

    fn check_origin(&self, cluster: Option<Origin>) -> Result<()> {
        let own = self.shared.lock().records.own_origin();
        if let Some(own) = own
            && let Some(warning) = own.check(cluster)?
        {
            self.shared.tell(News::Warning(warning));
        }
        Ok(())
    }

    fn check_version(&self, cluster: u32) -> Result<()> {
        match self.app.version() {
            own if own < cluster => Err(format!(
                "the cluster has version {cluster} of the application, and this node has version {own}; {UPGRADE}"
            ))?,
            _ => Ok(()),
        }
    }

    /// Replaces all records.
    fn publish(&self, mut records: Records) {
        let keeps_feed = self.options.feed_bytes > 0;
        self.shared.keeps_feed.store(keeps_feed, Relaxed);
        if !keeps_feed {
            records.end_feed();
        }
        // The faulty state of this node may return through another one, after its repair.
        if let Some(own) = records.faulty_origin().filter(|it| Some(*it) == self.node) {
            records.set_suspect(own, self.options.divergence != Divergence::Report);
        }
        self.shared.version.store(records.version(), Relaxed);
        let has_format_2 = records.format_2_since().is_some();
        self.shared.has_format_2.store(has_format_2, Relaxed);
        let has_long_keys = records.all.contains_key(records::HAS_LONG_KEYS);
        let has_short_keys = self.options.has_tables && !has_long_keys;
        self.shared.has_short_keys.store(has_short_keys, Relaxed);
        self.shared.listing.update(&records, &self.options);
        self.shared.secret.update(&records);
        self.shared.clock.store(self.sessions.clock(), Relaxed);
        self.shared.change(|state| state.records = records);
        self.update_isolation();
    }

    fn begin(&mut self, index: LogIndex) -> Result<()> {
        let what = || format!("entry {}, the start of its transaction", index.0);
        match &self.batch {
            Batch::None => naming(what, || self.app.begin()).map(|()| self.batch = Batch::Open),
            Batch::Open | Batch::Restored | Batch::Void => Ok(()),
            Batch::Failed(why) => Err(why.clone().into()),
        }
    }

    fn answer(&mut self, index: LogIndex, mut entry: SessionCommand) -> Result<Bytes> {
        // This spares all entries of a batch but the first a call.
        if !matches!(self.batch, Batch::Open) {
            self.begin(index)?;
        }
        // The later checkpoints may be from nodes that have applied this entry.
        self.history.is_checked &= !self.options.skipped.contains(&index);
        let had_begun = self.sessions.clock() > 0;
        let control = match &entry {
            SessionCommand::Command {
                client: SESSION,
                command,
                ..
            } => Control::decode_all(command.clone()).ok(),
            _ => None,
        };
        if matches!(self.batch, Batch::Void) {
            if let Some(control) = control.filter(Control::freezes) {
                self.control(index, control, had_begun)?;
            }
            return Ok(SessionResponse::Stale.to_bytes());
        }
        // A log of release 0.1.1 begins without an origin.
        let is_origin = matches!(control, Some(Control::Origin(_)));
        if !had_begun && !is_origin && self.shared.missing_origin().is_some() {
            self.check_origin(None)?;
        }

        let admission = if let SessionCommand::Command { command, .. } = &mut entry
            && self.shared.has_format_2()
            && in_order::unmark(command)
        {
            self.sessions.admit_in_order(index, entry)
        } else {
            self.sessions.admit(index, entry)
        };
        if let Some(control) = control {
            self.control(index, control, had_begun)?;
        }
        self.shared.clock.store(self.sessions.clock(), Relaxed);
        let mut keeper = None;
        let answer = match admission {
            Admission::Answer(answer) => answer,
            Admission::ApplyPlain(command) => SessionResponse::Plain(self.run(index, &command)?),
            Admission::Apply {
                client,
                seq,
                command,
            } => {
                keeper = Some((client, seq));
                SessionResponse::Done(self.run(index, &command)?)
            }
        };
        // In this order the response needs no clone, which may allocate.
        let encoded = self.responses.encode(&answer);
        if let (Some((client, seq)), SessionResponse::Done(response)) = (keeper, answer) {
            self.sessions.done(client, seq, response);
        }
        Ok(encoded)
    }

    pub(crate) fn control(
        &mut self,
        index: LogIndex,
        control: Control,
        had_begun: bool,
    ) -> Result<()> {
        match control {
            Control::Upgrade { .. } | Control::Checkpoint(..)
                if self.options.skipped.contains(&index) =>
            {
                old_entries::skip(&self.shared, index);
                Ok(())
            }
            Control::Upgrade { common, first } => failures::upgrade(
                self,
                index,
                if had_begun { common } else { first },
                had_begun,
            ),
            Control::Origin(cluster) => self.settle_origin(cluster),
            Control::Timer => {
                let due = self.shared.lock().records.take_timer(self.sessions.clock());
                due.map_or(Ok(()), |command| self.run(index, &command).map(drop))
            }
            Control::Tick(served) => {
                self.shared.lock().records.tick(served);
                Ok(())
            }
            Control::Builds(all) => {
                self.shared.list_builds(&self.options, index, all);
                Ok(())
            }
            Control::Secret(secret) => {
                (self.shared.secret).settle(&mut self.shared.lock().records, secret);
                Ok(())
            }
            Control::LongKeys => {
                let key = records::HAS_LONG_KEYS.into();
                self.shared.lock().records.set(key, Some(Bytes::new()));
                self.shared.has_short_keys.store(false, Relaxed);
                Ok(())
            }
            Control::ReadAll => {
                let own = &mut self.shared.lock().comparisons;
                (own.read_all, own.must_read) = (index, !self.shared.is_replaying());
                Ok(())
            }
            Control::Compare => self.compare(index, None),
            Control::CompareWithout(spared) => self.compare(index, Some(spared)),
            Control::Checkpoint(found, version) => self.check_replay(index, found, version),
            Control::Verdict(found) => {
                self.judge(found);
                Ok(())
            }
            Control::TieBreak(found, node) => self.break_tie(&found, node),
            Control::Repair(transfer) => self.repair(index, transfer),
            Control::Reminder(transfer) => comparison::on_reminder(self, index, transfer),
            Control::Restored(restore) => {
                let at = (index, self.step(index).unix_ms);
                self.hosted.on_restore(&self.shared, at, restore);
                Ok(())
            }
        }
    }

    /// Applies the command of a client or a timer.
    fn run(&mut self, index: LogIndex, command: &Bytes) -> Result<Bytes> {
        if self.options.skipped.contains(&index) {
            old_entries::skip(&self.shared, index);
            return Ok(failure(
                "an operator has had it skipped, so it has changed nothing",
            ));
        }
        if let Some(control) = ServiceControl::parse(command).filter(|_| self.app.is_typed()) {
            // Without `step`, so that the mere passing of time causes no comparison.
            let at = (index, self.sessions.clock());
            self.hosted.control(&self.shared, at, control);
            return Ok(Bytes::new());
        }
        match Addressed::parse(command).filter(|_| self.app.is_typed()) {
            None => self.run_own(index, command),
            Some(Addressed::Service(service, inner)) => {
                let at = (index, self.step(index).unix_ms);
                let what = || format!("entry {}, a command for `{service}`", index.0);
                let hosted = &mut self.hosted;
                naming(what, || {
                    hosted.apply(&self.shared, at, command, (service, &inner))
                })
            }
            Some(Addressed::Fenced {
                token,
                lock: name,
                command,
            }) if hosted::holds(&self.shared, &name, token) => self.run_own(index, &command),
            Some(Addressed::Fenced { .. }) => Ok(Bytes::from_static(FENCED)),
        }
    }

    /// Applies a command of the application.
    fn run_own(&mut self, index: LogIndex, command: &Bytes) -> Result<Bytes> {
        let mut step = self.step(index);
        step.may_fail = failures::may_fail(&self.shared, &step, command);
        let name = || outline(command, self.shared.variants.commands);
        let what = || format!("entry {}, command {}", index.0, name());
        let apply = || naming(what, || self.app.apply(command, &mut step));
        let response = self.written.add(self.shared.is_watched(), apply)?;
        let replacement = failures::note_panic(&self.shared, &mut step, command);
        self.shared.end_step(&step);
        if self.options.feed_bytes > 0 {
            let item = records::feed_item(command, &response);
            let limit = self.options.feed_bytes;
            self.shared.lock().records.feed(index, item, limit);
        }
        Ok(replacement.unwrap_or(response))
    }

    fn step(&self, index: LogIndex) -> Step {
        self.shared.begin_step(index, self.sessions.clock())
    }

    /// Replaces the state by a snapshot, unless `check` refuses its records.
    fn replace(
        &mut self,
        snapshot: Chunks,
        check: fn(&Self, &Records) -> Result<()>,
    ) -> Result<()> {
        let (mut records, sessions, data) =
            stored::thaw(markers::measured(&self.shared, snapshot))?;
        check(self, &records)?;
        self.check_version(records.version())?;
        self.check_origin(records.origin().or_else(|| records.own_origin()))?;
        // In a snapshot from before the first command, this origin is still to be proposed.
        if records.origin().is_some() || sessions.clock() > 0 {
            records.set_own_origin(None);
        }
        if matches!(self.batch, Batch::None) {
            self.app.begin()?;
        }
        (self.batch, self.stored) = (Batch::Restored, LogIndex::START);
        self.app.restore(data)?;
        self.written.add_all();
        self.hosted.replace(&self.shared, &mut records)?;
        self.sessions = sessions;
        self.shared.database.on_restored();
        self.publish(records);
        Ok(())
    }

    fn commit(&mut self, through: LogIndex) -> Result<()> {
        // A database that is refused at the first command must stay without records, for an import.
        let is_untouched = self.shared.is_durable && self.stored == LogIndex::START;
        if matches!(
            (&self.batch, is_untouched),
            (Batch::Void, _) | (Batch::None, true)
        ) {
            return Ok(());
        }
        // Also without a command: a snapshot beyond the stored index would be restored at each start.
        self.begin(through)?;
        if matches!(self.batch, Batch::Restored) {
            old_entries::mark_stored(&self.shared, through, &self.options.skipped);
        }
        let mut changes = BTreeMap::new();
        let markers = self.shared.database.markers();
        if self.shared.is_durable {
            self.shared.database.check()?;
            if matches!(self.batch, Batch::Restored) {
                // The snapshot may lack records that the database has, such as ended sessions.
                let void = self.app.records()?.into_iter().flatten();
                changes.extend(void.map(|(key, _)| (key, None)));
            }
            let records = &self.shared.lock().records;
            changes.append(&mut stored::changes(
                records,
                &mut self.sessions,
                (self.cluster, through),
                markers.needs_format(),
            ));
            self.stored = through;
        }
        self.hosted.commit(&self.shared, &mut changes)?;
        let what = || format!("entry {}, the end of its batch", through.0);
        lock(&self.shared.queries).committing = through;
        naming(what, || self.app.commit(through, &Vec::from_iter(changes)))?;
        lock(&self.shared.queries).committed = through;
        let keys = self.written.take(self.shared.is_watched());
        self.shared.watches().on_commit(through, keys);
        self.shared.database.on_commit(markers);
        self.batch = Batch::None;
        if !self.shared.lock().records.changed.is_empty() {
            self.shared.change(|state| state.records.changed.clear());
        }
        Ok(())
    }
}
