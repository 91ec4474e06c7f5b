//! A byte stream over a medium that carries messages.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::io;

use bytes::Bytes;
use futures::{AsyncWrite, Sink, SinkExt as _, Stream, TryStreamExt as _};

use super::network::BoxStream;

/// The most bytes in an outgoing chunk.
const CHUNK: usize = 64 << 10;

/// Makes a byte stream from the two directions of a medium that carries messages in order, such as
/// a gRPC call or a WebSocket.
///
/// An outgoing chunk has at most 64 KiB. A write waits until `outgoing` is ready, so a bounded
/// channel limits the memory for a slow peer.
pub fn byte_stream(
    incoming: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    outgoing: impl Sink<Bytes, Error: core::error::Error + Send + Sync> + Send + 'static,
) -> BoxStream {
    let chunks = Chunks {
        stream: Box::pin(incoming),
        sink: Box::pin(outgoing.sink_map_err(io::Error::other)),
    };
    // This adapter passes writes through.
    Box::new(chunks.into_async_read())
}

struct Chunks {
    stream: Pin<Box<dyn Stream<Item = io::Result<Bytes>> + Send>>,
    sink: Pin<Box<dyn Sink<Bytes, Error = io::Error> + Send>>,
}

impl Stream for Chunks {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.stream.as_mut().poll_next(cx)
    }
}

impl AsyncWrite for Chunks {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.sink.as_mut().poll_ready(cx))?;
        let len = bytes.len().min(CHUNK);
        // A write only borrows its bytes, so this copies them, as a socket does.
        let chunk = Bytes::copy_from_slice(&bytes[..len]);
        Poll::Ready(self.sink.as_mut().start_send(chunk).map(|()| len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sink.as_mut().poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sink.as_mut().poll_close(cx)
    }
}
