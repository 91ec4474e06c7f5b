//! Traces of runs, and diagrams of them.
//!
//! [`Trace`] prints its steps as lines. [`Trace::columns`] returns text with a column for each
//! node, [`Trace::html`] a page to step through, and [`Trace::shiviz`] a log for
//! `ShiViz`.

mod columns;
mod html;
mod shiviz;

use alloc::collections::VecDeque;
use core::fmt;

use synod_core::NodeId;
use synod_core::machine::mix;

use columns::Columns;
pub use shiviz::SHIVIZ_PARSER;
use shiviz::ShiViz;

/// The steps of a run, or the last of them.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    /// The nodes. Steps refer to them by their index in this list.
    pub nodes: Vec<NodeId>,
    /// The steps, in order.
    pub steps: VecDeque<Step>,
    /// The number of earlier steps that the trace does not keep.
    pub dropped: u64,
    /// The seed.
    pub seed: u64,
}

/// A step of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The virtual time, in nanoseconds.
    pub at: u64,
    /// The node or client of the step.
    pub who: Who,
    /// The kind of the step, for diagrams.
    pub what: What,
    /// A description, for readers.
    pub text: String,
}

/// The subject of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Who {
    /// The node with this index.
    Node(usize),
    /// A client.
    Client(usize),
    /// The whole cluster.
    World,
}

/// The kind of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum What {
    /// A node starts.
    Start,
    /// A node crashes or stops.
    Crash,
    /// A node pauses.
    Pause,
    /// A paused node continues.
    Resume,
    /// A node sends a message.
    Send {
        /// The sequence number of the message.
        message: u64,
        /// The index of the receiver.
        to: usize,
    },
    /// A node receives a message.
    Receive {
        /// The sequence number of the message.
        message: u64,
        /// The index of the sender.
        from: usize,
    },
    /// A message is lost.
    Lost {
        /// The sequence number of the message.
        message: u64,
        /// The index of the receiver.
        to: usize,
    },
    /// The term, role or commit index of a node has changed.
    State {
        /// The term, ballot round or epoch.
        term: u64,
        /// The role.
        role: synod_core::Role,
        /// The index up to which the node knows entries to be committed.
        committed: u64,
    },
    /// A write has begun, or is durable.
    Disk,
    /// A state machine receives entries or a snapshot.
    Apply,
    /// A node learns the state of a link.
    Link,
    /// An event of the protocol.
    Detail,
    /// A client sends a request or receives an answer.
    Client,
    /// A fault begins or ends.
    Fault,
    /// An invariant is violated.
    Broken,
    /// The text is the name of a node on the page, or the title of the whole run.
    Name,
    /// The text explains the captions up to the next chapter.
    Chapter,
    /// The text sums up the steps up to the next caption, which the page then shows as one.
    Caption,
    /// The text is the state of a node, with a line for each fact.
    Facts,
    /// The text is the log of a node. Each entry is a line with its term, then any label.
    Log {
        /// The index of the first line.
        first: u64,
        /// The index up to which entries are on disk.
        durable: u64,
    },
    /// The text has the positions of a node and then of its keys on a hash ring. Each is a line
    /// with a number from 0 to 99, then a label. A node that has left the ring has no lines.
    Points,
    /// The direction from a node to another begins or ceases to lose all messages.
    Wire {
        /// The index of the receiver.
        to: usize,
        /// Whether messages are lost from now on.
        is_broken: bool,
    },
    /// The nodes and the network return to an earlier state, for another outcome.
    Rewind {
        /// The number of steps that had led to that state, with the dropped ones.
        to: u64,
    },
}

impl What {
    /// Returns the name of the kind, for filters.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Crash => "crash",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Send { .. } => "send",
            Self::Receive { .. } => "receive",
            Self::Lost { .. } => "lost",
            Self::State { .. } => "state",
            Self::Disk => "disk",
            Self::Apply => "apply",
            Self::Link => "link",
            Self::Detail => "detail",
            Self::Client => "client",
            Self::Fault => "fault",
            Self::Broken => "broken",
            Self::Name => "name",
            Self::Chapter => "chapter",
            Self::Caption => "caption",
            Self::Facts => "facts",
            Self::Log { .. } => "log",
            Self::Points => "points",
            Self::Wire { .. } => "wire",
            Self::Rewind { .. } => "rewind",
        }
    }

    /// Returns whether only a page shows steps of this kind.
    const fn is_for_pages(self) -> bool {
        matches!(
            self,
            Self::Name
                | Self::Facts
                | Self::Log { .. }
                | Self::Points
                | Self::Wire { .. }
                | Self::Rewind { .. }
        )
    }
}

impl Trace {
    /// Appends a step at the time of the last one.
    pub fn push(&mut self, who: Who, what: What, text: impl fmt::Display) {
        self.steps.push_back(Step {
            at: self.steps.back().map_or(0, |step| step.at),
            who,
            what,
            text: text.to_string(),
        });
    }

