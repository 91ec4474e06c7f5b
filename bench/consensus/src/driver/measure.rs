//! Client tasks, each proposing in a loop, and what the whole process paid for it.

use core::time::Duration;
use std::io;
use std::time::Instant;

use bytes::Bytes;
use cpu_time::ProcessTime;
use tokio::runtime::{Builder, Runtime};

use super::{Service, Tally};
use crate::payload;
use crate::work::Work;

/// Which threads there are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Cluster and clients on the calling thread.
    OneThread,
    /// Cluster and clients on the same two worker threads.
    Pool,
    /// The cluster on one worker thread, the clients on another.
    Split,
}

/// Runs `work` on the service `S` in the given shape, with a client for each proposal of the window.
///
/// # Panics
///
/// If the runtimes cannot be built, or if at the end any node has not applied exactly the commands that were
/// proposed.
pub(super) fn measure<S: Service>(work: &Work, shape: Shape) -> (Duration, Duration) {
    let (servers, clients) = runtimes(shape).expect("the system gives a benchmark two threads");
    let service = servers.block_on(S::start(work.nodes));
    let on = clients.as_ref().unwrap_or(&servers);

    // The commands are made and dealt out to the clients before the clock starts.
    let mut expected = Tally::default();
    let mut commands = payload::commands(work.size).inspect(|command| expected.add(command));
    let [warm_up, measured] = [work.warm_up(), work.entries].map(|count| {
        let share = (count / work.window) as usize;
        Vec::from_iter((0..work.window).map(|_| commands.by_ref().take(share).collect()))
    });
    drop(commands);

    on.block_on(propose_all(service.clone(), warm_up));
    let wall = Instant::now();
    let cpu = ProcessTime::now();
    on.block_on(propose_all(service.clone(), measured));
    let timing = (cpu.elapsed(), wall.elapsed());

    for (node, applied) in servers
        .block_on(service.stop(expected.count))
        .into_iter()
        .enumerate()
    {
        assert_eq!(
            applied, expected,
            "node {node} applied other commands than were proposed: {work:?}"
        );
    }
    timing
}

fn runtimes(shape: Shape) -> io::Result<(Runtime, Option<Runtime>)> {
    let workers = |count| {
        Builder::new_multi_thread()
            .worker_threads(count)
            .enable_time()
            .build()
    };
    Ok(match shape {
        Shape::OneThread => (Builder::new_current_thread().enable_time().build()?, None),
        Shape::Pool => (workers(2)?, None),
        Shape::Split => (workers(1)?, Some(workers(1)?)),
    })
}

async fn propose_all<S: Service>(service: S, commands: Vec<Vec<Bytes>>) {
    let client = |share: Vec<Bytes>| {
        let service = service.clone();
        tokio::spawn(async move {
            for command in share {
                service.propose(command).await;
            }
        })
    };
    let clients: Vec<_> = commands.into_iter().map(client).collect();
    for client in clients {
        client
            .await
            .expect("a client that panics ends the benchmark");
    }
}
