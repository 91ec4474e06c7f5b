//! A benchmark is only worth something if the work was done: every subject does it, and a subject that does not is
//! found out.

use synod_bench_consensus::driver;
use synod_bench_consensus::run::run;
use synod_bench_consensus::subject::{Network, Subject};
use synod_bench_consensus::subjects;
use synod_bench_consensus::work::{Done, Work};

#[test]
fn every_machine_commits_every_command_everywhere() {
    for (name, run) in subjects::ROSTER {
        for nodes in [3, 5] {
            for window in [1, 7, 64] {
                for done in [Done::Leader, Done::All] {
                    let work = Work::new(nodes, 24, window, 500, done);
                    // `run` itself compares what every node holds with what was proposed.
                    let sent = run(&work).traffic.messages as u64;
                    let least = 2 * (nodes as u64 - 1) * work.entries / window;
                    assert!(sent >= least, "{name}: only {sent} messages for {work:?}");
                }
            }
        }
    }
}

#[test]
fn bytes_on_the_wire_are_the_payload_and_a_little_more() {
    let mut work = Work::new(3, 300, 7, 500, Done::All);
    work.is_weighed = true;
    for (name, run) in subjects::ROSTER {
        let traffic = run(&work).traffic;
        // Each follower is sent each command once; heads of messages and of entries are small.
        let copies = 2 * work.entries as usize;
        let payload = copies * work.size;
        let heads = 100 * traffic.messages + 20 * copies;

        let encodes = !name.starts_with("omnipaxos") && *name != "noraft";
        let expected = if encodes {
            payload..=payload + heads
        } else {
            0..=0
        };
        assert!(expected.contains(&traffic.bytes), "{name}: {traffic:?}");
    }
}

#[test]
fn every_service_applies_every_command_everywhere() {
    for (_, run) in driver::ROSTER {
        for clients in [1, 8] {
            run(&Work::new(3, 16, clients, 200, Done::Leader));
        }
    }
}

/// Commits everything at once; `defect` says what it does wrong.
struct Liar {
    defect: Defect,
    log: Vec<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Defect {
    None,
    Loses,
    Reorders,
    Damages,
    Hangs,
    FollowersHang,
}

impl Subject for Liar {
    type Command = Vec<u8>;
    type Message = ();

    fn is_elected(&self) -> bool {
        true
    }

    fn propose(&mut self, command: Vec<u8>) {
        self.log.push(command);
    }

    fn step(&mut self, _: usize, (): ()) {}

    fn flush(&mut self, _: usize, _: &mut Network<()>) {}

    fn idle(&mut self) {}

    fn committed(&self, node: usize) -> u64 {
        match (self.defect, node) {
            (Defect::Hangs, _) | (Defect::FollowersHang, 1..) => 3.min(self.log.len() as u64),
            _ => self.log.len() as u64,
        }
    }

    fn log(&self, _: usize) -> Option<Vec<Vec<u8>>> {
        let mut log = self.log.clone();
        match self.defect {
            Defect::Loses => drop(log.remove(3)),
            Defect::Reorders => log.swap(3, 4),
            Defect::Damages => log[3][0] ^= 1,
            _ => {}
        }
        Some(log)
    }
}

fn outcome(defect: Defect) -> Result<(), String> {
    let work = Work::new(3, 16, 4, 40, Done::Leader);
    let log = Vec::new();
    std::panic::catch_unwind(|| _ = run(&work, Liar { defect, log }))
        .map_err(|panic| panic.downcast_ref::<String>().cloned().unwrap_or_default())
}

#[test]
fn a_machine_that_does_not_do_the_work_is_found_out() {
    assert_eq!(outcome(Defect::None), Ok(()));
    for (defect, complaint) in [
        (Defect::Loses, "node 0 holds other commands"),
        (Defect::Reorders, "node 0 holds other commands"),
        (Defect::Damages, "node 0 holds other commands"),
        (Defect::Hangs, "stuck after 3"),
        (Defect::FollowersHang, "a node stays behind"),
    ] {
        let panic = outcome(defect).unwrap_err();
        assert!(panic.contains(complaint), "{panic}");
    }
}
