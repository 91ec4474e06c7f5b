//! The work of a transaction, and its commit.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;

use futures::channel::oneshot;
use futures::future::join_all;
use synod_core::Machine as _;
use synod_time::timeout;

use super::error::Error;
use super::outcome::{Cause, Outcome};
use super::party::{AnyParty, Party};
use super::resource::{Branch, ResourceManager};
use super::tenure::{Caller, Tenure, Work};
use crate::error::InvalidSetting;
use crate::protocol::{Decision, Rejected, TransactionId};

/// An open transaction. Dropping it rolls it back.
#[must_use = "dropping a transaction rolls it back"]
pub struct Transaction {
    tenure: Arc<Tenure>,
    id: TransactionId,
    branches: Vec<(Arc<AnyParty>, Box<dyn Branch>)>,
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
        Ok(Self {
            tenure,
            id,
            branches: Vec::new(),
            failure: None,
            _alive: alive,
        })
    }

    /// Returns the id, which each branch has in its [`Xid`](super::Xid).
    #[must_use]
    pub const fn id(&self) -> TransactionId {
        self.id
    }

    /// Returns the branch of a party, and starts it at the first call.
    ///
    /// # Errors
    ///
    /// [`Error::Party`], or [`Error::Invalid`] for a party that the manager was not given. The transaction can then only be
    /// rolled back.
    pub async fn on<R: ResourceManager>(
        &mut self,
        party: &Party<R>,
    ) -> Result<&mut R::Branch, Error> {
        let party = &party.inner;
        let known = self
            .branches
            .iter()
            .position(|(known, _)| Arc::ptr_eq(known, party));
        let position = match known {
            Some(position) => position,
            None => {
                let branch = start(&self.tenure, self.id, party)
                    .await
                    .inspect_err(|error| _ = self.failure.get_or_insert_with(|| error.clone()))?;
                self.branches.push((Arc::clone(party), branch));
                self.branches.len() - 1
            }
        };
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
            let _the_driver_continues = setup.limited(join_all(attempts)).await;
        }
        outcome
    }

    /// Rolls back, and waits until the parties have released their locks.
    pub async fn rollback(mut self) {
        let rollbacks = self
            .branches
            .drain(..)
            .map(|(_, branch)| branch.finish(Decision::Abort));
        let _dropping_them_rolls_back_too = self.tenure.setup.limited(join_all(rollbacks)).await;
    }

    /// Gives the branches to the driver. Returns the receivers of the outcome, and of the first attempt to finish each branch.
    fn hand_over(
        &mut self,
    ) -> Result<(oneshot::Receiver<Outcome>, Vec<oneshot::Receiver<()>>), Cause> {
        let (setup, id) = (&self.tenure.setup, self.id);
        self.tenure.update(|state| {
            if let Some(error) = self.failure.as_ref().or(state.obstacle.as_ref()) {
                return Err(Cause::Manager(error.clone()));
            }
            let nodes = Vec::from_iter(
                self.branches
                    .iter()
                    .filter_map(|(party, _)| state.seat.node_of(&party.name)),
            );
            state.node.tick(state.now);
            state
                .node
                .commit(state.now, id, &nodes)
                .map_err(|_| Cause::Expired)?;
            let ((outcome, receiver), is_one_phase) = (
                oneshot::channel(),
                setup.config.one_phase && nodes.len() == 1,
            );
            state.callers.insert(
                id,
                Caller {
                    outcome,
                    is_one_phase,
                },
            );
            let attempts = self.branches.drain(..).map(|(party, branch)| {
                let (attempt, attempted) = oneshot::channel();
                state.add_job(
                    &party,
                    setup.xid(id, &party.name),
                    Some(Work {
                        branch,
                        is_one_phase,
                        attempt,
                    }),
                );
                attempted
            });
            Ok((receiver, attempts.collect()))
        })
    }
}

async fn start(
    tenure: &Tenure,
    id: TransactionId,
    party: &Arc<AnyParty>,
) -> Result<Box<dyn Branch>, Error> {
    let setup = &tenure.setup;
    if !setup.parties.iter().any(|known| Arc::ptr_eq(known, party)) {
        let name = &party.name;
        return Err(InvalidSetting(format!("the party {name:?} must be one of those given to the builder, or recovery could not reach it")).into());
    }
    setup.check(party).await?;
    setup
        .request(party, party.resource.start(&setup.xid(id, &party.name)))
        .await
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
