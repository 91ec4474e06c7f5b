//! The check of commands before they enter the log. A committed command that a member cannot apply would stop it.

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::stream::BoxStream;
use synod_core::client::{ClientAnswer, ClientRequest, RequestId};
use synod_core::{Clock as _, Encode as _, Instant, LogIndex, NodeId};
use synod_node::{Handle, set_superseded};
use synod_time::{lockstep, timeout};

use super::{Doors, Readiness, build};
use crate::api::{Api, unix_ms};
use crate::builtin::Addressed;
use crate::encoding::{decode, failure, reading, variant, variants};
use crate::engine::{Control, Shared, failures};
use crate::failure::{Failure, FailureKind};
use crate::membership::{Lifecycle, View, has_one_version, is_known_without, without_capability};
use crate::release::{Build, LONG_KEYS, Release, SECRET, TYPES_OF_TABLES};
use crate::runtime::{Runtime, lock};
use crate::secret::Secret;
use crate::wire::{ATTEMPT, SLOW_SYNCS};

/// The time in which a node learns the release of a peer that has just restarted.
pub(super) const GOSSIP: Duration = Duration::from_millis(250);

/// Returns the version that a valid command needs.
type Check = fn(&[u8]) -> Result<u32, String>;

/// Returns a stream that yields when a watch must run a query again, or `None` if any entry may
/// change the answer.
type Changes = dyn Fn(&Bytes) -> Option<BoxStream<'static, ()>> + Send + Sync;

/// What a server knows of its application's commands and queries. The default accepts all bytes.
#[derive(Clone, Default)]
pub(crate) struct Rules {
    pub(crate) release: Release,
    check: Option<Check>,
    read: Option<fn(&[u8]) -> Bytes>,
    pub(crate) changes: Option<Arc<Changes>>,
}

/// The rules, and the versions of the members and the cluster.
pub(crate) struct Gate {
    pub(crate) rules: Rules,
    pub(crate) engine: Arc<Shared>,
    pub(crate) lifecycle: Arc<Mutex<Lifecycle>>,
    pub(crate) node: Handle,
    pub(crate) runtime: Runtime,
    /// Whether this node has the time of a majority, or has stopped waiting for it.
    pub(crate) has_time: AtomicBool,
    /// Whether this node is restored, and its peers do not vote yet.
    pub(crate) is_restoring: AtomicBool,
    /// The end of the wait for that time, because a peer that cannot be dialled never tells its own.
    pub(crate) time_deadline: OnceLock<Instant>,
    /// The builds of the members that this node has last put into the log.
    pub(crate) proposed_builds: futures::lock::Mutex<Vec<Build>>,
    /// Lets this node propose one secret at a time.
    pub(crate) secret_turn: futures::lock::Mutex<()>,
    /// Whether this node has put the entry for long keys into the log.
    pub(crate) proposed_long_keys: futures::lock::Mutex<bool>,
    /// The queue for members of other builds. Each entry belongs to a request under way.
    pub(crate) questions: mpsc::UnboundedSender<Question>,
    pub(crate) doors: Doors,
}

/// The question whether all members read a command alike. It is dropped if too few answer.
pub(crate) struct Question {
    pub(crate) command: Bytes,
    pub(crate) reading: Bytes,
    pub(crate) objection: oneshot::Sender<Option<Failure>>,
}

impl Rules {
    pub(crate) fn of<S: Api>() -> Self {
        Self {
            release: Release {
                version: S::VERSION,
                variants: Vec::from_iter(variants::<S::Command>().iter().map(ToString::to_string)),
                capabilities: Vec::new(),
                build: Some(build::of::<S>()),
            },
            check: Some(|command| {
                let command = decode(command).map_err(|it| it.to_string())?;
                S::validate(&command).map(|()| S::since(&command))
            }),
            read: Some(reading::of::<S::Command>),
            ..Self::default()
        }
    }

    /// Returns a request that is not for the application alone. A state over bytes has none.
    #[inline]
    pub(super) fn addressed(&self, request: &Bytes) -> Option<Addressed> {
        self.is_typed().then(|| Addressed::parse(request))?
    }

    pub(crate) const fn is_typed(&self) -> bool {
        self.check.is_some()
    }

    /// Returns the [`reading`] of a command by this build.
    pub(crate) fn reading(&self, command: &[u8]) -> Bytes {
        let read = self.read.unwrap_or(Bytes::copy_from_slice);
        catch_unwind(|| read(command)).unwrap_or_else(|_| failure("the decoder has panicked"))
    }
}

