//! One interface to all locks.

use std::cell::RefCell;
use std::time::Instant;

use synod_bench::Result;
use synod_bench_servers::etcd;
use synod_lock::{BestEffort, Error, HighWater, Locks};
use tokio_postgres::Statement;

use crate::TTL;

/// A client with connections of its own.
pub enum Contender {
    Synod(Locks<BestEffort>),
    /// A connection, and its lease.
    Etcd(etcd::Client, i64),
    /// A connection, and the statements that lock, draw a token and unlock.
    Advisory(tokio_postgres::Client, [Statement; 3]),
    Rslock(rslock::LockManager),
}

impl Contender {
    /// Locks and unlocks, and returns the time of the grant. Fails if a fencing token goes back.
    pub async fn cycle(&self, name: &str, seen: &RefCell<HighWater>) -> Result<Instant> {
        let granted;
        match self {
            Self::Synod(locks) => {
                let held = locks.acquire(name, TTL).await?;
                granted = Instant::now();
                seen.borrow_mut().admit(held.fence())?;
                match held.release().await {
                    // A release that times out continues in the background.
                    Ok(()) | Err(Error::Server(_)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Self::Etcd(client, lease) => {
                let key = client.lock(name, *lease).await?;
                granted = Instant::now();
                client.unlock(key).await?;
            }
            Self::Advisory(db, [lock, token, unlock]) => {
                db.execute(lock, &[]).await?;
                db.execute(token, &[]).await?;
                granted = Instant::now();
                db.execute(unlock, &[]).await?;
            }
            Self::Rslock(manager) => {
                let held = manager.lock(name, TTL).await?;
                granted = Instant::now();
                manager.unlock(&held).await;
            }
        }
        Ok(granted)
    }
}
