//! A connection with TLS, which explains its errors and ends when its certificate is revoked.

use alloc::sync::Arc;
use core::pin::Pin;
use core::task::{Context, Poll};
use std::io::{self, IoSlice};

use futures::io::{AsyncRead, AsyncWrite};
use futures_rustls::pki_types::{CertificateDer, UnixTime};

use super::current::{Current, State};
use super::fault::CertificateFault;
use super::trust::Usage;
use super::verifier::rejection;

/// A TLS stream after its handshake.
pub(super) struct TlsLink<S> {
    stream: S,
    state: Arc<State>,
    /// The certificates that were used in the handshake.
    current: Arc<Current>,
    /// The edition of the authorities that last verified the peer's certificate.
    edition: u64,
    peer: Vec<CertificateDer<'static>>,
    usage: Usage,
}

impl<S> TlsLink<S> {
    pub(super) fn new(
        stream: S,
        (state, current): (Arc<State>, Arc<Current>),
        peer: Vec<CertificateDer<'static>>,
        usage: Usage,
    ) -> Self {
        Self {
            stream,
            state,
            edition: current.edition,
            current,
            peer,
            usage,
        }
    }

    /// Ends the connection once its peer is on a revocation list that was loaded after the
    /// handshake. Other changes count from the next connection on, so that authorities can be
    /// replaced one node after the other.
    fn check(&mut self) -> io::Result<()> {
        if self.state.edition() == self.edition {
            return Ok(());
        }
        let newest = self.state.current();
        self.edition = newest.edition;
        let Some((leaf, intermediates)) = self.peer.split_first() else {
            return Ok(());
        };
        let verified = newest
            .trust
            .verify((leaf, intermediates), self.usage, UnixTime::now());
        match verified {
            Err(fault @ CertificateFault::Revoked) => {
                let why = rejection(leaf, &fault);
                Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
            }
            _ => Ok(()),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TlsLink<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        let read = Pin::new(&mut self.stream).poll_read(cx, into);
        // In TLS 1.3 the client learns only here that the server has rejected its certificate.
        read.map_err(|error| self.current.explain(error))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TlsLink<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}
