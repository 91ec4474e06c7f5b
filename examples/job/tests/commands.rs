//! The commands, as processes against a real server.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::io;
use std::process::{Command, ExitCode, Stdio};

use synod_postgres::TestServer;
use synod_testkit::process::{Outcome, Process, Signal};
use synod_testkit::trials;
use synod_testkit::wait::retry;

fn main() -> ExitCode {
    trials::run(vec![
        trials::on_server(
            "PostgreSQL",
            "postgres::an_operator_sees_and_breaks_a_lock",
            TestServer::programs,
            |_| operator(),
        ),
        trials::plain("bad_arguments_are_explained", bad_arguments),
    ])
}

fn operator() {
    let server = TestServer::start().unwrap();
    let url = &server.url();
    expect(url, "status", 1, "does not exist");
    expect(url, "work --ttl 0", 1, "between 10 ms and 366 days");
    expect(url, "status", 0, "no locks");

    // No lease expires during the test, so the worker learns of the break by a notification.
    let mut worker = Process::spawn(command(url, "work café --ttl 3600").stdout(Stdio::piped()));
    let first = holder(url);
    let break_lock = |name| format!("break {name} {first} hangs");
    expect(url, &break_lock("other"), 1, "has no lease");
    expect(url, &break_lock("café"), 0, "was broken: \"hangs\"");
    assert_ne!(holder(url), first);

    worker.signal(Signal::TERM);
    let output = io::read_to_string(worker.0.stdout.take().unwrap()).unwrap();
    assert!(worker.wait().success(), "{output}");
    assert!(output.contains("the lock was broken"), "{output}");
    assert!(!expect(url, "status café", 0, "café").contains("holds"));
}

fn bad_arguments() {
    expect("", "--help", 0, "Usage");
    expect("", "status", 2, "set DATABASE_URL");
    expect("", "work --ttl -1", 2, "number of seconds");
    expect("", "status --ttl 1", 2, "--ttl");
    expect("", "break report", 2, "NAME OWNER REASON");
    expect("", "break report me hangs", 2, "CLIENT-CLAIM-SERIAL");
    assert!(!expect("password=a hunter2=b", "status", 2, "DATABASE_URL").contains("hunter2"));
}

/// Waits for a holder, and returns its owner.
fn holder(url: &str) -> String {
    let status = retry(|| expect(url, "status", 0, ""), |it| it.contains("holds"));
    let line = status.lines().find(|line| line.contains("holds"));
    let (_, owner) = line.unwrap().rsplit_once("owner ").unwrap();
    owner.trim_end_matches(')').into()
}

fn command(url: &str, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod-job"));
    command.env("DATABASE_URL", url).env_remove("LOCKS_URL");
    command.args(arguments.split(' '));
    command
}

#[track_caller]
fn expect(url: &str, arguments: &str, code: i32, part: &str) -> String {
    Outcome::of(&mut command(url, arguments)).says(code, part)
}
