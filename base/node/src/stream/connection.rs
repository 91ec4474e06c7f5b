//! The task of a link: it writes and reads frames, and checks that the peer is alive.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::future::poll_fn;
use core::mem;
use core::pin::Pin;
use core::sync::atomic::Ordering::Relaxed;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, IoSlice};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::io::{AsyncRead, AsyncWrite};
use futures::{AsyncWriteExt as _, FutureExt};
use synod_core::codec::need;
use synod_core::{Decode, DecodeError, Instant, frame};

use super::inbound::Batch;
use super::outbound::{Chunk, Task};
use super::reader::FrameReader;
use super::shared::LinkGuard;
use super::silence::{UNANSWERED, end_if_dead};
use super::{BoxStream, KIND_KEEPALIVE, KIND_MESSAGE, KIND_PING, KIND_PONG, LinkEnd};
use crate::sync::lock;

/// The most chunks in one write.
const SLICES: usize = 16;

/// The most reads in one poll, after which other connections run.
const READS: usize = 16;

/// The most writes in one poll. Otherwise a busy driver and a fast peer would keep the connection
/// from reading, and other connections from running.
const WRITES: usize = 16;

/// The interval at which the driver learns that a long message is still arriving. It is much
/// shorter than any practical election time-out.
const PARTIAL_INTERVAL: Duration = Duration::from_millis(20);

/// The least bytes per second of a message that is still arriving. At a lower rate, the bytes are
/// probably heartbeats after a damaged length.
const MIN_RATE: u128 = 16 << 10;

/// The interval of keepalives while reading waits for the driver. The node sees no ping then, and
/// its silence would let a clone take the link.
const PAUSE_INTERVAL: Duration = Duration::from_millis(100);

/// A link with its connection.
pub(crate) struct Connection {
    guard: LinkGuard,
    stream: BoxStream,
    reader: FrameReader,
    /// The chunks that are being written.
    writing: VecDeque<Chunk>,
    /// The bytes of the first chunk that are written.
    written: usize,
    unflushed: bool,
    /// A buffer for the messages of one read.
    messages: Box<dyn Batch>,
    /// The frame that is still arriving, if it takes several reads.
    partial: Option<Partial>,
    /// The last sign of life of the peer: a whole frame, or the end of a pause in reading.
    last_received: Instant,
    /// Whether anything was written since the timer was set.
    has_written: bool,
    /// The time of the first read since the last write.
    receiving_since: Option<Instant>,
    /// The test whether the connection is dead, while messages are unanswered.
    silence: Option<BoxFuture<'static, ()>>,
    timer: BoxFuture<'static, ()>,
    pause_timer: BoxFuture<'static, ()>,
}

/// A frame that takes several reads.
struct Partial {
    since: Instant,
    /// The last time at which the driver was told.
    reported: Instant,
}

impl Connection {
    pub(crate) fn new(guard: LinkGuard, stream: BoxStream) -> Self {
        let shared = &guard.shared;
        Self {
            reader: FrameReader::new(shared.config.limits.frame + 1),
            last_received: shared.clock.now(),
            timer: shared.timer(shared.config.timing.keepalive),
            pause_timer: shared.timer(PAUSE_INTERVAL),
            messages: Arc::clone(&shared.inbound).batch(),
            guard,
            stream,
            writing: VecDeque::new(),
            written: 0,
            unflushed: false,
            partial: None,
            has_written: false,
            receiving_since: None,
            silence: None,
        }
    }

