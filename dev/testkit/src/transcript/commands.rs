//! The commands that the transcripts of all protocols have.

use synod_core::NodeId;

use super::names::number;
use super::scene::{Frame, Row, Scene, Testimony};
use super::stage::{Done, Letter, Play, Stage};
use super::witness;
use crate::cluster::ms;

impl<P: Play> Scene for Stage<P> {
    fn act(&mut self, line: &str) -> Result<Vec<String>, String> {
        self.told.clear();
        self.film.shown.clear();
        let words = Vec::from_iter(line.split_whitespace());
        let quiet = words.strip_prefix(&["quietly"]);
        self.is_quiet = quiet.is_some();
        let words = quiet.unwrap_or(&words);
        if !P::command(self, words)? {
            self.command(words)?;
        }
        self.report()?;
        P::law(self)?;
        Ok(self.told.clone())
    }

    fn rows(&self) -> Vec<Row> {
        Vec::from_iter(self.cluster.nodes.values().map(|node| {
            let mut row = P::view(self, node.id);
            row.is_down = !node.up;
            if !node.writing.is_empty() {
                row.state += ", its last write is not durable";
            }
            row
        }))
    }

    fn frames(&mut self, _: Vec<String>) -> Vec<Frame> {
        // A failure may have ended `pass` early.
        self.is_passing = false;
        self.is_time_lapse = false;
        self.take_frame(None, &[]);
        std::mem::take(&mut self.film.frames)
    }

    fn testify(&mut self) -> Testimony {
        witness::testify(self)
    }
}

impl<P: Play> Stage<P> {
    /// Crashes a node after `kept` records of its pending writes have reached the disk.
    pub fn crash(&mut self, name: &str, kept: usize) -> Done {
        let id = self.running(name)?;
        self.cluster.crash_keeping(id, kept);
        self.cluster.free(id);
        let stays = |letter: &Letter<P>| letter.from != id && letter.to != id;
        self.cluster.network.retain(stays);
        self.delayed.retain(stays);
        P::crashed(self, id)?;
        self.report()
    }

    /// Starts a node that is down.
    pub fn restart(&mut self, name: &str) -> Done {
        let id = self.names.node(name)?;
        if self.cluster.node(id).up {
            return Err(format!("{name} is up"));
        }
        self.cluster.restart(id);
        P::restarted(self, id)?;
        self.report()
    }

    fn command(&mut self, words: &[&str]) -> Done {
        match words {
            ["expect", claim @ ..] => self
                .names
                .expect(claim, |id, claim| P::found(self, id, claim))?,
            ["remember", name] => {
                let copy = self.clone();
                self.remembered.insert((*name).into(), copy);
            }
            ["back", "to", name] => {
                let past = self.remembered.get(*name).cloned();
                let past = past.ok_or_else(|| format!("{name} is not remembered"))?;
                let remembered = std::mem::take(&mut self.remembered);
                *self = Self { remembered, ..past };
            }

            ["crash", name, "keeping", kept] => self.tear(name, number(kept)? as usize)?,
            ["crash", names @ ..] => {
                self.names.nodes(names)?;
                names.iter().try_for_each(|name| self.crash(name, 0))?;
            }
            ["restart" | "boot", names @ ..] => {
                self.names.nodes(names)?;
                names.iter().try_for_each(|name| self.restart(name))?;
            }

            ["stall", name] => self.stall(name)?,
            ["free", name] => self.free(name)?,
            ["sync", name] => {
                if !self.cluster.sync(self.running(name)?) {
                    return Err(format!("{name} writes nothing"));
                }
            }

            ["wake", name] => {
                let id = self.running(name)?;
                self.tick(id, self.deadline(id)?)?;
            }
            ["pass", millis, "ms"] => self.pass(number(millis)?)?,
            ["pass", ..] => return Err("write a time as in `pass 200 ms`, with spaces".into()),
            _ => self.network_command(words)?,
        }
        Ok(())
    }

    fn network_command(&mut self, words: &[&str]) -> Done {
        match words {
            ["drop" | "repeat" | "delay", ..] if P::KEEPS_ORDER => {
                return Err("a link loses nothing while it is up, and repeats nothing".into());
            }
            ["deliver", pattern @ ..] => {
                let letters = self.take(pattern)?;
                self.deliver(letters)?;
            }
            ["drop", pattern @ ..] => drop(self.take(pattern)?),
            ["repeat", pattern @ ..] => {
                let letters = self.take(pattern)?;
                self.cluster.network.extend(letters.iter().cloned());
                // A frame would count the copies that wait as further messages in flight.
                for letter in letters {
                    self.deliver(vec![letter])?;
                }
            }
            ["delay", pattern @ ..] => {
                let letters = self.take(pattern)?;
                self.delayed.extend(letters);
            }
            ["late", from, "->", to] => {
                let way = self.way(from, to)?;
                let letters = self.delayed.extract_if(.., |it| (it.from, it.to) == way);
                let letters = at_least_one(letters.collect())?;
                self.deliver(letters)?;
            }
            ["step"] => self.network_command(&["deliver", "*", "->", "*"])?,
            ["settle"] => self.settle(|_| true)?,
            ["talk", one, other] => {
                let pair = self.names.nodes(&[one, other])?;
                self.settle(|it| pair.contains(&it.from) && pair.contains(&it.to))?;
            }

            ["cut", from, "->", to] => {
                let way = self.way(from, to)?;
                self.cluster.cut.push(way);
            }
            ["cut", one, other] => {
                let (one, other) = self.way(one, other)?;
                self.cluster.part(one, other);
            }
            ["isolate", names @ ..] => {
                let group = self.names.nodes(names)?;
                let mut others = self.cluster.ids();
                others.retain(|id| !group.contains(id));
                if others.is_empty() {
                    return Err("there is no other node".into());
                }
                for other in others {
                    let ways = group.iter().flat_map(|id| [(*id, other), (other, *id)]);
                    self.lossy.extend(ways);
                }
            }
            ["heal"] => self.heal(),
            _ => return Err("this is not a command: see dev/testkit/transcripts.md".into()),
        }
        Ok(())
    }

