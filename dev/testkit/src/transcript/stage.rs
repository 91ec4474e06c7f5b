//! The cluster of a transcript, which reports every effect of its nodes in the protocol's words.

use std::collections::BTreeMap;
use std::fmt::Debug;

use synod_core::machine::Envelope;
use synod_core::{Instant, Machine, NodeId};

use super::names::Names;
use super::scene::{Flight, Frame, Row, Scene, bug_named};
use crate::cluster::{Cluster, Effect, Event, Message, Polling, Protocol, Record};

/// The result of a command. The error is a description without the position in the file.
pub type Done = Result<(), String>;

pub(super) type Letter<P> = Envelope<Message<<P as Play>::Protocol>>;

/// The words of a protocol, with the state of its clients and of its laws.
pub trait Play: Clone + 'static {
    /// The protocol.
    type Protocol: Protocol;
    /// A bug that can be planted in every node.
    type Bug: Copy + Debug;

    /// The bugs that `plant` may name.
    const BUGS: &[Self::Bug] = &[];
    /// Whether a link must deliver messages in order, without loss or repetition.
    const KEEPS_ORDER: bool = false;
    /// Whether the events of a node are shown before the messages that it sends at the same time.
    const TELLS_EVENTS_FIRST: bool = false;

    /// Creates the stage from the words after `start ALGORITHM`. No node has started yet.
    fn prepare(words: &[&str], bug: Option<Self::Bug>) -> Result<Stage<Self>, String>;

    /// Lets the nodes exchange their storage ids after their first start, which transcripts omit.
    fn meet(stage: &mut Stage<Self>) -> Done {
        stage.settle(|_| true)
    }

    /// Executes a command of this protocol. Returns `false` if it is not one.
    fn command(stage: &mut Stage<Self>, words: &[&str]) -> Result<bool, String>;

    /// Returns the true end of a claim about a node: for `committed 7`, the commit index.
    fn found(stage: &Stage<Self>, id: NodeId, claim: &[&str]) -> Result<String, String> {
        Self::view(stage, id).found(claim)
    }

    /// Describes a node, for pages and pictures.
    fn view(stage: &Stage<Self>, id: NodeId) -> Row;

    /// Describes a message. The first word is its kind.
    fn message(stage: &Stage<Self>, message: &Message<Self::Protocol>) -> String;

    /// Returns the text between the receiver of a message and its description.
    fn header(_: &Message<Self::Protocol>) -> String {
        String::new()
    }

    /// Returns whether a message is never shown, and arrives only while time passes.
    fn is_background(_: &Message<Self::Protocol>) -> bool {
        false
    }

    /// Checks a record that has become durable, and describes it unless it is omitted.
    fn record(
        _: &mut Stage<Self>,
        _: NodeId,
        _: &Record<Self::Protocol>,
    ) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// Describes the records of a write that a stalled disk has begun. The default omits them.
    fn pending(_: &Stage<Self>, _: NodeId, _: &[Record<Self::Protocol>]) -> Vec<String> {
        Vec::new()
    }

    /// Checks an event, and [reports](Stage::tell) it unless it is omitted.
    fn event(stage: &mut Stage<Self>, id: NodeId, event: Event<Self::Protocol>) -> Done;

    /// Handles the crash of a node.
    fn crashed(_: &mut Stage<Self>, _: NodeId) -> Done {
        Ok(())
    }

    /// Handles the restart of a node.
    fn restarted(_: &mut Stage<Self>, _: NodeId) -> Done {
        Ok(())
    }

    /// Checks the laws of the protocol over all nodes, after every write and every line.
    fn law(_: &Stage<Self>) -> Done {
        Ok(())
    }
}

/// A cluster that does nothing without a command.
#[derive(Clone)]
pub struct Stage<P: Play> {
    /// The state of the protocol's clients and laws.
    pub play: P,
    /// The names of the nodes.
    pub names: Names,
    /// The nodes. After a direct call, [`report`](Self::report) describes its effects.
    pub cluster: Cluster<P::Protocol>,
    /// The outputs of the present command.
    pub told: Vec<String>,
    /// Whether messages and writes are omitted.
    pub is_quiet: bool,
    /// Whether time passes for all nodes.
    pub(super) is_passing: bool,
    /// Whether deliveries share the next frame, instead of getting one each.
    pub(super) is_time_lapse: bool,
    /// The directions (from, to) in which messages are lost when they are sent.
    pub(super) lossy: Vec<(NodeId, NodeId)>,
    /// The messages that only `late` delivers.
    pub(super) delayed: Vec<Letter<P>>,
    pub(super) remembered: BTreeMap<String, Self>,
    pub(super) film: Film,
    /// The number of the cluster's sent messages at the last testimony.
    pub(super) witnessed: Option<usize>,
}