    /// Runs the link until it ends.
    pub(crate) async fn run(mut self) {
        match poll_fn(|cx| self.poll(cx)).await {
            Ok(()) => {
                let shared = Arc::clone(&self.guard.shared);
                shared.close_gracefully(self.stream).await;
            }
            Err(mut why) => {
                self.guard.count(&why);
                // The stream may know why this node or its peer has heard nothing.
                if matches!(why, LinkEnd::Silent(_) | LinkEnd::Closed)
                    && let Some(Err(error)) = self.stream.close().now_or_never()
                    && error.kind() == io::ErrorKind::TimedOut
                {
                    why = error.into();
                }
                self.guard.why = why;
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), LinkEnd>> {
        self.guard.link.out.register(cx.waker());
        if let Poll::Ready(done) = self.poll_write(cx) {
            return Poll::Ready(done);
        }
        if let Poll::Ready(why) = self.poll_read(cx) {
            return Poll::Ready(Err(why));
        }
        self.poll_silence(cx);
        self.poll_timer(cx).map(Err)
    }

    /// Writes all queued chunks, in as few writes as the stream allows.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), LinkEnd>> {
        for _ in 0..WRITES {
            match self.guard.link.out.next(&mut self.writing) {
                Task::End(why) => return Poll::Ready(Err(why)),
                Task::Write => {
                    let count = ready!(self.poll_write_once(cx))?;
                    self.wrote(count);
                }
                task @ (Task::Wait | Task::Finish) => {
                    // A layer such as TLS may hold bytes back. One flush serves the whole queue.
                    if self.unflushed {
                        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
                        self.unflushed = false;
                    }
                    return match task {
                        Task::Finish => Poll::Ready(Ok(())),
                        _ => Poll::Pending,
                    };
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn poll_write_once(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut slices = [IoSlice::new(&[]); SLICES];
        let mut count = 0;
        let mut skip = self.written;
        for (slice, chunk) in slices.iter_mut().zip(&self.writing) {
            *slice = IoSlice::new(&chunk.bytes[mem::take(&mut skip)..]);
            count += 1;
        }
        let stream = Pin::new(&mut self.stream);
        match ready!(stream.poll_write_vectored(cx, &slices[..count])) {
            Ok(0) => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            done => Poll::Ready(done),
        }
    }

    /// Releases the chunks that are written.
    fn wrote(&mut self, count: usize) {
        let shared = &self.guard.shared;
        shared.stats.writes.add(1);
        self.unflushed = true;
        self.has_written = true;
        self.receiving_since = None;
        self.written += count;
        while let Some(chunk) = self.writing.front()
            && chunk.bytes.len() <= self.written
        {
            self.written -= chunk.bytes.len();
            shared.stats.sent.add(chunk.frames);
            if let Some(chunk) = self.writing.pop_front() {
                self.guard.link.out.release(chunk);
            }
        }
    }

    /// Reads while bytes arrive and the driver takes the messages.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<LinkEnd> {
        for _ in 0..READS {
            let LinkGuard { shared, link, .. } = &self.guard;
            let room = shared.inbound.poll_room(link.peer, cx);
            let was_paused = mem::replace(&mut lock(&link.liveness).is_paused, room.is_pending());
            while room.is_pending() && self.pause_timer.poll_unpin(cx).is_ready() {
                self.pause_timer = shared.timer(PAUSE_INTERVAL);
                if self.writing.is_empty() {
                    link.out.push_signal(KIND_KEEPALIVE);
                }
            }
            ready!(room);
            // The peer may have sent frames during the pause, which are still in the stream.
            if was_paused {
                self.last_received = shared.clock.now();
            }

            let space = self.reader.space();
            match ready!(Pin::new(&mut self.stream).poll_read(cx, space)) {
                Ok(0) => return Poll::Ready(LinkEnd::Closed),
                Ok(count) => self.reader.filled(count),
                Err(error) => return Poll::Ready(error.into()),
            }
            lock(&link.liveness).reads += 1;
            link.is_unanswered.store(false, Relaxed);

            let now = shared.clock.now();
            if let Err(why) = self.take_frames(now) {
                return Poll::Ready(why);
            }
            self.note_partial(now);
            self.answer_long_reception(now);
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Passes the messages of all complete frames to the driver.
    fn take_frames(&mut self, now: Instant) -> Result<(), LinkEnd> {
        let mut bytes = 0;
        let outcome = loop {
            match self.take_frame() {
                Ok(None) => break Ok(()),
                Ok(Some(len)) => {
                    bytes += len;
                    self.partial = None;
                    // Only a whole frame counts as a sign of life. A damaged length may announce
                    // megabytes, and all later frames would be read as a part of that one
                    // (`a_peer_that_goes_on_inside_of_one_frame_is_taken_for_gone`).
                    self.last_received = now;
                }
                Err(why) => break Err(why.into()),
            }
        };
        // The frames before a malformed one are valid.
        let (shared, link) = (&self.guard.shared, &self.guard.link);
        let count = self.messages.count();
        if count > 0 {
            shared.stats.received.add(count);
            if !self.messages.push(shared.route(link), bytes) {
                return Err(LinkEnd::Replaced);
            }
        }
        outcome
    }

    /// Tells the driver that a long message is still arriving.
    ///
    /// A damaged length also looks like a long message. So this is reported only while the frame,
    /// at its present rate, will be complete before the link would end because of silence.
    fn note_partial(&mut self, now: Instant) {
        let Some((arrived, total)) = self.reader.partial() else {
            return;
        };
        let shared = &self.guard.shared;
        let partial = self.partial.get_or_insert(Partial {
            since: now,
            reported: now,
        });
        if now.since(partial.reported) < PARTIAL_INTERVAL {
            return;
        }
        let took = now.since(partial.since).as_micros();
        let silence = shared.config.timing.silence().as_micros();
        let (arrived, total) = (arrived as u128, total as u128);
        if arrived * silence >= total * took && arrived * 1_000_000 >= MIN_RATE * took {
            partial.reported = now;
            let link = &self.guard.link;
            shared.inbound.note_partial(link.peer, link.id);
        }
    }

    /// Sends a keepalive if bytes keep arriving and this node sends none. On a slow link the ping
    /// of the peer waits for its earlier messages, and the peer would take the link for dead.
    fn answer_long_reception(&mut self, now: Instant) {
        let link = &self.guard.link;
        let is_due = now.since(*self.receiving_since.get_or_insert(now)) >= UNANSWERED;
        if is_due && self.writing.is_empty() {
            self.receiving_since = None;
            link.out.push_signal(KIND_KEEPALIVE);
        }
    }

    /// Takes the next complete frame and returns its length.
    fn take_frame(&mut self) -> Result<Option<usize>, DecodeError> {
        let Some(mut bytes) = self.reader.next()? else {
            return Ok(None);
        };
        let len = bytes.len();
        let config = &self.guard.shared.config;
        let (group, body) = frame::read_frame(&mut bytes, config.limits.frame + 1)?;
        if group != config.group {
            return Err(DecodeError::Invalid {
                what: "frame",
                why: "belongs to another group",
            });
        }
        self.take_body(body)?;
        Ok(Some(len))
    }

    /// Keeps the message of a frame for the driver, or acts on a frame without one.
    fn take_body(&mut self, mut body: Bytes) -> Result<(), DecodeError> {
        let what = "frame body";
        need(&body, what, 1)?;
        match (u8::decode(&mut body)?, body.len()) {
            (KIND_MESSAGE, _) => self.messages.decode(body)?,
            (KIND_KEEPALIVE, 0) => {}
            (KIND_PING, 0) => self.guard.link.out.push_signal(KIND_PONG),
            (KIND_PONG, 0) => lock(&self.guard.link.liveness).pongs += 1,
            (KIND_KEEPALIVE..=KIND_PONG, left) => return Err(DecodeError::Trailing { left }),
            (tag, _) => return Err(DecodeError::Tag { what, tag }),
        }
        Ok(())
    }

    /// Repeats the test for a dead connection while messages are unanswered.
    fn poll_silence(&mut self, cx: &mut Context<'_>) {
        let LinkGuard { shared, link, .. } = &self.guard;
        loop {
            if let Some(test) = &mut self.silence
                && test.poll_unpin(cx).is_pending()
            {
                return;
            }
            if !link.is_unanswered.load(Relaxed) {
                self.silence = None;
                return;
            }
            self.silence = Some(end_if_dead(Arc::clone(shared), Arc::clone(link)).boxed());
        }
    }

    /// Sends a keepalive if nothing else was written, and ends the link if the peer is silent.
    fn poll_timer(&mut self, cx: &mut Context<'_>) -> Poll<LinkEnd> {
        loop {
            ready!(self.timer.poll_unpin(cx));
            let shared = &self.guard.shared;
            self.timer = shared.timer(shared.config.timing.keepalive);
            let limit = shared.config.timing.silence();
            let is_paused = lock(&self.guard.link.liveness).is_paused;
            // A node that does not read cannot tell whether its peer is silent.
            if !is_paused && shared.clock.now().since(self.last_received) >= limit {
                return Poll::Ready(LinkEnd::Silent(limit));
            }
            if !mem::take(&mut self.has_written) && self.writing.is_empty() {
                self.guard.link.out.push_signal(KIND_KEEPALIVE);
            }
        }
    }
}

impl LinkGuard {
    fn count(&self, why: &LinkEnd) {
        let stats = &self.shared.stats;
        match why {
            LinkEnd::Malformed(DecodeError::TooLong { what: "frame", .. }) => {
                stats.oversized.add(1);
            }
            LinkEnd::Malformed(_) => stats.malformed.add(1),
            _ => {}
        }
    }
}
