//! The configuration of a client.

use alloc::vec::Vec;
use core::time::Duration;

use crate::machine::NodeId;

/// The configuration of a [`Client`](super::Client).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ClientConfig {
    /// The nodes of the service.
    pub nodes: Vec<NodeId>,
    /// The seed for jitter, for the node that reads are sent to first, and for the nonces of
    /// sessions. Give each client another seed, so that their retries and reads are spread. Clients
    /// with equal seeds also work correctly, as does a client that restarts with an earlier seed.
    pub seed: u64,
    /// The most commands and the most reads in flight. Must not exceed the service's
    /// [`SessionLimits::window`](crate::session::SessionLimits). Default: 16.
    pub in_flight: u32,
    /// The most requests without a result, in flight or not. Default: 1024.
    pub capacity: usize,
    /// How long the client waits for an answer to the first attempt before it asks another node.
    /// The time doubles after each time-out, up to 32 times this value. Default: 1 s.
    pub attempt_timeout: Duration,
    /// The first pause before a retry, when an immediate retry would not help. The pause doubles
    /// each time, up to [`backoff_max`](Self::backoff_max), and is then shortened at random by up
    /// to one half. Default: 20 ms.
    pub backoff_min: Duration,
    /// The longest pause. Default: 1 s.
    pub backoff_max: Duration,
}

impl ClientConfig {
    /// Creates a configuration with the default values.
    #[must_use]
    pub const fn new(nodes: Vec<NodeId>, seed: u64) -> Self {
        Self {
            nodes,
            seed,
            in_flight: 16,
            capacity: 1024,
            attempt_timeout: Duration::from_secs(1),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_secs(1),
        }
    }

    /// Checks the configuration.
    ///
    /// # Errors
    ///
    /// [`ClientConfigError`] for the first rule that is broken.
    pub fn check(&self) -> Result<(), ClientConfigError> {
        if self.nodes.is_empty() {
            return Err(ClientConfigError::NoNodes);
        }
        let mut nodes = self.nodes.clone();
        nodes.sort_unstable();
        if let Some(pair) = nodes.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(ClientConfigError::Twice(pair[0]));
        }
        for (what, is_zero) in [
            ("in_flight", self.in_flight == 0),
            ("capacity", self.capacity == 0),
            ("attempt_timeout", self.attempt_timeout.is_zero()),
            ("backoff_min", self.backoff_min.is_zero()),
        ] {
            if is_zero {
                return Err(ClientConfigError::Zero(what));
            }
        }
        if self.backoff_min > self.backoff_max {
            return Err(ClientConfigError::Backoff {
                min: self.backoff_min,
                max: self.backoff_max,
            });
        }
        Ok(())
    }
}

/// An invalid configuration of a client.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientConfigError {
    /// There are no nodes.
    #[error("nodes is empty: a client needs somebody to ask")]
    NoNodes,
    /// A node is named twice.
    #[error("nodes has {0} twice")]
    Twice(NodeId),
    /// With zero, the client would never send a request or would retry without end.
    #[error("{0} must not be 0")]
    Zero(&'static str),
    /// The first pause is longer than the longest one.
    #[error("backoff_min ({min:?}) must not be greater than backoff_max ({max:?})")]
    Backoff {
        /// The first pause.
        min: Duration,
        /// The longest pause.
        max: Duration,
    },
}
