//! One connection of a connector: how it opens, listens, is probed and ends.

use alloc::collections::BTreeMap;
use alloc::sync::{Arc, Weak};
use core::future::poll_fn;
use core::hash::BuildHasher as _;
use core::pin::pin;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use core::time::Duration;
use std::hash::RandomState;
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::channel::{mpsc, oneshot};
use futures::future::{self, Either, FutureExt as _, Shared};
use synod_monitor::Task;
use synod_time::connection::{PATIENCE, PROBE_INTERVAL};
use synod_time::{Clock as _, TokioClock, timeout};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_postgres::SimpleQueryMessage::{self, Row};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{AsyncMessage, Client, Config, Connection, Error, Socket};

use crate::error::SqlError;
use crate::primary::Primary;
use crate::sql::quote_identifier;

/// The limit for the test of an idle connection. It leaves half of a lock's request time-out for a new connection.
pub(super) const PROBE: Duration = Duration::from_secs(1);

/// The probe. A client that only reads or listens would not notice a switchover by itself.
pub(super) const IS_READ_ONLY: &str = "SHOW transaction_read_only";

/// The sender of each channel, and its task, which ends with the stream of the payloads.
pub(super) type Listeners = BTreeMap<String, (mpsc::Sender<String>, Weak<Task>)>;
pub(super) type Connected = Result<Arc<Client>, SqlError>;

#[derive(Clone)]
pub(super) struct Settings<T> {
    pub(super) primary: Primary<T>,
    pub(super) listens: bool,
    /// Whether the listener of this value expects nothing.
    pub(super) rests: Arc<AtomicBool>,
    pub(super) clock: TokioClock,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) link: Option<Link>,
    pub(super) listeners: Listeners,
}

/// A connection, or an attempt to open one. Dropping it fails its statements.
pub(super) struct Link {
    pub(super) client: Shared<oneshot::Receiver<Connected>>,
    pub(super) task: JoinHandle<()>,
    /// The comment before each statement. Unlike a process id, it finds the session behind a pooler.
    pub(super) tag: String,
    /// Whether a statement has begun since the last probe, whose answer follows all earlier ones.
    pub(super) is_used: Arc<AtomicBool>,
    /// The time of the first statement since the last answer.
    pub(super) silent_since: Option<Instant>,
    /// The time of the last answer, or of the opening.
    pub(super) answered: Instant,
}

