//! ZooKeeper's recipe for leader election: three candidates lead in turn, and an observer follows.
//!
//! ```sh
//! cargo run -p synod-keeper --example zookeeper_election                # on a server of its own
//! cargo run -p synod-keeper --example zookeeper_election -- HOST:PORT   # on any ZooKeeper
//! ```
//!
//! The leader is the first in the queue of `queue/mod.rs`, and the data of its node is its name.
#![allow(clippy::print_stdout, reason = "an example shows what happens")]

mod queue;

use std::error::Error;
use std::time::Duration;

use futures::future::try_join_all;
use synod_keeper::TestServer;
use tokio::sync::Mutex;
use zookeeper_client::{Client, OneshotWatcher};

use queue::{Contender, retry};

const ELECTION: &str = "/synod-examples/election";
const TERM: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut server = None;
    let address = match std::env::args().nth(1) {
        Some(address) => address,
        None => server.insert(TestServer::start().await?).to_string(),
    };
    let observer = Client::connect(&address).await?;
    queue::create(&observer, ELECTION).await?;

    // This mutex is never awaited: it only detects a second leader.
    let office = Mutex::new(());
    let candidates = ["alpha", "beta", "gamma"].map(|name| stand(name, &address, &office));
    tokio::select! {
        result = try_join_all(candidates) => result?,
        result = observe(&observer) => return result,
    };
    println!("three terms, and never two leaders");
    Ok(())
}

/// Waits to be elected, and leads for one term.
async fn stand(name: &str, address: &str, office: &Mutex<()>) -> Result<(), Box<dyn Error>> {
    let client = Client::connect(address).await?;
    let candidate = Contender::enter(&client, ELECTION, name.as_bytes()).await?;
    let epoch = candidate.turn().await?;
    let _office = office.try_lock().map_err(|_| "two leaders")?;
    println!("{name} leads in the epoch {epoch:#x}");
    tokio::select! {
        () = tokio::time::sleep(TERM) => {}
        () = candidate.disconnected() => println!("{name} steps down: no connection"),
    }
    // The drop of the client ends its session, and that deletes its node. After a crash, the
    // session would end at its time-out.
    Ok(())
}

/// Prints each leader, as a client of the elected service would look it up.
async fn observe(client: &Client) -> Result<(), Box<dyn Error>> {
    loop {
        let (leader, change) = leader(client).await?;
        println!(
            "the observer sees {}",
            leader.as_deref().unwrap_or("no leader")
        );
        change.changed().await;
    }
}

/// Returns the name of the leader, and a watch that fires when that may have changed.
async fn leader(client: &Client) -> Result<(Option<String>, OneshotWatcher), Box<dyn Error>> {
    loop {
        let Some(first) = queue::in_order(client, ELECTION).await?.into_iter().next() else {
            match retry(|| client.list_and_watch_children(ELECTION)).await? {
                (candidates, watcher) if candidates.is_empty() => return Ok((None, watcher)),
                _ => continue,
            }
        };
        let path = format!("{ELECTION}/{first}");
        match retry(|| client.get_and_watch_data(&path)).await {
            Ok((name, _, watcher)) => return Ok((Some(String::from_utf8(name)?), watcher)),
            Err(zookeeper_client::Error::NoNode) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