/// The frames of the present command, and the material for the next one.
#[derive(Clone, Default)]
pub(super) struct Film {
    pub(super) frames: Vec<Frame>,
    /// The outputs of the present command that need no place in a later frame.
    pub(super) shown: Vec<String>,
    /// The number of the cluster's sent messages that earlier frames have.
    sent: usize,
    received: Vec<Flight>,
}

impl<P: Play> Stage<P> {
    /// Creates a stage for [`Play::prepare`].
    pub fn new(play: P, names: Names, mut cluster: Cluster<P::Protocol>) -> Self {
        cluster.polling = Polling::EachInput;
        cluster.latency = std::time::Duration::ZERO;
        Self {
            play,
            names,
            cluster,
            told: Vec::new(),
            is_quiet: false,
            is_passing: false,
            is_time_lapse: false,
            lossy: Vec::new(),
            delayed: Vec::new(),
            remembered: BTreeMap::new(),
            film: Film::default(),
            witnessed: None,
        }
    }

    /// Executes `start` with these words.
    pub fn open(words: &[&str], bug: Option<&str>) -> Result<Box<dyn Scene>, String> {
        let bug = bug_named(P::BUGS, bug)?;
        let mut stage = P::prepare(words, bug)?;
        // The claims and laws must find a planted bug without the machine's own checks.
        stage.cluster.is_checked = bug.is_none();
        stage.is_passing = true;
        for id in stage.names.ids() {
            stage.cluster.restart(id);
        }
        stage.report()?;
        P::meet(&mut stage)?;
        stage.is_passing = false;
        stage.told.clear();
        // A page begins with the messages that are still in flight.
        stage.film = Film {
            sent: stage.cluster.sent.len(),
            ..Film::default()
        };
        Ok(Box::new(stage))
    }

    /// Returns the id of a node that has not crashed.
    pub fn running(&self, name: &str) -> Result<NodeId, String> {
        let id = self.names.node(name)?;
        let is_up = self.cluster.node(id).up;
        is_up.then_some(id).ok_or_else(|| format!("{name} is down"))
    }

    /// Delivers messages, and reports the effects of each.
    pub fn deliver(&mut self, letters: Vec<Letter<P>>) -> Done {
        for (index, letter) in letters.iter().enumerate() {
            let has_acted = !self.told.is_empty() || self.film.sent < self.cluster.sent.len();
            if self.film.frames.is_empty() && has_acted && !self.is_passing {
                self.take_frame(None, &letters[index..]);
            }
            let mut arrival = None;
            if self.reaches(letter.from, letter.to) {
                arrival = self.flight(letter);
            }
            self.film.received.extend(arrival.clone());
            self.cluster.deliver(letter.clone());
            let done = self.report();
            if arrival.is_some() && !self.is_time_lapse {
                self.take_frame(arrival, &letters[index + 1..]);
            }
            done?;
        }
        Ok(())
    }

    /// Delivers the selected messages until there are none.
    pub fn settle(&mut self, select: impl Fn(&Letter<P>) -> bool) -> Done {
        for _ in 0..10_000 {
            let letters = self.cluster.take(&select);
            if letters.is_empty() {
                return Ok(());
            }
            self.deliver(letters)?;
        }
        Err("the cluster does not come to rest".into())
    }

    /// Advances the time to `at`, and fires the timers of one node.
    pub fn tick(&mut self, id: NodeId, at: Instant) -> Done {
        self.cluster.now = self.cluster.now.max(at);
        self.cluster.input(id, Machine::tick);
        self.report()
    }

    /// Returns the deadline of a node, which must have one.
    pub fn deadline(&self, id: NodeId) -> Result<Instant, String> {
        let wake = self.cluster.node(id).machine.deadline();
        let at = wake.map(|wake| wake.at);
        at.ok_or_else(|| format!("{} waits for nothing", self.names.of(id)))
    }

    /// Adds a line about a node to the outputs. `text` follows the name directly.
    pub fn tell(&mut self, id: NodeId, text: &str) {
        self.told.push(format!("{}{text}", self.names.of(id)));
    }

