//! A client's process, which reads commands and prints lines.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Instant;

use synod_testkit::process::Process;

use crate::support::PATIENCE;

pub(crate) struct Dialogue {
    process: Process,
    lines: Receiver<String>,
    /// All lines that were taken, from both streams.
    pub(crate) transcript: Vec<String>,
}

impl Dialogue {
    pub(crate) fn start(mut command: Command) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        command
            .stdin(Stdio::piped())
            .stdout(writer.try_clone().unwrap())
            .stderr(writer);
        let process = Process::spawn(&mut command);
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            let mut lines = BufReader::new(reader).lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        Self {
            process,
            lines,
            transcript: Vec::new(),
        }
    }

    pub(crate) fn send(&mut self, line: &str) {
        let input = self.process.0.stdin.as_mut().unwrap();
        input.write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    /// Takes lines until each of `parts` has occurred in one, in any order.
    #[track_caller]
    pub(crate) fn expect(&mut self, parts: &[&str]) {
        let deadline = Instant::now() + PATIENCE;
        let mut missing = parts.to_vec();
        while !missing.is_empty() {
            let rest = deadline.saturating_duration_since(Instant::now());
            let line = self
                .lines
                .recv_timeout(rest)
                .ok()
                .filter(|_| !rest.is_zero());
            let Some(line) = line else {
                let last = &self.transcript[self.transcript.len().saturating_sub(60)..];
                panic!(
                    "no line has {missing:?}; the last lines are:\n{}",
                    last.join("\n")
                );
            };
            missing.retain(|part| !line.contains(part));
            self.transcript.push(line);
        }
    }

    /// Sends a command, and waits for its answer.
    #[track_caller]
    pub(crate) fn call(&mut self, line: &str, parts: &[&str]) {
        self.send(line);
        self.expect(parts);
    }
}
