//! The coordinator dies after it has asked for the votes. Paxos Commit finishes the transaction, and two-phase commit blocks.
#![allow(clippy::print_stdout, reason = "an example shows what happens")]

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use synod_commit::protocol::{Config, Decision, Event, Node, Vote};
use synod_core::machine::{Envelope, Link, LinkId, Output};
use synod_core::{Instant, Machine, NodeId};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn main() -> Result<(), Box<dyn Error>> {
    println!("Paxos Commit, with all three nodes as acceptors:");
    assert_eq!(run(&NODES)?, [Decision::Commit; 2]);
    println!("two-phase commit:");
    assert_eq!(run(&[])?, []);
    Ok(())
}

/// Runs a transaction for a virtual minute, and returns the decisions that its participants have carried out.
fn run(acceptors: &[NodeId]) -> Result<Vec<Decision>, Box<dyn Error>> {
    let ([coordinator, participants @ ..], mut now) = (NODES, Instant::START);
    let (mut nodes, mut decisions) = (BTreeMap::new(), Vec::new());
    let mut network: Vec<Envelope<_>> = Vec::new();
    for me in NODES {
        let config = Config::builder(me).acceptors(acceptors.iter().copied());
        let mut node = Node::found(config.build()?, me.0, now); // a real node draws this number from the operating system
        for peer in NODES {
            node.link(now, peer, Link::Up(LinkId(1)));
        }
        nodes.insert(me, node);
    }
    let mut transaction = None;
    while now < Instant::from_millis(60_000) {
        for (me, node) in &mut nodes {
            // The coordinator has had its turn, and its work arrives before its request for the vote.
            if let Some(id) = transaction.filter(|_| now == Instant::START && *me != coordinator) {
                node.join(now, id)?;
            }
            for envelope in network.extract_if(.., |it| it.to == *me) {
                node.step(now, envelope);
            }
            node.tick(now);
            while let Some(output) = node.poll() {
                match output {
                    Output::Send(envelope) => network.push(envelope),
                    Output::Persist(write, _records) => node.persisted(now, write), // after they are durable
                    Output::Event(Event::Ready) if *me == coordinator => {
                        let id = *transaction.insert(node.begin(now)?);
                        node.commit(now, id, &participants)?;
                    }
                    Output::Event(Event::Prepare(id)) => {
                        println!("  {now} {me} votes yes");
                        node.vote(now, id, Vote::Yes)?;
                    }
                    Output::Event(Event::Finish(id, decision)) => {
                        println!("  {now} {me} carries out the {decision}");
                        decisions.push(decision);
                        node.finished(now, id)?;
                    }
                    Output::Event(_) => {}
                }
            }
        }
        if nodes.remove(&coordinator).is_some() {
            println!("  {now} {coordinator}, the coordinator, dies");
        }
        network.retain(|it| it.to != coordinator);
        now = now + Duration::from_millis(10);
    }
    for (me, node) in &nodes {
        for open in node.status(now) {
            println!(
                "  {now} {me} still holds its locks, and waits for: {:?}",
                open.waiting
            );
        }
    }
    Ok(decisions)
}
