//! The requests of a client: a read, and a write if the node is unchanged.
//!
//! A server may answer a read from an old state. So no outcome rests on a read alone: either a
//! conditional write confirms the read, or the read follows a write of the same session.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use futures::future::join_all;
use futures::stream::{BoxStream, StreamExt as _};
use synod_core::machine::Backoff;
use synod_core::{Encode as _, Instant};
use synod_lock::ServerError;
use synod_lock::backend::LockServer;
use synod_lock::protocol::{ClientId, Notice, Operation, Outcome, Owner, Request};
use synod_lock::server::LockState;
use synod_monitor::Task;
use synod_time::timeout;
use tokio::sync::{Mutex, OwnedMutexGuard};
use zookeeper_client::{Client, Error, Stat};

use super::ensemble::Ensemble;
use super::record::{Decision, Record, state_of, time_of};
use super::{notices, paths};

/// The size from which a lock takes no further owner. ZooKeeper closes the connection for a request
/// of 1 MiB, so such a lock could never be released. Reasons of breaks can enlarge a node eightfold.
const FULL_BYTES: usize = 100_000;

/// The most conflicts of one request.
const MAX_CONFLICTS: u32 = 24;

/// The pauses after conflicts.
const CONFLICTS: Backoff = Backoff::up_to_times(Duration::from_millis(1), 256);

/// The longest time for which a notice delays an outcome.
const NOTICE_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct Records {
    ensemble: Arc<Ensemble>,
    /// A mutex for each lock with open requests.
    writers: Mutex<BTreeMap<Arc<str>, Arc<Mutex<()>>>>,
    notifications: Task,
}

impl Records {
    pub(super) fn new(ensemble: Ensemble) -> Self {
        Self {
            notifications: Task::start("zookeeper_notify", &ensemble.connect_string),
            ensemble: Arc::new(ensemble),
            writers: Mutex::default(),
        }
    }

    /// Waits for the earlier requests of this client for a lock. Otherwise the renewals of its
    /// permits would all read the same version, and all but one would fail in each round.
    async fn become_writer(&self, name: &Arc<str>) -> OwnedMutexGuard<()> {
        let mut writers = self.writers.lock().await;
        writers.retain(|_, writer| Arc::strong_count(writer) > 1);
        let writer = Arc::clone(writers.entry(Arc::clone(name)).or_default());
        drop(writers);
        writer.lock_owned().await
    }

    /// Stores a request in the node of its lock, and decides it.
    async fn commit(&self, client: &Client, request: &Request) -> Result<Decision, ServerError> {
        let name = &request.name;
        let _writer = self.become_writer(name).await;
        let path = paths::lock(name);
        for conflicts in 0..MAX_CONFLICTS {
            let (before, stat) = self.read(client, &path).await?;
            let is_refused = stat.is_some_and(|stat| lacks_room(&before, &stat, request));
            let mut record = Record {
                origin: stat.map(|stat| stat.czxid.cast_unsigned()),
                before,
                request: request.clone(),
            };
            if is_refused {
                // The write still removes expired leases, or dead owners would keep the lock full.
                record.request.operation = Operation::Inspect;
            }
            match self.write(client, &path, &record, stat).await? {
                Some(_) if is_refused => {
                    let why = format!("the leases of {name:?} exceed {FULL_BYTES} bytes");
                    return Err(ServerError::Unreachable(why));
                }
                Some(written) => return Ok(record.decide(&written)),
                None => self.pause(request, conflicts).await,
            }
        }
        let why = format!("other clients have changed {name:?} during {MAX_CONFLICTS} attempts");
        Err(ServerError::Unreachable(why))
    }

    /// Waits after a conflict. Waiters step back at once, or their writes would delay the renewals
    /// and releases that they wait for.
    async fn pause(&self, request: &Request, conflicts: u32) {
        let doublings = match request.operation {
            Operation::Acquire(_) => conflicts + 2,
            _ if conflicts < 4 => return,
            _ => conflicts - 4,
        };
        let client = request.owner.client;
        self.ensemble.pause(CONFLICTS, doublings, client).await;
    }

    /// Returns the state of a lock, and the metadata of its node if it has one.
    async fn read(
        &self,
        client: &Client,
        path: &str,
    ) -> Result<(LockState, Option<Stat>), ServerError> {
        let (data, stat) = match client.get_data(path).await {
            Ok(node) => node,
            Err(Error::NoNode) => return Ok((LockState::default(), None)),
            Err(error) => return Err(self.ensemble.failed(&error)),
        };
        let state = state_of(data, &stat).map_err(|error| {
            let advice = "upgrade this client, or delete the node";
            ServerError::Unusable(format!("the node {path} is unreadable ({error}): {advice}"))
        })?;
        Ok((state, Some(stat)))
    }

