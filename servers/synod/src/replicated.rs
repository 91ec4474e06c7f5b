//! The typed state machine of an application.

use std::any::TypeId;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_core::{Chunks, LogIndex, StateMachine, StateMachineError};

use crate::api::{Api, Context};
use crate::encoding::round_trip::{Survey, Undeclared, unordered};
use crate::encoding::stack::{is_exhausted, with_room};
use crate::encoding::{
    self, EncodingError, decode, decode_snapshot, decode_state, encode_answer, encode_state,
    failure, into_skipping_type, skipping_type,
};

/// The state of a replicated service. Every node applies the same commands in the same order.
///
/// Implement the four types, [`query`](Self::query), and either [`apply`](Self::apply) or
/// [`apply_with`](Self::apply_with).
///
/// A snapshot is the serialised state. A node applies no command while it is encoded, so a state of gigabytes should be
/// [`Durable`](crate::durable::Durable). [`encoding`] says how the types may change between releases.
///
/// To stream the snapshots of a large state in memory, implement [`StateMachine`] instead, and use
/// [`start_raw`](crate::ServerBuilder::start_raw).
pub trait Replicated: Serialize + DeserializeOwned + Send + 'static {
    /// A request to change the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Response: Serialize + DeserializeOwned;
    /// A request to read the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    /// The version of this release: see [`Api::VERSION`].
    const VERSION: u32 = 0;

    /// Applies a committed command.
    ///
    /// The result must depend on the state and the command only: use no clock, random number or order of a `HashMap`.
    /// Return an error for a bad command. A panic, also of an arithmetic overflow, stops every node, and does so again
    /// after each restart until the code is fixed or the entry is [skipped](crate::ServerBuilder::skip_entry).
    fn apply(&mut self, command: Self::Command) -> Self::Response {
        let mut cx = Context::new(LogIndex::START, UNIX_EPOCH);
        cx.step.is_implicit = true;
        self.apply_with(command, &mut cx)
    }

    /// Applies a committed command as [`apply`](Self::apply) does, with its index, the time, the version of the cluster,
    /// random numbers and timers. A server calls this method, whose default calls `apply`.
    fn apply_with(&mut self, command: Self::Command, cx: &mut Context<Self>) -> Self::Response {
        assert!(
            !cx.step.is_implicit,
            "implement `Replicated::apply` or `Replicated::apply_with`"
        );
        self.apply(command)
    }

    /// Answers a query. A panic fails only this query.
    fn query(&self, query: &Self::Query) -> Self::Answer;

    /// Checks a command before it enters the log.
    ///
    /// # Errors
    ///
    /// As for [`Api::validate`].
    fn validate(command: &Self::Command) -> Result<(), String> {
        let _ = command;
        Ok(())
    }

    /// Returns the first version that knows a command: see [`Api::since`].
    fn since(command: &Self::Command) -> u32 {
        let _ = command;
        0
    }

    /// Changes the state for the version [`cx.version()`](Context::version), at the same entry on all nodes. It runs once
    /// for each version from 1 on, also in a new cluster.
    fn upgrade(&mut self, cx: &mut Context<Self>) {
        let _ = cx;
    }

    /// Reads a snapshot that is not a value of this type: [`decode_state`] reads it as the type of an earlier release.
    /// Nodes do so at different times, so the conversion must not change the result of any command.
    #[must_use]
    fn migrate(snapshot: &[u8]) -> Option<Self> {
        let _ = snapshot;
        None
    }

    /// Completes a state that was read from a snapshot and replaces `old`. Fill the fields that serde skips: move local
    /// handles out of `old`, and rebuild indexes from the other fields.
    ///
    /// Without this method, a server refuses an initial state with such a field, and neither writes
    /// nor loads a snapshot with one. An empty body suits a cache that fills itself. A start passes
    /// the initial state as `old` to its decoded copy, and runs on the copy.
    fn restored(&mut self, old: Self) {
        if IS_INITIAL.get() {
            *self = old;
        }
        LACKS_HOOK.set(Some(TypeId::of::<Self>()));
    }

    /// Returns the hash by which nodes compare their states, and a snapshot is compared with its decoded copy. Override
    /// it to leave out a field, or to return a hash that you keep up to date in the state.
    ///
    /// # Errors
    ///
    /// Those of [`encoding::digest`], which is the default.
    fn digest(&self) -> Result<u64, EncodingError> {
        encoding::digest(self)
    }
}

