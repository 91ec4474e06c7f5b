//! Accepted connections whose handshake is pending, under a limit.
//!
//! A flood of connections must not keep out a peer that needs several round trips. So the limit
//! does not simply close the oldest connection: with 700 new connections per second and a limit of
//! 64, each would have 91 ms. Connections are closed in this order: those on which nothing has
//! arrived, those from hosts without a peer, those from the host with the most connections, the
//! oldest.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use core::cmp::Reverse;
use core::pin::Pin;
use core::sync::atomic::{AtomicU8, Ordering};
use core::task::{Context, Poll};
use std::io::{self, IoSlice};
use std::sync::Mutex;

use futures::future::AbortHandle;
use futures::io::{AsyncRead, AsyncWrite};

use super::BoxStream;
use crate::sync::lock;

/// The pending handshakes of a transport.
#[derive(Debug, Default)]
pub(crate) struct PendingHandshakes(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    next: u64,
    entries: BTreeMap<u64, Entry>,
    /// The hosts from which a peer has made a link, the latest last.
    peers: VecDeque<String>,
}

#[derive(Debug)]
struct Entry {
    handle: AbortHandle,
    host: String,
    is_peer: bool,
    /// Whether anything has arrived on the connection: one of the following constants.
    progress: Arc<AtomicU8>,
}

const UNREAD: u8 = 0;
const SILENT: u8 = 1;
const RECEIVED: u8 = 2;
/// The other end has closed or reset the connection before its first byte.
const PROBE: u8 = 3;

impl PendingHandshakes {
    /// Adds a connection from `remote`, whose handshake `handle` can abort. If there are `most`
    /// already, aborts one of them. `is_peer` tells whether the address book has the host.
    pub(crate) fn enter(
        &self,
        (stream, remote): (BoxStream, &str),
        handle: AbortHandle,
        most: usize,
        is_peer: bool,
    ) -> (u64, BoxStream) {
        let mut pending = lock(&self.0);
        while pending.entries.len() >= most {
            pending.evict();
        }
        let id = pending.next;
        pending.next += 1;
        let host = host(remote).to_string();
        let is_peer = is_peer || pending.peers.contains(&host);
        let progress = Arc::new(AtomicU8::new(UNREAD));
        let stream = Watched {
            stream,
            progress: Arc::clone(&progress),
        };
        let entry = Entry {
            handle,
            host,
            is_peer,
            progress,
        };
        pending.entries.insert(id, entry);
        (id, Box::new(stream))
    }

    /// Removes a handshake that has ended. `linked` tells whether it made a link.
    pub(crate) fn leave(&self, id: u64, linked: bool, max_peers: usize) {
        let mut pending = lock(&self.0);
        let Some(entry) = pending.entries.remove(&id) else {
            return;
        };
        if linked && !entry.is_peer {
            pending.peers.push_back(entry.host);
            if pending.peers.len() > max_peers {
                pending.peers.pop_front();
            }
        }
    }

    /// Returns whether the other end has left without a byte, as a probe of the port does.
    pub(crate) fn is_probe(&self, id: u64) -> bool {
        let pending = lock(&self.0);
        let entry = pending.entries.get(&id);
        entry.is_some_and(|entry| entry.progress.load(Ordering::Relaxed) == PROBE)
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).entries.is_empty()
    }
}

impl Pending {
    /// Aborts a handshake.
    fn evict(&mut self) {
        let mut by_host: BTreeMap<&str, usize> = BTreeMap::new();
        for entry in self.entries.values() {
            *by_host.entry(&entry.host).or_default() += 1;
        }
        let victim = self.entries.iter().max_by_key(|(id, entry)| {
            let silent = entry.progress.load(Ordering::Relaxed) == SILENT;
            (silent, !entry.is_peer, by_host[&*entry.host], Reverse(**id))
        });
        let victim = victim.map(|(id, _)| *id);
        if let Some(entry) = victim.and_then(|id| self.entries.remove(&id)) {
            entry.handle.abort();
        }
    }
}

/// Returns an address without its port.
pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// A stream that records whether anything arrives.
struct Watched {
    stream: BoxStream,
    progress: Arc<AtomicU8>,
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, into);
        if matches!(self.progress.load(Ordering::Relaxed), UNREAD | SILENT) {
            let next = match &read {
                Poll::Ready(Ok(1..)) => RECEIVED,
                Poll::Ready(Ok(0)) => PROBE,
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::ConnectionReset => PROBE,
                // Another error may be a certificate that the network's own handshake has rejected.
                Poll::Ready(Err(_)) | Poll::Pending => SILENT,
            };
            self.progress.store(next, Ordering::Relaxed);
        }
        read
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}
