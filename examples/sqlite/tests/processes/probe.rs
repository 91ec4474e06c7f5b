//! The database of the example in a wrapper that counts its batches, and kills its process on cue.

use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod::core::replicated_log::LogLimits;
use synod::durable::{Durable, Export, Result, Syncer, View};
use synod::{Api, Context, Server, bytes::Bytes};
use synod_sqlite::{Command, Database};
use synod_testkit::process::{Signal, send_signal};

use crate::cluster::MEMORY_BYTES;

pub(crate) struct Probe {
    database: Database,
    /// The number of commands in each transaction.
    pub(crate) batches: Arc<Mutex<Vec<usize>>>,
    commands: usize,
    pub(crate) has_views: bool,
    /// The bytes of a snapshot, and of a restore, after which the process dies.
    snapshot_bytes: Option<usize>,
    restore_bytes: Option<usize>,
}

/// Runs a node as the example does. The options are `small`, for snapshots of a small database,
/// and `snapshot=BYTES` or `restore=BYTES`.
pub(crate) async fn serve(name: &str, peers: &str, clients: &str, options: &[&str]) {
    let beyond_limit = Vec::<u8>::new().try_reserve(MEMORY_BYTES).is_ok();
    assert!(!beyond_limit, "the memory limit has no effect");
    let value = |key| (options.iter()).find_map(|it| it.strip_prefix(key)?.parse().ok());
    let probe = Probe {
        snapshot_bytes: value("snapshot="),
        restore_bytes: value("restore="),
        ..Probe::new(Database::open(format!("{name}.sqlite")).unwrap())
    };
    let node = Server::named("stock", name).peers(peers).data(name);
    let mut node = node.clients(clients).replace_lost(true);
    if options.contains(&"small") {
        let limits = LogLimits {
            retained_entries: 10,
            ..LogLimits::default()
        };
        node = node.raft(|raft| raft.limits(limits));
        node = node.node(|node| node.snapshot_every_bytes(256 << 10));
    }
    let node = node.on_event(|event| eprintln!("{event}"));
    let server = node.start_durable(probe).await.unwrap();
    if value("snapshot=").is_some() {
        server.ready(Duration::from_secs(600)).await.unwrap();
        server.node().snapshot().await.unwrap();
    }
    server.stopped().await.unwrap();
}

impl Probe {
    pub(crate) fn new(database: Database) -> Self {
        Self {
            database,
            batches: Arc::default(),
            commands: 0,
            has_views: true,
            snapshot_bytes: None,
            restore_bytes: None,
        }
    }
}

impl Api for Probe {
    type Command = Command;
    type Response = <Database as Api>::Response;
    type Query = String;
    type Answer = Option<i64>;
    const VERSION: u32 = Database::VERSION;
}

impl Durable for Probe {
    fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.database.records()
    }

    fn begin(&mut self) -> Result<()> {
        self.database.begin()
    }

    fn apply(&mut self, command: Command, cx: &mut Context<Self>) -> Result<Self::Response> {
        self.commands += 1;
        let mut cx = Context::new(cx.index(), cx.now());
        self.database.apply(command, &mut cx)
    }

    fn upgrade(&mut self, cx: &mut Context<Self>) -> Result<()> {
        let mut cx = Context::new(cx.index(), cx.now());
        self.database.upgrade(&mut cx)
    }

    fn commit(&mut self, records: &[(Vec<u8>, Option<Bytes>)]) -> Result<()> {
        let commands = std::mem::take(&mut self.commands);
        self.batches.lock().unwrap().push(commands);
        self.database.commit(records)
    }

    fn query(&self, item: &String) -> Result<Option<i64>> {
        report(&self.database, item)?;
        self.database.query(item)
    }

    fn views(&self) -> Result<Vec<View<Self>>> {
        let extend = |mut view: View<Database>| -> Result<View<Self>> {
            let reader = self.database.reader()?;
            Ok(Box::new(move |item| {
                report(&reader, item).and_then(|()| view(item))
            }))
        };
        let views = self.database.views()?.into_iter();
        views.filter(|_| self.has_views).map(extend).collect()
    }

    fn syncer(&self) -> Result<Option<Syncer>> {
        self.database.syncer()
    }

    fn snapshot(&self) -> Result<Export> {
        let export = self.database.snapshot()?;
        let left = self.snapshot_bytes;
        Ok(Box::new(move |stream| export(&mut Fatal { stream, left })))
    }

    fn restore(&mut self, stream: &mut dyn Read) -> Result<()> {
        let left = self.restore_bytes;
        self.database.restore(&mut Fatal { stream, left })
    }

    fn digest(&self) -> Result<Export> {
        self.database.digest()
    }
}

/// For the query `report SECONDS`, sums up the moves for that long in one read transaction.
fn report(database: &Database, query: &str) -> Result<()> {
    let Some(seconds) = query.strip_prefix("report ") else {
        return Ok(());
    };
    let end = Instant::now() + Duration::from_secs(seconds.parse()?);
    let transaction = database.0.unchecked_transaction()?;
    while Instant::now() < end {
        transaction.query_one("SELECT sum(change) FROM moves", (), |_| Ok(()))?;
    }
    Ok(())
}

/// A stream that kills the process after `left` bytes.
struct Fatal<T> {
    stream: T,
    left: Option<usize>,
}

impl<T> Fatal<T> {
    fn count(&mut self, bytes: usize) {
        self.left = self.left.map(|left| left.saturating_sub(bytes));
        if self.left == Some(0) {
            send_signal(std::process::id(), Signal::KILL);
        }
    }
}

impl<T: Read> Read for Fatal<T> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.stream.read(into).inspect(|bytes| self.count(*bytes))
    }
}

impl<T: Write> Write for Fatal<T> {
    fn write(&mut self, from: &[u8]) -> io::Result<usize> {
        self.stream.write(from).inspect(|bytes| self.count(*bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
