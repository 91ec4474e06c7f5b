//! Renewal of a link's connection before its maximum age, without an interruption of the link.
//!
//! The node that has dialled the link dials again before that age. The new connection goes through
//! the whole security handshake, so changed certificates and revocation lists apply. Then each node
//! closes the old connection for writing and writes to the new one, and reads the old connection to
//! its end before it reads the new one. No byte is lost, repeated or reordered. The link keeps its
//! incarnation, and the machines of both nodes notice nothing.

use alloc::sync::Arc;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, IoSlice};

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::io::{AsyncRead, AsyncWrite};
use synod_core::machine::mix;

use super::handshake::{Unlinked, renew};
use super::shared::{LinkGuard, Shared};
use super::table::{LinkState, Target};
use super::{BoxStream, LinkEnd};

/// A busy connection checks its age once in this many reads.
const READS: u8 = 64;

/// Returns the byte stream for a new link: `stream` itself, or one that renews it if connections
/// have a maximum age. `dialled` is the target if this node has dialled the peer.
pub(crate) fn renewed(guard: &LinkGuard, stream: BoxStream, dialled: Option<&Target>) -> BoxStream {
    match guard.shared.max_connection_age() {
        Some(limit) => Box::new(RenewedStream::new(guard, stream, dialled.cloned(), limit)),
        None => stream,
    }
}

/// The byte stream of a link, which outlives its connections.
struct RenewedStream {
    link: Arc<LinkState>,
    current: BoxStream,
    next: Option<BoxStream>,
    /// The connection before `current`. A drop could discard bytes that the peer has yet to read.
    previous: Option<BoxStream>,
    /// Whether `current` is closed for writing, so that `next` is written to.
    written: bool,
    /// Whether `current` is read to its end, so that `next` is read.
    read: bool,
    /// The number of reads since the last check of the age.
    reads: u8,
    /// Resolves when the link is too old.
    age: BoxFuture<'static, LinkEnd>,
}

impl RenewedStream {
    /// Only the node that has dialled the peer renews the connection.
    fn new(guard: &LinkGuard, stream: BoxStream, dialled: Option<Target>, limit: Duration) -> Self {
        let (shared, link) = (Arc::clone(&guard.shared), Arc::clone(&guard.link));
        let age = match dialled {
            Some(target) => renew_in_time(shared, link, target, limit).boxed(),
            None => expire(shared, link, limit).boxed(),
        };
        Self {
            link: Arc::clone(&guard.link),
            current: stream,
            next: None,
            previous: None,
            written: false,
            read: false,
            reads: 0,
            age,
        }
    }

    /// Switches to the next connection if there is one.
    fn poll_switch(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.next.is_none() {
            self.next = self.link.successor.take();
        }
        if self.next.is_some() && !self.written {
            ready!(Pin::new(&mut self.current).poll_close(cx))?;
            self.written = true;
            self.finish_switch();
        }
        Poll::Ready(Ok(()))
    }

    /// Leaves the old connection once it is closed for writing and read to its end.
    fn finish_switch(&mut self) {
        if self.written
            && self.read
            && let Some(next) = self.next.take()
        {
            self.previous = Some(core::mem::replace(&mut self.current, next));
            (self.written, self.read) = (false, false);
        }
    }

    fn writer(&mut self) -> Pin<&mut BoxStream> {
        Pin::new(match &mut self.next {
            Some(next) if self.written => next,
            _ => &mut self.current,
        })
    }

    fn reader(&mut self) -> Pin<&mut BoxStream> {
        Pin::new(match &mut self.next {
            Some(next) if self.read => next,
            _ => &mut self.current,
        })
    }

    /// Renews the connection when it is time. Returns an error when the link is too old.
    fn poll_age(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        self.link.successor.register(cx.waker());
        self.age.poll_unpin(cx).map(io::Error::other)
    }
}

impl AsyncRead for RenewedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        this.reads = (this.reads + 1) % READS;
        if this.reads == 0
            && let Poll::Ready(end) = this.poll_age(cx)
        {
            return Poll::Ready(Err(end));
        }
        loop {
            if let Poll::Ready(Err(error)) = this.poll_switch(cx) {
                return Poll::Ready(Err(error));
            }
            match this.reader().poll_read(cx, into) {
                Poll::Ready(Ok(0)) if this.next.is_some() && !this.read => {
                    this.read = true;
                    this.finish_switch();
                    continue;
                }
                Poll::Ready(Ok(0)) if this.next.is_none() && this.link.successor.is_expected() => {}
                Poll::Pending => {}
                done @ Poll::Ready(_) => return done,
            }
            // This also drives the renewal of the connection.
            if let Poll::Ready(end) = this.poll_age(cx) {
                return Poll::Ready(Err(end));
            }
            // The task was registered above, so it is woken by a change after this check.
            if this.next.is_some() || !this.link.successor.has_changed() {
                return Poll::Pending;
            }
        }
    }
}

impl AsyncWrite for RenewedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_switch(cx))?;
        self.writer().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_switch(cx))?;
        self.writer().poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_switch(cx))?;
        self.writer().poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_switch(cx))?;
        self.writer().poll_close(cx)
    }
}

/// Returns when the last security handshake is longer ago than `limit`.
async fn expire(shared: Arc<Shared>, link: Arc<LinkState>, limit: Duration) -> LinkEnd {
    loop {
        let end = link.successor.since() + limit;
        if shared.clock.now() >= end {
            return LinkEnd::Expired(limit);
        }
        shared.clock.sleep_until(end).await;
    }
}

/// Renews the connection of `link` each time before it reaches `limit`. Returns when no attempt has
/// succeeded by then.
async fn renew_in_time(
    shared: Arc<Shared>,
    link: Arc<LinkState>,
    target: Target,
    limit: Duration,
) -> LinkEnd {
    loop {
        let since = link.successor.since();
        let end = since + limit;
        // The first attempt is at a random time between half and three quarters of the limit. So
        // links that came up together are not renewed together, and there is time for more
        // attempts.
        let draw = u32::try_from(mix(shared.boot ^ link.peer.0, since.as_nanos()) % 1024);
        let mut due = since + limit / 2 + limit / 4096 * draw.unwrap_or(0);
        loop {
            shared.clock.sleep_until(due.min(end)).await;
            if shared.clock.now() >= end {
                return LinkEnd::Expired(limit);
            }
            let outcome = renew(&shared, &link, &target).await;
            let is_renewed = matches!(outcome, Unlinked::Renewed(_));
            let (peer, remote) = (Some(link.peer), target.address.clone());
            shared.report_unlinked(peer, remote, outcome).await;
            if is_renewed {
                break;
            }
            due = shared.clock.now() + limit / 16;
        }
    }
}
