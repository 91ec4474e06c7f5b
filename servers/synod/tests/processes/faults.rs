//! A log and a state machine that fail or stall on request.

use std::sync::Arc;

use bytes::Bytes;
use futures::lock::Mutex;
use synod::ServerBuilder;
use synod::core::io::{Storage, StorageError};
use synod::core::machine::Batch;
use synod::core::replicated_log::{LogLoad, LogLoaded, LogRecord, Restored};
use synod::core::{Chunks, LogIndex, StateMachine, StateMachineError};
use synod::node::wal::Wal;

/// The gate of a log. Writes wait while the test locks it, and fail if it has an error.
pub(crate) type Gate = Arc<Mutex<Option<StorageError>>>;

type Selection = fn(&LogRecord) -> bool;

/// Makes the writes with a selected record pass through `gate`.
pub(crate) fn gated(node: ServerBuilder, gate: &Gate, selects: Selection) -> ServerBuilder {
    let gate = Arc::clone(gate);
    node.wrap_storage(move |wal| Box::new(Gated { wal, gate, selects }))
}

struct Gated {
    wal: Wal,
    gate: Gate,
    selects: Selection,
}

#[async_trait::async_trait]
impl Storage for Gated {
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Restored = Restored;

    async fn restore(&self) -> Result<Restored, StorageError> {
        self.wal.restore().await
    }

    async fn write(&self, records: Batch<LogRecord>) -> Result<(), StorageError> {
        if records.iter().any(self.selects) {
            self.gate.lock().await.clone().map_or(Ok(()), Err)?;
        }
        self.wal.write(records).await
    }

    async fn load(&self, load: LogLoad) -> Result<Option<LogLoaded>, StorageError> {
        self.wal.load(load).await
    }
}

/// A state machine that has applied this entry, and fails at all further work.
pub(crate) struct Broken(pub(crate) LogIndex);

impl StateMachine for Broken {
    fn apply(&mut self, _: LogIndex, _: &Bytes) -> Bytes {
        std::panic::resume_unwind(Box::new("a bug"))
    }

    fn query(&self, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        Err(StateMachineError::new("a bug"))
    }

    fn restore(&mut self, _: Chunks) -> Result<(), StateMachineError> {
        Err(StateMachineError::new("a bug"))
    }

    fn applied(&self) -> LogIndex {
        self.0
    }
}