    /// Describes and checks the effects since the last call.
    pub fn report(&mut self) -> Done {
        let mut history = std::mem::take(&mut self.cluster.history);
        let is_write = |effect: &Effect<_>| matches!(effect, Effect::Stored(_) | Effect::Begun(_));
        if P::TELLS_EVENTS_FIRST {
            for poll in history.chunk_by_mut(|a, b| a.1 == b.1 && !is_write(&a.2)) {
                poll.sort_by_key(|(.., effect)| effect.event().is_none());
            }
        }
        let has_stored = history.iter().any(|(.., effect)| is_write(effect));
        for (_, id, effect) in history {
            match effect {
                Effect::Sent(letter) => self.report_message(&letter),
                Effect::Begun(records) => {
                    let parts = P::pending(self, id, &records);
                    self.report_write(id, "begins to store", &parts);
                }
                Effect::Stored(records) => {
                    let mut parts = Vec::new();
                    for record in &records {
                        parts.extend(P::record(self, id, record)?);
                    }
                    self.report_write(id, "stores", &parts);
                }
                Effect::Told(event) => P::event(self, id, event)?,
            }
        }
        if has_stored { P::law(self) } else { Ok(()) }
    }

    /// Records the present moment. The messages in `next` have left the network and not arrived.
    pub(super) fn take_frame(&mut self, delivery: Option<Flight>, next: &[Letter<P>]) {
        let mut told = self.told.clone();
        for shown in &self.film.shown {
            if let Some(index) = told.iter().position(|it| it == shown) {
                told.remove(index);
            }
        }
        self.film.shown.extend(told.iter().cloned());

        let frame = Frame {
            delivery,
            received: std::mem::take(&mut self.film.received),
            sent: self.flights(&self.cluster.sent[self.film.sent..]),
            told,
            rows: self.rows(),
            flying: self.flights(&[next, &self.cluster.network, &self.delayed].concat()),
            broken: self.broken(),
        };
        self.film.frames.push(frame);
        self.film.sent = self.cluster.sent.len();
    }

    /// Describes a message, unless it is never shown.
    fn flight(&self, letter: &Letter<P>) -> Option<Flight> {
        if P::is_background(&letter.message) {
            return None;
        }
        let text = P::message(self, &letter.message);
        Some((row(letter.from), row(letter.to), text))
    }

    pub(super) fn flights(&self, letters: &[Letter<P>]) -> Vec<Flight> {
        letters.iter().filter_map(|it| self.flight(it)).collect()
    }

    fn broken(&self) -> Vec<(usize, usize)> {
        let mut broken = Vec::new();
        for (&from, sender) in &self.cluster.nodes {
            for to in self.cluster.ids().into_iter().filter(|to| *to != from) {
                if !sender.up || !self.reaches(from, to) || self.lossy.contains(&(from, to)) {
                    broken.push((row(from), row(to)));
                }
            }
        }
        broken
    }

    /// Returns whether a link is up, is not cut in this direction, and ends at a running node.
    fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        !self.cluster.cut.contains(&(from, to))
            && self.cluster.links.contains_key(&(from, to))
            && self.cluster.node(to).up
    }

    fn report_write(&mut self, id: NodeId, verb: &str, parts: &[String]) {
        if !parts.is_empty() && !self.is_quiet && !self.is_passing {
            self.tell(id, &format!(" {verb} {}", parts.join("; ")));
        }
    }

    fn report_message(&mut self, letter: &Letter<P>) {
        let is_background = P::is_background(&letter.message);
        let is_lost = self.lossy.contains(&(letter.from, letter.to));
        if is_lost || (is_background && !self.is_passing) {
            let network = &mut self.cluster.network;
            if let Some(index) = network.iter().rposition(|it| it == letter) {
                network.remove(index);
            }
        }
        if !is_background && !self.is_quiet && !self.is_passing {
            let to = self.names.of(letter.to);
            let header = P::header(&letter.message);
            let message = P::message(self, &letter.message);
            let fate = if is_lost { " (lost)" } else { "" };
            self.tell(letter.from, &format!(" -> {to}{header}: {message}{fate}"));
            self.film.shown.extend(self.told.last().cloned());
        }
    }
}

/// Returns the index of a node among the rows.
pub(super) const fn row(id: NodeId) -> usize {
    id.0 as usize - 1
}
