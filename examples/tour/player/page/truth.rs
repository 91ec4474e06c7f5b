//! Holds the deliveries, losses and broken links of pages to the runs that they show.
//!
//! Each schedule is played twice. The steps of the first run's page are read as the viewer reads
//! them. The second run makes no page: its cluster records the messages that machines put out and
//! are given, and a probe tries each link. The two must agree after every line.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use synod_sim::trace::{Step, What, Who};
use synod_testkit::transcript::{Done, Flight, Frame, Line, Testimony, play};

use super::Page;
use crate::{ALGORITHMS, read, schedules};

/// The appends of x are in flight when time begins to pass.
const APPENDS: &str = "start raft A B C\nelect A with B\nsettle\npropose x at A\npass 1 ms\n";

/// Falsifies a frame.
type Bug = fn(&mut Frame);

#[test]
fn each_page_shows_what_its_run_did() {
    let failures = Vec::from_iter(schedules().into_iter().filter_map(|name| {
        let failure = check(&play(ALGORITHMS, &read(&name))).err()?;
        Some(format!("{name}.txt:{failure}"))
    }));
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

/// The schedules do not use each fault with each algorithm, but a reader may.
#[test]
fn each_algorithm_shows_each_fault_of_the_network() {
    let starts = [
        "raft A B C\nelect A with B",
        "paxos acceptors A B C proposers A\npropose x at A",
        "multi-paxos A B C\nstand A",
        "cas-paxos A B C\nwrite x at A",
        "zab A B C\nboot A B C",
        "nwr A B C W 2 R 2\nwrite x at A",
        "gossip A B C\nwake A",
        "two-phase A B C\ncommit",
        "three-phase A B C\ncommit",
        "paxos-commit A B C\ncommit",
        "lock C D E fenced\nlock by A",
    ];
    let faults = [
        "cut A C",
        "cut C -> A",
        "isolate A",
        "crash C\npass 1200 ms\nrestart C",
        "remember start\ncut A -> C\nstep\ncrash C\nback to start",
        "repeat A -> *",
        "delay A -> *\npass 100 ms",
    ];
    for start in starts {
        for fault in faults {
            if start.starts_with("zab")
                && (fault.starts_with("repeat") || fault.starts_with("delay"))
            {
                continue;
            }
            let text = format!("start {start}\n{fault}\npass 200 ms\nheal\npass 100 ms");
            let lines = play(ALGORITHMS, &text);
            assert_eq!(lines.iter().find_map(|it| it.surprise("")), None, "{text}");
            assert_eq!(check(&lines), Ok(()), "{text}");
        }
    }
}

#[test]
fn a_message_to_a_node_that_is_down_is_lost() {
    let text = "start lock S fenced\nlock by A\nsettle\ncrash file\nwrite x by A\nsettle";
    let lines = play(ALGORITHMS, text);
    assert_eq!(check(&lines), Ok(()));
    let last = super::trace("", &lines).steps.pop_back().unwrap();
    assert_matches!(last.what, What::Lost { .. });
}

#[test]
fn the_check_notices_each_kind_of_false_page() {
    let text = format!("{APPENDS}cut A B\npropose y at A\nsettle");
    assert_eq!(check(&play(ALGORITHMS, &text)), Ok(()));

    let bugs: [(Bug, &str); 5] = [
        (|it| it.received.clear(), "shows the loss of"),
        (
            |it| it.received.push((0, 1, "hearsay".into())),
            "shows the delivery of",
        ),
        (
            |it| it.flying.push((0, 1, "hearsay".into())),
            "shows the flight of",
        ),
        (|it| it.broken.push((2, 0)), "shows the broken link"),
        (|it| it.broken.clear(), "lacks the broken link"),
    ];
    for (plant, complaint) in bugs {
        let mut lines = play(ALGORITHMS, &text);
        lines
            .iter_mut()
            .flat_map(|it| &mut it.frames)
            .for_each(plant);
        let found = check(&lines).unwrap_err();
        assert!(found.contains(complaint), "{complaint}: {found}");
    }
}

#[test]
fn messages_in_flight_arrive_one_by_one_before_time_passes() {
    let trace = super::trace("", &play(ALGORITHMS, APPENDS));
    let captions = trace.steps.iter().filter(|it| it.what == What::Caption);
    let captions = Vec::from_iter(captions.map(|it| it.text.as_str()));
    let expected = [
        "A client proposes x at A.",
        "B receives from A: append 2@1:x after 1@1, commit 1.",
        "C receives from A: append 2@1:x after 1@1, commit 1.",
        "A receives from B: has 2.",
        "A receives from C: has 2.",
    ];
    assert!(
        captions.array_windows().any(|it| *it == expected),
        "{captions:#?}"
    );
    assert_eq!(captions.last(), Some(&"1 ms passes."));
}

/// Compares the page of these lines with a second run of their commands.
fn check(lines: &[Line<'_>]) -> Done {
    let mut commands = lines.iter().filter(|it| it.is_command()).peekable();
    let plant = commands.next_if(|it| it.words()[0] == "plant");
    let start = commands.peek().unwrap().words();
    let (_, open) = ALGORITHMS
        .iter()
        .find(|(name, _)| *name == start[1])
        .unwrap();
    let mut scene = open(&start[2..], plant.map(|it| it.words()[1]))?;

    let mut page = Page::default();
    let mut network = Network::default();
    let mut before = Testimony::default();
    for line in commands {
        let command = line.words().join(" ");
        if !matches!(line.words()[0], "start" | "picture") {
            // A planted bug fails a line, and the run continues.
            drop(catch_unwind(AssertUnwindSafe(|| scene.act(&command))));
            drop(scene.frames(Vec::new()));
        }
        let run = scene.testify();
        // The messages of an abandoned outcome are not lost.
        let mut lost = Vec::new();
        if !command.contains("back to") {
            lost = without(
                [before.flying, run.sent.clone()].concat(),
                &[&run.received[..], &run.flying].concat(),
            );
        }

        let start = page.trace.steps.len();
        page.add(line);
        let steps = page.trace.steps.make_contiguous();
        let shown = network.follow(steps, start);
        // The messages in flight at the start were sent before the record begins.
        let mut unsent = without(shown.sent, &run.sent);
        if line.words()[0] == "start" {
            unsent.clear();
        }
        let complaints = [
            compare("sending of", unsent, Vec::new()),
            compare("loss of", shown.lost, lost),
            compare("delivery of", shown.received, run.received.clone()),
            compare(
                "flight of",
                network.flying.values().cloned().collect(),
                run.flying.clone(),
            ),
            run.broken.clone().and_then(|it| {
                compare("broken link", network.broken.iter().copied().collect(), it)
            }),
        ];
        if let Some(complaint) = complaints.into_iter().flatten().next() {
            return Err(format!("{}: {command}: {complaint}", line.number));
        }
        before = run;
    }
    Ok(())
}

/// Names a difference between a page and its run.
fn compare<T: Ord + Clone + std::fmt::Debug>(
    what: &str,
    page: Vec<T>,
    run: Vec<T>,
) -> Option<String> {
    if let Some(item) = without(page.clone(), &run).first() {
        return Some(format!("the page shows the {what} {item:?}"));
    }
    let missing = without(run, &page);
    Some(format!("the page lacks the {what} {:?}", missing.first()?))
}

/// Removes one equal item from `all` for each of `others`.
fn without<T: Ord>(mut all: Vec<T>, others: &[T]) -> Vec<T> {
    all.sort();
    for other in others {
        if let Ok(index) = all.binary_search(other) {
            all.remove(index);
        }
    }
    all
}

/// The network that the viewer draws, like `replay` in `page.js`.
#[derive(Default)]
struct Network {
    flying: BTreeMap<u64, Flight>,
    broken: BTreeSet<(usize, usize)>,
}

/// The messages that some steps show.
#[derive(Default)]
struct Traffic {
    sent: Vec<Flight>,
    received: Vec<Flight>,
    lost: Vec<Flight>,
}

impl Network {
    /// Applies the steps from `start` on.
    fn follow(&mut self, steps: &[Step], start: usize) -> Traffic {
        let mut traffic = Traffic::default();
        for step in &steps[start..] {
            match (step.who, step.what) {
                (Who::Node(from), What::Send { message, to }) => {
                    self.flying.insert(message, (from, to, step.text.clone()));
                    traffic.sent.push((from, to, step.text.clone()));
                }
                (Who::Node(to), What::Receive { message, from }) => {
                    self.flying.remove(&message);
                    traffic.received.extend(copies(from, to, &step.text));
                }
                (Who::Node(from), What::Lost { message, to }) => {
                    self.flying.remove(&message);
                    traffic.lost.extend(copies(from, to, &step.text));
                }
                (Who::Node(from), What::Wire { to, is_broken }) => {
                    if is_broken {
                        self.broken.insert((from, to));
                    } else {
                        self.broken.remove(&(from, to));
                    }
                }
                (_, What::Rewind { to }) => {
                    *self = Self::default();
                    self.follow(&steps[..to as usize], 0);
                }
                _ => {}
            }
        }
        traffic
    }
}

/// Returns the messages of a step, whose text may end as in `ping (3 times)`.
fn copies(from: usize, to: usize, text: &str) -> Vec<Flight> {
    let counted = text
        .strip_suffix(" times)")
        .and_then(|it| it.rsplit_once(" ("));
    let (text, count) = counted.unwrap_or((text, "1"));
    vec![(from, to, text.into()); count.parse().unwrap()]
}
