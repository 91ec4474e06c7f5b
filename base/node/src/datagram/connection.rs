//! One connection: an ordered stream of bytes in both directions, with its timers.

use alloc::sync::Arc;
use core::task::Poll;
use core::time::Duration;
use std::io::{self, ErrorKind};

use bytes::Bytes;
use synod_core::Instant;
use synod_time::Backoff;

use super::planted::Planted;
use super::receiver::Receiver;
use super::rtt::KEEPALIVE;
use super::sender::Sender;
use super::wire::{Body, Header, Name, OVERHEAD};

/// The time without a datagram of the peer after which a connection ends.
pub(super) const SILENCE: Duration = Duration::from_secs(5);

/// The time for which a segment may get lost again and again, although the peer answers.
const STALL: Duration = Duration::from_secs(10);

/// The pauses between the requests for a connection.
const REQUESTS: Backoff = Backoff::new(Duration::from_millis(50), KEEPALIVE);

pub(super) struct Connection {
    pub(super) address: Arc<str>,
    own: Name,
    /// `None` until the offer has arrived.
    peer: Option<Name>,
    /// The longest datagram that both ends take.
    longest: u16,
    sender: Sender,
    receiver: Receiver,
    /// The requests that were sent for this connection.
    requests: u32,
    /// The time of the last datagram of the peer, or that of the start.
    heard: Instant,
    /// The time at which this end sends a datagram even if it has nothing to say.
    speaks: Instant,
    failure: Option<io::Error>,
}

impl Connection {
    /// Makes a connection. Without the name of the peer, it asks for one.
    pub(super) fn new(
        now: Instant,
        address: Arc<str>,
        own: Name,
        peer: Option<Name>,
        longest: u16,
        planted: Planted,
    ) -> Self {
        Self {
            address,
            own,
            peer,
            longest,
            sender: Sender::new(planted),
            receiver: Receiver::new(planted),
            requests: 0,
            heard: now,
            speaks: now,
            failure: None,
        }
    }

    /// Takes a datagram, and returns whether it belongs to this connection.
    pub(super) fn deliver(&mut self, now: Instant, header: &Header, payload: &[u8]) -> bool {
        let is_other = header.to != self.own || self.peer.is_some_and(|it| it != header.from);
        if is_other || self.has_failed() {
            return false;
        }
        self.longest = self.longest.min(header.longest);
        match (header.body, self.peer) {
            (Body::Offer, None) => {
                self.peer = Some(header.from);
                self.speaks = now;
                // After a repeat, the offer may answer any of the requests.
                if self.requests == 1 {
                    self.sender.rtt.update(now.since(self.heard));
                }
            }
            (Body::Reset, None) => self.failure = Some(ErrorKind::ConnectionRefused.into()),
            (Body::Reset, Some(_)) => self.failure = Some(ErrorKind::ConnectionReset.into()),
            (
                Body::Stream {
                    stamp,
                    ack,
                    segment,
                },
                Some(_),
            ) => {
                self.sender.on_ack_received(now, &ack, self.room());
                self.receiver.on_datagram(now, stamp, segment, payload);
            }
            (Body::Open | Body::Offer | Body::Stream { .. }, _) => return false,
        }
        self.heard = now;
        true
    }

    /// Passes each datagram that is due to `send`, with its address. `hint` may explain a silence.
    pub(super) fn transmit(
        &mut self,
        now: Instant,
        send: &mut dyn FnMut(&Arc<str>, Bytes),
        hint: &dyn Fn() -> String,
    ) {
        if self.has_failed() {
            return;
        }
        if let Some(why) = self.timed_out(now, hint) {
            self.failure = Some(io::Error::new(ErrorKind::TimedOut, why));
            return;
        }
        let open = self.header(Body::Open);
        if self.peer.is_none() {
            if now >= self.speaks {
                self.speaks = now + REQUESTS.ceiling(self.requests);
                self.requests += 1;
                send(&self.address, open.seal(&[]));
            }
            return;
        }

        let (ack, room) = (self.receiver.ack(), self.room());
        let mut has_spoken = false;
        let mut speak = |stamp, segment, payload: &[u8]| {
            let body = Body::Stream {
                stamp,
                ack,
                segment,
            };
            send(&self.address, Header { body, ..open }.seal(payload));
        };
        self.sender
            .transmit(now, room, &mut |stamp, number, payload| {
                has_spoken = true;
                speak(stamp, Some(number), payload);
            });
        // A medium may lose only the long datagrams. Then segments are no signs of life.
        let is_heard = has_spoken && now < self.sender.waits_since() + KEEPALIVE;
        let sends_ack = !is_heard && now >= self.speaks.min(self.receiver.deadline());
        if sends_ack {
            speak(self.sender.next_stamp(now), None, &[]);
        }
        if sends_ack || has_spoken {
            self.receiver.on_ack_sent(now);
        }
        if sends_ack || is_heard {
            self.speaks = now + KEEPALIVE;
        }
    }

