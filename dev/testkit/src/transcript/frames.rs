//! The moments of a run, as pages show them.

use synod_core::NodeId;

use super::scene::{Row, Scene as _};
use super::stage::{Letter, Play, Stage};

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

/// The frames of the present command, and the material for the next one.
#[derive(Clone, Default)]
pub(super) struct Film {
    pub(super) frames: Vec<Frame>,
    /// The outputs of the present command that need no place in a later frame.
    pub(super) shown: Vec<String>,
    /// The number of the cluster's sent messages that earlier frames have.
    pub(super) sent: usize,
    pub(super) received: Vec<Flight>,
}

impl<P: Play> Stage<P> {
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
    pub(super) fn flight(&self, letter: &Letter<P>) -> Option<Flight> {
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
                if !sender.up || !self.cluster.reaches(from, to) || self.lossy.contains(&(from, to))
                {
                    broken.push((row(from), row(to)));
                }
            }
        }
        broken
    }
}

pub(super) const fn row(id: NodeId) -> usize {
    id.0 as usize - 1
}