    /// Returns the name of a step's subject.
    #[must_use]
    pub fn name(&self, who: Who) -> String {
        match who {
            Who::Node(place) => match self.nodes.get(place) {
                Some(id) => id.to_string(),
                None => format!("node {place}"),
            },
            Who::Client(client) => format!("c{client}"),
            Who::World => String::new(),
        }
    }

    /// Returns the trace with its last `lines` steps only.
    #[must_use]
    pub fn last(mut self, lines: usize) -> Self {
        let spare = self.steps.len().saturating_sub(lines);
        self.steps.drain(..spare);
        self.dropped += spare as u64;
        self
    }

    /// Returns the trace as text with a column for each node, each `width` characters wide (at
    /// least 8). Steps that concern no single node cross all columns. `>n2` marks a sent message,
    /// `n1>` a received one.
    #[must_use]
    pub fn columns(&self, width: usize) -> Columns<'_> {
        Columns::new(self, width)
    }

    /// Returns the trace as one self-contained HTML file, which makes no network requests. It shows
    /// the nodes and the messages in flight at each step, and opens at the first violation.
    #[must_use]
    pub fn html(&self) -> String {
        html::page(self)
    }

    /// Writes [`html`](Self::html) to the file that `SYNOD_HTML` names, or else beside the program,
    /// under the name of the running test. Returns a line for a report, with the path or the error.
    #[must_use]
    pub fn save_page(&self) -> String {
        let test = String::from(std::thread::current().name().unwrap_or("run"));
        let name = test.replace(|it: char| !it.is_alphanumeric(), "_") + ".html";
        let program = std::env::current_exe().unwrap_or_default();
        let path =
            std::env::var_os("SYNOD_HTML").map_or_else(|| program.with_extension(name), Into::into);
        save(&path, &self.html())
    }

    /// Returns the trace as a log for `ShiViz`, to be parsed with [`SHIVIZ_PARSER`]. It contains
    /// the messages, starts, crashes, roles, disks and state machines of the nodes, but no clients
    /// and no events of the whole cluster.
    #[must_use]
    pub fn shiviz(&self) -> String {
        ShiViz(self).to_string()
    }
}

/// Writes a diagram, and returns a line that says so.
pub(crate) fn save(path: &std::path::Path, contents: &str) -> String {
    match std::fs::write(path, contents) {
        Ok(()) => format!("drawn: {}", path.display()),
        Err(error) => format!("cannot write {}: {error}", path.display()),
    }
}

/// A virtual time, printed in seconds and microseconds.
pub(crate) struct Moment(pub(crate) u64);

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, micros) = (self.0 / 1_000_000_000, self.0 / 1_000 % 1_000_000);
        write!(f, "{seconds:>3}.{micros:06}")
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for step in &self.steps {
            let name = self.name(step.who);
            let at = Moment(step.at);
            match step.what {
                What::Receive { from, .. } => {
                    let from = self.name(Who::Node(from));
                    writeln!(f, "{at}  {from} -> {name} {}", step.text)?;
                }
                What::Lost { to, .. } => {
                    let to = self.name(Who::Node(to));
                    writeln!(f, "{at}  {name} -> {to} LOST {}", step.text)?;
                }
                What::Send { .. } | What::State { .. } => {}
                what if what.is_for_pages() => {}
                _ if name.is_empty() => writeln!(f, "{at}  {}", step.text)?,
                _ => writeln!(f, "{at}  {name} {}", step.text)?,
            }
        }
        Ok(())
    }
}

/// Records the hash of a run, and its trace if requested.
pub(crate) struct Recorder {
    trace: Trace,
    keep: usize,
    pub(crate) hash: u64,
}

impl Recorder {
    pub(crate) fn new(seed: u64, nodes: Vec<NodeId>, keep: usize) -> Self {
        let trace = Trace {
            nodes,
            seed,
            ..Trace::default()
        };
        Self {
            trace,
            keep,
            hash: seed,
        }
    }

    pub(crate) const fn is_on(&self) -> bool {
        self.keep > 0
    }

    pub(crate) fn add(&mut self, step: Step) {
        if self.trace.steps.len() == self.keep {
            self.trace.steps.pop_front();
            self.trace.dropped += 1;
        }
        self.trace.steps.push_back(step);
    }

    pub(crate) const fn stir(&mut self, value: u64) {
        self.hash = mix(self.hash, value);
    }

    pub(crate) fn trace(&self) -> Trace {
        self.trace.clone()
    }
}

/// Adds a step to the trace. It formats nothing if the run records no trace.
macro_rules! note {
    ($world:expr, $who:expr, $what:expr, $($text:tt)*) => {
        if $world.is_traced() {
            let text = format!($($text)*);
            $world.note($who, $what, || text);
        }
    };
}

pub(crate) use note;
