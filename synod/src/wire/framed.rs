//! Frames on a byte stream, with one system call for all frames that are ready.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use futures::{AsyncRead as _, AsyncWrite as _};
use synod_core::frame::{frame_len, read_frame, write_frame};
use synod_core::{Decode, DecodeError, Encode, GroupId};
use synod_node::stream::BoxStream;

/// The longest request or response, in bytes.
const MAX_FRAME: usize = 4 << 20;

/// The longest command, query or result in a frame, in bytes.
pub(crate) const MAX_PAYLOAD: usize = MAX_FRAME - 128;

/// The bytes of the first read, and the most bytes of a read. An idle connection stays small.
const FIRST_READ: usize = 1 << 10;
const MAX_READ: usize = 64 << 10;

/// The unsent bytes beyond which the caller adds no frame.
const MAX_UNSENT: usize = 256 << 10;

/// A stream with buffers for both directions.
pub(crate) struct Framed {
    stream: BoxStream,
    /// The target of reads, which must be initialised memory.
    scratch: Vec<u8>,
    input: BytesMut,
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
        loop {
            let total = frame_len(&self.input, MAX_FRAME).map_err(malformed)?;
            if let Some(total) = total.filter(|total| *total <= self.input.len()) {
                let mut frame = self.input.split_to(total).freeze();
                if total > MAX_READ {
                    // Frees the long buffer together with the message.
                    self.input = BytesMut::from(&self.input[..]);
                }
                let message =
                    read_frame(&mut frame, MAX_FRAME).and_then(|(_, body)| T::decode_all(body));
                return Poll::Ready(message.map_err(malformed));
            }
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut self.scratch))?;
            if read == 0 {
                let why = "the other end has closed the connection";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, why)));
            }
            self.received += read as u64;
            self.input.extend_from_slice(&self.scratch[..read]);
            if read == self.scratch.len() {
                self.scratch.resize(MAX_READ.min(4 * read), 0);
            }
        }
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
        if self.output.try_reclaim(2 * MAX_UNSENT) {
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
