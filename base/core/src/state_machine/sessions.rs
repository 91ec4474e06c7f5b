//! [`Sessions`]: a wrapper that adds a session table to any state machine and its snapshots.

use alloc::format;

use bytes::{BufMut, Bytes, BytesMut};

use super::{Chunks, StateMachine, StateMachineError};
use crate::codec::{Decode, Encode};
use crate::machine::LogIndex;
use crate::session::{Admission, SessionCommand, SessionLimits, SessionResponse, SessionTable};

/// The format version of snapshots that this build writes, and the only one that it reads.
const VERSION: u8 = 1;

/// The length of the version and of the length field, in bytes.
const HEADER: usize = 9;

/// The length of the chunks for the table in a snapshot, in bytes.
const CHUNK: usize = 64 * 1024;

/// A wrapper around any [`StateMachine`] that applies each command once, however often it is
/// proposed. Commands and responses are [`SessionCommand`]s and [`SessionResponse`]s. Queries go to
/// the inner state machine unchanged.
///
/// The session table is part of the snapshot, before the data of the inner state machine. The table
/// is in memory, so the inner state machine must be, too. A durable state machine has a
/// [`SessionTable`] of its own instead.
///
/// A node of `synod-node` whose state machine has sessions accepts only encoded session commands,
/// and refuses other proposals with `Refusal::NotASessionCommand`. A node whose state machine has
/// no sessions refuses clients.
///
/// ```
/// use bytes::{Bytes, BytesMut};
/// use synod_core::{
///     Chunks, Decode, Encode, LogIndex, SessionLimits, Sessions, StateMachine, StateMachineError,
/// };
/// use synod_core::session::{SessionCommand, SessionResponse};
///
/// /// Counts its commands.
/// struct Counter(u8);
///
/// impl StateMachine for Counter {
///     fn apply(&mut self, _: LogIndex, _: &Bytes) -> Bytes {
///         self.0 += 1;
///         Bytes::copy_from_slice(&[self.0])
///     }
///     fn query(&self, _: &Bytes) -> Bytes {
///         Bytes::copy_from_slice(&[self.0])
///     }
///     fn snapshot(&self) -> Result<Chunks, StateMachineError> {
///         Ok(Chunks::from(Bytes::copy_from_slice(&[self.0])))
///     }
///     fn restore(&mut self, snapshot: Chunks) -> Result<(), StateMachineError> {
///         self.0 = snapshot.collect_bytes()?.first().copied().unwrap_or(0);
///         Ok(())
///     }
/// }
///
/// fn give(machine: &mut impl StateMachine, index: u64, command: &SessionCommand) -> SessionResponse {
///     let response = machine.apply(LogIndex(index), &command.to_bytes());
///     SessionResponse::decode_all(response).expect("sessions answer so")
/// }
///
/// let mut machine = Sessions::new(Counter(0), SessionLimits::default());
/// let opened = give(&mut machine, 1, &SessionCommand::Open { nonce: 99, time: 0 });
/// let SessionResponse::Opened(client) = opened else { panic!("{opened:?}") };
/// let count = SessionCommand::Command { client, seq: 0, below: 0, time: 1, command: Bytes::new() };
/// let first = give(&mut machine, 2, &count);
/// assert_eq!(give(&mut machine, 3, &count), first, "a retry has the same answer");
/// assert_eq!(machine.query(&Bytes::new())[0], 1, "and was applied once");
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Sessions<S> {
    inner: S,
    table: SessionTable,
    #[cfg(feature = "planted")]
    planted: Option<Planted>,
}

/// Bugs that tests must find. For tests only.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Planted {
    /// Snapshots have no sessions, so a replica that restores one refuses clients that the others
    /// serve.
    ForgetSessions,
    /// Snapshots have sessions without their responses, so a retry is applied again.
    ForgetResponses,
}

impl<S: StateMachine> Sessions<S> {
    /// Wraps a state machine that has its initial state. `limits` must be the same on every
    /// replica. A restored snapshot has limits of its own, and [`SessionCommand::Limits`] changes
    /// them.
    ///
    /// # Panics
    ///
    /// If `inner` is durable, that is, if [`StateMachine::applied`] is not 0. The table would not
    /// know the commands that `inner` has applied.
    #[must_use]
    pub fn new(inner: S, limits: SessionLimits) -> Self {
        assert_eq!(
            inner.applied(),
            LogIndex::START,
            "a durable state machine keeps a session table of its own"
        );
        Self {
            inner,
            table: SessionTable::new(limits),
            #[cfg(feature = "planted")]
            planted: None,
        }
    }

