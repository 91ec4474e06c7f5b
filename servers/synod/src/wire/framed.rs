//! Frames on a byte stream, with one system call for all frames that are ready.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::{AsyncRead as _, AsyncWrite as _, AsyncWriteExt as _};
use synod_core::frame::{frame_len, read_frame};
use synod_node::stream::BoxStream;

use super::envelope::{Message, malformed};
use crate::runtime::Runtime;
use crate::tagged_fields::Version;

/// The most bytes of a frame beside its payload.
const ENVELOPE: usize = 128;

/// The longest query or result in a frame, in bytes. Every server takes a command of this length.
pub(crate) const MAX_PAYLOAD: usize = (4 << 20) - ENVELOPE;

/// How long the other end may take to read the last response.
const LINGER: Duration = Duration::from_secs(30);

/// The size from which an empty output buffer is freed. An idle connection stays small.
const KEPT_OUTPUT: usize = 1 << 10;

/// The most bytes of a read into the shared buffer. A frame that is incomplete with this many bytes
/// is long, and gets a buffer of its own.
pub(crate) const SMALL: usize = 16 << 10;

/// The unsent bytes beyond which the caller adds no frame.
const MAX_UNSENT: usize = 256 << 10;

thread_local! {
    /// The buffer into which this thread reads, so that a connection has none while it waits.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A stream with buffers for both directions.
pub(crate) struct Framed {
    stream: BoxStream,
    /// The version of the client, at the end of a server.
    peer: Version,
    max_payload: usize,
    /// The longest command of the server, if it has told.
    longest_command: Option<usize>,
    /// The rest of the last read, in a buffer of less than twice [`SMALL`] bytes.
    input: Bytes,
    /// The size of that buffer.
    pub(crate) input_size: usize,
    /// The buffer of a long frame, and the number of its bytes that have arrived.
    long: Option<(Vec<u8>, usize)>,
    /// Whether the last poll for a message has ended at the stream.
    awaits_input: bool,
    output: BytesMut,
    /// The size of the buffer of `output`, which keeps its sent bytes until all are sent.
    pub(crate) output_size: usize,
    received: u64,
    sent: u64,
}

impl Framed {
    pub(crate) fn new(stream: BoxStream) -> Self {
        Self {
            stream,
            peer: Version::default(),
            max_payload: MAX_PAYLOAD,
            longest_command: None,
            input: Bytes::new(),
            input_size: 0,
            long: None,
            awaits_input: false,
            output: BytesMut::new(),
            output_size: 0,
            received: 0,
            sent: 0,
        }
    }

    /// Raises the limit of the payload to the longest command of the server.
    pub(crate) fn allow(&mut self, longest_command: usize) {
        self.max_payload = longest_command.clamp(MAX_PAYLOAD, 1 << 30);
        self.longest_command = Some(longest_command);
    }

    /// Returns the longest command that is worth sending.
    pub(crate) fn max_command(&self) -> usize {
        self.longest_command
            .unwrap_or(usize::MAX)
            .min(self.max_payload)
    }

    /// Ends the writing. The other end reads all messages, unless the stream is dropped earlier.
    pub(crate) async fn close(&mut self) -> io::Result<()> {
        self.stream.close().await
    }

    /// Ends the writing, and waits until the other end has read all messages and closed its side.
    pub(crate) async fn finish(mut self, runtime: &Runtime) {
        let closing = async {
            self.close().await?;
            futures::io::copy(&mut self.stream, &mut futures::io::sink()).await
        };
        // A client that has all it needs may drop its stream, which some networks report as an error.
        _ = runtime.timeout_io(LINGER, closing).await;
    }

    /// Sends one message, and waits for one.
    pub(crate) async fn exchange<T: Message>(&mut self, message: &impl Message) -> io::Result<T> {
        self.send(message).await?;
        self.receive().await
    }

    pub(crate) async fn receive<T: Message>(&mut self) -> io::Result<T> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    pub(crate) async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        self.push(message);
        poll_fn(|cx| self.poll_flush(cx)).await
    }

    /// Returns the next message. The end of the stream is an error.
    pub(crate) fn poll_next<T: Message>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        let frame = self.poll_frame(cx, |_, _| Poll::Ready(()))?;
        frame.map(|frame| self.decode(frame))
    }

    /// Returns the next frame. A long frame is allocated and read only after `admit` has accepted
    /// its length.
    pub(crate) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
        mut admit: impl FnMut(&mut Context<'_>, usize) -> Poll<()>,
    ) -> Poll<io::Result<Bytes>> {
        loop {
            self.awaits_input = false;
            if let Some((frame, _)) = self.long.take_if(|(frame, filled)| *filled == frame.len()) {
                return Poll::Ready(Ok(frame.into()));
            }
            match frame_len(&self.input, self.max_payload + ENVELOPE).map_err(malformed)? {
                Some(total) if total <= self.input.len() => {
                    return Poll::Ready(Ok(self.input.split_to(total)));
                }
                Some(total) if self.input.len() >= SMALL => {
                    ready!(admit(cx, total));
                    let mut frame = vec![0; total];
                    frame[..self.input.len()].copy_from_slice(&self.input);
                    self.long = Some((frame, self.input.len()));
                    self.input = Bytes::new();
                }
                Some(_) | None => ready!(self.poll_read(cx))?,
            }
        }
    }

    /// Returns the message in a frame.
    pub(crate) fn decode<T: Message>(&mut self, mut frame: Bytes) -> io::Result<T> {
        let len = frame.len();
        let (header, body) = read_frame(&mut frame, len).map_err(malformed)?;
        T::read(header, body, &mut self.peer)
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut scratch = SCRATCH.try_with(Cell::take).unwrap_or_default();
        if scratch.is_empty() {
            scratch = vec![0; SMALL];
        }
        let read = self.poll_read_with(cx, &mut scratch);
        _ = SCRATCH.try_with(|it| it.set(scratch));
        read
    }

    /// Reads once, into the long frame if there is one.
    fn poll_read_with(&mut self, cx: &mut Context<'_>, scratch: &mut [u8]) -> Poll<io::Result<()>> {
        self.awaits_input = true;
        let target = match &mut self.long {
            Some((frame, filled)) => &mut frame[*filled..],
            None => &mut *scratch,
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
            self.input = [&self.input, &scratch[..read]].concat().into();
            self.input_size = self.input.len();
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

    /// Returns the size of all buffers.
    pub(crate) fn held(&self) -> usize {
        let input = if self.input.is_empty() { 0 } else { 2 * SMALL };
        input + self.long.as_ref().map_or(0, |(frame, _)| frame.len()) + self.output_size
    }

    pub(crate) fn has_room(&self) -> bool {
        self.output.len() < MAX_UNSENT
    }

    /// Adds a message for the next [`poll_flush`](Self::poll_flush).
    pub(crate) fn push(&mut self, message: &impl Message) {
        message.write(self.peer, &mut self.output);
        self.output_size = self.output_size.max(self.output.capacity());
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
        if self.output.try_reclaim(KEPT_OUTPUT) {
            self.output_size = 0;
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
