//! The work of a transaction, and its commit.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;
use core::sync::atomic::Ordering::Relaxed;
use core::time::Duration;

use futures::channel::oneshot::{self, Receiver};
use futures::future::{TryFutureExt as _, join_all};
use synod_core::Machine as _;
use synod_time::timeout;

use super::error::Error;
use super::evidence::BLOCK;
use super::outcome::{Cause, DoubtId, Outcome};
use super::party::{AnyParty, Party};
use super::resource::{Branch, ResourceError::Failed, ResourceManager};
use super::tenure::{Tenure, Work};
use crate::admission::Permit;
use crate::error::InvalidSetting;
use crate::protocol::{Decision, Rejected, TransactionId};

/// A party counts as silent if the start of a branch fails after at least this time.
const SILENCE: Duration = Duration::from_secs(1);

/// An open transaction. Dropping it rolls it back.
#[must_use = "dropping a transaction rolls it back"]
pub struct Transaction {
    tenure: Arc<Tenure>,
    id: TransactionId,
    branches: Vec<(Arc<AnyParty>, Box<dyn Branch>)>,
    /// It is taken with the first branch, and dropped after the branches.
    permit: Option<Permit>,
    /// The first party that could not start. Without its work the transaction is incomplete, whatever the application has done
    /// about the error.
    failure: Option<Error>,
    /// Keeps the driver running.
    _alive: Arc<oneshot::Sender<()>>,
}

impl Transaction {
    pub(super) fn begin(
        tenure: Arc<Tenure>,
        alive: Arc<oneshot::Sender<()>>,
    ) -> Result<Self, Error> {
        let id = tenure.update(|state| match (&state.obstacle, state.now) {
            (Some(obstacle), _) => Err(obstacle.clone()),
            (None, now) => state.node.begin(now).map_err(|rejected| {
                if let Rejected::Full(open) = rejected {
                    Error::Full(open)
                } else {
                    Error::SeatLost
                }
            }),
        })?;
        // Commits in one phase write nothing, and could use up the reserved numbers.
        if id.sequence % (BLOCK / 2) == 0 {
            tenure.update(|state| state.syncs.push(oneshot::channel().0));
        }
        Ok(Self {
            tenure,
            id,
            branches: Vec::new(),
            permit: None,
            failure: None,
            _alive: alive,
        })
    }

    /// Returns the id, which each branch has in its [`Xid`](super::Xid).
    #[must_use]
    pub const fn id(&self) -> TransactionId {
        self.id
    }

    /// Returns the branch of a party, and starts it at the first call. The first branch waits while
    /// [`max_active`](super::Builder::max_active) other transactions have one.
    ///
    /// # Errors
    ///
    /// [`Error::Party`], [`Error::Busy`], or [`Error::Invalid`] for a party that the manager was not
    /// given. The transaction can then only be rolled back.
    pub async fn on<R: ResourceManager>(
        &mut self,
        party: &Party<R>,
    ) -> Result<&mut R::Branch, Error> {
        let party = &party.inner;
        let known = (self.branches.iter()).position(|(known, _)| Arc::ptr_eq(known, party));
        let position = known.unwrap_or(self.branches.len());
        if known.is_none() {
            let started = self.start(party).await;
            let remember = |error: &Error| _ = self.failure.get_or_insert_with(|| error.clone());
            let branch = started.inspect_err(remember)?;
            self.branches.push((Arc::clone(party), branch));
        }
        let branch: &mut dyn Any = &mut *self.branches[position].1;
        Ok(branch
            .downcast_mut()
            .expect("a party has the type of its resource"))
    }

