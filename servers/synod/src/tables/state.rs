//! The tables as the durable state of a server.

use std::fmt;
use std::io::Read;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use synod_core::LogIndex;

use super::fault::Fault;
use super::merge::Row;
use super::schema::{self, OTHER_BUILD};
use super::store::{Store, UNIT_BYTES};
use super::table::MAX_KEY_BYTES;
use super::{Error, OnTables, Transaction, View, snapshot};
use crate::api::{Api, Context};
use crate::durable::{self, Durable, Export, Result, Syncer};
use crate::engine::message_of;
use crate::error::StartError;
use crate::runtime::fresh_seed;
use crate::server::Server;

/// The most queries that run at once.
const VIEWS: usize = 4;

/// The response in the feed. It must be equal on all nodes, so it lacks the message of the panic.
const PANICKED: &str = "the command has panicked, so it has changed nothing; see the servers' logs";

const NOT_BEGUN: &str = "no transaction has begun";

/// The tables of the service `S` in a directory, for
/// [`start_durable`](crate::ServerBuilder::start_durable). If the node has peers,
/// [they are its snapshot](crate::manual::using::durable#the-database-as-the-snapshot).
pub struct Tables<S> {
    transaction: Option<Transaction>,
    pub(super) store: Arc<Store>,
    /// Not 0 once a pass over all rows has found damage. All digests then differ from those of other nodes,
    /// until a restore replaces the rows.
    damage: Arc<AtomicU64>,
    service: PhantomData<fn() -> S>,
}

/// Direct access to the tables of a node, from its own process.
#[derive(Clone, Debug)]
pub struct Reader(Weak<Store>);

impl<S: OnTables> Tables<S> {
    /// Opens the tables in a directory of their own, which is created if it is missing. This blocks.
    /// The first call on tables in an older format [copies them](crate::manual::releases).
    ///
    /// # Errors
    ///
    /// Two tables have one name, the directory cannot be written, another process uses it, or its
    /// files are damaged.
    pub fn open(directory: impl AsRef<Path>) -> std::result::Result<Self, Error> {
        Self::with_unit(directory.as_ref(), UNIT_BYTES)
    }

    /// Opens the tables with buffers and files of another size.
    pub(super) fn with_unit(path: &Path, unit_bytes: u64) -> std::result::Result<Self, Error> {
        schema::check_names(S::TABLES)?;
        let failed = |why| {
            Error(format!(
                "cannot open the tables in {}: {why}",
                path.display()
            ))
        };
        Ok(Self {
            transaction: None,
            store: Arc::new(Store::open(path, unit_bytes).map_err(failed)?),
            damage: Arc::default(),
            service: PhantomData,
        })
    }

    /// Returns a reader. Take it before you start the server.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader(Arc::downgrade(&self.store))
    }

    /// Returns a function that takes note of the damage which a pass over all rows meets.
    fn noting_damage(&self) -> impl Fn(&std::result::Result<Row, Fault>) + use<S> {
        let damage = Arc::clone(&self.damage);
        move |row| {
            if let Err(why @ Fault::Damaged(_)) = row {
                crate::stderr::alert!(ERROR, "{why}");
                damage.store(fresh_seed() | 1, Relaxed);
            }
        }
    }
}

impl Reader {
    /// Returns a view that has every command which was acknowledged before the call. `server` is
    /// the one that has these tables.
    ///
    /// Reads of the view may block. The tables cannot be opened again until it is dropped.
    ///
    /// # Errors
    ///
    /// Those of [`Server::ready_to_read`], so a witness opens no view.
    pub async fn view<S: OnTables>(
        &self,
        server: &Server<Tables<S>>,
        within: Duration,
    ) -> std::result::Result<View, Error> {
        let ready = server.ready_to_read(within).await;
        ready.map_err(|why: StartError| Error(why.to_string()))?;
        let store = self.0.upgrade();
        let store = store.ok_or_else(|| Error("the server of these tables has stopped".into()))?;
        Ok(View::new(store.lend(), S::TABLES))
    }
}