thread_local! {
    /// The type whose default of [`Replicated::restored`] has run. A hook may call that of a part.
    static LACKS_HOOK: Cell<Option<TypeId>> = const { Cell::new(None) };
    /// Whether `old` is the initial state. The default keeps that, because its copy would lack the
    /// skipped fields that the search misses.
    static IS_INITIAL: Cell<bool> = const { Cell::new(false) };
}

/// What is known of [`Replicated::restored`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hook {
    Unknown,
    Implemented,
    Missing,
}

impl<S: Replicated> Api for S {
    type Command = S::Command;
    type Response = S::Response;
    type Query = S::Query;
    type Answer = S::Answer;

    const VERSION: u32 = <S as Replicated>::VERSION;

    fn since(command: &S::Command) -> u32 {
        <S as Replicated>::since(command)
    }

    fn validate(command: &S::Command) -> Result<(), String> {
        <S as Replicated>::validate(command)
    }
}

/// A [`Replicated`] state as a [`StateMachine`] over bytes, for the lower layers. They have no time, no timers and no
/// upgrades, so the [`Context`] has only the index. The state may have 256 levels.
///
/// Unlike a server, it finds a skipped field without [`Replicated::restored`] only when it loads a
/// snapshot.
#[derive(Clone, Debug, Default)]
pub struct Typed<S>(pub S);

/// The advice for data that this release cannot decode.
pub(crate) const UPGRADE: &str =
    "start this node with a release of the application that knows this data";

const DIFFERS: &str = "the decoded state differs; check the serde attributes of its types, or \
    leave the field out of `Replicated::digest`";

impl<S: Replicated> Typed<S> {
    /// Refuses an initial state that a snapshot could not bring back, and returns whether its type
    /// has the hook. Only a call shows that, and the hook may rely on a real `old`.
    pub(crate) fn check_initial(&mut self) -> Result<Hook, StateMachineError> {
        let bytes = encode_state(&self.0).map_err(unusable)?;
        let (copy, may_skip) = decode_snapshot(&bytes).map_err(unusable)?;
        IS_INITIAL.set(true);
        let hook = catch_unwind(AssertUnwindSafe(|| self.replace(copy, may_skip)));
        IS_INITIAL.set(false);
        hook.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Replaces the state by a decoded one, and fails if that has lost a field.
    fn replace(&mut self, state: S, may_skip: bool) -> Result<Hook, StateMachineError> {
        let old = std::mem::replace(&mut self.0, state);
        LACKS_HOOK.set(None);
        self.0.restored(old);
        if LACKS_HOOK.get() != Some(TypeId::of::<S>()) {
            return Ok(Hook::Implemented);
        }
        // The search takes longer than the restore.
        if may_skip && let Some(name) = skipping_type(&self.0) {
            return Err(unusable(lost_field(name)));
        }
        Ok(Hook::Missing)
    }

    /// Returns the snapshot as a chunk. Reading it fails if `restore` would refuse or change the
    /// state, because a snapshot replaces the log.
    pub(crate) fn checked_snapshot(&self, hook: Hook) -> Result<Chunks, StateMachineError> {
        let state = encode_state(&self.0).map_err(unusable)?;
        // A sequence that reads back in another order may be a set. Comparisons warn of it.
        let digest = unordered(&self.0, S::digest).map_err(unusable)?;
        // This runs on the snapshot's thread, and delays no command.
        Ok(Chunks::new(std::iter::once_with(move || {
            let read_back = || {
                let (copy, may_skip) = decode_snapshot(&state).map_err(|why| why.to_string())?;
                if unordered(&copy, S::digest).map_err(|why| why.to_string())? != digest {
                    return Err(DIFFERS.into());
                }
                if may_skip
                    && hook == Hook::Missing
                    && let Some(name) = into_skipping_type(copy)
                {
                    return Err(lost_field(name));
                }
                Ok(())
            };
            match with_room(read_back) {
                Ok(()) => Ok(state),
                Err(why) => Err(unusable(format!(
                    "the snapshot could not be restored: {why}"
                ))),
            }
        })))
    }

    /// Returns the digest as a chunk. Reading it makes the round trip that tells lists from sets,
    /// and calls `warn` if a declaration is missing.
    pub(crate) fn comparable(
        &self,
        omits_empty: bool,
        warn: impl FnOnce(Undeclared) + Send + 'static,
    ) -> Result<Chunks, StateMachineError> {
        let hash: fn(&S) -> _ = match omits_empty {
            true => |state| encoding::without_empty_fields(|| state.digest()),
            false => S::digest,
        };
        let survey = Survey::of(&self.0, hash).map_err(unusable)?;
        let chunk = |digest: u64| Bytes::copy_from_slice(&digest.to_le_bytes());
        if let Some(digest) = survey.certain() {
            return Ok(chunk(digest).into());
        }

        let state = encode_state(&self.0).map_err(unusable)?;
        Ok(Chunks::new(std::iter::once_with(move || {
            let copy = || decode_state(&state);
            let (digest, warning) = with_room(|| survey.settle(copy, hash)).map_err(unusable)?;
            if let Some(warning) = warning {
                warn(warning);
            }
            Ok(chunk(digest))
        })))
    }
}

impl<S: Replicated> StateMachine for Typed<S> {
    fn apply(&mut self, index: LogIndex, command: &Bytes) -> Bytes {
        // A server has decoded the command before it proposed it, so other replicas may apply it. A panic is how a
        // state machine stops its node.
        let command =
            decode(command).unwrap_or_else(|error| panic!("entry {index}: {error}; {UPGRADE}"));
        let mut cx = Context::new(index, UNIX_EPOCH);
        encode_answer(&self.0.apply_with(command, &mut cx)).unwrap_or_else(failure)
    }

