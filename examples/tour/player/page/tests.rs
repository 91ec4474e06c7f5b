//! The headlines of pages, and the pages of schedules with mistakes.

use std::collections::BTreeSet;

use synod_sim::trace::{What, Who};
use synod_testkit::transcript::play;

use crate::{ALGORITHMS, read, schedules};

const RAFT: &str = "start raft A B C\nelect A with B\nsettle";
const PAXOS: &str = "start paxos acceptors X proposers A learners L";
const LOCK: &str = "start lock S fenced";

#[test]
fn each_command_and_claim_has_a_sentence() {
    let mut lacking = BTreeSet::new();
    for name in schedules() {
        let text = read(&name);
        let lines = play(ALGORITHMS, &text);
        let mut page = super::Page::default();
        for line in lines.iter().filter(|it| !it.frames.is_empty()) {
            // Under a comment, a claim has a headline, too.
            page.trace.push(Who::World, What::Chapter, "");
            let start = page.trace.steps.len();
            page.add(line);
            let headline = &page.trace.steps[start].text;
            let is_node = |word: &str| line.frames[0].rows.iter().any(|it| it.name == word);
            let words = Vec::from_iter(headline.split(' '));
            let has_bare_list = words
                .array_windows()
                .any(|[a, b]| is_node(a) && is_node(b.trim_end_matches('.')));
            let command = line.words()[1..].join(" ");
            let is_quoted =
                headline.starts_with("The schedule") && headline.ends_with(&format!("{command}."));
            let is_raw = headline.contains(" -> ")
                || *headline == line.words().join(" ").replace("quietly ", "") + ".";
            if line.words()[0] != "picture" && (has_bare_list || is_quoted || is_raw) {
                lacking.insert(headline.clone());
            }
        }
    }
    assert!(lacking.is_empty(), "{lacking:#?}");
}

#[test]
fn a_headline_lists_nodes_and_agrees_with_their_number() {
    for (commands, expected) in [
        ("crash B", "B crashes, and keeps only what is on its disk."),
        (
            "crash A B C",
            "A, B and C crash, and keep only what is on their disks.",
        ),
        (
            "# So:\nexpect B C follows A in term 1",
            "B and C follow A in term 1.",
        ),
        ("propose $2{x|y} at A", "A client proposes $2{x|y} at A."),
    ] {
        assert_eq!(ending(&format!("{RAFT}\n{commands}"), 1), [expected]);
    }
}

/// Puts an unknown name in place of each node in each kind of command that the schedules have.
#[test]
fn a_command_with_an_unknown_node_shows_only_that_error() {
    let mut tried = BTreeSet::new();
    let mut wrong = Vec::new();
    for name in schedules() {
        let text = read(&name);
        let lines = play(ALGORITHMS, &text);
        let mut played = lines.iter().filter(|it| !it.frames.is_empty());
        let start = played.next().unwrap().words();
        for line in played {
            let words = line.words();
            let is_node = |word: &&str| line.frames[0].rows.iter().any(|it| it.name == *word);
            // These commands introduce names, or have free text.
            if matches!(
                words[0],
                "join" | "add" | "picture" | "remember" | "back" | "quietly"
            ) {
                continue;
            }
            // The nodes at the end of a claim are part of the claimed state.
            let mut end = words.len();
            if words[0] == "expect" {
                end = 1 + words[1..].iter().take_while(|it| is_node(it)).count();
            }
            for index in (0..end).filter(|it| is_node(&words[*it])) {
                if !tried.insert((start[1].to_owned(), words[0].to_owned(), index.min(4))) {
                    continue;
                }
                let mut changed = words.clone();
                changed[index] = "Z9";
                let changed = changed.join(" ");
                let earlier = Vec::from_iter(text.lines().take(line.number - 1)).join("\n");
                let found = ending(&format!("{earlier}\n# So:\n{changed}"), 2);
                if found[0] != format!("The line \"{changed}\" fails.")
                    || !found[1].contains(": Z9 is not a node")
                {
                    wrong.push(format!("{name}: {found:?}"));
                }
            }
        }
    }
    assert!(tried.len() > 100, "{tried:?}");
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_command_for_a_node_in_another_role_or_state_shows_only_that_error() {
    let mut wrong = Vec::new();
    for (start, commands, error) in [
        (RAFT, "heartbeat C", "C does not lead"),
        (RAFT, "timeout A", "A leads"),
        (RAFT, "join A", "A is a node already"),
        (RAFT, "join D\ntimeout D", "D is not a voter"),
        (RAFT, "join D\nelect D with A", "D is not a voter"),
        (RAFT, "snapshot B through 9", "B has not committed entry 9"),
        (RAFT, "answer for A", "A holds no answers back"),
        (RAFT, "free A", "the disk of A is not stalled"),
        (RAFT, "stall A\nstall A", "the disk of A is stalled already"),
        (RAFT, "cut A A", "A has no link to itself"),
        (RAFT, "cut A -> A", "A has no link to itself"),
        (RAFT, "isolate A B C", "there is no other node"),
        (RAFT, "crash A Z", "Z is not a node"),
        (RAFT, "crash A\nrestart A Z", "Z is not a node"),
        (RAFT, "show Z", "Z is not a node"),
        (PAXOS, "propose x at X", "X: this node is not a proposer"),
        (
            PAXOS,
            "learn X",
            "X: this node is neither a learner nor a proposer",
        ),
        (LOCK, "lock by S", "S is not a client: those are A and B"),
        (LOCK, "write x by S", "S is not a client: those are A and B"),
        (
            LOCK,
            "pause file",
            "file is not a client: those are A and B",
        ),
        (LOCK, "pause A\npause A", "A is paused already"),
        (LOCK, "resume A", "A is not paused"),
        (LOCK, "write x by A", "A has no token"),
        (LOCK, "jump A 5 ms", "A is not a server"),
        (
            "start multi-paxos A B C\nstand A\nsettle",
            "stand A",
            "A does not stand",
        ),
    ] {
        let text = format!("{start}\n{commands}");
        let command = commands.lines().last().unwrap();
        let expected = [
            format!("The line \"{command}\" fails."),
            format!("Line {}, \"{command}\": {error}", text.lines().count()),
        ];
        let found = ending(&text, 2);
        if found != expected {
            wrong.push(found);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    let lines = play(
        ALGORITHMS,
        "start paxos acceptors X proposers A coordinator X",
    );
    assert_eq!(lines[0].failure.as_deref(), Some("X is not a proposer"));
}

/// Returns the last headlines, failures, crashes and starts of a schedule's page.
fn ending(text: &str, count: usize) -> Vec<String> {
    let mut steps = super::trace("", &play(ALGORITHMS, text)).steps;
    let is_broken = steps.back().is_some_and(|it| it.what == What::Broken);
    steps.retain(|it| match it.what {
        What::Caption | What::Broken => true,
        What::Crash | What::Start => is_broken,
        _ => false,
    });
    let last = steps.split_off(steps.len() - count);
    last.into_iter().map(|it| it.text).collect()
}