impl<S: OnTables> Api for Tables<S> {
    type Command = S::Command;
    type Response = std::result::Result<S::Response, S::Error>;
    type Query = S::Query;
    type Answer = S::Answer;

    const VERSION: u32 = S::VERSION;

    fn since(command: &S::Command) -> u32 {
        S::since(command)
    }

    fn validate(command: &S::Command) -> std::result::Result<(), String> {
        S::validate(command)
    }
}

impl<S: OnTables> Durable for Tables<S> {
    const IS_TABLES: bool = true;

    fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        Ok(self.store.records()?)
    }

    fn has_data(&self) -> Result<Option<bool>> {
        // Each commit has records.
        Ok(Some(false))
    }

    fn begin(&mut self) -> Result<()> {
        self.transaction = Some(Transaction::new(self.store.freeze(), S::TABLES));
        Ok(())
    }

    fn is_full(&self) -> Option<bool> {
        Some(self.transaction.as_ref()?.written_bytes >= self.store.upkeep.unit_bytes / 4)
    }

    fn apply(&mut self, command: S::Command, cx: &mut Context<Self>) -> Result<Self::Response> {
        let tx = self.transaction.as_mut().ok_or(NOT_BEGUN)?;
        let timers = cx.step.timers.len();
        let response = attempt(tx, cx, |tx, cx| S::apply(tx, command, cx))?;
        let response = match (schema::judge(tx, &mut cx.step)?, response) {
            (Some(mistake), _) => Err(mistake.into()),
            (None, None) => Err(Error(PANICKED.into()).into()),
            (None, Some(response)) => response.and_then(|it| Ok(check_timers(cx).map(|()| it)?)),
        };
        if response.is_ok() {
            tx.keep();
        } else {
            tx.roll_back();
            cx.step.timers.truncate(timers);
        }
        Ok(response)
    }

    fn upgrade(&mut self, cx: &mut Context<Self>) -> Result<()> {
        let tx = self.transaction.as_mut().ok_or(NOT_BEGUN)?;
        let timers = cx.step.timers.len();
        let outcome = attempt(tx, cx, S::upgrade)?.unwrap_or(Ok(()));
        let outcome = (outcome.and_then(|()| tx.check_all())).and_then(|()| check_timers(cx));
        tx.writers.clear();
        tx.view.mistake.take();
        match outcome {
            Err(why) if cx.step.may_fail => cx.step.failure = Some(why.into()),
            outcome => outcome?,
        }
        if cx.step.failure.is_none() {
            tx.keep();
        } else {
            tx.roll_back();
            cx.step.timers.truncate(timers);
        }
        Ok(())
    }

    fn commit(&mut self, records: &[(Vec<u8>, Option<Bytes>)]) -> Result<()> {
        let tx = self.transaction.take().ok_or(NOT_BEGUN)?;
        let (base, writes, found) = tx.view.into_parts();
        Ok(self.store.commit(base, writes, &found, records)?)
    }

    fn query(&self, query: &S::Query) -> Result<S::Answer> {
        answer::<S>(&self.store, query)
    }

    fn views(&self) -> Result<Vec<durable::View<Self>>> {
        let view = |_| -> durable::View<Self> {
            let store = Arc::clone(&self.store);
            Box::new(move |query| answer::<S>(&store, query))
        };
        Ok((0..VIEWS).map(view).collect())
    }

    fn syncer(&self) -> Result<Option<Syncer>> {
        let store = Arc::clone(&self.store);
        Ok(Some(Box::new(move || Ok(store.sync()?))))
    }

    fn files(&self) -> Option<Box<dyn synod_node::DatabaseFiles>> {
        Some(self.store.for_node())
    }

    fn snapshot(&self) -> Result<Export> {
        if self.damage.load(Relaxed) != 0 {
            return Err("the tables of this node are damaged".into());
        }
        // After a crash, files that end before the node's snapshot would need a whole restore.
        self.store.upkeep.tell(|state| state.wants_flush = true);
        let mut frozen = self.store.freeze();
        let export = frozen.files.lend_to_export();
        let (mut pass, note) = (frozen.into_pass(), self.noting_damage());
        let digest = pass.totals.digest;
        Ok(Box::new(move |out| {
            let _export = export;
            snapshot::write(pass.rows().inspect(note), digest, out)
        }))
    }

    fn restore(&mut self, input: &mut dyn Read) -> Result<()> {
        // An earlier restore in this transaction has the same directory.
        self.begin()?;
        let rows = snapshot::read(input, &self.store)?;
        self.transaction = Some(Transaction::new(rows, S::TABLES));
        // A pass over the old rows may still be under way.
        self.damage = Arc::default();
        Ok(())
    }

    fn digest(&self) -> Result<Export> {
        let frozen = self.store.freeze();
        frozen.files.check_presence()?;
        let (mut pass, note) = (frozen.into_pass(), self.noting_damage());
        let (digest, damage) = (pass.totals.digest, Arc::clone(&self.damage));
        Ok(Box::new(move |out| {
            for row in pass.rows().inspect(note) {
                match row {
                    // This fails once the node has stopped.
                    Ok(_) => out.flush()?,
                    Err(Fault::Damaged(_)) => break,
                    Err(why) => return Err(why.into()),
                }
            }
            Ok(out.write_all(&(digest ^ damage.load(Relaxed)).to_le_bytes())?)
        }))
    }

    fn quick_digest(&self) -> Result<Option<Vec<u8>>> {
        let digest = self.store.freeze().totals.digest ^ self.damage.load(Relaxed);
        Ok(Some(digest.to_le_bytes().into()))
    }
}

