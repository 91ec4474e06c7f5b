//! Frames on a byte stream, with one system call for all frames that are ready.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use futures::{AsyncRead as _, AsyncWrite as _};
use synod_core::frame::{frame_len, read_frame, write_frame};
use synod_core::{Decode, DecodeError, Encode, GroupId};
use synod_node::stream::BoxStream;

/// The longest request or response, in bytes.
const MAX_FRAME: usize = 4 << 20;

/// The longest command, query or result in a frame, in bytes.
pub(crate) const MAX_PAYLOAD: usize = MAX_FRAME - 128;

/// The bytes of the first read. An idle connection stays small.
const FIRST_READ: usize = 1 << 10;

/// The most bytes of a read into the shared buffer. A frame that is incomplete with this many bytes
/// is long, and gets a buffer of its own.
pub(crate) const SMALL: usize = 16 << 10;

/// The unsent bytes beyond which the caller adds no frame.
const MAX_UNSENT: usize = 256 << 10;

/// A stream with buffers for both directions.
pub(crate) struct Framed {
    stream: BoxStream,
    /// The target of reads, which must be initialised memory.
    scratch: Vec<u8>,
    input: BytesMut,
    /// The buffer of a long frame, and the number of its bytes that have arrived.
    long: Option<(Vec<u8>, usize)>,
    /// Whether the last poll for a message has ended at the stream.
    awaits_input: bool,
    /// The length of the last complete frame.
    pub(crate) last_len: usize,
    output: BytesMut,
    received: u64,
    sent: u64,
}

impl Framed {
    pub(crate) fn new(stream: BoxStream) -> Self {
        Self {
            stream,
            scratch: vec![0; FIRST_READ],
            input: BytesMut::new(),
            long: None,
            awaits_input: false,
            last_len: 0,
            output: BytesMut::new(),
            received: 0,
            sent: 0,
        }
    }

    /// Sends one message, and waits for one.
    pub(crate) async fn exchange<T: Decode>(&mut self, message: &impl Encode) -> io::Result<T> {
        self.send(message).await?;
        self.receive().await
    }

    pub(crate) async fn receive<T: Decode>(&mut self) -> io::Result<T> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    pub(crate) async fn send(&mut self, message: &impl Encode) -> io::Result<()> {
        self.push(message);
        poll_fn(|cx| self.poll_flush(cx)).await
    }

    /// Returns the next message. The end of the stream is an error.
    pub(crate) fn poll_next<T: Decode>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        self.poll_next_admitted(cx, |_, _| Poll::Ready(()))
    }

    /// Returns the next message. A long frame is allocated and read only after `admit` has accepted
    /// its length.
    pub(crate) fn poll_next_admitted<T: Decode>(
        &mut self,
        cx: &mut Context<'_>,
        mut admit: impl FnMut(&mut Context<'_>, usize) -> Poll<()>,
    ) -> Poll<io::Result<T>> {
        let mut frame = loop {
            self.awaits_input = false;
            if let Some((frame, _)) = self.long.take_if(|(frame, filled)| *filled == frame.len()) {
                break Bytes::from(frame);
            }
            match frame_len(&self.input, MAX_FRAME).map_err(malformed)? {
                Some(total) if total <= self.input.len() => {
                    break self.input.split_to(total).freeze();
                }
                Some(total) if self.input.len() >= SMALL => {
                    ready!(admit(cx, total));
                    let mut frame = vec![0; total];
                    frame[..self.input.len()].copy_from_slice(&self.input);
                    self.long = Some((frame, self.input.len()));
                    self.input.clear();
                }
                Some(_) | None => ready!(self.poll_read(cx))?,
            }
        };
        self.last_len = frame.len();
        let message = read_frame(&mut frame, MAX_FRAME).and_then(|(_, body)| T::decode_all(body));
        Poll::Ready(message.map_err(malformed))
    }

    /// Reads once, into the long frame if there is one.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.awaits_input = true;
        let target = match &mut self.long {
            Some((frame, filled)) => &mut frame[*filled..],
            None => &mut self.scratch,
        };
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, target))?;
        if read == 0 {
            let why = "the other end has closed the connection";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, why)));
        }
        self.received += read as u64;
        if let Some((_, filled)) = &mut self.long {
            *filled += read;
        } else {
            self.input.extend_from_slice(&self.scratch[..read]);
            if read == self.scratch.len() {
                self.scratch.resize(SMALL.min(4 * read), 0);
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the position in the stream of the frame that has begun and waits for the other end.
    pub(crate) fn awaited_frame(&self) -> Option<u64> {
        let arrived = self
            .long
            .as_ref()
            .map_or(self.input.len(), |(_, filled)| *filled);
        (self.awaits_input && arrived > 0).then(|| self.received - arrived as u64)
    }

    /// Returns the number of bytes that wait for [`poll_flush`](Self::poll_flush).
    pub(crate) fn unsent(&self) -> usize {
        self.output.len()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.output.len() < MAX_UNSENT
    }

    /// Adds a message for the next [`poll_flush`](Self::poll_flush).
    pub(crate) fn push(&mut self, message: &impl Encode) {
        write_frame(GroupId(0), &mut self.output, |out| message.encode(out));
    }

    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, &self.output))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += written as u64;
            self.output.advance(written);
        }
        // An idle connection does not keep the buffer of a long response.
        if self.output.try_reclaim(4 * SMALL) {
            self.output = BytesMut::new();
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Returns the number of bytes that were received so far.
    pub(crate) const fn received(&self) -> u64 {
        self.received
    }

    /// Returns the number of bytes that were sent so far.
    pub(crate) const fn sent(&self) -> u64 {
        self.sent
    }
}

fn malformed(error: DecodeError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
