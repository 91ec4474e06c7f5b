//! Sessions: a table that applies retried commands once.

use alloc::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use synod_core::{LogIndex, StateMachine, StateMachineError};

/// The header of a command in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(crate) client: u64,
    /// The sequence number of the client's operation, the same for all its attempts.
    pub(crate) seq: u64,
    /// The number of the attempt, unique in a run.
    pub(crate) attempt: u64,
}

impl Header {
    const LEN: usize = 24;

    pub(crate) fn wrap(self, payload: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(Self::LEN + payload.len());
        out.put_u64(self.client);
        out.put_u64(self.seq);
        out.put_u64(self.attempt);
        out.put_slice(payload);
        out.freeze()
    }

    /// Splits a command in its header and payload; `None` if no client of the simulator wrote it.
    pub(crate) fn unwrap(mut command: Bytes) -> Option<(Self, Bytes)> {
        let header = Self {
            client: command.try_get_u64().ok()?,
            seq: command.try_get_u64().ok()?,
            attempt: command.try_get_u64().ok()?,
        };
        Some((header, command))
    }
}

/// The effect of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    /// The command was applied.
    First,
    /// The command had been applied earlier. The response is the first one.
    Repeated,
    /// The client has requested something else since, so the command was not applied.
    Late,
}

/// A state machine with a table of each client's last operation and its response.
#[derive(Debug)]
pub(crate) struct Sessions<M> {
    pub(crate) inner: M,
    last: Table,
}

/// The sequence number and the response of the last operation, by client.
type Table = BTreeMap<u64, (u64, Bytes)>;

impl<M: StateMachine> Sessions<M> {
    pub(crate) const fn new(inner: M) -> Self {
        Self {
            inner,
            last: BTreeMap::new(),
        }
    }

    pub(crate) fn apply(
        &mut self,
        index: LogIndex,
        header: Header,
        payload: &Bytes,
    ) -> (Effect, Bytes) {
        match self.last.get(&header.client) {
            Some((seq, response)) if *seq == header.seq => {
                return (Effect::Repeated, response.clone());
            }
            Some((seq, _)) if *seq > header.seq => return (Effect::Late, Bytes::new()),
            _ => {}
        }
        let response = self.inner.apply(index, payload);
        self.last
            .insert(header.client, (header.seq, response.clone()));
        (Effect::First, response)
    }

    pub(crate) fn snapshot(&self) -> Result<Bytes, StateMachineError> {
        let mut out = BytesMut::new();
        out.put_u32(u32::try_from(self.last.len()).unwrap_or(u32::MAX));
        for (client, (seq, response)) in &self.last {
            out.put_u64(*client);
            out.put_u64(*seq);
            out.put_u32(u32::try_from(response.len()).unwrap_or(u32::MAX));
            out.put_slice(response);
        }
        out.put_slice(&self.inner.snapshot()?.collect_bytes()?);
        Ok(out.freeze())
    }

    /// Returns the table, and bytes that are equal on all correct nodes. By default, these are the
    /// snapshot.
    pub(crate) fn comparable(&self) -> Result<(&Table, Bytes), StateMachineError> {
        let state = self.inner.comparable_bytes()?;
        let state = state.map_or_else(|| self.inner.snapshot(), Ok)?;
        Ok((&self.last, state.collect_bytes()?))
    }

    pub(crate) fn restore(&mut self, mut bytes: Bytes) -> Result<(), StateMachineError> {
        let short = || StateMachineError::new("the snapshot ends early");
        let mut last = BTreeMap::new();
        for _ in 0..bytes.try_get_u32().map_err(|_| short())? {
            let client = bytes.try_get_u64().map_err(|_| short())?;
            let seq = bytes.try_get_u64().map_err(|_| short())?;
            let len = bytes.try_get_u32().map_err(|_| short())? as usize;
            if bytes.len() < len {
                return Err(short());
            }
            last.insert(client, (seq, bytes.split_to(len)));
        }
        self.inner.restore(bytes.into())?;
        self.last = last;
        Ok(())
    }
}
