//! The demonstration: hosts are killed, join and leave under load, and each write is checked.

use std::cell::Cell;
use std::time::Duration;

use futures::future::try_join_all;
use synod_core::NodeId;
use tokio::time::sleep;

use crate::Result;
use crate::client::{Client, ask_any, status};
use crate::cluster::{Cluster, FOUNDERS, settled};
use crate::store::Write;
use crate::wire::Request;

/// The number of writers, among which the keys are divided.
const WRITERS: usize = 16;

pub(crate) async fn run(shards: u64) -> Result<()> {
    let mut cluster = Cluster::found(&std::env::temp_dir(), shards, &[]).await?;
    // After the moves, these two hosts must forward the keys that they do not hold.
    let client = Client::connect(&cluster.ports.via(&[2, 3])).await?;
    let keys = key_of_each_shard(&client, shards);
    let counts = vec![Cell::new(0); keys.len()];
    let is_over = Cell::new(false);

    // Each key receives "0 1 2 ...", so its value shows each write that is lost or doubled.
    let writers = (0..WRITERS.min(keys.len())).map(async |writer| -> Result<()> {
        let own = keys.iter().zip(&counts).skip(writer).step_by(WRITERS);
        for (key, count) in own.cycle().take_while(|_| !is_over.get()) {
            client
                .write(key, Write::Append(format!("{} ", count.get())))
                .await?;
            count.set(count.get() + 1);
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    });
    // Waits until each shard has taken a write that began after this call.
    let progress = async || {
        for (count, before) in counts.iter().zip(counts.clone()) {
            while count.get() < before.get() + 2 {
                sleep(Duration::from_millis(20)).await;
            }
        }
    };
    let story = async {
        disturb(&mut cluster, progress).await?;
        is_over.set(true);
        Ok(())
    };
    tokio::try_join!(try_join_all(writers), story)?;

    let reader = Client::connect(&cluster.ports.via(&[4])).await?;
    let values = try_join_all(keys.iter().map(|key| reader.read(key))).await?;
    for ((key, value), count) in keys.iter().zip(values).zip(&counts) {
        check(key, &value.unwrap_or_default(), count.get())?;
    }
    let writes: usize = counts.iter().map(Cell::get).sum();
    println!("all {writes} acknowledged writes are there, each once");
    [2, 3, 4].into_iter().try_for_each(|id| cluster.kill(id))
}

async fn disturb(cluster: &mut Cluster, progress: impl AsyncFn()) -> Result<()> {
    let via = cluster.ports.via(&FOUNDERS);
    progress().await;
    println!("three hosts take writes\n{}", settled(&via).await?);

    cluster.kill(2)?;
    progress().await;
    println!("host 2 is killed, and each shard still takes writes");
    cluster.start(2)?;

    cluster.start(4)?;
    ask_any(&via, Request::Add(cluster.ports.address(4).parse()?)).await?;
    // The first finished move shows that the others are under way.
    let added = status(&via).await?.layout;
    while !added.moves.is_empty() && status(&via).await?.layout.version == added.version {
        sleep(Duration::from_millis(20)).await;
    }
    for id in [3, 4] {
        cluster.kill(id)?;
        cluster.start(id)?;
    }
    println!("host 4 joins, and hosts 3 and 4 crash meanwhile");
    println!("{}", settled(&via).await?);
    progress().await;

    let via = cluster.ports.via(&[2, 3, 4]);
    ask_any(&via, Request::Remove(NodeId(1))).await?;
    println!("host 1 leaves\n{}", settled(&via).await?);
    cluster.kill(1)?;
    progress().await;
    Ok(())
}

/// Returns one key for each shard.
pub(crate) fn key_of_each_shard(client: &Client, shards: u64) -> Vec<String> {
    let mut keys = std::collections::BTreeMap::new();
    for key in (0..).map(|number: u64| format!("key-{number}")) {
        keys.insert(client.shard_of(&key), key);
        if keys.len() as u64 == shards {
            break;
        }
    }
    keys.into_values().collect()
}

/// Checks that `value` has the numbers below `count`, each once and in order.
pub(crate) fn check(key: &str, value: &str, count: usize) -> Result<()> {
    if value != String::from_iter((0..count).map(|number| format!("{number} "))) {
        return Err(format!("{key} has acknowledged {count} writes, and holds {value:?}").into());
    }
    Ok(())
}
