//! Tests of the demonstration and of its cleanup.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::Stdio;

use synod_testkit::process::{Outcome, Process, Signal, processes_about};
use synod_testkit::wait::retry;

use crate::support::{program, refuses, run};

/// Returns the directory in the first line.
fn directory(said: &str) -> PathBuf {
    let first = said.lines().next().unwrap();
    first.rsplit(' ').next().unwrap().into()
}

#[test]
fn commands_come_from_standard_input_if_asked_for() {
    // The pipe stays open, because the demonstration must end even if its input does not.
    let (input, mut pipe) = std::io::pipe().unwrap();
    pipe.write_all(b"put a 1\nput a 2\nget a\n").unwrap();
    let mut demo = program("demo --seconds 3 --clients 4 --input - --keep");
    let said = Outcome::of(demo.stdin(input)).says(0, "; 3 commands came from the input");
    let place = directory(&said);
    assert!(place.join("node-1").is_dir(), "{} is kept", place.display());
    std::fs::remove_dir_all(place).unwrap();
}

#[test]
fn bad_input_is_refused_before_anything_starts() {
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("commands");
    std::fs::write(&input, "put a 1\nfly\n").unwrap();
    let outcome = Outcome::of(program("demo --input").arg(input));
    outcome.complains(1, "commands, line 2: `fly` is none of");
    assert_eq!(outcome.out, "");
    run("demo --input /no/such/file").complains(1, "cannot read /no/such/file");
    refuses("demo --input", "--input");
}

/// Starts a demonstration and waits until its nodes run.
fn under_way() -> (Process, PathBuf) {
    let mut demo = program("demo --seconds 20 --clients 2");
    let mut process = Process::spawn(demo.stdout(Stdio::piped()).stderr(Stdio::null()));
    let mut lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
    let place = directory(&lines.next().unwrap().unwrap());
    assert!(lines.any(|line| line.unwrap().contains("was elected leader")));
    assert_eq!(processes_about(&place).len(), 3);
    std::thread::spawn(move || lines.count());
    (process, place)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's list of processes")]
fn a_signal_ends_it_and_its_nodes() {
    for signal in [Signal::TERM, Signal::INT] {
        let (mut process, place) = under_way();
        let signalled = std::time::Instant::now();
        process.signal(signal);
        assert_eq!(process.wait().code(), Some(1));
        assert!(signalled.elapsed().as_secs() < 10, "it ran to its end");
        retry(|| processes_about(&place), Vec::is_empty);
        assert!(!place.exists(), "{} is left behind", place.display());
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's list of processes")]
fn its_nodes_do_not_outlive_its_sudden_death() {
    let (process, place) = under_way();
    drop(process);
    retry(|| processes_about(&place), Vec::is_empty);
    std::fs::remove_dir_all(place).unwrap();
}
