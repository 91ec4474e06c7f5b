//! Drives one subject through one work, measures it, and verifies what it did.

use core::time::Duration;
use std::time::Instant;

use cpu_time::ThreadTime;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, Stats};

use crate::payload::commands;
use crate::subject::{LEADER, Network, Subject, Traffic};
use crate::work::{Done, Work};

/// What one run of one subject measured, warm-up excluded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// CPU time: of this thread for machines, and of the process for drivers.
    pub cpu: Duration,
    /// Time on the clock.
    pub wall: Duration,
    /// The messages of machines.
    pub traffic: Traffic,
    /// Heap activity, if the allocator of the program counts it.
    pub heap: Stats,
}

/// Runs `work` on `subject`.
///
/// # Panics
///
/// If the subject stops making progress, or if at the end any node does not hold exactly the commands that were
/// proposed, in order: a figure for work that was not done is worth nothing.
pub fn run<S: Subject>(work: &Work, subject: S) -> Sample {
    let total = work.warm_up() + work.entries;
    // All commands exist, and the vector that holds them lives on, outside of what is measured.
    let mut commands = Vec::from_iter(commands(work.size).take(total as usize)).into_iter();
    let mut run = Run {
        subject,
        network: Network::new(work.nodes, S::SCALE.filter(|_| work.is_weighed)),
        work,
        proposed: 0,
    };

    run.elect();
    run.drive(&mut commands, work.warm_up());
    run.network.traffic = Traffic::default();

    let heap = Region::new(&INSTRUMENTED_SYSTEM);
    let wall = Instant::now();
    let cpu = ThreadTime::now();
    run.drive(&mut commands, work.entries);
    let sample = Sample {
        cpu: cpu.elapsed(),
        wall: wall.elapsed(),
        traffic: run.network.traffic,
        heap: heap.change(),
    };

    run.verify(total);
    sample
}

struct Run<'a, S: Subject> {
    subject: S,
    network: Network<S::Message>,
    work: &'a Work,
    /// The entries of the election, and the commands since.
    proposed: u64,
}

impl<S: Subject> Run<'_, S> {
    /// More turns than any subject takes to commit something; beyond that it hangs.
    const PATIENCE: u32 = 10_000;

    /// Lets the election end, and every node commit the start of the term.
    fn elect(&mut self) {
        while self.turn() {}
        for _ in 0..5 {
            self.subject.idle();
            while self.turn() {}
        }
        assert!(self.subject.is_elected(), "the first node leads");
        self.proposed = self.done(Done::Leader);
        assert_eq!(self.done(Done::All), self.proposed, "all nodes follow");
    }

    /// Proposes the next `count` commands through the window and returns when all of them are done.
    fn drive(&mut self, commands: &mut impl Iterator<Item = S::Command>, count: u64) {
        let work = self.work;
        let target = self.proposed + count;
        let mut idle = false;
        let mut stalled = 0;
        let mut before = 0;
        loop {
            let done = self.done(work.done);
            stalled = if done > before { 0 } else { stalled + 1 };
            before = done;
            assert!(stalled < Self::PATIENCE, "stuck after {done}: {work:?}");
            if done >= target {
                return;
            }

            while self.proposed < target && self.proposed - done < work.window {
                let command = commands.next().expect("one for each entry of the work");
                self.subject.propose(command);
                self.proposed += 1;
                idle = false;
            }

            let sent = self.network.traffic.messages;
            let has_delivered = self.turn();
            if idle {
                self.network.traffic.idle_messages += self.network.traffic.messages - sent;
            }
            if !has_delivered {
                idle = true;
                self.subject.idle();
            }
        }
    }

    /// One round: the leader's messages leave, every follower handles what arrived and answers, the leader handles
    /// the answers. `false` if no message was delivered.
    fn turn(&mut self) -> bool {
        self.subject.flush(LEADER, &mut self.network);
        let mut any = false;
        for follower in LEADER + 1..self.work.nodes {
            any |= self.deliver(follower);
            self.subject.flush(follower, &mut self.network);
        }
        any |= self.deliver(LEADER);
        if S::COMMITS_IN_FLUSH {
            self.subject.flush(LEADER, &mut self.network);
        }
        any
    }

    fn deliver(&mut self, at: usize) -> bool {
        let inbox = &mut self.network.inboxes[at];
        let any = !inbox.is_empty();
        while let Some(message) = inbox.pop_front() {
            self.subject.step(at, message);
        }
        any
    }

    fn done(&self, done: Done) -> u64 {
        let committed = |node| self.subject.committed(node);
        match done {
            Done::Leader => committed(LEADER),
            Done::All => (0..self.work.nodes).map(committed).min().unwrap_or(0),
        }
    }

    /// Lets every node learn the last commit, then compares what each holds with what was proposed.
    fn verify(mut self, total: u64) {
        let work = self.work;
        let mut turns = 0;
        while self.done(Done::All) < self.proposed {
            turns += 1;
            assert!(turns < Self::PATIENCE, "a node stays behind: {work:?}");
            if !self.turn() {
                self.subject.idle();
            }
        }

        let expected: Vec<Vec<u8>> = commands(work.size).take(total as usize).collect();
        for node in 0..work.nodes {
            let committed = self.subject.committed(node);
            assert_eq!(committed, self.proposed, "commits of node {node}: {work:?}");
            let is_intact = self.subject.log(node).is_none_or(|log| log == expected);
            assert!(is_intact, "node {node} holds other commands: {work:?}");
        }
    }
}
