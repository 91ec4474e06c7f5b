//! Three Raft nodes on one page, with a network and disks in memory, and without a runtime.
//!
//! `cargo run -p synod-raft --example by_hand`
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::{collections::VecDeque, error::Error, time::Duration};

use synod_core::machine::{Link, LinkId, Output};
use synod_core::replicated_log::{LogEvent, MemoryLog};
use synod_core::{Instant, Machine, NodeId, ReplicatedLog, Role};
use synod_raft::{Config, Raft};

fn main() -> Result<(), Box<dyn Error>> {
    let ids = [NodeId(1), NodeId(2), NodeId(3)];
    let mut now = Instant::START;
    let (mut nodes, mut network, mut done, mut proposed) = (Vec::new(), VecDeque::new(), 0, false);
    for id in ids {
        let disk = MemoryLog::new();
        let config = Config::builder(id).voters(ids).seed(id.0).build()?;
        let mut raft = Raft::new(config, disk.restored(usize::MAX), now)?;
        for peer in ids.into_iter().filter(|peer| *peer != id) {
            raft.link(now, peer, Link::Up(LinkId(1)));
        }
        nodes.push((id, raft, disk));
    }
    while done < ids.len() {
        for (id, raft, disk) in &mut nodes {
            if raft.deadline().is_some_and(|wake| wake.at <= now) {
                raft.tick(now);
            }
            if raft.status().role == Role::Leader && !proposed {
                proposed = raft.propose(now, "hello".into()).is_ok();
            }
            while let Some(output) = raft.poll() {
                match output {
                    Output::Send(envelope) => network.push_back(envelope),
                    Output::Persist(write, records) => {
                        records
                            .into_iter()
                            .try_for_each(|record| disk.apply(record))?;
                        raft.persisted(now, write);
                    }
                    Output::Load(load, what) => raft.loaded(now, load, disk.load(&what)),
                    Output::Event(LogEvent::Committed(committed)) => {
                        for (index, _, command, ticket) in committed.iter() {
                            println!("{id} applies {command:?} at {index}, ticket {ticket:?}");
                            done += usize::from(command == "hello");
                        }
                        raft.applied(now, committed.last());
                    }
                    Output::Event(event) => println!("{id} says {event:?}"),
                }
            }
        }
        match network.pop_front() {
            Some(envelope) => nodes[envelope.to.0 as usize - 1].1.step(now, envelope),
            None => now = now + Duration::from_millis(1),
        }
    }
    Ok(())
}
