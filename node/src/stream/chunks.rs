//! A byte stream over a medium that carries messages.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::io::{self, IoSlice};

use bytes::Bytes;
use futures::io::{AsyncRead, AsyncWrite};
use futures::{Sink, SinkExt as _, Stream, TryStreamExt as _};

use super::network::BoxStream;

/// The most bytes in an outgoing chunk.
const CHUNK: usize = 64 << 10;

/// Makes a byte stream from the two directions of a medium that carries messages in order, such as
/// a gRPC call or a WebSocket.
///
/// An outgoing chunk has 1 byte to 64 KiB. A write waits until `outgoing` is ready, so a bounded
/// channel limits the memory for a slow peer.
pub fn byte_stream(
    incoming: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    outgoing: impl Sink<Bytes, Error: core::error::Error + Send + Sync> + Send + 'static,
) -> BoxStream {
    Box::new(Chunks {
        reader: Box::pin(Box::pin(incoming).into_async_read()),
        sink: Box::pin(outgoing.sink_map_err(io::Error::other)),
    })
}

struct Chunks {
    reader: Pin<Box<dyn AsyncRead + Send>>,
    sink: Pin<Box<dyn Sink<Bytes, Error = io::Error> + Send>>,
}

impl AsyncRead for Chunks {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.reader.as_mut().poll_read(cx, into)
    }
}

impl AsyncWrite for Chunks {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.sink.as_mut().poll_ready(cx))?;
        let len = CHUNK.min(slices.iter().map(|slice| slice.len()).sum());
        // A write only borrows its bytes, so this copies them, as a socket does.
        let mut chunk = Vec::with_capacity(len);
        for slice in slices {
            chunk.extend_from_slice(&slice[..slice.len().min(len - chunk.len())]);
        }
        if len > 0 {
            self.sink.as_mut().start_send(chunk.into())?;
        }
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sink.as_mut().poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sink.as_mut().poll_close(cx)
    }
}
