//! A node with a database that goes through a history.

use std::any::Any;
use std::fmt::Debug;
use std::io::Read as _;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use synod_core::{Chunks, ClusterId, LogIndex, StateMachine as _, StateMachineError};
use tempfile::TempDir;

use super::replay::{Outcome, Seen, apply, quietly};
use super::step::{Fault, Step};
use crate::Context;
use crate::durable::{Durable, Export, Result};
use crate::encoding::{decode, encode_answer};
use crate::engine::{Control, Engine, News, OnDisk, Options, Reader};
use crate::release::Build;
use crate::secret::Secret;
use crate::wire::digest;

/// The way to start a node.
pub(super) struct Setup<'a, D> {
    pub(super) open: &'a dyn Fn(&Path) -> Result<D>,
    /// The version with which each history begins, so that no command runs without a schema.
    pub(super) first_version: u32,
}

struct Node<'a, D> {
    setup: &'a Setup<'a, D>,
    engine: Engine,
    /// Declared last, so that the database is closed before.
    directory: TempDir,
}

impl<D: Durable<Command: Debug, Response: Debug>> Setup<'_, D> {
    /// Runs a history on a new node, up to its first error.
    pub(super) fn run(&self, steps: &[Step], has_faults: bool) -> Vec<Outcome> {
        let (mut running, mut outcomes) = (None, Vec::new());
        while outcomes.len() < steps.len() && outcomes.last().is_none_or(Outcome::is_ok) {
            let (earlier, step) = (&steps[..outcomes.len()], &steps[outcomes.len()]);
            outcomes.push(quietly(|| {
                let mut node = running
                    .take()
                    .map_or_else(|| self.start(TempDir::new()?), Ok)?;
                if let (true, Step::Fault(fault, commands)) = (has_faults, step) {
                    let with_hint = |why| format!("{why}\nhint: {}", fault.event_and_hint().1);
                    node = node.suffer(*fault, commands, earlier).map_err(with_hint)?;
                }
                running.insert(node).take(earlier.len(), step)
            }));
        }
        outcomes
    }

    fn start(&self, directory: TempDir) -> Result<Node<'_, D>> {
        let database = Box::new(OnDisk::new((self.open)(directory.path())?));
        Ok(Node {
            setup: self,
            engine: Engine::new(database, ClusterId(0), Options::default())?,
            directory,
        })
    }
}

