//! The handle of an application.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use futures::channel::oneshot;
use synod_time::timeout;

use super::driver::Shared;
use super::error::Error;
use super::operator;
use super::outcome::{Answer, Cause, DoubtId, Outcome};
use super::seat::SEATS;
use super::status::{BranchState, BranchStatus, Metrics, Status};
use super::transaction::Transaction;
use super::xid::Xid;
use crate::protocol::{Decision, TransactionId};
use crate::sync::lock;

/// The transaction manager of one process, from [`Builder::open`](super::Builder::open). Clones are cheap.
#[derive(Clone)]
pub struct Manager {
    pub(super) shared: Arc<Shared>,
    pub(super) alive: Arc<oneshot::Sender<()>>,
}

impl Manager {
    /// Runs `work` and commits it. If it fails or takes longer than `transaction_timeout`, all of it is rolled back.
    ///
    /// Dropping the future during the work rolls it back. Dropping it during the commit does not stop the commit.
    pub async fn transaction<T, E>(
        &self,
        work: impl AsyncFnOnce(&mut Transaction) -> Result<T, E>,
    ) -> Outcome<T, E> {
        let mut transaction = match self.begin() {
            Ok(transaction) => transaction,
            Err(error) => return Outcome::RolledBack(Cause::Manager(error)),
        };
        let setup = &self.shared.setup;
        let limit = setup.config.transaction_timeout;
        match timeout(setup.clock(), limit, work(&mut transaction)).await {
            Ok(Ok(value)) => transaction.commit().await.with(value),
            Ok(Err(error)) => {
                transaction.rollback().await;
                Outcome::RolledBack(Cause::Application(error))
            }
            // A statement is still running, and a request to roll back would wait for it.
            Err(_) => Outcome::RolledBack(Cause::Expired),
        }
    }

    /// Begins a transaction that the caller commits. It holds its locks until then, but cannot commit after
    /// `transaction_timeout`.
    ///
    /// # Errors
    ///
    /// [`Error::Full`], [`Error::Log`], [`Error::SeatLost`] or [`Error::Stopped`].
    pub fn begin(&self) -> Result<Transaction, Error> {
        Transaction::begin(self.shared.own(), Arc::clone(&self.alive))
    }

    /// Asks the log for the end of a transaction in doubt, which may be one of another process.
    ///
    /// # Errors
    ///
    /// [`Error::Log`].
    pub async fn ask(&self, id: DoubtId) -> Result<Answer, Error> {
        let (log, seat) = (&self.shared.setup.log, id.transaction.coordinator.0);
        if id.is_one_phase || id.transaction.log != log.id || seat >= SEATS {
            return Ok(Answer::Unknown);
        }
        lock(&self.shared.asked).insert(seat);
        let reading = log.read(seat).await.map_err(Error::Log)?;
        Ok(reading.answer(id.transaction))
    }

    /// Returns the numbers for alerts. It sends no request.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let (shared, setup) = (&self.shared, &self.shared.setup);
        let mut metrics = lock(&setup.metrics).clone();
        metrics.queued = setup.admission.queued();
        for scan in lock(&shared.scans).values() {
            let since_scan = setup.clock().now().since(scan.at);
            let ages = (scan.branches.iter()).map(|(_, age)| age.saturating_add(since_scan));
            metrics.oldest_prepared = metrics.oldest_prepared.max(ages.max());
            metrics.errors.extend(scan.error.clone());
        }
        let log_errors = lock(&shared.log_errors).clone().into_iter().map(Error::Log);
        let obstacle = shared.own().inspect(|state| state.obstacle.clone());
        metrics.errors.extend(log_errors.chain(obstacle));
        metrics
    }

    /// Asks all parties and the log for the prepared branches of all processes, with their ages and reasons.
    ///
    /// MySQL and MariaDB do not report the age of a branch. For these parties, the age counts from
    /// the first scan that found the branch.
    pub async fn status(&self) -> Status {
        let shared = &self.shared;
        let mut status = operator::status(&shared.setup, shared.own().number).await;
        lock(&shared.asked).extend(status.seats.iter().map(|seat| seat.number));
        for BranchStatus { xid, state, .. } in &mut status.branches {
            if let BranchState::Committing(failure) = state
                && let Some(tenure) = shared.tenure(xid.transaction.coordinator.0)
            {
                *failure = tenure.inspect(|state| state.branches.get(xid)?.last_error.clone());
            }
        }
        status
    }

    /// Finishes the prepared branches of a transaction by the decision of an operator, and records that with `reason`. Returns
    /// the branches. A party that is away keeps its branch, so repeat the call when it is back.
    ///
    /// It is meant for [orphans](super::BranchState::Orphaned), after all processes of their log have stopped. **A wrong decision
    /// breaks atomicity.** Commit if any party has committed, and roll back only if none has.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the transaction has no branch of this manager, or belongs to this log and is not known to have this
    /// decision, or if the log names a party that this manager neither has nor retires.
    /// [`Error::Party`] if a branch may be left. Any other error if the request could not be
    /// recorded.
    pub async fn resolve(
        &self,
        id: TransactionId,
        decision: Decision,
        reason: &str,
    ) -> Result<Vec<Xid>, Error> {
        operator::resolve(&self.shared, id, decision, reason).await
    }
}

impl fmt::Debug for Manager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Manager")
            .field(&self.shared.setup.log.stores.name)
            .finish()
    }
}