/// Runs a command or an upgrade. Returns `None` after a panic that is to be rolled back, and an
/// error after a fault of this node, which may have caused that panic.
fn attempt<S, T>(
    tx: &mut Transaction,
    cx: &mut Context<S>,
    work: impl FnOnce(&mut Transaction, &mut Context<S>) -> T,
) -> Result<Option<T>> {
    tx.stores_types = cx.step.builds_since > LogIndex::START;
    tx.has_secret = cx.step.secret.is_some();
    tx.has_short_keys = cx.step.has_short_keys;
    let outcome = catch_unwind(AssertUnwindSafe(|| work(tx, cx)));
    tx.check()?;
    match outcome {
        Ok(outcome) => return Ok(Some(outcome)),
        Err(panic) if cx.step.may_fail => cx.step.failure = Some(message_of(&*panic).into()),
        Err(panic) if cx.step.is_unlisted => {
            resume_unwind(Box::new(format!("{}; {OTHER_BUILD}", message_of(&*panic))))
        }
        Err(panic) => resume_unwind(panic),
    }
    Ok(None)
}

fn answer<S: OnTables>(store: &Store, query: &S::Query) -> Result<S::Answer> {
    let view = View::new(store.freeze(), S::TABLES);
    let answer = S::query(&view, query);
    let answer = view.check_all().and(answer);
    let (base, _, found) = view.into_parts();
    store.keep_gaps(&base, &found);
    Ok(answer?)
}

/// Refuses a timer whose name the engine could not store, as a part of the key of its record.
fn check_timers<S>(cx: &Context<S>) -> std::result::Result<(), Error> {
    let longest = cx.step.timers.iter().map(|(name, _)| name.len()).max();
    match longest.filter(|bytes| *bytes > MAX_KEY_BYTES) {
        Some(bytes) => Err(Error(format!(
            "the name of a timer has {bytes} bytes, and the limit is {MAX_KEY_BYTES}"
        ))),
        None => Ok(()),
    }
}

impl<S> fmt::Debug for Tables<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tables").finish_non_exhaustive()
    }
}
