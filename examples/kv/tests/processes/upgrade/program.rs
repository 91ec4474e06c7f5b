//! A node and a client of a cluster with TLS, tables and all built-in services.
//!
//! `.ci/released.sh` also builds this file as a program on the newest release, so it may use only
//! what both versions have. Both roles run until their standard input ends, and find their
//! certificates in the working directory.

use std::time::Duration;

use futures::channel::oneshot;
use futures::future::try_join_all;
use synod::core::replicated_log::LogLimits;
use synod::limit::distributed::{Distributed, Outage};
use synod::limit::{Quota, TokioClock};
use synod::lock::{self, Fence, Held, Locks};
use synod::store::Store as _;
use synod::tables::{Error, OnTables, Table, Tables, Transaction, View};
use synod::{BuiltIn, Client, ClientBuilder, Context, Server};

type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

pub(crate) const CLUSTER: &str = "journals";

/// The first argument for each role.
pub(crate) const NODE: &str = "--upgrade-node";
pub(crate) const CLIENT: &str = "--upgrade-client";

/// The entries between two snapshots, and those that a log keeps before a snapshot.
const ENTRIES: u64 = 50;

/// The number of journals to which one client writes at the same time.
const JOURNALS: usize = 4;

/// The rounds after which a client reads its whole journals again.
const READ_EVERY: u32 = 20;

/// The units of a client's rate limit, none of which returns during a test.
const UNITS: u32 = 50_000;

const PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(60);
const TIME_TO_LIVE: Duration = Duration::from_secs(20);

/// The numbers of each journal, under the indexes of their commands.
const NUMBERS: Table<(String, u64), u32> = Table::new("numbers");

/// Lists of numbers, in which a lost command leaves a gap and a repeated one a duplicate.
struct Journals;

impl OnTables for Journals {
    type Command = (String, u32);
    type Response = ();
    type Error = String;
    type Query = String;
    type Answer = Vec<u32>;

    const TABLES: synod::tables::Schema = &[&NUMBERS];

