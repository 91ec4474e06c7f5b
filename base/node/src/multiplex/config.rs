//! The settings of a multiplexer.

use alloc::sync::Arc;

use synod_core::NodeId;

use super::{LinkFault, MultiplexConfigError};

/// The valid settings of a [`Multiplexer`](super::Multiplexer).
#[derive(Clone)]
pub struct MultiplexConfig {
    pub(super) node: NodeId,
    pub(super) limits: Limits,
    on_fault: Arc<dyn Fn(&LinkFault) + Send + Sync>,
}

/// The limits of a multiplexer, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) message: usize,
    pub(super) link: usize,
    pub(super) total: usize,
    pub(super) window: usize,
}

impl MultiplexConfig {
    /// Returns a builder with the defaults. `node` is the id of this host in the shared transport
    /// and in every group.
    pub fn builder(node: NodeId) -> MultiplexConfigBuilder {
        MultiplexConfigBuilder(Self {
            node,
            limits: Limits {
                message: 8 << 20,
                link: 64 << 20,
                total: 512 << 20,
                window: 1 << 20,
            },
            on_fault: Arc::new(|_| ()),
        })
    }

    pub(super) fn report(&self, fault: &LinkFault) {
        #[cfg(feature = "tracing")]
        tracing::warn!(target: "synod::multiplex", node = %self.node, "{fault}");
        (self.on_fault)(fault);
    }
}

/// A builder of a [`MultiplexConfig`].
#[derive(Clone, Debug)]
#[must_use]
pub struct MultiplexConfigBuilder(MultiplexConfig);

impl MultiplexConfigBuilder {
    /// Sets the length of the longest message of a group. It may exceed the limit of the shared
    /// transport. Use the same value on all hosts. Default: 8 MiB.
    pub const fn max_message_bytes(mut self, bytes: usize) -> Self {
        self.0.limits.message = bytes;
        self
    }

    /// Sets the most bytes that one group queues to and from one peer. Beyond it, their link gets a
    /// new incarnation. Default: 64 MiB.
    pub const fn max_link_bytes(mut self, bytes: usize) -> Self {
        self.0.limits.link = bytes;
        self
    }

    /// Sets the most bytes in the queues of all groups. Beyond it, the link with the most queued
    /// bytes gets a new incarnation. Default: 512 MiB.
    pub const fn max_total_bytes(mut self, bytes: usize) -> Self {
        self.0.limits.total = bytes;
        self
    }

    /// Sets how many bytes may be unacknowledged by one peer. A connection carries at most one
    /// window in a round trip, and a heartbeat may wait for one window of other groups' data.
    /// Default: 1 MiB.
    pub const fn window_bytes(mut self, bytes: usize) -> Self {
        self.0.limits.window = bytes;
        self
    }

    /// Sets a function that [`Routing`](super::Routing) calls with faults. It must not block.
    pub fn on_fault(mut self, report: impl Fn(&LinkFault) + Send + Sync + 'static) -> Self {
        self.0.on_fault = Arc::new(report);
        self
    }

    /// Returns the settings.
    ///
    /// # Errors
    ///
    /// [`MultiplexConfigError`] if a limit is below 1 KiB, a link has no room for two messages, or
    /// the total has no room for one link.
    pub fn build(self) -> Result<MultiplexConfig, MultiplexConfigError> {
        let Limits {
            message,
            link,
            total,
            window,
        } = self.0.limits;
        let two = message.saturating_mul(2);
        for (setting, value, rule, minimum) in [
            ("window_bytes", window, "1 KiB", 1024),
            ("max_message_bytes", message, "1 KiB", 1024),
            ("max_link_bytes", link, "twice max_message_bytes", two),
            ("max_total_bytes", total, "max_link_bytes", link),
        ] {
            if value < minimum {
                return Err(MultiplexConfigError {
                    setting,
                    value,
                    rule,
                    minimum,
                });
            }
        }
        Ok(self.0)
    }
}

crate::debug::opaque!(MultiplexConfig, node, limits);