    fn query(&self, query: &Bytes) -> Bytes {
        answer::<S>(query, |query| Ok(self.0.query(query)))
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        self.checked_snapshot(Hook::Unknown)
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
        let bytes = snapshot.collect_bytes()?;
        let (state, may_skip) = decode_snapshot(&bytes).or_else(|error| {
            // A snapshot that needs a larger stack is not one of an earlier release.
            let migrated = (!is_exhausted()).then(|| S::migrate(&bytes)).flatten();
            let migrated = migrated.filter(|_| !is_exhausted());
            migrated
                .map(|state| (state, true))
                .ok_or_else(|| unusable(format!("{error}; {UPGRADE}")))
        })?;
        self.replace(state, may_skip).map(drop)
    }

    fn comparable_bytes(&self) -> Result<Option<Chunks>, StateMachineError> {
        self.comparable(false, drop).map(Some)
    }
}

fn lost_field(name: &str) -> String {
    format!(
        "`{name}` has a field that serde skips, so a snapshot resets it; fill it in \
         `Replicated::restored`, or implement that with an empty body if the default is right"
    )
}

fn unusable(error: impl ToString) -> StateMachineError {
    StateMachineError::new(error.to_string())
}

/// Decodes a command from the log. A panic is how a state machine stops its node.
pub(crate) fn decode_entry<C: DeserializeOwned>(command: &[u8]) -> C {
    decode(command).unwrap_or_else(|error| panic!("{error}; {UPGRADE}"))
}

/// Answers an encoded query, or returns the reason why that has failed.
pub(crate) fn answer<S: Api>(
    query: &[u8],
    ask: impl FnOnce(&S::Query) -> crate::durable::Result<S::Answer>,
) -> Bytes {
    let answer = || -> crate::durable::Result<Bytes> { Ok(encode_answer(&ask(&decode(query)?)?)?) };
    // A query changes nothing. If its panic stopped this node, the client's retries would stop the others.
    match catch_unwind(AssertUnwindSafe(answer)) {
        Ok(answer) => answer.unwrap_or_else(failure),
        Err(_) => failure("the query has panicked"),
    }
}