    /// Commits on all parties or on none. Once this future has been polled, dropping it does not stop the commit.
    pub async fn commit(mut self) -> Outcome {
        let (mut outcome, attempts) = match self.hand_over() {
            Ok(receivers) => receivers,
            Err(cause) => {
                self.rollback().await;
                return Outcome::RolledBack(cause);
            }
        };
        let setup = &self.tenure.setup;
        let outcome = loop {
            match timeout(setup.clock(), setup.config.vote_timeout, &mut outcome).await {
                Ok(outcome) => break outcome.expect("each caller is answered"),
                // The time-outs of the machine end this wait even if the driver does not run.
                Err(_) => self.tenure.update(|state| state.node.tick(state.now)),
            }
        };
        if !matches!(outcome, Outcome::InDoubt(_)) {
            // The caller's next statement should see the commit, or not wait for the locks of the rollback.
            let _the_driver_continues = setup.limited(attempts).await;
        }
        outcome
    }

    /// Rolls back, and waits until the parties have released their locks.
    pub async fn rollback(mut self) {
        let _permit = self.permit.take().map(Permit::end_work);
        let rollbacks = self
            .branches
            .drain(..)
            .map(|(_, branch)| branch.finish(Decision::Abort));
        let _dropping_them_rolls_back_too = self.tenure.setup.limited(join_all(rollbacks)).await;
    }

    async fn start(&mut self, party: &Arc<AnyParty>) -> Result<Box<dyn Branch>, Error> {
        let setup = &self.tenure.setup;
        if !setup.parties.iter().any(|known| Arc::ptr_eq(known, party)) {
            let name = &party.name;
            return Err(InvalidSetting(format!("the party {name:?} must be one of those given to the builder, or recovery could not reach it")).into());
        }
        if self.permit.is_none() {
            let limit = setup.config.transaction_timeout;
            let permit = timeout(setup.clock(), limit, setup.admission.enter()).await;
            self.permit = Some(permit.map_err(|_| Error::Busy(setup.admission.limit))?);
        }
        // Transactions that wait for a silent party would take all permits from those that do not need it.
        let trial = (party.is_silent.load(Relaxed)).then(|| party.trial.try_lock());
        if let Some(None) = trial {
            let cause = "it has not answered, and another transaction is trying it again".into();
            return Err(Error::Party(Arc::clone(&party.name), Failed(cause)));
        }
        let (xid, began) = (setup.xid(self.id, &party.name), setup.clock().now());
        let start = |()| setup.request(party, party.resource.start(&xid));
        let started = setup.check(party).and_then(start).await;
        let is_silent = started.is_err() && setup.clock().now().since(began) >= SILENCE;
        party.is_silent.store(is_silent, Relaxed);
        started
    }

    /// Gives the branches to the driver. Returns the receivers of the outcome, and of the end of the
    /// first attempts to finish the branches.
    fn hand_over(&mut self) -> Result<(Receiver<Outcome>, Receiver<()>), Cause> {
        let (setup, id) = (&self.tenure.setup, self.id);
        self.tenure.update(|state| {
            if let Some(error) = self.failure.as_ref().or(state.obstacle.as_ref()) {
                return Err(Cause::Manager(error.clone()));
            }
            let names = self.branches.iter().map(|(party, _)| &party.name);
            let nodes = Vec::from_iter(names.filter_map(|name| state.seat.node_of(name)));
            state.node.tick(state.now);
            let begun = state.node.commit(state.now, id, &nodes);
            begun.map_err(|_| Cause::Expired)?;
            let is_one_phase = setup.config.one_phase && nodes.len() == 1;
            let (outcome, resolved) = oneshot::channel();
            let doubt = DoubtId {
                transaction: id,
                is_one_phase,
            };
            state.callers.insert(id, (outcome, doubt));
            let (attempt, attempted) = oneshot::channel();
            let attempt = Arc::new((attempt, self.permit.take().map(Permit::end_work)));
            for (party, branch) in self.branches.drain(..) {
                let work = if is_one_phase {
                    Work::CommitAlone
                } else {
                    Work::Prepare
                };
                let work = work(branch, Arc::clone(&attempt));
                state.add_job(&party, setup.xid(id, &party.name), work);
            }
            Ok((resolved, attempted))
        })
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        let _rejected_after_a_commit = self
            .tenure
            .update(|state| state.node.abort(state.now, self.id, &[]));
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Transaction").field(&self.id).finish()
    }
}
