//! The proposals of a leader: what it may still append in its epoch, and within its limits.

use bytes::Bytes;
use synod_core::replicated_log::{Entry, Stamp};
use synod_core::replication::ServingNode as _;
use synod_core::{LogIndex, Refusal};

use crate::Epoch;
use crate::message::ForwardRefusal;
use crate::node::Node;
use crate::planted::planted;

/// The proposals of one epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Proposals {
    /// The stamp of the leader's entries. [`Stamp::START`] until the leader has its epoch.
    pub(crate) stamp: Stamp,
    /// The size of the proposals that are not committed, in bytes.
    pub(crate) uncommitted: usize,
    /// Whether a follower has forwarded more commands than this epoch has numbers left.
    epoch_too_short: bool,
}

impl Proposals {
    /// Returns the last index before the epoch.
    pub(super) const fn base(&self) -> LogIndex {
        LogIndex(self.stamp.node)
    }

    /// Returns how many more entries the epoch has numbers for: the counter of a zxid ends at 2^32 - 1.
    pub(super) fn room(&mut self, node: &Node) -> u64 {
        let used = node.replica.log.last().since(self.base());
        let room = node.config.epoch_entries.saturating_sub(used);
        if room == 0 && planted!(node, CounterOverflows) {
            // Plain arithmetic on a zxid: the number after the last one belongs to the next epoch.
            self.stamp = Epoch(self.stamp.number + 1).stamp(node.replica.log.last());
            return node.config.epoch_entries;
        }
        room
    }

    /// Whether a refused message of forwarded commands needs another epoch.
    pub(super) const fn is_epoch_too_short(&self) -> bool {
        self.epoch_too_short
    }

    /// Whether the leader must begin another epoch before it can append more.
    pub(super) fn needs_epoch(&mut self, node: &Node) -> bool {
        self.epoch_too_short || self.room(node) == 0
    }

    /// Checks whether an established leader may append an entry.
    pub(super) fn admit(&mut self, node: &Node, entry: &Entry) -> Result<(), Refusal> {
        if self.room(node) == 0 {
            let what = "the entries of this epoch";
            let limit = usize::try_from(node.config.epoch_entries).unwrap_or(usize::MAX);
            return Err(Refusal::Busy { what, limit });
        }
        node.check_room(self.uncommitted, entry.weight())
    }

    /// Checks whether an established leader may append all the commands that a follower has forwarded in one message.
    pub(super) fn admit_forwarded(
        &mut self,
        node: &Node,
        commands: &[Bytes],
    ) -> Result<(), ForwardRefusal> {
        node.check_forwarded(self.uncommitted, commands)?;

        let count = commands.len() as u64;
        if self.room(node) < count {
            // The next epoch has room for them. Without a new epoch the leader would refuse every message with so many
            // commands, while the epoch never fills up.
            self.epoch_too_short = count <= node.config.epoch_entries;
            let limit = usize::try_from(node.config.epoch_entries).unwrap_or(usize::MAX);
            return Err(ForwardRefusal::busy(limit));
        }
        Ok(())
    }

    /// Appends an entry to the log.
    #[inline(always)]
    pub(super) fn append(&mut self, node: &mut Node, entry: Entry) -> LogIndex {
        self.uncommitted += entry.weight();
        node.replica.log.open(self.stamp, entry)
    }

    /// Records that the entries after `from` and up to `through` are committed.
    pub(super) fn committed(&mut self, node: &Node, from: LogIndex, through: LogIndex) {
        let weight = node.replica.log.weight(from, through);
        self.uncommitted -= weight.min(self.uncommitted);
    }
}

/// A configuration with other voters that a quorum holds, and that the leader does not yet commit itself.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct VoterChange {
    /// The index of the configuration.
    pub(super) config: LogIndex,
    /// The index of a blank entry after the configuration. A voter that acknowledges this entry knows durably
    /// that the configuration is committed.
    pub(super) witness: LogIndex,
}