impl<D: Durable<Command: Debug, Response: Debug>> Node<'_, D> {
    /// Commits the step that follows so many others.
    fn take(&mut self, position: usize, step: &Step) -> Result<Seen> {
        let (engine, index) = (&mut self.engine, LogIndex(position as u64 + 1));
        if position == 0 {
            engine.control(index, Control::Builds(vec![Build(0)]), false)?;
            if D::IS_TABLES {
                // The limit of keys begins with the secret.
                engine.control(index, Control::Secret(Secret(0, 0)), false)?;
            }
            apply::<D>(engine, index, &Step::Upgrade(self.setup.first_version))?;
        }
        let output = apply::<D>(engine, index, step)?;
        engine.end_batch(index)?;
        for news in std::mem::take(&mut engine.shared.lock().news) {
            if let News::Mistake(why) = news {
                return Err(why.into());
            }
        }

        let bytes = exported(self.database().digest()?)?;
        if self
            .database()
            .quick_digest()?
            .is_some_and(|it| it != bytes)
        {
            return Err("`quick_digest` differs from the bytes that `digest` writes".into());
        }
        let hash = digest(&bytes);
        Ok(Seen {
            output,
            state: (hash, encode_answer(&format!("digest {hash:x}"))?),
            warning: None,
        })
    }

    fn suffer(mut self, fault: Fault, commands: &[Bytes], earlier: &[Step]) -> Result<Self> {
        match fault {
            // The database has no schema yet.
            _ if earlier.is_empty() => Ok(self),
            Fault::Restart | Fault::LostDatabase => {
                let (snapshot, index) = (self.engine.snapshot()?, self.engine.applied());
                let (snapshot, setup) = (snapshot.collect_bytes()?, self.setup);
                drop(self);
                let mut new = setup.start(TempDir::new()?)?;
                new.engine.restore(snapshot.into())?;
                new.engine.end_batch(index)?;
                Ok(new)
            }
            Fault::Reopening => {
                check_records(self.database())?;
                self.reopen(earlier)
            }
            Fault::DroppedTransaction => {
                self.begin_with(commands)?;
                self.reopen(earlier)
            }
            Fault::RestoreOverOtherData | Fault::RepeatedRestore | Fault::DroppedRestore => {
                // The export runs only after the commit of the other commands.
                let own = self.database().snapshot()?;
                self.begin_with(commands)?;
                let database = self.database();
                database.commit(&[])?;
                let own = exported(own)?;
                let other = exported(database.snapshot()?)?;

                let records = database.records()?.into_iter();
                let records = Vec::from_iter(records.map(|(key, it)| (key, Some(it.into()))));
                database.begin()?;
                if matches!(fault, Fault::RepeatedRestore) {
                    restore_half(database, &other);
                }
                database.restore(&mut &own[..])?;
                database.commit(&records)?;
                if matches!(fault, Fault::DroppedRestore) {
                    database.begin()?;
                    restore_half(database, &other);
                    return self.reopen(earlier);
                }
                Ok(self)
            }
        }
    }

    /// Begins a transaction with commands that are no part of the history.
    fn begin_with(&mut self, commands: &[Bytes]) -> Result<()> {
        let (mut index, version) = (self.engine.applied(), self.engine.shared.version());
        let now = UNIX_EPOCH + Duration::from_millis(self.engine.shared.clock());
        self.database().begin()?;
        for command in commands {
            index = index.next();
            let (command, mut cx) = (decode(command)?, Context::new(index, now));
            cx.step.version = version;
            if D::since(&command) <= version {
                self.database().apply(command, &mut cx)?;
            }
        }
        Ok(())
    }

    fn reopen(self, earlier: &[Step]) -> Result<Self> {
        drop(self.engine);
        let mut node = self.setup.start(self.directory)?;
        // A database may lose its last commits, which the log then repeats.
        let applied = node.engine.applied().0 as usize;
        for (position, step) in earlier.iter().enumerate().skip(applied) {
            node.take(position, step)?;
        }
        Ok(node)
    }

    fn database(&mut self) -> &mut D {
        let app: &mut dyn Any = &mut *self.engine.app;
        let OnDisk { database, .. } = app.downcast_mut().expect("`start` has made it");
        database
    }
}

/// Stores, empties and deletes a record, as a server does over time.
fn check_records(database: &mut impl Durable) -> Result<()> {
    const KEY: &[u8] = b"?\0\xff";
    for value in [Some(KEY), Some(b""), None] {
        database.begin()?;
        database.commit(&[(KEY.into(), value.map(Bytes::from_static))])?;
        let records = database.records()?.into_iter().filter(|it| it.0 == KEY);
        let found = Vec::from_iter(records.map(|it| it.1));
        if found != value.as_slice() {
            return Err(format!("`commit` has set a record to {value:?}, and `records` returns {found:?} for its key").into());
        }
    }
    Ok(())
}

/// Restores a snapshot that breaks off, as if a newer one had arrived.
fn restore_half(database: &mut impl Durable, snapshot: &[u8]) {
    let end = Err(StateMachineError::new("a newer snapshot has arrived"));
    let end = Reader::new(Chunks::new(std::iter::once(end)));
    // A server notices the error itself, so the state may ignore it.
    _ = database.restore(&mut snapshot[..snapshot.len() / 2].chain(end));
}

fn exported(export: Export) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    export(&mut bytes).map(|()| bytes)
}
