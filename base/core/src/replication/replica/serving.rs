//! The limits within which a leader accepts proposals, and its answers to forwarded reads.

use bytes::Bytes;

use super::ReplicaNode;
use crate::machine::{LogIndex, NodeId, Ticket};
use crate::replicated_log::{Entry, Refusal};
use crate::replication::{ForwardRefusal, LocalLog as _};

/// A node that serves proposals and reads while it leads.
#[doc(hidden)]
pub trait ServingNode: ReplicaNode {
    /// Returns the answer to a read that a follower has forwarded in the start or session `life`.
    fn read_answer(
        &self,
        life: u64,
        ticket: Ticket,
        index: Result<LogIndex, ForwardRefusal>,
    ) -> Self::Message;

    /// Refuses a forwarded read, once everything written so far is durable.
    fn refuse_read(&mut self, to: NodeId, life: u64, ticket: Ticket, refusal: ForwardRefusal) {
        let answer = self.read_answer(life, ticket, Err(refusal));
        self.replica_mut().send(to, answer);
    }

    /// Checks that a leader with `uncommitted` bytes of proposals may append `weight` more.
    ///
    /// # Errors
    ///
    /// [`Refusal::Busy`]: the followers or this node's disk are too slow.
    #[inline(always)]
    fn check_room(&self, uncommitted: usize, weight: usize) -> Result<(), Refusal> {
        let replica = self.replica();
        let limit = replica.limits.uncommitted_bytes;
        // The first limit holds while no quorum answers. It spares a proposal that is alone, or a
        // command that weighs more than the limit could never be committed
        // (`the_longest_command_is_accepted_when_no_other_is_pending`).
        //
        // The second limit holds while this node's disk hangs. The followers then commit without
        // it, so `uncommitted` stays low, but no entry can leave memory before it is durable
        // (`a_leader_with_a_hung_disk_accepts_no_more_than_its_limit`).
        let what = if uncommitted > 0 && uncommitted + weight > limit {
            "the bytes of uncommitted proposals"
        } else if replica.limits.is_memory_full(replica.log.bytes()) {
            "the bytes that this node's disk has not written"
        } else {
            return Ok(());
        };
        Err(Refusal::Busy { what, limit })
    }

    /// Returns the weight of forwarded commands.
    ///
    /// # Errors
    ///
    /// [`ForwardRefusal::TooLarge`] for the first one that is too long.
    fn weigh_forwarded(&self, commands: &[Bytes]) -> Result<usize, ForwardRefusal> {
        let limit = self.replica().limits.command_bytes;
        if let Some(long) = commands.iter().find(|command| command.len() > limit) {
            let (len, limit) = (clip(long.len()), clip(limit));
            return Err(ForwardRefusal::TooLarge { len, limit });
        }
        Ok(weight(commands))
    }

    /// Like [`check_room`](Self::check_room), for all commands of a message. Returns their weight.
    ///
    /// # Errors
    ///
    /// The answer to the follower, if a command is too long or there is no room.
    fn check_forwarded(
        &self,
        uncommitted: usize,
        commands: &[Bytes],
    ) -> Result<usize, ForwardRefusal> {
        let weight = self.weigh_forwarded(commands)?;
        self.check_room(uncommitted, weight)
            .map_err(|_| ForwardRefusal::busy(self.replica().limits.uncommitted_bytes))?;
        Ok(weight)
    }
}

impl ForwardRefusal {
    /// Returns the refusal of a leader that has reached `limit`.
    #[must_use]
    pub fn busy(limit: usize) -> Self {
        Self::Busy { limit: clip(limit) }
    }
}

/// Returns the weight that commands have as entries.
pub(super) fn weight(commands: &[Bytes]) -> usize {
    let lengths = commands.iter().map(Bytes::len);
    lengths.map(|len| len + Entry::OVERHEAD).sum()
}

fn clip(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}
