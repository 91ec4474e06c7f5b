//! The connections of branches and of recovery.

use alloc::sync::Arc;
use core::future::poll_fn;
use core::pin::pin;
use core::time::Duration;
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::channel::oneshot;
use futures::future::{self, BoxFuture, FutureExt as _};
use synod_commit::xa::{Completion, Decision, ResourceError, Xid};
use synod_monitor::Task;
use synod_time::{Clock as _, TokioClock, timeout};
use tokio::time::Instant;
use tokio_postgres::config::TargetSessionAttrs;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{
    AsyncMessage, Client, Config, Error, SimpleQueryMessage, SimpleQueryRow, Socket,
};

use super::settings::{LIMIT_IDLE_TIME, RAISE_DURABILITY};
use super::statement::describe;
use crate::connector::{address, connect_error};
use crate::error::READ_ONLY;

const MAX_IDLE: usize = 16;
/// A firewall may forget an older connection without telling either side.
const MAX_IDLE_TIME: Duration = Duration::from_secs(30);
/// For each host, unless the configuration has a `connect_timeout`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const CANCEL_INTERVAL: Duration = Duration::from_millis(100);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

/// `DISCARD ALL`, except for the statements that the driver has prepared.
const RESET: &str =
    "CLOSE ALL; SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; UNLISTEN *; DISCARD TEMP;
    DISCARD SEQUENCES; SELECT pg_advisory_unlock_all();";

type Connect = dyn Fn() -> BoxFuture<'static, Result<Session, Error>> + Send + Sync;

/// The source of the connections to one database.
pub(super) struct Sessions {
    pub(super) address: String,
    connect: Box<Connect>,
    connect_timeout: Duration,
    idle: Mutex<Vec<(Instant, Session)>>,
}

/// A connection. Dropping it cancels its statement and closes it.
pub(super) struct Session {
    pub(super) client: Arc<Client>,
    /// Tells the connection's task at the drop that it may cancel.
    cancel: Option<oneshot::Sender<()>>,
    /// An idle session has no statement to cancel, and its connection may have died unnoticed.
    may_cancel: bool,
}

impl Sessions {
    pub(super) fn new<T>(mut config: Config, tls: T) -> Self
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: TlsConnect<Socket, Future: Send>>,
        T: MakeTlsConnect<Socket, TlsConnect: Send> + Clone + Send + Sync + 'static,
    {
        let each = *config.get_connect_timeout().unwrap_or(&CONNECT_TIMEOUT);
        let hosts = config.get_hosts().len().max(config.get_hostaddrs().len());
        config.connect_timeout(each);
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        if config.get_application_name().is_none() {
            config.application_name("synod-xa");
        }
        let task = Arc::new(Task::start("postgres_cancel", address(&config)));
        let clock = TokioClock::new();
        Self {
            address: address(&config),
            connect: Box::new(move || {
                Session::open(config.clone(), tls.clone(), Arc::clone(&task), clock).boxed()
            }),
            connect_timeout: each.saturating_mul(hosts.clamp(1, 16) as u32),
            idle: Mutex::default(),
        }
    }

    /// Returns a session on which `sql` has succeeded, with its rows. If a kept session fails, `sql` is repeated on a new one.
    pub(super) async fn take(
        &self,
        sql: &str,
    ) -> Result<(Session, Vec<SimpleQueryRow>), ResourceError> {
        let kept = self.idle().pop();
        if let Some((_, mut session)) = kept {
            session.may_cancel = true;
            if let Ok(rows) = session.rows(sql).await {
                return Ok((session, rows));
            }
        }
        let session =
            match timeout(&TokioClock::new(), self.connect_timeout, (self.connect)()).await {
                Ok(session) => session.map_err(|error| self.error(error))?,
                Err(_) => {
                    let cause = format!("no connection within {:?}", self.connect_timeout);
                    return Err(ResourceError::Failed(self.at(&cause)));
                }
            };
        let rows = session.rows(sql).await.map_err(|error| self.error(error))?;
        Ok((session, rows))
    }

    /// Keeps a session that has no transaction and no state.
    pub(super) fn keep(&self, mut session: Session) {
        session.may_cancel = false;
        let mut idle = self.idle();
        if idle.len() < MAX_IDLE {
            idle.push((Instant::now(), session));
        }
    }

    /// Sends the last statement of a transaction, resets the session in the same round trip, and keeps it.
    pub(super) async fn end(&self, mut session: Session, sql: &str) -> Result<(), Error> {
        // Cancelling a commit that waits for a synchronous standby would make it visible before it is replicated.
        session.may_cancel = false;
        let (result, reset) =
            future::join(session.client.batch_execute(sql), session.reset()).await;
        if result.is_ok() && reset.is_ok() {
            self.keep(session);
        }
        result
    }

