//! A played schedule as a trace, for the viewer of the simulator.

mod sentence;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod truth;

use std::collections::BTreeMap;

use synod_core::NodeId;
use synod_sim::trace::{Trace, What, Who};
use synod_testkit::transcript::{Flight, Frame, Line, Names, Row};

pub(crate) fn trace(title: &str, lines: &[Line<'_>]) -> Trace {
    let mut page = Page::default();
    page.trace.push(Who::World, What::Name, title);
    for group in lines.chunk_by(|a, b| a.comment().is_some() && b.comment().is_some()) {
        if group[0].comment().is_some() {
            page.trace.push(Who::World, What::Chapter, paragraph(group));
        } else {
            page.add(&group[0]);
        }
    }
    page.trace
}

/// A trace that grows by a command at a time.
#[derive(Default)]
struct Page {
    trace: Trace,
    /// The word after `start`.
    algorithm: String,
    /// The nodes in the order of their first appearance. A ring reorders its rows.
    nodes: Names,
    shown: Shown,
    /// The state at each `remember`, with the number of steps that led to it.
    remembered: BTreeMap<String, (u64, Shown)>,
}

/// The state in which the steps so far leave the page.
#[derive(Clone, Default)]
struct Shown {
    down: Vec<usize>,
    /// The messages in flight, with their numbers.
    flying: Vec<(u64, Flight)>,
    broken: Vec<(usize, usize)>,
}

impl Page {
    fn add(&mut self, line: &Line<'_>) {
        let words = line.words();
        let words = words.strip_prefix(&["quietly"]).unwrap_or(&words);
        if let ["start", algorithm, ..] = words {
            self.algorithm = (*algorithm).into();
        }

        // A comment above a remark is about this moment, so it needs a step. A claim that fails is
        // shown with the step that it is about, and any other failure in a step of its own.
        let last = self.trace.steps.back();
        let is_step = match words {
            _ if last.is_some_and(|it| it.what == What::Chapter) => true,
            ["expect", ..] => false,
            ["remember" | "show" | "picture", ..] => line.failure.is_some(),
            _ => true,
        };
        if is_step {
            for (number, frame) in line.frames.iter().enumerate() {
                if let Some(headline) = self.headline(line, words, number) {
                    self.trace.push(Who::World, What::Caption, headline);
                }
                if let (["back", "to", name], None) = (words, &line.failure) {
                    self.rewind(name);
                }
                self.show(frame);
            }
        }

        if let Some(why) = &line.failure {
            let text = format!("Line {}, \"{}\": {why}", line.number, line.text);
            self.trace.push(Who::World, What::Broken, text);
        } else if let ["remember", name] = words {
            let moment = (self.next_number(), self.shown.clone());
            self.remembered.insert((*name).into(), moment);
        }
    }

    /// Describes a frame of a line, unless the frame only completes the previous one.
    fn headline(&self, line: &Line<'_>, words: &[&str], number: usize) -> Option<String> {
        let frame = &line.frames[number];
        let nodes = Vec::from_iter(frame.rows.iter().map(|row| row.name.as_str()));
        if let Some((from, to, text)) = &frame.delivery {
            return Some(format!(
                "{} receives from {}: {text}.",
                nodes[*to], nodes[*from]
            ));
        }
        // Time passes only after the messages in flight have arrived.
        if number > 0 && words[0] != "pass" {
            return None;
        }
        // The sentence of the command would state what has not happened.
        if line.failure.is_some() && number + 1 == line.frames.len() {
            return Some(format!("The line \"{}\" fails.", line.words().join(" ")));
        }
        Some(sentence::of(&self.algorithm, words, &nodes).unwrap_or_else(|| words.join(" ") + "."))
    }

    fn rewind(&mut self, name: &str) {
        let (to, shown) = self.remembered[name].clone();
        self.trace.push(Who::World, What::Rewind { to }, "");
        self.shown = shown;
    }

    fn show(&mut self, frame: &Frame) {
        for row in &frame.rows {
            self.show_node(row);
        }
        self.show_links(&frame.broken);
        self.show_effects(frame);
    }

    fn show_node(&mut self, row: &Row) {
        let trace = &mut self.trace;
        let node = self.nodes.add(&row.name) as usize - 1;
        let who = Who::Node(node);
        if node == trace.nodes.len() {
            trace.nodes.push(NodeId(node as u64));
            trace.push(who, What::Name, &row.name);
        }
        let was_down = remove(&mut self.shown.down, &node);
        match (was_down, row.is_down) {
            (false, true) => trace.push(who, What::Crash, "is down"),
            (true, false) => trace.push(who, What::Start, "is up"),
            _ => {}
        }
        if row.is_down {
            self.shown.down.push(node);
        }

        if let Some(points) = &row.points {
            trace.push(who, What::Points, points.join("\n"));
        }
        let cells = row.cells.join("\n");
        if let Some((state, log)) = row.log {
            trace.push(who, state, &row.state);
            trace.push(who, log, cells);
        } else {
            let cells = (cells + "\n").replacen('\n', " (final)\n", row.committed);
            trace.push(who, What::Facts, format!("{}\n{cells}", row.state).trim());
        }
    }

    fn show_links(&mut self, broken: &[(usize, usize)]) {
        let before = std::mem::replace(&mut self.shown.broken, broken.to_vec());
        for &(from, to) in before.iter().chain(broken) {
            let is_broken = broken.contains(&(from, to));
            if is_broken != before.contains(&(from, to)) {
                self.trace
                    .push(Who::Node(from), What::Wire { to, is_broken }, "");
            }
        }
    }

    /// Adds the outputs of a frame, and the fate of each message.
    ///
    /// | in flight before | in flight now | received | step |
    /// |---|---|---|---|
    /// | yes | yes | | none, but a copy that `repeat` delivers is received |
    /// | no | yes | | sent |
    /// | either | no | yes | received |
    /// | either | no | no | lost |
    fn show_effects(&mut self, frame: &Frame) {
        let mut new = frame.flying.clone();
        let mut received = frame.received.clone();
        for (message, flight) in std::mem::take(&mut self.shown.flying) {
            let (from, to, ref text) = flight;
            if remove(&mut new, &flight) {
                self.shown.flying.push((message, flight));
            } else if remove(&mut received, &flight) {
                self.trace
                    .push(Who::Node(to), What::Receive { message, from }, text);
            } else {
                self.trace
                    .push(Who::Node(from), What::Lost { message, to }, text);
            }
        }

        // The other messages were never shown in flight, so equal ones can share a step.
        for ((from, to, text), count) in surplus(&received, &[]) {
            let message = self.next_number();
            self.trace.push(
                Who::Node(*to),
                What::Receive {
                    message,
                    from: *from,
                },
                times(text, count),
            );
        }
        for text in &frame.told {
            self.trace.push(Who::World, What::Detail, text);
        }
        for ((from, to, text), count) in surplus(&frame.sent, &[&received[..], &new].concat()) {
            let message = self.next_number();
            self.trace.push(
                Who::Node(*from),
                What::Lost { message, to: *to },
                times(text, count),
            );
        }
        for (from, to, text) in new {
            let message = self.next_number();
            self.trace
                .push(Who::Node(from), What::Send { message, to }, &text);
            self.shown.flying.push((message, (from, to, text)));
        }
    }

    /// Returns the number of the next step, which is also that of a message that it introduces.
    fn next_number(&self) -> u64 {
        self.trace.steps.len() as u64
    }
}

/// Joins the comments with which these lines begin.
pub(crate) fn paragraph(lines: &[Line<'_>]) -> String {
    Vec::from_iter(lines.iter().map_while(Line::comment)).join(" ")
}

/// Removes the first item that equals `item`. Returns whether there was one.
fn remove<T: PartialEq>(items: &mut Vec<T>, item: &T) -> bool {
    let index = items.iter().position(|it| it == item);
    index.map(|index| items.remove(index)).is_some()
}

/// Counts how much more often each message is in `all` than in `others`, in the order of `all`.
fn surplus<'a>(all: &'a [Flight], others: &[Flight]) -> Vec<(&'a Flight, usize)> {
    let mut counts = BTreeMap::new();
    for flight in all {
        *counts.entry(flight).or_insert(0_usize) += 1;
    }
    for flight in others {
        if let Some(count) = counts.get_mut(flight) {
            *count = count.saturating_sub(1);
        }
    }
    let counted = all.iter().filter_map(|it| Some((it, counts.remove(it)?)));
    counted.filter(|(_, count)| *count > 0).collect()
}

fn times(text: &str, count: usize) -> String {
    match count {
        1 => text.into(),
        _ => format!("{text} ({count} times)"),
    }
}