    /// Returns the inner state machine.
    pub const fn inner(&self) -> &S {
        &self.inner
    }

    /// Returns the session table.
    pub const fn table(&self) -> &SessionTable {
        &self.table
    }

    /// Plants a bug.
    #[cfg(feature = "planted")]
    pub const fn plant(&mut self, bug: Planted) {
        self.planted = Some(bug);
    }

    fn answer(&mut self, index: LogIndex, command: SessionCommand) -> SessionResponse {
        match self.table.admit(index, command) {
            Admission::Answer(answer) => answer,
            Admission::ApplyPlain(command) => {
                SessionResponse::Plain(self.inner.apply(index, &command))
            }
            Admission::Apply {
                client,
                seq,
                command,
            } => {
                let response = self.inner.apply(index, &command);
                self.table.done(client, seq, response.clone());
                SessionResponse::Done(response)
            }
        }
    }

    #[cfg(not(feature = "planted"))]
    fn frozen_table(&self) -> Chunks {
        self.table.to_snapshot()
    }

    #[cfg(feature = "planted")]
    fn frozen_table(&self) -> Chunks {
        let mut table = self.table.clone();
        match self.planted {
            Some(Planted::ForgetSessions) => table.forget_sessions(),
            Some(Planted::ForgetResponses) => table.forget_responses(),
            None => {}
        }
        table.to_snapshot()
    }
}

impl<S: StateMachine> StateMachine for Sessions<S> {
    fn apply(&mut self, index: LogIndex, command: &Bytes) -> Bytes {
        let answer = match SessionCommand::decode_all(command.clone()) {
            Ok(command) => self.answer(index, command),
            Err(_) => SessionResponse::Malformed,
        };
        answer.to_bytes()
    }

    fn query(&self, query: &Bytes) -> Bytes {
        self.inner.query(query)
    }

    /// Copies the table, whose limits bound its size.
    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        let inner = self.inner.snapshot()?;
        Ok(Chunks::new(self.frozen_table().chain(inner)))
    }

    fn restore(&mut self, mut snapshot: Chunks) -> Result<(), StateMachineError> {
        let table = SessionTable::from_snapshot(&mut snapshot)?;
        self.inner.restore(snapshot)?;
        self.table = table;
        Ok(())
    }

    fn session_table(&self) -> Option<&SessionTable> {
        Some(&self.table)
    }

    fn end_batch(&mut self, through: LogIndex) -> Result<(), StateMachineError> {
        self.inner.end_batch(through)
    }

    fn is_transactional(&self) -> bool {
        self.inner.is_transactional()
    }

    fn comparable_bytes(&self) -> Result<Option<Chunks>, StateMachineError> {
        self.inner.comparable_bytes()
    }
}

impl SessionTable {
    /// Returns the table as the start of a snapshot: a version, the length and the table.
    #[must_use]
    pub fn to_snapshot(&self) -> Chunks {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        out.put_u64_le(0);
        self.encode(&mut out);
        let len = (out.len() - HEADER) as u64;
        out[1..HEADER].copy_from_slice(&len.to_le_bytes());
        let table = out.freeze();
        let starts = (0..table.len()).step_by(CHUNK);
        Chunks::new(starts.map(move |at| Ok(table.slice(at..table.len().min(at + CHUNK)))))
    }

    /// Removes the table from the start of a snapshot.
    ///
    /// # Errors
    ///
    /// The error of a chunk, or the bytes are not those of [`to_snapshot`](Self::to_snapshot).
    pub fn from_snapshot(snapshot: &mut Chunks) -> Result<Self, StateMachineError> {
        let header = snapshot.split_to(HEADER)?;
        if header[0] != VERSION {
            let found = header[0];
            let what = format!("the sessions have version {found} in this snapshot, not {VERSION}");
            return Err(StateMachineError::new(what));
        }
        let len = u64::decode(&mut header.slice(1..)).unwrap_or(u64::MAX);
        let len = usize::try_from(len)
            .map_err(|_| StateMachineError::new("the sessions do not fit into memory"))?;
        Self::decode_all(snapshot.split_to(len)?)
            .map_err(|error| StateMachineError::new(format!("the sessions are damaged: {error}")))
    }
}
