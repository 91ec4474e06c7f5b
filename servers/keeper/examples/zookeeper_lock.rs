//! ZooKeeper's recipe for a lock: five sessions take turns, and a resource checks their tokens.
//!
//! ```sh
//! cargo run -p synod-keeper --example zookeeper_lock                # on a server in this process
//! cargo run -p synod-keeper --example zookeeper_lock -- HOST:PORT   # on any ZooKeeper
//! ```
//!
//! `queue/mod.rs` has the recipe. The server in this process drops all connections now and then.
#![allow(clippy::print_stdout, reason = "an example shows what happens")]

mod queue;

use std::cell::Cell;
use std::error::Error;
use std::time::Duration;

use futures::future::try_join_all;
use synod_keeper::TestServer;
use tokio::sync::Mutex;
use zookeeper_client::Client;

use queue::Contender;

const LOCK: &str = "/synod-examples/lock";
const WORKERS: usize = 5;
const TURNS: usize = 4;

/// The thing that the lock protects.
#[derive(Default)]
struct Resource {
    /// The greatest token so far. The mutex is never awaited: it only detects a second holder.
    token: Mutex<i64>,
    uses: Cell<usize>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut server = None;
    let address = match std::env::args().nth(1) {
        Some(address) => address,
        None => server.insert(TestServer::start().await?).to_string(),
    };
    let resource = Resource::default();
    let work = |worker| work(worker, &address, &resource, server.as_ref());
    try_join_all((0..WORKERS).map(work)).await?;
    println!("{} turns, and never two holders", resource.uses.get());
    Ok(())
}

async fn work(
    worker: usize,
    address: &str,
    resource: &Resource,
    server: Option<&TestServer>,
) -> Result<(), Box<dyn Error>> {
    let client = Client::connect(address).await?;
    queue::create(&client, LOCK).await?;
    for _ in 0..TURNS {
        let contender = Contender::enter(&client, LOCK, &[]).await?;
        let token = contender.turn().await?;
        println!("worker {worker} holds the lock with the token {token:#x}");
        if let Some(server) = server
            && resource.uses.get() % 7 == 6
        {
            server.drop_connections();
        }
        tokio::select! {
            result = resource.use_with(token) => result?,
            () = contender.disconnected() => println!("worker {worker} stops: no connection"),
        }
        resource.uses.update(|uses| uses + 1);
        contender.leave().await?;
    }
    Ok(())
}

impl Resource {
    async fn use_with(&self, token: i64) -> Result<(), &'static str> {
        let mut greatest = self.token.try_lock().map_err(|_| "two holders")?;
        // A holder that was paused beyond its session would be refused here.
        if token <= *greatest {
            return Err("a later holder has used the resource");
        }
        *greatest = token;
        tokio::time::sleep(Duration::from_millis(10)).await;
        Ok(())
    }
}