    fn stall(&mut self, name: &str) -> Done {
        let id = self.running(name)?;
        if self.cluster.stuck.contains(&id) {
            return Err(format!("the disk of {name} is stalled already"));
        }
        self.cluster.stuck.push(id);
        Ok(())
    }

    fn free(&mut self, name: &str) -> Done {
        let id = self.running(name)?;
        if !self.cluster.stuck.contains(&id) {
            return Err(format!("the disk of {name} is not stalled"));
        }
        self.cluster.free(id);
        Ok(())
    }

    fn tear(&mut self, name: &str, kept: usize) -> Done {
        let writing = &self.cluster.node(self.running(name)?).writing;
        let pending: usize = writing.iter().map(|(_, records)| records.len()).sum();
        if kept >= pending {
            return Err(format!("{name} writes {pending} records, so none is lost"));
        }
        self.crash(name, kept)
    }

    /// Advances the time of all nodes. Messages arrive at once. Those in flight, and the answers to
    /// them, get a frame each; those of timers can be thousands, so they share one.
    fn pass(&mut self, millis: u64) -> Done {
        if millis > 600_000 {
            return Err(format!("at most 600000 ms pass at once, not {millis}"));
        }
        let end = self.cluster.now + ms(millis);
        self.is_passing = true;
        self.settle(|_| true)?;
        self.is_time_lapse = true;
        while let Some(at) = self.cluster.next_event().filter(|at| *at <= end) {
            self.cluster.now = at;
            self.cluster.tick();
            self.report()?;
            self.settle(|_| true)?;
        }
        self.cluster.now = end;
        self.is_time_lapse = false;
        self.is_passing = false;
        Ok(())
    }

    /// Ends all losses. A link that must lose nothing is replaced by a new one.
    fn heal(&mut self) {
        let ways = [self.cluster.cut.split_off(0), self.lossy.split_off(0)].concat();
        let running = self.cluster.running();
        for (index, &one) in running.iter().enumerate().filter(|_| P::KEEPS_ORDER) {
            for &other in &running[index + 1..] {
                if ways.contains(&(one, other)) || ways.contains(&(other, one)) {
                    self.cluster.connect(one, other);
                }
            }
        }
    }

    /// Removes the messages that match `FROM -> TO KIND` from the network.
    fn take(&mut self, pattern: &[&str]) -> Result<Vec<Letter<P>>, String> {
        let [from, "->", to, kind @ ..] = pattern else {
            return Err("name messages as in `A -> B`, with spaces".into());
        };
        let (from, to, kind) = (
            self.node_or_any(from)?,
            self.node_or_any(to)?,
            kind.join(" "),
        );
        let mut taken = Vec::new();
        let mut rest: Vec<Letter<P>> = Vec::new();
        for letter in self.cluster.network.clone() {
            let message = P::message(self, &letter.message);
            let is_word = |end: &str| end.is_empty() || end.starts_with([' ', ',']);
            let matches = from.is_none_or(|id| id == letter.from)
                && to.is_none_or(|id| id == letter.to)
                && (kind.is_empty() || message.strip_prefix(&kind).is_some_and(is_word));
            let is_earlier = |other: &Letter<P>| (other.from, other.to) == (letter.from, letter.to);
            if !matches {
                rest.push(letter);
            } else if P::KEEPS_ORDER && rest.iter().any(is_earlier) {
                return Err("a link keeps order, and an earlier message is in flight".into());
            } else {
                taken.push(letter);
            }
        }
        self.cluster.network = rest;
        at_least_one(taken)
    }

    /// Returns the ends of a link.
    fn way(&self, from: &str, to: &str) -> Result<(NodeId, NodeId), String> {
        let way = (self.names.node(from)?, self.names.node(to)?);
        if from == to {
            return Err(format!("{from} has no link to itself"));
        }
        Ok(way)
    }

    fn node_or_any(&self, name: &str) -> Result<Option<NodeId>, String> {
        (name != "*").then(|| self.names.node(name)).transpose()
    }
}

fn at_least_one<T>(letters: Vec<T>) -> Result<Vec<T>, String> {
    if letters.is_empty() {
        return Err("no such message is in flight".into());
    }
    Ok(letters)
}
