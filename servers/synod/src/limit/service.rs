//! The server of distributed limiters.
#![allow(deprecated, reason = "existing clusters keep working")]

use crate::builtin::limits::LimitState;
use crate::error::StartError;
use crate::server::tasks::services::{LimitTicks, tick_always};
use crate::server::{Server, ServerBuilder};

/// A running node of a cluster that stores the usage of limiters. Dropping it starts a graceful shutdown.
#[derive(Debug)]
#[must_use = "dropping a server shuts it down"]
#[deprecated(
    note = "for a new cluster, use `service(BuiltIn::Limits)` and `Client::limits`; \
            a running cluster stays as it is, since no data moves over"
)]
pub struct LimitService {
    server: Server<LimitState>,
}

impl LimitService {
    /// Starts a server, and the task that advances the time of its table while this node leads.
    ///
    /// # Errors
    ///
    /// As for [`ServerBuilder::start`].
    pub async fn start(builder: ServerBuilder) -> Result<Self, StartError> {
        let server = builder.start(LimitState::default()).await?;
        tick_always(server.endpoint(), LimitTicks::new(server.raw_client()));
        Ok(Self { server })
    }

    /// Returns the server, for a client in this process, and for its readiness, status and shutdown.
    pub const fn server(&self) -> &Server<LimitState> {
        &self.server
    }
}
