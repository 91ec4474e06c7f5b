//! The typed state machine of an application.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_core::{Chunks, LogIndex, StateMachine, StateMachineError};

use crate::encoding::{decode, encode, failure};

/// The state of a replicated service. Every node applies the same commands in the same order.
///
/// A snapshot is the serialised state. Commands wait while it is encoded, so a state of gigabytes should implement
/// [`StateMachine`] and use [`start_raw`](crate::ServerBuilder::start_raw). [`encoding`](crate::encoding) says how the
/// types may change between releases.
pub trait Replicated: Serialize + DeserializeOwned + Send + 'static {
    /// A request to change the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Response: Serialize + DeserializeOwned;
    /// A request to read the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    /// Applies a committed command.
    ///
    /// The result must depend on the state and the command only: use no clock, random number or order of a `HashMap`.
    /// Return an error for a bad command. A panic, also of an arithmetic overflow, stops every node, and does so again
    /// after each restart until the code is fixed.
    fn apply(&mut self, command: Self::Command) -> Self::Response;

    /// Answers a query. A panic fails only this query.
    fn query(&self, query: &Self::Query) -> Self::Answer;
}

/// A [`Replicated`] state as a [`StateMachine`] over bytes, for the simulator and the lower layers.
#[derive(Clone, Debug, Default)]
pub struct Typed<S>(pub S);

/// The advice for data that this release cannot decode.
const UPGRADE: &str = "start this node with a release of the application that knows this data";

impl<S: Replicated> StateMachine for Typed<S> {
    fn apply(&mut self, index: LogIndex, command: &Bytes) -> Bytes {
        // A server has decoded the command before it proposed it, so other replicas may apply it. A panic is how a
        // state machine stops its node.
        let command =
            decode(command).unwrap_or_else(|error| panic!("entry {index}: {error}; {UPGRADE}"));
        encode(&self.0.apply(command)).unwrap_or_else(failure)
    }

    fn query(&self, query: &Bytes) -> Bytes {
        let answer = || {
            decode(query)
                .and_then(|query| encode(&self.0.query(&query)))
                .unwrap_or_else(failure)
        };
        // A query changes nothing. If its panic stopped this node, the client's retries would stop the others.
        catch_unwind(AssertUnwindSafe(answer)).unwrap_or_else(|_| failure("the query has panicked"))
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        let state = encode(&self.0).map_err(|error| StateMachineError::new(error.to_string()))?;
        // A snapshot replaces the log, so it must be readable. This runs on the snapshot's thread and delays no command.
        Ok(Chunks::new(std::iter::once_with(move || {
            match decode::<S>(&state) {
                Ok(_) => Ok(state),
                Err(error) => Err(StateMachineError::new(format!(
                    "the snapshot could not be restored: {error}"
                ))),
            }
        })))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        let state = decode(&snapshot.collect_bytes()?);
        self.0 = state.map_err(|error| StateMachineError::new(format!("{error}; {UPGRADE}")))?;
        Ok(())
    }
}
