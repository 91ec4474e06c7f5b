//! The application on a replicated log: a state machine, the requests of its clients, and the
//! specification of their answers.

use core::fmt;

use bytes::Bytes;
use synod_core::StateMachine;
use synod_core::machine::Rng;

use crate::erased::AnySubject;
use crate::linear::Model;
use crate::plan::Workload;
use crate::run::{Outcome, Run};
use crate::world;

/// A replicated application under test. The simulator runs its state machine on every node, wrapped
/// in a session table that applies retried commands once. It checks the answers to clients against
/// the model.
pub trait Application: Sync {
    /// The state machine that every node runs.
    type Machine: StateMachine;
    /// The specification.
    type Model: Model<Op: Clone + fmt::Debug, Ret: Clone + fmt::Debug, Key: fmt::Debug>;

    /// Creates a state machine in its initial state.
    fn machine(&self) -> Self::Machine;

    /// Returns the specification.
    fn model(&self) -> Self::Model;

    /// Draws the next operation of a client. `unique` is different in each call of a run. Written
    /// values should contain it, or a violation can go unnoticed.
    fn draw(&self, rng: &mut Rng, work: &Workload, unique: u64) -> <Self::Model as Model>::Op;

    /// Returns the request that asks the state machine for `op`.
    fn request(&self, op: &<Self::Model as Model>::Op) -> Request;

    /// Decodes the response of the state machine.
    fn answer(
        &self,
        op: &<Self::Model as Model>::Op,
        response: &Bytes,
    ) -> <Self::Model as Model>::Ret;

    /// Executes a run on a log of any protocol. The simulator's own application is compiled with
    /// the simulator, others in the program that uses them.
    #[doc(hidden)]
    fn play_on(&self, subject: &AnySubject<'_>, run: Run<'_>) -> Outcome
    where
        Self: Sized,
    {
        world::play(subject, self, run)
    }
}

/// The request for an operation of a state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// A command for [`StateMachine::apply`], which goes through the log.
    Command(Bytes),
    /// A linearizable read for [`StateMachine::query`].
    Query(Bytes),
}
