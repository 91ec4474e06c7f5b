//! The state in a database that takes virtual time, and whose crash drops its unsynced commits.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod::durable::{Durable, Export, Result, Syncer, View};
use synod::encoding::{decode, encode};
use synod::{Api, Context, Replicated as _};

use super::state::{Command, Register, State};

/// A connection. Clones have the same disk.
#[derive(Clone, Default)]
pub(super) struct Database {
    committed: Arc<Mutex<Content>>,
    synced: Arc<Mutex<Content>>,
    transaction: State,
}

#[derive(Clone, Default)]
struct Content {
    state: State,
    records: BTreeMap<Vec<u8>, Bytes>,
}

impl Database {
    /// Returns what a power cut leaves.
    pub(super) fn crashed(&self) -> Self {
        let copy = || Arc::new(self.synced.lock().unwrap().clone().into());
        Self {
            committed: copy(),
            synced: copy(),
            transaction: State::default(),
        }
    }
}

fn work(milliseconds: u64) {
    synod::test::block_on(tokio::time::sleep(Duration::from_millis(milliseconds)));
}

impl Api for Database {
    type Command = Command;
    type Response = std::result::Result<u64, String>;
    type Query = String;
    type Answer = Register;
}

impl Durable for Database {
    fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let records = self.committed.lock().unwrap().records.clone().into_iter();
        Ok(records.map(|(key, value)| (key, value.into())).collect())
    }

    fn has_data(&self) -> Result<Option<bool>> {
        Ok(Some(false))
    }

    fn begin(&mut self) -> Result<()> {
        self.transaction = self.committed.lock().unwrap().state.clone();
        Ok(())
    }

    fn apply(&mut self, command: Command, cx: &mut Context<Self>) -> Result<Self::Response> {
        Ok(self.transaction.change(command, cx))
    }

    fn commit(&mut self, records: &[(Vec<u8>, Option<Bytes>)]) -> Result<()> {
        work(2);
        let content = &mut *self.committed.lock().unwrap();
        content.state = std::mem::take(&mut self.transaction);
        for (key, value) in records.iter().cloned() {
            match value {
                Some(value) => content.records.insert(key, value),
                None => content.records.remove(&key),
            };
        }
        Ok(())
    }

    fn query(&self, key: &String) -> Result<Register> {
        Ok(self.committed.lock().unwrap().state.query(key))
    }

    fn views(&self) -> Result<Vec<View<Self>>> {
        // Commits come between the read and its answer.
        let view =
            |own: Self| -> View<Self> { Box::new(move |key| own.query(key).inspect(|_| work(12))) };
        Ok(vec![self.clone(); 4].into_iter().map(view).collect())
    }

    fn syncer(&self) -> Result<Option<Syncer>> {
        let own = self.clone();
        Ok(Some(Box::new(move || {
            let content = own.committed.lock().unwrap().clone();
            work(100);
            *own.synced.lock().unwrap() = content;
            Ok(1 << 10)
        })))
    }

    fn snapshot(&self) -> Result<Export> {
        let bytes = encode(&self.committed.lock().unwrap().state)?;
        Ok(Box::new(move |out| Ok(out.write_all(&bytes)?)))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<()> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        work(50);
        self.transaction = decode(&bytes)?;
        Ok(())
    }

    fn digest(&self) -> Result<Export> {
        self.snapshot()
    }
}