impl Gate {
    /// Returns the answer to a command that must not be proposed.
    pub(super) async fn check(
        &self,
        command: &Bytes,
        readiness: &Readiness,
    ) -> Option<ClientAnswer> {
        let check = self.rules.check.unwrap_or(|_| Ok(0));
        let panicked = |_| Err("the check of the command has panicked".into());
        let sent = &command[..];
        let since = match catch_unwind(|| check(sent)).unwrap_or_else(panicked) {
            Ok(since) => since,
            Err(why) => return Some(self.with_advice(why, command).into()),
        };
        if !self.await_time().await || self.lacks_secret() && !self.settle_secret().await {
            return Some(ClientAnswer::NotLeader);
        }
        // Otherwise a mistake in the first command after a rollout would stop all nodes.
        if (self.engine.listing.lacks_own() || self.engine.has_short_keys.load(Relaxed))
            && self.engine.has_begun()
            && !Box::pin(self.prepare_tables()).await
        {
            return Some(ClientAnswer::NotLeader);
        }
        let is_current = since <= self.engine.version() && self.upgrade().is_none();
        // All builds read plain bytes alike.
        let is_uniform = !self.rules.is_typed()
            || (lock(&self.lifecycle).contacts.other_builds().next()).is_none();
        if is_current && is_uniform {
            return None;
        }

        // Boxed, so that the future of every command stays small.
        if (!is_current || self.obstacle(command, since).is_some())
            && let Some(answer) = Box::pin(self.check_again(command, since, readiness)).await
        {
            return Some(answer);
        }

        if is_uniform {
            return None;
        }

        let (objection, answer) = oneshot::channel();
        _ = self.questions.unbounded_send(Question {
            command: command.clone(),
            reading: self.rules.reading(command),
            objection,
        });
        answer.await.map_or(Some(ClientAnswer::NotLeader), |why| {
            why.map(ClientAnswer::from)
        })
    }

    /// Puts the entries into the log that this node's tables need before a command. Returns `false`
    /// if no leader has committed them.
    pub(crate) async fn prepare_tables(&self) -> bool {
        self.list_builds().await && self.allow_long_keys().await
    }

    /// Raises the limit of keys once all members can. Another member would fail the commands that
    /// the others apply.
    async fn allow_long_keys(&self) -> bool {
        if !self.engine.has_short_keys.load(Relaxed)
            || without_capability(&lock(&self.lifecycle).contacts, LONG_KEYS).is_some()
        {
            return true;
        }
        let mut proposed = self.proposed_long_keys.lock().await;
        if !*proposed {
            *proposed = self.propose_timeless(&Control::LongKeys).await;
        }
        *proposed
    }

    /// Puts the builds of the members into the log, unless it has that of this node.
    async fn list_builds(&self) -> bool {
        if !self.engine.listing.lacks_own() {
            return true;
        }
        // The announcement of a founder follows its link, and the first rows should have types.
        let deadline = self.runtime.now() + GOSSIP;
        while !self.engine.has_begun() && self.builds().is_none() && self.runtime.now() < deadline {
            self.runtime.sleep(GOSSIP / 50).await;
        }
        let mut proposed = self.proposed_builds.lock().await;
        if let Some(builds) = self.builds().filter(|it| *it != *proposed) {
            if !self
                .propose_timeless(&Control::Builds(builds.clone()))
                .await
            {
                return false;
            }
            *proposed = builds;
        }
        true
    }

    /// Returns the builds of the members, once all check the types of their tables. A member that
    /// does not would apply a command that the others fail. So might one with another version,
    /// which a second rollout has reached before the first has ended.
    fn builds(&self) -> Option<Vec<Build>> {
        let contacts = &lock(&self.lifecycle).contacts;
        let others = contacts.other_builds().map(|(_, build)| build);
        let all: Option<_> = others.chain([self.rules.release.build]).collect();
        all.filter(|_| {
            without_capability(contacts, TYPES_OF_TABLES).is_none() && has_one_version(contacts)
        })
    }

    /// Gives the cluster its secret before an entry that may draw a random number, unless a member
    /// is known not to use it. Returns `false` if no leader has committed the secret.
    pub(crate) async fn settle_secret(&self) -> bool {
        !self.lacks_secret() || Box::pin(self.propose_secret()).await
    }

    fn lacks_secret(&self) -> bool {
        self.rules.is_typed() && !self.engine.secret.is_set()
    }

