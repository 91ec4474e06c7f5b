//! Client tasks, each proposing in a loop, and what the whole process paid for it.

use std::time::Instant;

use bytes::Bytes;
use cpu_time::ProcessTime;
use tokio::runtime::{Builder, Runtime};

use super::{Service, Tally};
use crate::payload::commands;
use crate::run::Sample;
use crate::work::Work;

/// Cluster and clients on the calling thread.
pub(super) fn one_thread<S: Service>(work: &Work) -> Sample {
    let both = runtime(&mut Builder::new_current_thread());
    measure::<S>(work, &both, &both)
}

/// Cluster and clients on the same two worker threads.
pub(super) fn pool<S: Service>(work: &Work) -> Sample {
    let both = runtime(Builder::new_multi_thread().worker_threads(2));
    measure::<S>(work, &both, &both)
}

/// The cluster on one worker thread and the clients on another, as in the benchmark of `openraft`.
pub(super) fn split<S: Service>(work: &Work) -> Sample {
    let thread = || runtime(Builder::new_multi_thread().worker_threads(1));
    measure::<S>(work, &thread(), &thread())
}

fn runtime(builder: &mut Builder) -> Runtime {
    builder.enable_time().build().expect("threads can start")
}

/// Runs `work` with a client for each proposal of the window. Panics unless each node applies exactly those commands.
fn measure<S: Service>(work: &Work, servers: &Runtime, clients: &Runtime) -> Sample {
    let service = servers.block_on(S::start(work.nodes)).expect("a leader");

    // The commands are made and dealt out to the clients before the clock starts.
    let mut expected = Tally::default();
    let mut commands = commands::<Bytes>(work.size).inspect(|command| expected.add(command));
    let [warm_up, measured] = [work.warm_up(), work.entries].map(|count| {
        let share = (count / work.window) as usize;
        Vec::from_iter((0..work.window).map(|_| commands.by_ref().take(share).collect()))
    });
    drop(commands);

    clients.block_on(propose_all(service.clone(), warm_up));
    let wall = Instant::now();
    let cpu = ProcessTime::now();
    clients.block_on(propose_all(service.clone(), measured));
    let sample = Sample {
        cpu: cpu.elapsed(),
        wall: wall.elapsed(),
        ..Sample::default()
    };

    let end = servers.block_on(service.stop(expected));
    end.expect("every node applies every command");
    sample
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
        client.await.expect("no client panics");
    }
}