    fn apply(
        tx: &mut Transaction,
        (journal, number): Self::Command,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<(), String> {
        Ok(NUMBERS.insert(tx, &(journal, cx.index().0), &number)?)
    }

    fn query(view: &View, journal: &String) -> Result<Vec<u32>, Error> {
        let rows = NUMBERS.of(journal).range(view, ..);
        rows.map(|row| Ok(row?.1)).collect()
    }
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn main() -> Result {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        [NODE, name, protocol, peers, clients] => node(name, protocol, peers, clients).await,
        [CLIENT, name, servers, ref holders @ ..] => client(name, servers, holders).await,
        _ => Err(format!("unknown arguments: {arguments:?}").into()),
    }
}

/// Returns the settings of a client, with its certificate.
pub(crate) fn client_builder(servers: &str, dir: &std::path::Path) -> ClientBuilder {
    let [certificate, key, authority] = ["crt", "key", "ca"].map(|it| format!("client.{it}"));
    let builder = ClientBuilder::new(CLUSTER, servers);
    builder.tls(dir.join(certificate), dir.join(key), dir.join(authority))
}

#[allow(clippy::print_stderr, reason = "the test keeps the log")]
async fn node(name: &str, protocol: &str, peers: &str, clients: &str) -> Result {
    // A node that was down then needs the snapshot of a peer.
    let limits = || LogLimits {
        retained_entries: ENTRIES,
        ..LogLimits::default()
    };
    let server = Server::named(CLUSTER, name)
        .protocol(protocol.parse()?)
        .peers(peers)
        .clients(clients)
        .data(format!("{name}/log"))
        .tls("nodes.crt", "nodes.key", "nodes.ca")
        .rights("test=read+write+admin")
        .service(BuiltIn::Locks)
        .service(BuiltIn::Limits)
        .service(BuiltIn::Store)
        .raft(move |raft| raft.limits(limits()))
        .paxos(move |paxos| paxos.limits(limits()))
        .zab(move |zab| zab.limits(limits()))
        .node(|node| node.snapshot_every_entries(ENTRIES))
        .on_log(|line| eprintln!("{line}"))
        .start_durable(Tables::<Journals>::open(format!("{name}/tables"))?)
        .await?;
    tokio::select! {
        stopped = server.stopped() => stopped?,
        _ = end_of_input() => {}
    }
    Ok(server.shutdown().await?)
}

/// Holds the lock `name` from start to end, and meanwhile works in rounds, at least one. It prints a
/// line after each round, and fails at the first wrong result.
///
/// The clients with the names in `holders` must hold their locks.
#[allow(clippy::print_stdout, reason = "the test counts the lines")]
async fn client(name: &str, servers: &str, holders: &[&str]) -> Result {
    let client = client_builder(servers, ".".as_ref()).build()?;
    let client = client.with_timeout(TIMEOUT);
    let locks = Locks::start(client.locks())?;
    let quota = Quota::token_bucket(1, Duration::from_secs(3600)).burst(UNITS);
    let clock = TokioClock::new();
    let limiter = Distributed::new("rounds", client.limits(), quota, Outage::Refuse, clock)?;
    let limiter = limiter.timeout(TIMEOUT)?;

    let held = locks.acquire(name, TIME_TO_LIVE).label(name).await?;
    for holder in holders {
        assert_eq!(holder_of(&locks, holder).await?, *holder);
    }

    let mut end = end_of_input();
    let journals = Vec::from_iter((0..JOURNALS).map(|it| format!("{name}-{it}")));
    let mut unknown_units = 0;
    for round in 1.. {
        let is_last = end.try_recv()?.is_some();
        futures::try_join!(
            append(&client, &journals, held.fence(), round),
            count_in_store(&client, name, round),
            take_unit(&limiter, name, round, &mut unknown_units),
            write_under_shared_lock(&client, &locks),
        )?;
        if is_last || round % READ_EVERY == 0 {
            for journal in &journals {
                let numbers = client.query(journal).await?;
                assert_eq!(numbers, Vec::from_iter(1..=round), "the journal {journal}");
            }
        }
        println!("{round}");
        if is_last {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    release(held).await
}

/// Resolves when the standard input ends. A blocking task would keep a failed process alive.
fn end_of_input() -> oneshot::Receiver<()> {
    let (sender, receiver) = oneshot::channel();
    std::thread::spawn(|| {
        drop(std::io::read_to_string(std::io::stdin()));
        sender.send(())
    });
    receiver
}

/// Appends to each journal, which the cluster allows only while the client's first grant holds.
async fn append(
    client: &Client<Tables<Journals>>,
    journals: &[String],
    fence: &Fence,
    round: u32,
) -> Result {
    let submit = |journal: &String| client.submit_fenced(fence, (journal.clone(), round));
    let responses = try_join_all(journals.iter().map(submit)).await?;
    Ok(responses.into_iter().collect::<Result<(), String>>()?)
}

async fn count_in_store(client: &Client<Tables<Journals>>, name: &str, round: u32) -> Result {
    let store = client.store();
    let value = round.to_string();
    let is_written = store.write(name, (round - 1).into(), value.clone().into());
    assert!(is_written.await?, "the record {name} in round {round}");
    let record = store.read(name).await?;
    assert_eq!((record.version, record.value), (round.into(), value.into()));
    Ok(())
}

/// Takes one unit. A limiter gives up after a few seconds without a leader, and `unknown` counts the
/// requests that may then have taken a unit, too.
async fn take_unit(limiter: &Distributed, name: &str, round: u32, unknown: &mut u32) -> Result {
    let remaining = loop {
        match limiter.check(name).await {
            Ok(allowance) => break allowance.remaining,
            Err(error) => *unknown += u32::from(error.may_have_effect()),
        }
        tokio::time::sleep(PAUSE).await;
    };
    let taken = UNITS - remaining;
    let is_possible = (round..=round + *unknown).contains(&taken);
    assert!(
        is_possible,
        "{name} has taken {taken} units in {round} rounds"
    );
    Ok(())
}

/// Takes the lock for which all clients compete. A second holder could change the record between
/// the read and the write.
async fn write_under_shared_lock(client: &Client<Tables<Journals>>, locks: &Locks) -> Result {
    let held = locks.acquire("shared", TIME_TO_LIVE).await?;
    let store = client.store();
    let version = store.read("shared").await?.version;
    let is_written = store.write("shared", version, "".into()).await?;
    assert!(is_written, "the shared lock has two holders");
    release(held).await
}

/// Asks for a lock, and returns the label of the holder that the refusal names.
async fn holder_of(locks: &Locks, name: &str) -> Result<String> {
    loop {
        match locks.try_acquire(name, TIME_TO_LIVE).await {
            Ok(_) => return Err(format!("the lock {name} has a second holder").into()),
            Err(lock::Error::Held { by }) => return Ok(by.to_string()),
            Err(lock::Error::Server(_)) => tokio::time::sleep(PAUSE).await,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Fails if the lock was lost. Without an answer, the release continues in the background.
async fn release(held: Held) -> Result {
    match held.release().await {
        Ok(()) | Err(lock::Error::Server(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
