//! The machine as the log sees it.

pub(crate) mod arrival;

use std::error::Error;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use synod::core::{Chunks, Decode as _, Encode as _, LogIndex, StateMachine, StateMachineError};
use synod_zookeeper::{BuildOn, State};
use tokio::runtime::Handle;

use self::arrival::{Arrival, Entry};
use crate::shared::Shared;

/// The entry by which a leader tells all servers that its disk is full. No batch is empty.
pub(crate) const DISK_FULL: Bytes = Bytes::new();

/// The time between two such entries.
pub(crate) const DISK_FULL_INTERVAL: Duration = Duration::from_secs(1);

/// The state machine that the node runs.
pub(crate) struct Replica {
    shared: Arc<Shared>,
    arrival: Arrival,
    thread: WritingThread,
    /// The error of an entry that this release cannot apply. It stops the node.
    failure: Option<StateMachineError>,
}

impl Replica {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            arrival: Arrival::default(),
            thread: WritingThread(None),
            failure: None,
        }
    }

    /// Creates the replica of a node whose driver runs in the caller's runtime.
    pub(crate) fn serving(shared: Arc<Shared>) -> Self {
        Self {
            thread: WritingThread(Some(Handle::current())),
            ..Self::new(shared)
        }
    }

    fn execute(&mut self, index: LogIndex, entry: &Bytes) -> Result<(), Box<dyn Error>> {
        if entry.first() != Some(&arrival::MARK) {
            self.shared.input(|it, now| it.apply(index, entry, now))?;
        } else if let Some(first_tree) = self.arrival.apply(Entry::decode_all(entry.clone())?) {
            self.install(first_tree)?;
        }
        Ok(())
    }

    /// Builds the new state without the mutex.
    fn install(&self, encoded: Chunks) -> Result<(), StateMachineError> {
        let state = State::from_snapshot_on(encoded, &self.thread)?;
        self.shared.replace_state(Some(state));
        Ok(())
    }
}

impl StateMachine for Replica {
    fn apply(&mut self, index: LogIndex, entry: &Bytes) -> Bytes {
        if *entry == DISK_FULL {
            self.shared.note_full_leader(2 * DISK_FULL_INTERVAL);
        } else if self.failure.is_none() {
            self.failure = self.execute(index, entry).err().map(|error| {
                StateMachineError::new(format!(
                    "cannot read entry {}: {error}; a later release may have written it",
                    index.0
                ))
            });
        }
        // The machine has queued the replies for its connections.
        Bytes::new()
    }

    fn end_batch(&mut self, _: LogIndex) -> Result<(), StateMachineError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Returns the progress of the arrival. A query of the tree would bypass the ACLs.
    fn query(&self, _: &Bytes) -> Bytes {
        self.arrival.progress.to_bytes()
    }

    /// Freezes the state in constant time. Another thread encodes the chunks.
    fn snapshot(&self) -> Result<Chunks, StateMachineError> {
        let state = self.shared.inspect(|machine| machine.state().snapshot());
        Ok(Chunks::new(self.arrival.snapshot().chain(state)))
    }

    fn comparable_bytes(&self) -> Result<Option<Chunks>, StateMachineError> {
        self.snapshot().map(Some)
    }

    fn restore(&mut self, mut snapshot: Chunks) -> Result<(), StateMachineError> {
        self.arrival = Arrival::restore(&mut snapshot)?;
        // The new tree takes the memory of the old one.
        self.shared.replace_state(None);
        self.install(snapshot)
    }
}

/// The thread that applies entries: that of this runtime, or else the caller's.
///
/// A node restores a snapshot on another thread, and glibc keeps freed memory for the thread that
/// has allocated it. If that thread built the tree, each node that a client later overwrites would
/// take its memory twice (`a_start_needs_no_more_memory_than_the_run`).
struct WritingThread(Option<Handle>);

impl BuildOn for WritingThread {
    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StateMachineError> {
        // A task of the runtime, which installs an imported tree, would wait for itself.
        let (Some(runtime), None) = (&self.0, tokio::task::try_id()) else {
            return Ok(work());
        };
        let (done, result) = mpsc::channel();
        runtime.spawn(async move { drop(done.send(work())) });
        let ended = |_| StateMachineError::new("the task that builds the tree has ended");
        result.recv().map_err(ended)
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use synod_zookeeper::Server;

    use super::*;
    use crate::{Config, setup};

    #[test]
    fn a_restore_first_drops_the_state_and_shows_no_client_the_empty_one() {
        let config: Config = "dataDir=/data\nclientPort=2181".parse().unwrap();
        let machine = Server::new(setup::machine(&config).unwrap(), config.id, 1);
        let address = ([127, 0, 0, 1], 2181).into();
        let shared = Arc::new(Shared::new(config, address, machine));
        let mut replica = Replica::new(Arc::clone(&shared));
        replica.apply(LogIndex(1), &shared.take_outputs()[0]);
        let version = shared.stored_list().version;
        shared.input(|it, _| it.publish_members("server.1=a:1:2", 7, version));
        replica.apply(LogIndex(2), &shared.take_outputs()[0]);
        let snapshot = replica.snapshot().unwrap().collect_bytes().unwrap();
        let admits_client = || {
            let (id, _) = shared.accept(address, [0; 16]).unwrap();
            let outcome = shared.exchange(id, &mut BytesMut::new(), &mut Bytes::new());
            outcome.is_some()
        };

        // A restore that lacks its last byte stops in the middle.
        let cut = snapshot.slice(..snapshot.len() - 1);
        replica.restore(cut.into()).unwrap_err();
        assert_eq!(shared.membership(), "");
        assert_eq!(shared.stored_list().ensemble, 7);
        assert!(!admits_client());
        assert_eq!(shared.without_restore(|| ()), None);

        replica.restore(snapshot.clone().into()).unwrap();
        assert!(shared.membership().starts_with("server.1"));
        assert!(admits_client());
        let restore = || replica.restore(snapshot.into()).unwrap();
        assert_eq!(shared.without_restore(restore), None);
    }
}