impl<T> Settings<T>
where
    T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: TlsConnect<Socket, Future: Send> + Send>,
    T: Clone + Send + Sync + 'static,
{
    pub(super) fn open(&self, listeners: Listeners) -> Link {
        let (ready, client) = oneshot::channel();
        let tag = format!("/* {:016x} */ ", RandomState::new().hash_one(()));
        let is_used = Arc::default();
        let run = self
            .clone()
            .run(listeners, ready, tag.clone(), Arc::clone(&is_used));
        Link {
            client: client.shared(),
            task: tokio::spawn(run),
            tag,
            is_used,
            silent_since: None,
            answered: Instant::now(),
        }
    }

    /// Replaces the failed connections of a listener, which may send no statement for a long time.
    /// One that rests stays away: a server that scales to zero closes idle connections.
    pub(super) async fn reopen(self, slot: Weak<Mutex<State>>) {
        // The stream may be read outside of tokio.
        while Handle::try_current().is_ok() {
            sleep(PROBE_INTERVAL).await;
            let Some(slot) = slot.upgrade() else { return };
            let State { link, listeners } = &mut *lock(&slot);
            if !self.rests.load(Relaxed) && link.take_if(|link| link.task.is_finished()).is_some() {
                *link = Some(self.open(listeners.clone()));
            }
        }
        future::pending().await
    }

    /// Opens a connection at `READ COMMITTED`, by a startup option. Behind a pooler, `SET` would
    /// lower the isolation of other clients. Poolers may refuse the option, so it is sent only
    /// where the default differs.
    async fn connect(
        &self,
        host: Config,
    ) -> Result<(Client, Connection<Socket, T::Stream>), Error> {
        let tls = &self.primary.tls;
        let (client, mut connection) = host.connect(tls.clone()).await?;
        let check = "SELECT WHERE current_setting('transaction_isolation') <> 'read committed'";
        let check = future::select(Box::pin(client.query_typed(check, &[])), &mut connection);
        // If the check fails, so does the caller's statement.
        if !matches!(check.await, Either::Left((Ok(rows), _)) if !rows.is_empty()) {
            return Ok((client, connection));
        }
        let mut config = host.clone();
        // The later option overrides one in the URL.
        let options = host.get_options().unwrap_or_default().to_owned();
        config.options(options + r" -c default_transaction_isolation=read\ committed");
        // The role may be allowed only one connection, whose end the server notices a little later.
        drop((client, connection));
        let mut result = config.connect(tls.clone()).await;
        if result.as_ref().err().and_then(Error::code) == Some(&SqlState::TOO_MANY_CONNECTIONS) {
            sleep(PROBE / 2).await;
            result = config.connect(tls.clone()).await;
        }
        // Poolers refuse with various codes. A full or restarting server answers with 53 or 57.
        let is_refusal = |code: &SqlState| !code.code().starts_with('5');
        match result {
            Err(error) if error.code().is_some_and(is_refusal) => host.connect(tls.clone()).await,
            result => result,
        }
    }

    async fn run(
        self,
        mut listeners: Listeners,
        ready: oneshot::Sender<Connected>,
        tag: String,
        is_used: Arc<AtomicBool>,
    ) {
        let tasks = Vec::from_iter(listeners.values().map(|(_, task)| task.clone()));
        let is_awaited =
            || !self.rests.load(Relaxed) && tasks.iter().any(|task| task.strong_count() > 0);
        let report = |result: Result<(), SqlError>| {
            if result.is_ok() || is_awaited() {
                for task in tasks.iter().filter_map(Weak::upgrade) {
                    task.attempted(self.clock.now(), &result);
                }
            }
        };
        let (client, mut connection) = match self.primary.reach(|host| self.connect(host)).await {
            Ok((client, connection)) => (Arc::new(client), connection),
            Err(error) => {
                drop(ready.send(Err(self.primary.judge(error.clone()))));
                return report(Err(error));
            }
        };
        let listen = String::from_iter(
            listeners
                .keys()
                .map(|channel| format!("LISTEN {};", quote_identifier(channel))),
        );
        // Subscribe before the first statement, which may cause a notification.
        let subscribe = async {
            // After a failure, the listeners still poll.
            let subscribed = client.batch_execute(&listen).await;
            drop(ready.send(Ok(Arc::clone(&client))));
            report(subscribed.map_err(SqlError::from));
            future::pending::<()>().await;
        };
        let watch = async {
            let is_due = || is_used.swap(false, Relaxed) || is_awaited();
            let cause = self.until_lost(&client, &tag, is_due).await;
            report(Err(SqlError::Unknown(cause.into())));
        };
        let deliver = async {
            while let Some(message) = poll_fn(|cx| connection.poll_message(cx)).await {
                match message {
                    Ok(AsyncMessage::Notification(notification)) => {
                        if let Some((sender, _)) = listeners.get_mut(notification.channel()) {
                            let _may_be_full = sender.try_send(notification.payload().into());
                        }
                    }
                    Ok(_) => {}
                    Err(error) => return report(Err(error.into())),
                }
            }
        };
        future::select(future::select(pin!(subscribe), pin!(deliver)), pin!(watch)).await;
    }

    /// Probes a connection whenever that `is_due`, until it is lost. A probe also waits for a slow
    /// statement, such as a migration, so the server is asked which of the two it is.
    async fn until_lost(
        &self,
        client: &Client,
        tag: &str,
        is_due: impl Fn() -> bool,
    ) -> &'static str {
        let role = format!("{tag}{IS_READ_ONLY}");
        loop {
            sleep(PROBE_INTERVAL).await;
            if !is_due() {
                continue;
            }
            let sent = Instant::now();
            let mut probe = pin!(future::maybe_done(client.simple_query(&role)));
            while timeout(&self.clock, PATIENCE, &mut probe).await.is_err() {
                let inquiry = pin!(self.primary.reach(|host| self.is_working(host, tag)));
                let is_lost = match future::select(&mut probe, inquiry).await {
                    Either::Left(_) => break,
                    Either::Right((Ok(is_working), _)) => !is_working,
                    // A full server refuses the question, and may well be working.
                    Either::Right((Err(SqlError::Server { .. }), _)) => false,
                    Either::Right((Err(_), _)) => sent.elapsed() > self.primary.timeout,
                };
                if is_lost {
                    return "the connection is silent";
                }
            }

            let answers = probe.take_output().and_then(Result::ok);
            if answers.is_some_and(|answers| is_on(&answers)) {
                return "the server no longer allows writes";
            }
        }
    }

    /// Returns whether a host runs a statement with this tag, or has just answered one. Without
    /// `track_activities` it cannot tell, and any statement may be running.
    async fn is_working(&self, host: Config, tag: &str) -> Result<bool, Error> {
        let (client, connection) = host.connect(self.primary.tls.clone()).await?;
        // An answer may still be on its way. A slow network needs a long time-out anyway.
        let transit = (self.primary.timeout / 5).max(PROBE).as_secs();
        // Another role than that of the login may not see the session.
        let sql = format!(
            "SET LOCAL ROLE NONE; SELECT FROM pg_stat_activity WHERE state = 'disabled'
            OR starts_with(query, '{tag}') AND (state = 'active' OR extract(epoch FROM now() - state_change) < {transit})"
        );
        let question = async move { client.simple_query(&sql).await };
        let answers = future::join(question, connection).await.0?;
        Ok(answers.iter().any(|answer| matches!(answer, Row(_))))
    }

    /// A session that waits for a table does not notice a closed socket, so replaced ones would use up `max_connections`.
    pub(super) fn cancel(&self, mut link: Link) {
        let Some(Ok(Ok(client))) = link.client.peek() else {
            return;
        };
        let (token, tls) = (client.cancel_token(), self.primary.tls.clone());
        let limit = self.primary.timeout;
        link.task.abort();
        tokio::spawn(async move {
            // Close first: a commit whose wait for a synchronous standby is cancelled reports success.
            let _aborted = (&mut link.task).await;
            timeout(&TokioClock::new(), limit, token.cancel_query(tls)).await
        });
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) fn is_on(answers: &[SimpleQueryMessage]) -> bool {
    answers
        .iter()
        .any(|answer| matches!(answer, Row(row) if row.get(0) == Some("on")))
}

pub(super) fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
