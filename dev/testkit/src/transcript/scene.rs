//! The interface between the runner and an algorithm, and the state that pages and pictures show.

use std::fmt::Debug;

use synod_core::LogIndex;
use synod_core::replicated_log::{Entry, Stamp};
use synod_sim::trace::What;

use super::names::{no_claim, or_nothing};
use crate::cluster::{Log, Logs, Node};

/// The algorithms by their word after `start`.
pub type Algorithms = &'static [(&'static str, Open)];

/// Starts an algorithm, from the further words of `start` and the name of a planted bug.
pub type Open = fn(&[&str], Option<&str>) -> Result<Box<dyn Scene>, String>;

/// A running algorithm. [`Stage`](super::Stage) is one for any cluster of machines.
pub trait Scene {
    /// Executes a command or checks a claim, and returns the outputs.
    fn act(&mut self, line: &str) -> Result<Vec<String>, String>;

    /// Returns the state of each node.
    fn rows(&self) -> Vec<Row>;

    /// Returns the moments of the last command, which had these outputs.
    fn frames(&mut self, told: Vec<String>) -> Vec<Frame> {
        vec![Frame {
            rows: self.rows(),
            told,
            ..Frame::default()
        }]
    }

    /// Returns what the network has done since the last call, for tests of the frames.
    fn testify(&mut self) -> Testimony {
        Testimony::default()
    }
}

/// A message: the rows of its sender and its receiver, and its text.
pub type Flight = (usize, usize, String);

/// A moment of a run. A message is lost if it was sent, was not received, and is not in flight.
#[derive(Clone, Default)]
pub struct Frame {
    /// The message whose arrival is the subject of this frame. It is in `received`, too.
    pub delivery: Option<Flight>,
    /// The messages that nodes have sent since the previous frame.
    pub sent: Vec<Flight>,
    /// The messages that nodes have received since the previous frame.
    pub received: Vec<Flight>,
    /// The other outputs since the previous frame.
    pub told: Vec<String>,
    /// The nodes.
    pub rows: Vec<Row>,
    /// The messages in flight.
    pub flying: Vec<Flight>,
    /// The directions (from, to) in which a message that is sent now cannot arrive.
    pub broken: Vec<(usize, usize)>,
}

/// The cluster's own record of a part of a run, without the messages that are never shown.
#[derive(Default)]
pub struct Testimony {
    /// The messages that machines have put out.
    pub sent: Vec<Flight>,
    /// The messages that machines were given.
    pub received: Vec<Flight>,
    /// The messages that can still be delivered at the end.
    pub flying: Vec<Flight>,
    /// The directions (from, to) in which a probe does not arrive at the end. The probe is a copy
    /// of an earlier message, so there is none before the first message of the run.
    pub broken: Option<Vec<(usize, usize)>>,
}

/// The state of a node.
#[derive(Clone, Default)]
pub struct Row {
    /// Its name in the transcript.
    pub name: String,
    /// Its role, in a few words.
    pub state: String,
    /// Its data. An empty cell is a gap.
    pub cells: Vec<String>,
    /// The number of first cells that it knows to be final.
    pub committed: usize,
    /// Whether it has crashed.
    pub is_down: bool,
    /// Its [`What::State`] and [`What::Log`], if the cells are a log.
    pub log: Option<(What, What)>,
    /// The lines of its [`What::Points`], if the nodes form a hash ring.
    pub points: Option<Vec<String>>,
}

impl Row {
    /// Describes a running node.
    pub fn new(name: &str, state: impl Into<String>, cells: Vec<String>, committed: usize) -> Self {
        Self {
            name: name.into(),
            state: state.into(),
            cells,
            committed,
            ..Self::default()
        }
    }

    /// Returns the true end of the claim `is STATE` or `holds CELLS`.
    pub fn found(&self, claim: &[&str]) -> Result<String, String> {
        match claim {
            ["is", ..] => Ok(self.state.clone()),
            ["holds", ..] => Ok(or_nothing(self.cells.clone())),
            _ => Err(no_claim(claim[0]) + ": those are `is` and `holds`"),
        }
    }

    /// Describes a log with its pending writes. `term_word` is the protocol's word for a term.
    pub fn of_log<L: Log>(
        name: &str,
        node: &Node<Logs<L>>,
        term_word: &str,
        cell: impl Fn(LogIndex, Stamp, &Entry) -> String,
    ) -> Self {
        let mut log = node.disk.clone();
        for record in node.writing.iter().flat_map(|(_, batch)| batch.clone()) {
            synod_sim::Disk::apply(&mut log, record).unwrap();
        }
        let first = log.compacted().0.next().0;
        let mut cells = Vec::new();
        for (index, stamp, entry) in log.iter() {
            cells.resize((index.0 - first) as usize, String::new());
            cells.push(cell(index, stamp, entry));
        }
        let is_pending = |index: &u64| log.get(LogIndex(*index)) != node.disk.get(LogIndex(*index));
        let end = first + cells.len() as u64;
        let durable = (first..end).find(is_pending).unwrap_or(end) - 1;

        let status = node.status();
        let state = What::State {
            term: status.term,
            role: status.role,
            committed: status.committed.0,
        };
        let text = format!("{}, {term_word} {}", status.role, status.term);
        let committed = status.committed.next().0.saturating_sub(first);
        Self {
            log: Some((state, What::Log { first, durable })),
            ..Self::new(name, text, cells, committed as usize)
        }
    }
}

/// Returns the bug that a `plant` line names, if there is such a line.
pub fn bug_named<B: Copy + Debug>(bugs: &[B], name: Option<&str>) -> Result<Option<B>, String> {
    let Some(name) = name else { return Ok(None) };
    let bug = bugs.iter().copied().find(|bug| format!("{bug:?}") == name);
    let unknown = || match bugs {
        [] => "this algorithm has no bugs to plant".into(),
        _ => format!("{name} is none of this algorithm's bugs: {bugs:?}"),
    };
    bug.map(Some).ok_or_else(unknown)
}