    /// Commits or rolls back a prepared branch.
    pub(super) async fn finish(
        &self,
        session: Session,
        xid: &Xid,
        decision: Decision,
    ) -> Completion {
        let sql = match decision {
            Decision::Commit => format!("COMMIT PREPARED '{xid}'"),
            Decision::Abort => format!("ROLLBACK PREPARED '{xid}'"),
        };
        let Err(error) = self.end(session, &sql).await else {
            return Completion::Done;
        };
        let cause = self.at(&describe(&error));
        match error.code().map(SqlState::code) {
            // The search for the branch raises these: it is unknown, busy, or in another database.
            Some("42704" | "55000" | "0A000") => Completion::NotDone(cause),
            Some("42501") => {
                Completion::NotDone(format!("{cause} Use one role for all transaction managers"))
            }
            // That includes an administrator's disconnect, which may come after the commit.
            _ => Completion::Unknown(cause),
        }
    }

    pub(super) fn at(&self, cause: &str) -> String {
        format!("PostgreSQL at {}: {cause}", self.address)
    }

    pub(super) fn error(&self, error: Error) -> ResourceError {
        let cause = self.at(&describe(&error));
        let remedy = match connect_error(error.into()).code() {
            Some(READ_ONLY) => "connect to the primary, and not in read-only mode",
            Some("28000" | "28P01") => "correct the user, the password or pg_hba.conf",
            Some("3D000") => "create the database, or correct its name",
            Some("42501") => {
                "grant this role CONNECT on the database, and SELECT on pg_prepared_xacts and pg_locks"
            }
            _ => return ResourceError::Failed(cause),
        };
        ResourceError::Unusable(format!("{cause}: {remedy}"))
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Instant, Session)>> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|(since, _)| since.elapsed() < MAX_IDLE_TIME);
        idle
    }
}

impl Session {
    async fn open<T>(
        config: Config,
        tls: T,
        task: Arc<Task>,
        clock: TokioClock,
    ) -> Result<Self, Error>
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: TlsConnect<Socket, Future: Send>>,
        T: MakeTlsConnect<Socket, TlsConnect: Send> + Clone + Send + Sync + 'static,
    {
        let (client, mut connection) = config.connect(tls.clone()).await?;
        let (client, (cancel, dropped)) = (Arc::new(client), oneshot::channel());
        let session = Self {
            client: Arc::clone(&client),
            cancel: Some(cancel),
            may_cancel: true,
        };
        let serve = async move {
            while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
                // After a cancelled wait for a synchronous standby, the server warns and reports success. Close before that.
                if matches!(message, AsyncMessage::Notice(notice) if notice.routine() == Some("SyncRepWaitForLSN"))
                {
                    return;
                }
            }
        };
        // A statement that runs or waits for a lock does not notice a closed socket. The server ignores a cancel request that
        // overtakes the statement, so repeat it until the session answers.
        let interrupt = async move {
            let cancel_until_idle = async {
                let (token, mut idle) = (client.cancel_token(), pin!(client.check_connection()));
                while timeout(&TokioClock::new(), CANCEL_INTERVAL, &mut idle)
                    .await
                    .is_err()
                {
                    let sent = token.cancel_query(tls.clone()).await;
                    task.attempted(clock.now(), &sent.map_err(|error| describe(&error)));
                }
            };
            if dropped.await.is_ok()
                && let Err(late) = timeout(&clock, CANCEL_TIMEOUT, cancel_until_idle).await
            {
                let cause = format!("a dropped branch may still hold its locks: {late}");
                task.incident(clock.now(), "gave_up", cause);
            }
        };
        tokio::spawn(async {
            future::select(pin!(serve), pin!(interrupt)).await;
        });
        session.reset().await?;
        Ok(session)
    }

    pub(super) async fn rows(&self, sql: &str) -> Result<Vec<SimpleQueryRow>, Error> {
        let messages = self.client.simple_query(sql).await?.into_iter();
        Ok(Vec::from_iter(messages.filter_map(
            |message| match message {
                SimpleQueryMessage::Row(row) => Some(row),
                _ => None,
            },
        )))
    }

    async fn reset(&self) -> Result<(), Error> {
        let sql = format!("{RESET} SELECT {RAISE_DURABILITY}, {LIMIT_IDLE_TIME}");
        self.client.batch_execute(&sql).await
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(cancel) = self.cancel.take().filter(|_| self.may_cancel) {
            let _may_be_closed = cancel.send(());
        }
    }
}

/// Returns a column of the first row, unless it is missing or null.
pub(super) fn column(rows: &[SimpleQueryRow], index: usize) -> Option<&str> {
    rows.first()?.try_get(index).ok()?
}
