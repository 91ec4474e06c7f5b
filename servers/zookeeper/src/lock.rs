//! `synod-lock` on any ZooKeeper. The lowest modules come first: paths, record, ensemble, notices,
//! server.

mod ensemble;
mod notices;
mod paths;
mod record;
mod server;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use synod_core::Clock;
use synod_lock::Linearizable;
use synod_lock::backend::{Backend, LockServer};
use zookeeper_client::{Acl, Acls, Client, Connector};

use ensemble::Ensemble;
use server::Records;

/// The locks of `synod-lock` on ZooKeeper 3.6 or later, or on `synod-keeper`. A fencing token is
/// the zxid of the write that has granted the lock.
///
/// ```no_run
/// use std::time::Duration;
/// use synod_lock::Locks;
/// use synod_zookeeper::ZooKeeperLocks;
///
/// async fn report() -> Result<(), Box<dyn std::error::Error>> {
///     let locks = Locks::start(ZooKeeperLocks::new("zk1:2181,zk2:2181,zk3:2181"))?;
///     let held = locks.acquire("nightly-report", Duration::from_secs(30)).await?;
///     println!("granted at zxid {:#x}", held.fence().token().0);
///     Ok(held.release().await?)
/// }
/// ```
///
/// Leases end by the clock of the ensemble, and not with a session. The client replaces a session
/// that has expired, and its holders keep their locks. [The page on locks][zookeeper] has the
/// limits.
///
/// [zookeeper]: https://docs.rs/synod/latest/synod/manual/using/locks/index.html#zookeeper
///
/// # What the znodes contain
///
/// The lock `NAME` is the znode `/synod-lock/locks/NAME`, within your chroot. In the name, each
/// byte except letters, digits, `-` and `_` is written as `%XX`.
///
/// To make a request, a client reads the state of the lock from the znode, and writes it back
/// together with the request. If the znode has changed in between, the write fails and the client
/// starts again. The znode does not store the result of the request, because every client can
/// compute that result from the znode. The write's transaction id (zxid) serves as the token, and
/// its `mtime` as the current time. A client trusts a result only after its write has succeeded, so
/// an outdated read from a lagging server does no harm.
///
/// A waiting client watches the path `/synod-lock/CLIENT`. To wake that client or pass the lock to
/// it, another client creates and deletes a znode under this path in one transaction.
#[derive(Clone, Debug)]
pub struct ZooKeeperLocks {
    connect_string: String,
    connector: Connector,
    acl: Vec<Acl>,
}

impl ZooKeeperLocks {
    /// Takes a connect string such as `zk1:2181,zk2:2181/billing`, and does not connect yet. The
    /// locks are kept below `/synod-lock`, within the chroot if the string has one.
    #[must_use]
    pub fn new(connect_string: impl Into<String>) -> Self {
        Self {
            connect_string: connect_string.into(),
            connector: Client::connector(),
            acl: Acls::anyone_all().to_vec(),
        }
    }

    /// Sets the logins, TLS and time-outs of each session.
    #[must_use]
    pub fn connector(self, connector: Connector) -> Self {
        Self { connector, ..self }
    }

    /// Sets the ACL of the nodes that this client creates. It must let all clients of these locks
    /// read, write, create and delete. Default: open to all.
    #[must_use]
    pub fn acl(self, acl: Acls<'_>) -> Self {
        let acl = acl.to_vec();
        Self { acl, ..self }
    }
}

impl Backend for ZooKeeperLocks {
    type Strength = Linearizable;

    fn into_servers(self, clock: &Arc<dyn Clock>) -> Vec<Arc<dyn LockServer>> {
        vec![Arc::new(Records::new(Ensemble {
            connect_string: self.connect_string,
            connector: self.connector,
            acl: self.acl,
            clock: Arc::clone(clock),
            session: None.into(),
        }))]
    }
}
