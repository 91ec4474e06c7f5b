//! Processes of `synod-bank teller`, and the lines that they print.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use crate::Result;
use crate::signals::{self, Signal};

/// The reports of all tellers so far. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Journal(Arc<Mutex<Reports>>);

#[derive(Default)]
pub(crate) struct Reports {
    /// The outcome of each transfer: `committed`, `rolled-back`, `refused`, or the id of a doubt.
    pub(crate) outcomes: BTreeMap<String, String>,
    /// The number of transfers that the manager has refused, which have reached no server.
    pub(crate) refused: usize,
    /// The number of commits by the seed of their teller.
    commits: BTreeMap<String, usize>,
    /// The transfers whose message has arrived.
    pub(crate) messages: BTreeSet<String>,
}

/// A teller, which is killed when it is dropped. The journal then has all its lines.
pub(crate) struct Teller {
    process: Child,
    seed: String,
    journal: Journal,
    reader: Option<JoinHandle<()>>,
}

impl Journal {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Reports> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reports {
    fn record(&mut self, line: &str) {
        match line.split_once(' ') {
            Some((name, "message")) => _ = self.messages.insert(name.into()),
            Some((name, outcome)) => {
                let seed = name.split('/').next().unwrap_or_default();
                *self.commits.entry(seed.into()).or_default() +=
                    usize::from(outcome == "committed");
                self.refused += usize::from(outcome == "refused");
                self.outcomes.insert(name.into(), outcome.into());
            }
            None => {}
        }
    }
}

impl Teller {
    pub(crate) fn spawn(command: &mut Command, seed: String, journal: Journal) -> Result<Self> {
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = process.stdout.take().expect("the output is piped");
        let reports = journal.clone();
        // On a thread, since the restart of a server blocks the runtime.
        let reader = thread::spawn(move || {
            for line in BufReader::new(output)
                .lines()
                .map_while(std::io::Result::ok)
            {
                reports.lock().record(&line);
            }
        });
        Ok(Self {
            process,
            seed,
            journal,
            reader: Some(reader),
        })
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Returns the number of its commits so far, or fails if the process has ended.
    pub(crate) fn commits(&self) -> Result<usize> {
        if self.reader.as_ref().is_none_or(JoinHandle::is_finished) {
            return Err(format!("teller {} has ended", self.seed).into());
        }
        Ok(self
            .journal
            .lock()
            .commits
            .get(&self.seed)
            .copied()
            .unwrap_or(0))
    }

    pub(crate) fn set_rate(&self, rate: u64) -> Result {
        let mut input = self.process.stdin.as_ref().expect("the input is piped");
        Ok(writeln!(input, "{rate}")?)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result {
        Ok(signals::send(self.process.id(), signal)?)
    }
}

impl Drop for Teller {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
        drop(self.reader.take().map(JoinHandle::join));
    }
}
