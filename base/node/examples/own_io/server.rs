//! A server on UDP and SQLite. It adds each number of its standard input to a replicated sum.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod sqlite;
mod udp;

use std::{env, io, time::Duration};

use synod_node::key_value::{KeyValueStorage, Result};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Sum(u64);

impl synod::Replicated for Sum {
    type Command = u64;
    type Response = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, number: u64) -> u64 {
        self.0 = self.0.wrapping_add(number);
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }
}

#[tokio::main]
async fn main() -> Result {
    let [_, name, address, peers] = &Vec::from_iter(env::args())[..] else {
        return Err("the arguments are NAME ADDRESS PEERS".into());
    };
    let data = format!("data/{name}");
    let server = synod::Server::named("sum", name)
        .peers(peers)
        .peer_network(udp::bind(address)?)
        .storage(KeyValueStorage::open(&data, sqlite::open)?)
        .data(data)
        .start(Sum::default())
        .await?;

    let client = server.client().with_timeout(Duration::from_secs(60));
    for line in io::stdin().lines() {
        let line = line?;
        match line.trim().parse::<u64>() {
            Ok(number) => println!("{}", client.submit(number).await?),
            Err(_) if line.trim().is_empty() => println!("{}", client.query(&()).await?),
            Err(why) => eprintln!("{line:?} is not a number to add: {why}"),
        }
    }
    Ok(server.shutdown().await?)
}
