//! Servers that apply the rules of a lock themselves.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use futures::stream::BoxStream;
use synod_core::Clock;

use crate::error::ServerError;
use crate::fence::Strength;
use crate::protocol::{ClientId, Outcome, Owner, Request};

/// The argument of [`open`](crate::open). Every [`Store`](synod_store::Store) is one.
pub trait Backend {
    /// The guarantee for the tokens.
    type Strength: Strength;

    /// Returns one server, or several independent ones of which a majority grants a lock. `clock` is the client's.
    fn into_servers(self, clock: &Arc<dyn Clock>) -> Vec<Arc<dyn LockServer>>;
}

/// A server that executes [requests](crate::protocol) atomically. [`LockState`](crate::server::LockState) is the reference.
///
/// Only [`Renewals`](crate::Renewals) calls these methods, so a connection that they open belongs to its runtime. Their futures
/// run concurrently, and are dropped if they take too long.
#[async_trait::async_trait]
pub trait LockServer: Send + Sync + 'static {
    /// Executes a request. The client repeats it if necessary.
    async fn execute(&self, request: &Request) -> Result<Outcome, ServerError>;

    /// Returns the first `limit` names after `after`, in the order of their bytes. They may include free locks.
    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, ServerError>;

    /// Returns whether leases expire while no client watches them, as far as the answers so far show. Default: `true`.
    fn has_clock(&self) -> bool {
        true
    }

    /// Returns the wake-ups for the owners of a client. They may be lost or repeated. The stream is requested once, so it
    /// must reconnect by itself.
    fn wakeups(&self, client: ClientId) -> BoxStream<'static, Owner>;
}
