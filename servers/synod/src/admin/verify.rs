//! The comparison of the replicas at an operator's request.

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
            Response::Verified(found) if found.digests.len() > 1 => Ok(*found),
            Response::Verified(found) => Err(AdminError::NotCompared(found)),
            other => Err(AdminError::refused(status.node, other)),
        }
    }
}
