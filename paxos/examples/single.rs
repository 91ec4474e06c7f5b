//! Three nodes agree on one value, with a network and disks in memory and without a runtime. Two
//! clients propose at the same time. One wins, and the other learns which value was chosen.
//!
//! `cargo run -p synod-paxos --example single`
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::{collections::VecDeque, error::Error};

use synod_core::machine::{Link, LinkId, Output};
use synod_core::{Instant, Machine, NodeId};
use synod_paxos::single::{Config, Decree, Event, Record, Value};

fn main() -> Result<(), Box<dyn Error>> {
    let ids = [NodeId(1), NodeId(2), NodeId(3)];
    let mut now = Instant::START;
    let (mut nodes, mut mail) = (Vec::new(), VecDeque::new());
    for id in ids {
        // A disk is the list of all records in order. This one is empty.
        let disk: Vec<Record> = Vec::new();
        let config = Config::builder(id).acceptors(ids).seed(id.0).build()?;
        let mut decree = Decree::new(config, disk.clone(), now)?;
        for peer in ids.into_iter().filter(|peer| *peer != id) {
            decree.link(now, peer, Link::Up(LinkId(1)));
        }
        nodes.push((id, decree, disk));
    }

    // The client identifies the value by its own number and a sequence number.
    nodes[0].1.propose(now, Value::new(100, 1, "red".into()))?;
    nodes[1].1.propose(now, Value::new(200, 1, "blue".into()))?;

    while nodes.iter().any(|(_, decree, _)| decree.chosen().is_none()) {
        for (id, decree, disk) in &mut nodes {
            while let Some(output) = decree.poll() {
                match output {
                    Output::Send(envelope) => mail.push_back(envelope),
                    Output::Persist(write, records) => {
                        disk.extend(records); // then one sync
                        decree.persisted(now, write);
                    }
                    Output::Load(_, never) => match never {},
                    Output::Event(Event::Chosen(value)) => {
                        println!("{id} learns that {:?} was chosen", value.payload);
                    }
                    Output::Event(event) => println!("{id} says {event:?}"),
                }
            }
        }
        match mail.pop_front() {
            Some(envelope) => {
                let to = nodes.iter_mut().find(|(id, ..)| *id == envelope.to);
                if let Some((_, decree, _)) = to {
                    decree.step(now, envelope);
                }
            }
            // No message is in flight: advance the time to the next deadline.
            None => {
                let wakes = nodes.iter().filter_map(|(_, decree, _)| decree.deadline());
                now = wakes.map(|wake| wake.at).min().unwrap_or(now);
                for (_, decree, _) in &mut nodes {
                    decree.tick(now);
                }
            }
        }
    }
    let first = nodes[0].1.chosen();
    assert!(nodes.iter().all(|(_, decree, _)| decree.chosen() == first));
    Ok(())
}
