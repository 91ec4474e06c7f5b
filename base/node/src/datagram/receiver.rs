//! The receiving half of a connection: it puts segments in order, and decides when to acknowledge.

use alloc::collections::BTreeMap;

use bytes::{Buf as _, BytesMut};
use synod_core::Instant;

use super::planted::{Planted, planted};
use super::rtt::MAX_ACK_DELAY;
use super::wire::{Ack, FIRST_CREDIT, OVERHEAD, SPAN};

/// The most bytes that have arrived and are not read.
const BUFFER: u64 = 256 << 10;

/// The bytes of datagrams after which an ack no longer waits: half of the least window.
const UNACKED: usize = 8 << 10;

pub(super) struct Receiver {
    /// The bytes that can be read.
    ready: BytesMut,
    /// The segments after a gap, by number.
    early: BTreeMap<u64, Vec<u8>>,
    /// The number of the first missing segment.
    next: u64,
    has_ended: bool,
    /// The bytes of the stream that have arrived, that were read, and that the last ack allowed.
    arrived: u64,
    consumed: u64,
    sent_credit: u64,
    echo: Instant,
    /// The bytes of the datagrams with a segment since the last ack.
    unacked: usize,
    /// The time at which an ack is due.
    due: Instant,
    /// How often an ack is still repeated, because the sender waits for its credit.
    repeats: u8,
    planted: Planted,
}

impl Receiver {
    pub(super) fn new(planted: Planted) -> Self {
        Self {
            ready: BytesMut::new(),
            early: BTreeMap::new(),
            next: 0,
            has_ended: false,
            arrived: 0,
            consumed: 0,
            sent_credit: FIRST_CREDIT as u64,
            echo: Instant::START,
            unacked: 0,
            due: Instant::NEVER,
            repeats: 0,
            planted,
        }
    }

    pub(super) fn on_datagram(
        &mut self,
        now: Instant,
        stamp: Instant,
        segment: Option<u64>,
        payload: &[u8],
    ) {
        self.echo = self.echo.max(stamp);
        let Some(number) = segment else {
            return;
        };
        // The sender must learn of a gap, a repeat and the end at once.
        let is_usual = number == self.next && self.early.is_empty() && !payload.is_empty();
        self.unacked = self.unacked.saturating_add(OVERHEAD + payload.len());
        if is_usual && self.unacked < UNACKED {
            self.due = self.due.min(now + MAX_ACK_DELAY);
        } else {
            self.hurry();
        }

        let is_expected = (self.next..self.next + SPAN as u64).contains(&number);
        let has_room = self.arrived + payload.len() as u64 <= self.credit();
        if !is_expected || !has_room || self.has_ended || self.early.contains_key(&number) {
            return;
        }
        self.arrived += payload.len() as u64;
        if number != self.next && !planted!(self.planted, IgnoreOrder) {
            self.early.insert(number, payload.to_vec());
            return;
        }
        self.append(payload);
        while let Some(payload) = self.early.remove(&self.next) {
            self.append(&payload);
        }
    }

    fn append(&mut self, payload: &[u8]) {
        self.ready.extend_from_slice(payload);
        self.has_ended |= payload.is_empty();
        self.next += 1;
    }

    pub(super) fn ready(&self) -> &[u8] {
        &self.ready
    }

    /// Returns whether the stream ends after the bytes that are ready.
    pub(super) const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Removes bytes that are ready.
    pub(super) fn consume(&mut self, len: usize) {
        self.ready.advance(len);
        self.consumed += len as u64;
        if self.credit() - self.sent_credit >= self.buffer() / 4 {
            self.hurry();
        }
    }

    /// Makes an ack due at once.
    pub(super) const fn hurry(&mut self) {
        self.due = Instant::START;
    }

    pub(super) const fn deadline(&self) -> Instant {
        self.due
    }

    pub(super) fn ack(&self) -> Ack {
        let bit = |number: &u64| 1 << (number - self.next);
        Ack {
            echo: self.echo,
            is_prompt: self.unacked > 0,
            next: self.next,
            early: self.early.keys().map(bit).fold(0, |all, it: u128| all | it),
            credit: self.credit(),
        }
    }

    /// Notes that the [`ack`](Self::ack) was sent.
    pub(super) fn on_ack_sent(&mut self, now: Instant) {
        let is_awaited = self.arrived == self.sent_credit && self.arrived < self.credit();
        self.repeats = if is_awaited {
            2
        } else {
            self.repeats.saturating_sub(1)
        };
        self.sent_credit = self.credit();
        self.unacked = 0;
        self.due = match self.repeats {
            0 => Instant::NEVER,
            _ => now + MAX_ACK_DELAY,
        };
    }

    fn credit(&self) -> u64 {
        self.consumed + self.buffer()
    }

    /// The buffer grows as it is read, so a connection that no handshake has admitted stays small.
    fn buffer(&self) -> u64 {
        (FIRST_CREDIT as u64 + self.consumed.min(BUFFER) * 4).min(BUFFER)
    }
}