    /// Stores a record. Returns `None` if the node has changed since `read`.
    async fn write(
        &self,
        client: &Client,
        path: &str,
        record: &Record,
        read: Option<Stat>,
    ) -> Result<Option<Stat>, ServerError> {
        let data = record.to_bytes();
        let options = self.ensemble.persistent();
        let written = match read {
            Some(stat) => client.set_data(path, &data, Some(stat.version)).await,
            None => (client.create(path, &data, &options).await).map(|(stat, _)| stat),
        };
        match written {
            Ok(stat) => Ok(Some(stat)),
            Err(Error::BadVersion | Error::NodeExists) => Ok(None),
            // This is the first lock, or an operator has deleted nodes.
            Err(Error::NoNode) => match client.mkdir(paths::LOCKS, &options).await {
                Ok(()) => Ok(None),
                Err(error) => Err(self.ensemble.failed(&error)),
            },
            Err(error) => Err(self.ensemble.write_failed(&error)),
        }
    }

    /// Sends a notice before the outcome, after which the process may exit. A failure changes no
    /// outcome: an owner that misses its notice learns the same by its next request.
    async fn notify(&self, client: &Client, notice: Notice) {
        let clock = &*self.ensemble.clock;
        match timeout(
            clock,
            NOTICE_TIMEOUT,
            notices::send(&self.ensemble, client, notice),
        )
        .await
        {
            Ok(result) => self.notifications.attempted(clock.now(), &result),
            Err(late) => self.notifications.failed(clock.now(), late),
        }
    }

    /// Makes later reads of the session see all earlier writes, on any server. Returns the time of
    /// the ensemble, or `None` if it has no locks.
    ///
    /// It takes a write: ZooKeeper's `sync` tells no time, and a deposed leader may answer it.
    async fn catch_up(&self, client: &Client) -> Result<Option<Instant>, ServerError> {
        match client.set_data(paths::LOCKS, &[], None).await {
            Ok(stat) => Ok(Some(time_of(&stat))),
            Err(Error::NoNode) => Ok(None),
            Err(error) => Err(self.ensemble.failed(&error)),
        }
    }

    async fn inspect(&self, client: &Client, name: &str) -> Result<Outcome, ServerError> {
        let Some(now) = self.catch_up(client).await? else {
            return Ok(Outcome::Leases(Vec::new()));
        };
        let (state, _) = self.read(client, &paths::lock(name)).await?;
        Ok(Outcome::Leases(state.inspect(now)))
    }
}

/// Returns whether a request would add an owner to a lock that is full.
fn lacks_room(state: &LockState, stat: &Stat, request: &Request) -> bool {
    let has_lease = || {
        let leases = state.inspect(time_of(stat));
        leases.iter().any(|lease| lease.owner == request.owner)
    };
    matches!(request.operation, Operation::Acquire(_))
        && state.to_bytes().len() > FULL_BYTES
        && !has_lease()
}

#[async_trait::async_trait]
impl LockServer for Records {
    async fn execute(&self, request: &Request) -> Result<Outcome, ServerError> {
        let client = self.ensemble.client().await?;
        if request.operation == Operation::Inspect {
            return self.inspect(&client, &request.name).await;
        }
        let decision = self.commit(&client, request).await?;
        let notify = |notice| self.notify(&client, notice);
        join_all(decision.notices.into_iter().map(notify)).await;
        Ok(decision.outcome)
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, ServerError> {
        let client = self.ensemble.client().await?;
        self.catch_up(&client).await?;
        let children = match client.list_children(paths::LOCKS).await {
            Ok(children) => children,
            Err(Error::NoNode) => Vec::new(),
            Err(error) => return Err(self.ensemble.failed(&error)),
        };
        let names = children.iter().filter_map(|child| paths::parse_lock(child));
        let mut names = Vec::from_iter(names.filter(|name| &**name > after));
        names.sort_unstable();
        names.truncate(limit);
        Ok(names)
    }

    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner> {
        self.notices(client).map(|notice| notice.owner).boxed()
    }

    fn notices(&self, client: ClientId) -> BoxStream<'static, Notice> {
        notices::receive(Arc::clone(&self.ensemble), client)
    }
}
