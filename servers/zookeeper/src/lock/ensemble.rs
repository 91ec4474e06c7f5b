//! The session with an ensemble, and the meaning of its errors.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::Clock;
use synod_core::machine::{Backoff, mix};
use synod_lock::ServerError;
use synod_lock::protocol::ClientId;
use tokio::sync::Mutex;
use zookeeper_client::{Acl, Acls, Client, Connector, CreateMode, CreateOptions, Error};

/// The servers, and one session that is replaced when it ends.
pub(super) struct Ensemble {
    pub(super) connect_string: String,
    pub(super) connector: Connector,
    pub(super) acl: Vec<Acl>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) session: Mutex<Option<Client>>,
}

impl Ensemble {
    /// Returns the present session, or opens one. A session reconnects by itself until it expires.
    pub(super) async fn client(&self) -> Result<Client, ServerError> {
        let mut slot = self.session.lock().await;
        if let Some(client) = &*slot
            && !client.state().is_terminated()
        {
            return Ok(client.clone());
        }
        // The callers retry, and should report a dead ensemble instead of a time-out.
        let connector = self.connector.clone().with_fail_eagerly();
        let connected = connector.connect(&self.connect_string).await;
        let client = connected.map_err(|error| self.failed(&error))?;
        Ok(slot.insert(client).clone())
    }

    /// Returns the options of each node that this client creates.
    pub(super) fn persistent(&self) -> CreateOptions<'_> {
        CreateMode::Persistent.with_acls(Acls::new(&self.acl))
    }

    /// Waits before a retry. Clients that have failed together wait for different times.
    pub(super) async fn pause(&self, backoff: Backoff, failures: u32, client: ClientId) {
        let now = self.clock.now();
        let jitter = mix(client.0 as u64, now.as_nanos());
        let pause = backoff.delay_from(Duration::ZERO, failures, jitter);
        self.clock.sleep_until(now + pause).await;
    }

    /// Explains the error of a step that cannot have changed a lock.
    pub(super) fn failed(&self, error: &Error) -> ServerError {
        self.explain(error, ServerError::Unreachable)
    }

    /// Explains the error of a write to the node of a lock.
    pub(super) fn write_failed(&self, error: &Error) -> ServerError {
        self.explain(error, ServerError::Unknown)
    }

    fn explain(&self, error: &Error, otherwise: fn(String) -> ServerError) -> ServerError {
        let cause = format!("ZooKeeper at {:?}: {error}", self.connect_string);
        let advice = match error {
            Error::NoAuth | Error::InvalidAcl => "check the login and the ACLs below /synod-lock",
            Error::BadArguments(_) => "a connect string has the form HOST:PORT,HOST:PORT/CHROOT",
            Error::NoNode => "create the chroot",
            Error::QuotaExceeded => "raise the quota",
            // `AuthFailed` is here because it also ends the other requests of a connection.
            _ => return otherwise(cause),
        };
        ServerError::Unusable(format!("{cause}; {advice}"))
    }
}
