//! The limits of a replicated log.

/// The limits of a replicated log, with defaults for a local network. Requests beyond a limit are
/// refused or wait.
///
/// ```
/// use synod_core::replicated_log::LogLimits;
///
/// let limits = LogLimits { command_bytes: 4096, ..LogLimits::default() };
/// assert_eq!(limits.check(), Ok(()));
/// let nothing = LogLimits { pending_reads: 0, ..limits };
/// assert_eq!(nothing.check().unwrap_err().to_string(), "pending_reads (0) must be at least 1");
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LogLimits {
    /// The longest command, in bytes. Default: 1 MiB.
    pub command_bytes: usize,
    /// The most that one message carries, in bytes by
    /// [`Entry::weight`](crate::replicated_log::Entry::weight). One entry may always be sent,
    /// whatever its length. Default: 1 MiB.
    pub message_bytes: usize,
    /// The most messages with entries or full chunks in flight to one node. Default: 256.
    pub in_flight_messages: usize,
    /// The most entries or chunks in flight to one node, in bytes. Default: 8 MiB.
    pub in_flight_bytes: usize,
    /// The most uncommitted entries of a leader, in bytes. A node that catches up gathers half as
    /// many bytes for one write, plus those in flight. Default: 64 MiB.
    pub uncommitted_bytes: usize,
    /// The most entries that are delivered to the state machine and not applied, in bytes. Default:
    /// 32 MiB.
    pub unapplied_bytes: usize,
    /// The most durable entries that are kept in memory, in bytes. Older entries are loaded from
    /// storage when they are needed. Default: 16 MiB.
    pub log_bytes: usize,
    /// The number of entries before a snapshot that stay in the log, so that a follower which is
    /// slightly behind needs no snapshot. Default: 10,000. A driver may keep fewer to save space on
    /// its disk; see [`StorageLimit`](super::StorageLimit). `synod-node` keeps more for a large
    /// state.
    pub retained_entries: u64,
    /// The most reads that wait for an answer. Default: 10,000.
    pub pending_reads: usize,
    /// The length of a snapshot chunk, in bytes. Default: 1 MiB.
    pub snapshot_chunk_bytes: usize,
    /// The most writes in flight. With 1, the default, the next batch gathers while a write is in
    /// flight.
    pub writes_in_flight: u64,
}

impl Default for LogLimits {
    fn default() -> Self {
        Self {
            command_bytes: 1 << 20,
            message_bytes: 1 << 20,
            in_flight_messages: 256,
            in_flight_bytes: 8 << 20,
            uncommitted_bytes: 64 << 20,
            unapplied_bytes: 32 << 20,
            log_bytes: 16 << 20,
            retained_entries: 10_000,
            pending_reads: 10_000,
            snapshot_chunk_bytes: 1 << 20,
            writes_in_flight: 1,
        }
    }
}

/// A limit that would block all progress, or contradicts another limit.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LimitError {
    /// The limit is zero.
    #[error("{name} (0) must be at least 1")]
    Zero {
        /// The name of the limit.
        name: &'static str,
    },
    /// A limit is greater than one that must include it.
    #[error("{small} ({small_value}) must not be greater than {large} ({large_value})")]
    DoesNotFit {
        /// The limit that must be smaller.
        small: &'static str,
        /// Its value.
        small_value: usize,
        /// The limit that must be larger.
        large: &'static str,
        /// Its value.
        large_value: usize,
    },
}

impl LogLimits {
    /// Returns whether a leader whose log takes `log_bytes` of memory must refuse further commands.
    /// This happens when its disk does not keep up: the followers commit entries without it, but
    /// entries that are not on its own disk cannot leave its memory.
    #[must_use]
    pub const fn is_memory_full(&self, log_bytes: usize) -> bool {
        log_bytes > self.log_bytes.saturating_add(self.uncommitted_bytes)
    }

    /// Lowers the limits so that every message fits into `bytes`, including what the protocol adds
    /// to the payload.
    ///
    /// ```
    /// use synod_core::replicated_log::LogLimits;
    ///
    /// let mut limits = LogLimits::default();
    /// limits.fit_messages(64 << 10);
    /// assert_eq!((limits.command_bytes, limits.message_bytes), (60 << 10, 60 << 10));
    /// ```
    pub fn fit_messages(&mut self, bytes: usize) {
        let most = Self::payload_within(bytes);
        for limit in [
            &mut self.command_bytes,
            &mut self.message_bytes,
            &mut self.snapshot_chunk_bytes,
        ] {
            *limit = most.min(*limit);
        }
    }

    /// The longest payload that surely fits into a message of `bytes`: the rest is for positions,
    /// terms and the configuration in a snapshot's description.
    #[must_use]
    pub fn payload_within(bytes: usize) -> usize {
        const ENVELOPE: usize = 4096;
        bytes.saturating_sub(ENVELOPE.min(bytes / 4)).max(1)
    }

    /// Checks that they go together.
    ///
    /// # Errors
    ///
    /// [`LimitError`] for the first rule that is broken.
    pub fn check(&self) -> Result<(), LimitError> {
        let positive = [
            ("command_bytes", self.command_bytes),
            ("message_bytes", self.message_bytes),
            ("in_flight_messages", self.in_flight_messages),
            ("in_flight_bytes", self.in_flight_bytes),
            ("uncommitted_bytes", self.uncommitted_bytes),
            ("unapplied_bytes", self.unapplied_bytes),
            ("log_bytes", self.log_bytes),
            ("pending_reads", self.pending_reads),
            ("snapshot_chunk_bytes", self.snapshot_chunk_bytes),
            ("writes_in_flight", usize::from(self.writes_in_flight > 0)),
        ];
        if let Some((name, _)) = positive.into_iter().find(|(_, value)| *value == 0) {
            return Err(LimitError::Zero { name });
        }
        if self.message_bytes > self.in_flight_bytes {
            return Err(LimitError::DoesNotFit {
                small: "message_bytes",
                small_value: self.message_bytes,
                large: "in_flight_bytes",
                large_value: self.in_flight_bytes,
            });
        }
        if self.command_bytes > self.uncommitted_bytes {
            return Err(LimitError::DoesNotFit {
                small: "command_bytes",
                small_value: self.command_bytes,
                large: "uncommitted_bytes",
                large_value: self.uncommitted_bytes,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn a_limit_of_nothing_is_refused_by_name() {
        type Set = fn(&mut LogLimits);
        let zeros: [(&str, Set); 10] = [
            ("command_bytes", |limits| limits.command_bytes = 0),
            ("message_bytes", |limits| limits.message_bytes = 0),
            ("in_flight_messages", |limits| limits.in_flight_messages = 0),
            ("in_flight_bytes", |limits| limits.in_flight_bytes = 0),
            ("uncommitted_bytes", |limits| limits.uncommitted_bytes = 0),
            ("unapplied_bytes", |limits| limits.unapplied_bytes = 0),
            ("log_bytes", |limits| limits.log_bytes = 0),
            ("pending_reads", |limits| limits.pending_reads = 0),
            ("snapshot_chunk_bytes", |limits| {
                limits.snapshot_chunk_bytes = 0;
            }),
            ("writes_in_flight", |limits| limits.writes_in_flight = 0),
        ];
        for (name, zero) in zeros {
            let mut limits = LogLimits::default();
            zero(&mut limits);
            let refused = limits.check().map_err(|error| error.to_string());
            assert_eq!(refused, Err(format!("{name} (0) must be at least 1")));
        }
    }
}
