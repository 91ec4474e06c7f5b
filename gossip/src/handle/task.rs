//! The background work of a node beside its driver: it passes on events, and resolves seeds.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;
use std::io;

use bytes::Bytes;
use futures::StreamExt;
use futures::channel::mpsc;
use futures::future::join_all;
use synod_core::Clock;
use synod_monitor::Task;
use synod_node::MachineHandle;
use synod_node::driver::MachineEvents;
use synod_time::{Backoff, timeout};

use super::changes::View;
use super::network::Network;
use super::seeds::Seeds;
use crate::event::{Change, DropCause, Event};
use crate::machine::{Command, Swim};
use crate::member::Member;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of a node's future. Dropping it ends the stream of changes.
pub(super) struct Background {
    pub(super) machine: MachineHandle<Swim>,
    pub(super) view: Arc<View>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) task: Task,
}

impl Background {
    /// Takes each event at once, so that no reader can hold up the driver.
    pub(super) async fn pass_events(
        &self,
        mut events: MachineEvents<Event>,
        mut broadcasts: mpsc::Sender<(Member, Bytes)>,
    ) {
        let life = self.view.local().life();
        while let Some(event) = events.next().await {
            let now = self.clock.now();
            match event {
                Event::Change(Change::Left(member)) if member.life() == life => {
                    self.view.apply(Change::Left(member));
                    self.machine.shutdown().await;
                }
                Event::Change(change) => {
                    if let Change::Conflict(twin) = &change {
                        let cause = format_args!("{} has the name of this node", twin.address());
                        self.task.incident(now, "name_conflict", cause);
                    }
                    self.view.apply(change);
                }
                Event::Broadcast { from, payload } => {
                    if broadcasts
                        .try_send((from, payload))
                        .is_err_and(|error| error.is_full())
                    {
                        let cause = "the application does not call `next_broadcast` often enough";
                        self.task.incident(now, "unread_broadcast", cause);
                    }
                }
                Event::Dropped { cause, from } => {
                    self.task
                        .incident(now, label(cause), format_args!("from {from}"));
                }
            }
        }
    }

    /// Resolves the host names among the seeds again and again. Never returns.
    pub(super) async fn follow_seeds(
        &self,
        network: &dyn Network,
        seeds: Seeds,
        interval: Duration,
    ) {
        if seeds.hosts.is_empty() {
            return core::future::pending().await;
        }
        let task = Task::start("gossip_seeds", self.view.local().name());
        // A name keeps its last addresses while the resolver fails.
        let mut known = alloc::vec![Vec::new(); seeds.hosts.len()];
        let mut rounds = 0_u32;
        loop {
            let answers = resolve(network, &*self.clock, &seeds.hosts).await;
            let mut result = Ok(());
            for (addresses, answer) in known.iter_mut().zip(answers) {
                match answer {
                    Ok(found) => *addresses = found,
                    Err(error) => result = Err(error),
                }
            }
            task.attempted(self.clock.now(), &result);
            let all = known.iter().flatten().chain(&seeds.addresses).copied();
            drop(self.machine.call(Command::SetSeeds(all.collect())));
            let longest = if self.view.is_alone() { 5 } else { 30 };
            let pause = Backoff::up_to_times(interval, longest).ceiling(rounds);
            rounds = rounds.saturating_add(1);
            self.clock.sleep_until(self.clock.now() + pause).await;
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.view.end();
    }
}

/// Resolves all host names at the same time.
pub(super) async fn resolve(
    network: &dyn Network,
    clock: &dyn Clock,
    hosts: &[(String, u16)],
) -> Vec<Result<Vec<SocketAddr>, String>> {
    join_all(hosts.iter().map(|(host, port)| async move {
        let answer = timeout(clock, RESOLVE_TIMEOUT, network.resolve(host, *port)).await;
        let answer = answer.unwrap_or_else(|late| Err(io::Error::other(late.to_string())));
        answer.map_err(|error| alloc::format!("cannot resolve {host}: {error}"))
    }))
    .await
}

const fn label(cause: DropCause) -> &'static str {
    match cause {
        DropCause::Malformed => "malformed_packet",
        DropCause::Oversized => "oversized_packet",
        DropCause::Version => "unknown_version",
        DropCause::Cluster => "other_cluster",
        DropCause::Unsigned => "unsigned_packet",
        DropCause::Key => "wrong_key",
        DropCause::Full => "too_many_members",
    }
}
