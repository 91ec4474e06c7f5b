//! The rate of the replicated database, and of a local one with the same commands and batches.

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use synod::durable::Durable as _;
use synod::futures::future::try_join_all;
use synod::futures::{StreamExt as _, stream};
use synod::{Context, LogIndex, Server};
use synod_sqlite::{Command, Database};
use synod_testkit::net::free_address;

use crate::probe::Probe;

const RUN: Duration = Duration::from_secs(3);

/// Prints a table. Its last columns are for a local database that syncs each commit, and so is as
/// durable as the replicated one.
pub(crate) async fn run() {
    println!("| nodes | in flight | batch | commands/s | local | ratio | local, synced | ratio |");
    println!("|---|---|---|---|---|---|---|---|");
    for nodes in [1, 3] {
        for in_flight in [1, 64, 1000] {
            let root = tempfile::tempdir().unwrap();
            let (rate, batches) = replicated(root.path(), nodes, in_flight).await;
            let batch = batches.iter().sum::<usize>() / batches.len();
            print!("| {nodes} | {in_flight} | {batch} | {rate:.0} |");
            for synchronous in ["NORMAL", "FULL"] {
                let local = local(root.path(), synchronous, &batches);
                print!(" {local:.0} | {:.2} |", rate / local);
            }
            println!();
        }
    }
}

fn command(number: u64) -> Command {
    Command::Move(format!("item {}", number % 1000), 1, "x".repeat(100))
}

/// Returns the rate at the leader of servers in this process, and the sizes of its batches.
async fn replicated(root: &Path, nodes: u64, in_flight: usize) -> (f64, Vec<usize>) {
    let peers = String::from_iter((1..=nodes).map(|id| format!("{id}={},", free_address())));
    let mut batches = Vec::new();
    let starts = (1..=nodes).map(|id| {
        let probe = Probe::new(Database::open(root.join(format!("{id}.sqlite"))).unwrap());
        batches.push(probe.batches.clone());
        let node = Server::builder("stock", id).peers(&peers).found(true);
        node.data(root.join(id.to_string())).start_durable(probe)
    });
    let servers = try_join_all(starts).await.unwrap();
    servers[0].ready(10 * RUN).await.unwrap();
    let leader = servers[0].node().leader().unwrap().0 as usize - 1;
    let client = servers[leader].client();

    let began = Instant::now();
    let done = Cell::new(0);
    let numbers = (0..).take_while(|_| began.elapsed() < RUN);
    let submit = |number| {
        let (client, done) = (&client, &done);
        async move {
            client.submit(command(number)).await.unwrap().unwrap();
            done.set(done.get() + 1);
        }
    };
    let commands = stream::iter(numbers);
    commands.for_each_concurrent(in_flight, submit).await;
    // A follower that lags has not done its share of the work.
    for server in &servers {
        server.ready(10 * RUN).await.unwrap();
    }
    let rate = f64::from(done.get()) / began.elapsed().as_secs_f64();
    for server in servers {
        server.shutdown().await.unwrap();
    }
    let mut batches = batches[leader].lock().unwrap().clone();
    batches.retain(|commands| *commands > 0);
    (rate, batches)
}

fn local(root: &Path, synchronous: &str, batches: &[usize]) -> f64 {
    let mut database = Database::open(root.join(synchronous)).unwrap();
    let set = database.0.pragma_update(None, "synchronous", synchronous);
    set.unwrap();
    let context = |index| Context::new(LogIndex(index), SystemTime::now());
    database.upgrade(&mut context(0)).unwrap();
    let began = Instant::now();
    let mut done = 0;
    for commands in batches {
        database.begin().unwrap();
        for _ in 0..*commands {
            done += 1;
            let response = database.apply(command(done), &mut context(done));
            response.unwrap().unwrap();
        }
        database.commit(&[]).unwrap();
    }
    done as f64 / began.elapsed().as_secs_f64()
}