    fn timed_out(&self, now: Instant, hint: &dyn Fn() -> String) -> Option<String> {
        if now >= self.heard + SILENCE {
            return Some(format!("no datagram has arrived for {SILENCE:?}{}", hint()));
        }
        (now >= self.sender.waits_since() + STALL).then(|| stall(self.longest))
    }

    /// Returns the limit of this connection, if its path seems to lose datagrams of that length.
    pub(super) fn black_hole(&self) -> Option<u16> {
        self.sender.has_black_hole().then_some(self.longest)
    }

    /// Returns whether a read or a write may have made a datagram due.
    pub(super) fn has_output(&self) -> bool {
        self.sender.has_unsent() || self.receiver.deadline() == Instant::START
    }

    /// Returns the time for the next call of [`transmit`](Self::transmit).
    pub(super) fn deadline(&self) -> Instant {
        if self.has_failed() {
            return Instant::NEVER;
        }
        let ends = (self.heard + SILENCE).min(self.sender.waits_since() + STALL);
        let resends = self.sender.deadline();
        ends.min(resends)
            .min(self.receiver.deadline())
            .min(self.speaks)
    }

    /// Returns the datagram that tells the peer of the end, if it may believe in the connection.
    pub(super) fn reset(&self) -> Option<Header> {
        (self.peer.is_some() && !self.has_failed()).then(|| self.header(Body::Reset))
    }

    /// Sends a datagram at once, which a peer that has restarted answers with a reset.
    pub(super) const fn poke(&mut self) {
        self.receiver.hurry();
    }

    pub(super) fn poll_open(&self) -> Poll<io::Result<()>> {
        match self.peer {
            Some(_) => Poll::Ready(Ok(())),
            None => self.poll_failure().map(Err),
        }
    }

    /// Shows the bytes that have arrived to `take`, which returns how many it has used. Returns that
    /// number, or 0 at the end of the stream.
    pub(super) fn poll_read(
        &mut self,
        take: impl FnOnce(&[u8]) -> usize,
    ) -> Poll<io::Result<usize>> {
        if self.receiver.ready().is_empty() && !self.receiver.has_ended() {
            return self.poll_failure().map(Err);
        }
        let len = take(self.receiver.ready());
        self.receiver.consume(len);
        Poll::Ready(Ok(len))
    }

    pub(super) fn is_readable(&self) -> bool {
        !self.receiver.ready().is_empty() || self.receiver.has_ended() || self.has_failed()
    }

    /// Takes bytes from the front of `slices`, and returns their number.
    pub(super) fn poll_write(&mut self, slices: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if self.has_failed() {
            return self.poll_failure().map(Err);
        }
        if !self.sender.is_open() {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        match slices.iter().map(|it| self.sender.write(it)).sum() {
            0 if slices.iter().any(|it| !it.is_empty()) => Poll::Pending,
            len => Poll::Ready(Ok(len)),
        }
    }

    /// Returns whether a task that waits to connect or to write can go on.
    pub(super) fn is_writable(&self) -> bool {
        (self.peer.is_some() && self.sender.has_room()) || self.has_failed()
    }

    /// Ends this direction of the stream. Returns whether there is nothing left to send.
    pub(super) fn close(&mut self) -> bool {
        self.sender.close();
        self.sender.is_done() || self.has_failed()
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    fn poll_failure(&self) -> Poll<io::Error> {
        let copy = |error: &io::Error| Poll::Ready(io::Error::new(error.kind(), error.to_string()));
        self.failure.as_ref().map_or(Poll::Pending, copy)
    }

    fn header(&self, body: Body) -> Header {
        Header {
            from: self.own,
            to: self.peer.unwrap_or_default(),
            longest: self.longest,
            body,
        }
    }

    /// Returns the most payload of a segment.
    fn room(&self) -> usize {
        usize::from(self.longest) - OVERHEAD
    }
}

/// Returns the words for a segment that does not arrive, under the limit `longest`.
pub(super) fn stall(longest: u16) -> String {
    format!(
        "the peer answers, but a datagram does not reach it; check that the medium and the buffer \
         of the receiver take {longest} bytes"
    )
}