    async fn propose_secret(&self) -> bool {
        let _turn = self.secret_turn.lock().await;
        // A state over bytes ignores the secret, so its digests would differ from then on.
        if self.engine.secret.is_set() || is_known_without(&lock(&self.lifecycle).contacts, SECRET)
        {
            return true;
        }
        // A witness never learns the secret, and would propose one for each request.
        match Secret::draw().filter(|_| !self.engine.is_witness()) {
            Some(secret) => self.propose_timeless(&Control::Secret(secret)).await,
            None => false,
        }
    }

    /// Proposes a control without a time, because the first entry with one must set the version.
    async fn propose_timeless(&self, control: &Control) -> bool {
        let entry = control.call().into_command(0).expect("it is a command");
        let proposal = self.node.propose(entry.to_bytes());
        matches!(
            timeout(&self.runtime, SLOW_SYNCS, proposal).await,
            Ok(Ok(_))
        )
    }

    /// Subscribes to the [`Changes`] of a watched query.
    pub(super) fn changes(&self, query: &Bytes) -> Option<BoxStream<'static, ()>> {
        #[cfg(feature = "lock")]
        if let Some(Addressed::Service(crate::builtin::BuiltIn::Locks, query)) =
            self.rules.addressed(query)
        {
            return crate::builtin::lock_changes(self.engine.lock_watches.get()?, &query);
        }
        self.rules.changes.as_ref()?(query)
    }

    pub(crate) fn other_builds(&self) -> BTreeMap<NodeId, Option<Build>> {
        lock(&self.lifecycle).contacts.other_builds().collect()
    }

    /// During a rollout, an unreadable command gets the same kind of error from all servers.
    fn with_advice(&self, why: String, command: &[u8]) -> Failure {
        let builds = self.other_builds();
        if builds.values().any(Option::is_some) && self.rules.reading(command) == failure(&why) {
            return FailureKind::NeedsUpgrade.with(format!(
                "{why}; if this server has the earlier release, upgrade or remove it"
            ));
        }
        why.into()
    }

    /// Repeats the check with the latest knowledge, so that a refusal is not due to a restart.
    async fn check_again(
        &self,
        command: &[u8],
        since: u32,
        readiness: &Readiness,
    ) -> Option<ClientAnswer> {
        // A witness never learns the version of the cluster.
        if self.engine.is_witness() {
            return Some(ClientAnswer::NotLeader);
        }
        for pause in [Duration::ZERO, GOSSIP] {
            self.runtime.sleep(pause).await;
            if readiness.wait(ATTEMPT).await.is_err() || self.raise().await.is_err() {
                return Some(ClientAnswer::NotLeader);
            }
            // Without an obstacle, the command is admitted at once.
            self.obstacle(command, since)?;
        }
        self.obstacle(command, since).map(ClientAnswer::from)
    }

    /// Returns why not all members could apply a command.
    fn obstacle(&self, command: &[u8], since: u32) -> Option<Failure> {
        let (cluster, own) = (self.engine.version(), self.rules.release.version);
        if since > own {
            return Some(
                format!(
                    "`since` of the command is {since}, but `VERSION` is {own}; raise `VERSION`"
                )
                .into(),
            );
        }
        if since > cluster {
            if let Err(why) = failures::check_upgrade(&self.engine) {
                return Some(FailureKind::NeedsUpgrade.with(why));
            }
            let earlier = lock(&self.lifecycle)
                .contacts
                .earlier_than(since)
                .join(", ");
            return Some(FailureKind::NeedsUpgrade.with(format!(
                "the command needs version {since} of the application, and the cluster has version {cluster}; \
                 upgrade, start or remove these members: {earlier}"
            )));
        }
        // The announcement also speaks for a member that is down, and so cannot be asked.
        let name = variant(command).filter(|_| !self.rules.release.variants.is_empty())?;
        let member = lock(&self.lifecycle).contacts.without_command(name)?;
        Some(FailureKind::NeedsUpgrade.with(format!(
            "{member} does not know the command `{name}`; upgrade or remove it"
        )))
    }

    /// Returns the entry that would raise the version of the cluster.
    pub(crate) fn upgrade(&self) -> Option<Control> {
        let cluster = self.engine.version();
        if cluster >= self.rules.release.version || failures::failed_upgrade(&self.engine).is_some()
        {
            return None;
        }
        let (common, first) = lock(&self.lifecycle).contacts.versions();
        let next = if self.engine.has_begun() {
            common
        } else {
            first
        };
        (next > cluster).then_some(Control::Upgrade { common, first })
    }

    /// Raises the version of the cluster as far as the members allow, after its origin and the
    /// entries for its tables.
    pub(crate) async fn raise(&self) -> Result<(), String> {
        // Such a node knows neither, and would take its cluster for a new one.
        if self.engine.database.is_lost() {
            return Ok(());
        }
        if let Some(origin) = self.engine.missing_origin()
            && !self.propose_timeless(&origin).await
        {
            return Err("no leader has committed the origin".into());
        }
        if !self.prepare_tables().await {
            return Err("no leader has committed the entries that prepare the tables".into());
        }
        if self.upgrade().is_none() {
            return Ok(());
        }
        if !self.await_time().await {
            return Err("there is no leader".into());
        }
        if !self.settle_secret().await {
            return Err("no leader has committed the secret of the random numbers".into());
        }
        if self.node.session_time() == 0 {
            // The upgrade must carry a time, which this node knows once it has applied any entry.
            self.propose(&Control::Timer).await?;
        }
        // A member may have stopped since the last look at the links.
        let report = self.node.report().await.map_err(|it| it.to_string())?;
        let is_linked = |node| node == report.status.node || report.links.contains(&node);
        let is_whole = View::of(&report.status).members().all(is_linked);
        match self.upgrade() {
            Some(upgrade) if is_whole || !self.engine.has_begun() => {
                self.propose(&upgrade).await.map(drop)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether this node sends all clients away. The only voter of a restore does, because
    /// the loss of its volume and a second restore would lose their writes.
    pub(crate) fn is_closed(&self) -> bool {
        self.engine.is_isolated() || self.is_restoring.load(Relaxed)
    }

    /// Gives a new cluster its first version, before a session or a query sees it. Returns whether that is done.
    pub(super) async fn begin(&self) -> bool {
        self.engine.has_begun() || Box::pin(self.raise()).await.is_ok()
    }

    /// Passes on to the node and to the tasks of its leader whether the cluster is superseded, and
    /// notes the end of a restore.
    pub(crate) fn follow_lineage(&self) {
        let is_restoring = lock(&self.lifecycle).is_restoring();
        if self.is_restoring.swap(is_restoring, Relaxed) != is_restoring {
            self.engine.change(|_| ());
        }
        let is_superseded = lock(&self.lifecycle).contacts.lineage.survivor.is_some();
        if set_superseded(&self.node, is_superseded) != is_superseded {
            self.engine.change(|it| it.is_superseded = is_superseded);
        }
    }

    /// Passes the time of a majority to the node.
    pub(crate) fn confirm_time(&self) {
        let (has_begun, now) = (self.engine.has_begun(), self.runtime.now());
        let contacts = &mut lock(&self.lifecycle).contacts;
        // A correction of this node's clock counts until the cluster has a time.
        if !has_begun {
            contacts.read_clock(self.node.node(), unix_ms(lockstep::system_time()), now);
        }
        if let Some(time) = contacts.agreed_time(now) {
            self.node.confirm_time(time);
            self.has_time.store(true, Relaxed);
        }
    }

    /// Waits for the time of a majority. After a restart, a command would otherwise get the time of
    /// the last one, and its timers would be due at once. In a new cluster, this node's clock alone
    /// would set the time. Returns `false` if there is no leader to wait for.
    pub(super) async fn await_time(&self) -> bool {
        if self.has_time.load(Relaxed) && self.engine.has_begun() {
            return true;
        }
        self.confirm_time();
        while !self.has_time.load(Relaxed) {
            if self.node.leader().is_none() {
                return false;
            }
            let now = self.runtime.now();
            if now >= *self.time_deadline.get_or_init(|| now + 2 * GOSSIP) {
                break;
            }
            Box::pin(self.runtime.sleep(GOSSIP / 50)).await;
            self.confirm_time();
        }
        self.has_time.store(true, Relaxed);
        true
    }

    /// Proposes a control, and waits until this node has applied it. Returns its index.
    pub(crate) async fn propose(&self, control: &Control) -> Result<LogIndex, String> {
        if !self.engine.has_begun() && !self.await_time().await {
            return Err("there is no leader".into());
        }
        let request = ClientRequest {
            id: RequestId(0),
            attempt: 1,
            call: control.call(),
        };
        let served = async {
            // Without its database, a node has no time of the cluster that would limit its clock.
            match self.engine.database.is_lost() {
                true => self.node.serve_at(request, 0).await,
                false => self.node.serve(request).await,
            }
        };
        let response = timeout(&self.runtime, SLOW_SYNCS, served).await;
        match response.map(|response| response.answer) {
            Ok(ClientAnswer::Applied { index, .. }) => Ok(index),
            Ok(ClientAnswer::Refused(why)) => Err(why.to_string()),
            Ok(_) | Err(_) => Err("no leader has committed the entry".into()),
        }
    }
}
