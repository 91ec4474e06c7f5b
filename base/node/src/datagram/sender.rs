//! The sending half of a connection: it cuts bytes into segments, and resends those that are lost.

use alloc::collections::VecDeque;
use core::mem;
use core::time::Duration;

use bytes::{Buf as _, BytesMut};
use synod_core::Instant;

use super::congestion::NewReno;
use super::planted::{Planted, planted};
use super::rtt::{KEEPALIVE, RttEstimator};
use super::wire::{Ack, FIRST_CREDIT, OVERHEAD, SHORTEST, SPAN};

/// The most bytes that are written and not acknowledged.
const BUFFER: usize = 256 << 10;

/// The probe time-outs in a row that show persistent congestion. RFC 9002 §7.6.1 takes the time of
/// as many.
const PERSISTENT_CONGESTION_THRESHOLD: u32 = 3;

pub(super) struct Sender {
    pub(super) rtt: RttEstimator,
    congestion: NewReno,
    /// The bytes of the segments in `sent`, and then `unsent` further ones.
    held: BytesMut,
    unsent: usize,
    end: End,
    /// The segments from the first one that has not arrived.
    sent: VecDeque<Sent>,
    /// The number of the first of these.
    first: u64,
    /// The bytes that were ever cut into segments, and the most that the receiver allows.
    offset: u64,
    credit: u64,
    /// The last stamp that was sent, and the latest that has arrived.
    stamp: Instant,
    echo: Instant,
    /// The probes since a segment has arrived, and the time of the last one.
    pto_count: u32,
    probed: Instant,
    /// The time at which the first segment became the first.
    advanced: Instant,
    planted: Planted,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Open,
    Wanted,
    Sent,
}

struct Sent {
    /// The length of its payload.
    len: usize,
    /// The stamp of its last datagram.
    stamp: Instant,
    fate: Fate,
    /// The last time that it was taken for lost.
    loss: Option<Loss>,
}

#[derive(Clone, Copy)]
struct Loss {
    /// The stamp of the datagram, and the recovery period that has counted it.
    stamp: Instant,
    period: Instant,
    /// The stamp of its first repeat, or `NEVER`.
    repeated: Instant,
}

impl Sent {
    /// Returns the length of its datagram, which is what it takes of the window.
    const fn cost(&self) -> usize {
        OVERHEAD + self.len
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    InFlight,
    Lost,
    Acked,
}

impl Sender {
    pub(super) fn new(planted: Planted) -> Self {
        Self {
            rtt: RttEstimator::new(),
            congestion: NewReno::new(),
            held: BytesMut::new(),
            unsent: 0,
            end: End::Open,
            sent: VecDeque::new(),
            first: 0,
            offset: 0,
            credit: FIRST_CREDIT as u64,
            stamp: Instant::START,
            echo: Instant::START,
            pto_count: 0,
            probed: Instant::START,
            advanced: Instant::START,
            planted,
        }
    }

    /// Takes as many bytes as there is room for, and returns their number.
    pub(super) fn write(&mut self, bytes: &[u8]) -> usize {
        let len = bytes.len().min(BUFFER - self.held.len());
        self.held.extend_from_slice(&bytes[..len]);
        self.unsent += len;
        len
    }

    /// Returns whether a write would take many bytes. A writer is not woken for each ack.
    pub(super) fn has_room(&self) -> bool {
        self.is_open() && self.held.len() <= BUFFER / 4 * 3
    }

    pub(super) const fn has_unsent(&self) -> bool {
        self.unsent > 0
    }

