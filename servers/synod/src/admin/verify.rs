//! The calls that concern the data of all members: a comparison, and a snapshot.

use synod_core::{LogIndex, NodeId};

use super::leader::{Leader, SURVEY};
use super::{Admin, AdminError};
use crate::verification::Verification;
use crate::wire::{Operation, Response};

impl Admin {
    /// Compares the states of the members at a new entry of the log, and succeeds if at least two
    /// were compared and none differs. [`Verification::not_compared`] has the members that are
    /// down, far behind or of another version. A large state may need a longer
    /// [time-out](Self::with_timeout).
    ///
    /// # Errors
    ///
    /// [`AdminError::Diverged`] and [`AdminError::NotCompared`] have the result.
    pub async fn verify(&self) -> Result<Verification, AdminError> {
        let leader = self.begin();
        let status = leader.find().await?;
        match leader.obtain(Operation::Verify(status.committed)).await? {
            Response::Verified(found) if found.has_difference() => Err(AdminError::Diverged(found)),
            Response::Verified(found)
                if found.digests.len() > 1 && !found.has_excused_difference() =>
            {
                Ok(*found)
            }
            Response::Verified(found) => Err(AdminError::NotCompared(found)),
            other => Err(AdminError::refused(status.node, other)),
        }
    }

    /// Makes each member take a snapshot and delete its earlier log and snapshots, so that values
    /// that were overwritten before the call leave the disks. A witness copies the leader's snapshot.
    /// [The manual](crate::manual::operating::disk) lists the copies that remain.
    /// A large state may need a longer [time-out](Self::with_timeout).
    ///
    /// # Errors
    ///
    /// [`AdminError::TimedOut`] names the members that are down or too slow.
    /// [`AdminError::Refused`] names one that cannot take a snapshot. The call can be repeated.
    pub async fn snapshot(&self) -> Result<(), AdminError> {
        let leader = self.begin();
        loop {
            let status = leader.find().await?;
            let members = Vec::from_iter(status.members());
            // A member that is down must not keep the old data on the other disks.
            let statuses = self.nodes.statuses(SURVEY).await?;
            let mut running = members.clone();
            running.retain(|it| statuses.get(it).is_some_and(Result::is_ok));
            if running != members {
                purge(&leader, &running, status.committed).await?;
            }
            purge(&leader, &members, status.committed).await?;
            // A member that has joined meanwhile may have received the old entries.
            if leader
                .find()
                .await?
                .members()
                .all(|it| members.contains(&it))
            {
                return Ok(());
            }
        }
    }
}

/// Makes the `members` drop all entries that are committed by now.
async fn purge(
    leader: &Leader<'_>,
    members: &[NodeId],
    committed: LogIndex,
) -> Result<(), AdminError> {
    // A new leader may not know all acknowledged entries yet, but the longest log has them.
    let last = leader.ask_all(members, Operation::Roll(committed)).await?;
    let last = leader.ask_all(members, Operation::Roll(last)).await?;
    // All members get the same index, so that the leader's snapshot suffices for a witness.
    leader.ask_all(members, Operation::Snapshot(last)).await?;
    Ok(())
}