    /// Ends the stream after the written bytes.
    pub(super) fn close(&mut self) {
        if self.is_open() {
            self.end = End::Wanted;
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.end == End::Open
    }

    /// Returns whether all bytes and the end have arrived.
    pub(super) fn is_done(&self) -> bool {
        self.end == End::Sent && self.sent.is_empty()
    }

    /// Returns since when the first segment waits for its acknowledgement, or `NEVER`.
    pub(super) fn waits_since(&self) -> Instant {
        self.sent.front().map_or(Instant::NEVER, |_| self.advanced)
    }

    /// Returns whether the path seems to lose only long datagrams (RFC 8899 §4.3): the first segment
    /// is one, and a datagram that was sent long after it has arrived.
    pub(super) fn has_black_hole(&self) -> bool {
        let is_long = |first: &Sent| first.cost() > SHORTEST.into();
        self.sent.front().is_some_and(is_long) && self.echo >= self.advanced + KEEPALIVE
    }

    /// Returns the stamp for a datagram.
    pub(super) fn next_stamp(&mut self, now: Instant) -> Instant {
        self.stamp = now.max(self.stamp + Duration::from_nanos(1));
        self.stamp
    }

    pub(super) fn on_ack_received(&mut self, now: Instant, ack: &Ack, room: usize) {
        self.credit = self.credit.max(ack.credit);
        // Only the first ack of the latest stamp is a sample of the RTT (RFC 9002 §5.1).
        if self.echo < ack.echo && ack.echo <= self.stamp {
            self.echo = ack.echo;
            if ack.is_prompt {
                self.rtt.update(now.since(ack.echo));
            }
        }

        let in_flight = self.in_flight();
        let mut newly_acked = 0;
        for (number, sent) in (self.first..).zip(&mut self.sent) {
            let is_early = |bit| bit < SPAN as u64 && ack.early >> bit & 1 == 1;
            let is_acked = number.checked_sub(ack.next).is_none_or(is_early);
            if !is_acked || sent.fate == Fate::Acked {
                continue;
            }
            // If no repeat has arrived, the datagram was only late (RFC 3522 §3.2).
            if let Some(loss) = sent.loss
                && ack.echo < loss.repeated
            {
                self.rtt.on_spurious_loss(now.since(loss.stamp));
                self.congestion.on_spurious_loss(loss.period);
            }
            sent.fate = Fate::Acked;
            newly_acked += sent.cost();
            self.pto_count = 0;
        }
        self.congestion
            .on_ack(newly_acked, in_flight, OVERHEAD + room);
        while let Some(sent) = self.sent.front().filter(|it| it.fate == Fate::Acked) {
            self.held.advance(sent.len);
            self.sent.pop_front();
            self.first += 1;
            self.advanced = now;
        }
    }

    /// Passes each segment that is due to `send`: its stamp, its number, and a payload of at most
    /// `room` bytes.
    pub(super) fn transmit(
        &mut self,
        now: Instant,
        room: usize,
        send: &mut dyn FnMut(Instant, u64, &[u8]),
    ) {
        let is_due = now >= self.deadline();
        if is_due {
            self.detect_lost_segments(now);
        }
        // A probe is a single segment. Its ack shows which others are lost (RFC 9002 §6.2.4).
        let mut probes = is_due && now >= self.deadline();
        if probes {
            self.pto_count += u32::from(!planted!(self.planted, SkipBackoff));
            self.probed = now;
            if self.pto_count >= PERSISTENT_CONGESTION_THRESHOLD {
                self.congestion.on_persistent_congestion();
            }
        }

        let mut in_flight = self.in_flight();
        let mut start = 0;
        for at in 0..SPAN {
            let has_room = in_flight < self.congestion.window();
            if at == self.sent.len() && !(has_room && self.cut(now, room)) {
                break;
            }
            let Sent { fate, len, .. } = self.sent[at];
            let is_probe = fate != Fate::Acked && mem::take(&mut probes);
            if is_probe || (fate == Fate::Lost && has_room) {
                let stamp = self.next_stamp(now);
                let sent = &mut self.sent[at];
                if let Some(loss) = &mut sent.loss {
                    loss.repeated = loss.repeated.min(stamp);
                }
                sent.stamp = stamp;
                sent.fate = Fate::InFlight;
                in_flight += if fate == Fate::Lost { sent.cost() } else { 0 };
                send(stamp, self.first + at as u64, &self.held[start..][..len]);
            }
            start += len;
        }
    }

    /// Returns when the oldest segment in flight counts as lost, or a probe is due.
    pub(super) fn deadline(&self) -> Instant {
        let in_flight = self.sent.iter().filter(|it| it.fate == Fate::InFlight);
        match in_flight.map(|it| it.stamp).min() {
            None => Instant::NEVER,
            Some(oldest) if oldest <= self.echo => oldest + self.rtt.loss_delay(),
            Some(oldest) => oldest.max(self.probed) + self.rtt.pto(self.pto_count),
        }
    }

    /// Applies the time threshold of RFC 9002 §6.1.2. The packet threshold of §6.1.1 is left out,
    /// because it would take most reordering for loss.
    fn detect_lost_segments(&mut self, now: Instant) {
        let delay = self.rtt.loss_delay();
        for sent in &mut self.sent {
            if sent.fate == Fate::InFlight && sent.stamp <= self.echo && sent.stamp + delay <= now {
                sent.fate = Fate::Lost;
                if self.congestion.on_congestion_event(sent.stamp, self.stamp) {
                    self.rtt.on_recovery();
                }
                sent.loss = Some(Loss {
                    stamp: sent.stamp,
                    period: self.congestion.recovery_start_time(),
                    repeated: Instant::NEVER,
                });
            }
        }
    }

    /// Appends a new segment if there is one. It counts as lost, so that it is sent like one.
    fn cut(&mut self, now: Instant, room: usize) -> bool {
        let credit = usize::try_from(self.credit.saturating_sub(self.offset)).ok();
        let credit = credit.filter(|_| !planted!(self.planted, IgnoreCredit));
        let len = self.unsent.min(room).min(credit.unwrap_or(room));
        if self.unsent == 0 && self.end == End::Wanted {
            self.end = End::Sent;
        } else if len == 0 {
            return false;
        }
        if self.sent.is_empty() {
            self.advanced = now;
        }
        self.unsent -= len;
        self.offset += len as u64;
        self.sent.push_back(Sent {
            len,
            stamp: now,
            fate: Fate::Lost,
            loss: None,
        });
        true
    }

    fn in_flight(&self) -> usize {
        let in_flight = self.sent.iter().filter(|it| it.fate == Fate::InFlight);
        in_flight.map(Sent::cost).sum()
    }
}
