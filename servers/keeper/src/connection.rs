//! The task that moves the bytes of one client between its socket and the machine.
//!
//! The task takes output only after it has written the earlier one, and reads only while the
//! machine has room. The machine counts both buffers against the memory of all clients.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use synod_monitor::Task;
use synod_time::timeout;
use synod_zookeeper::ConnectionId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Semaphore};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::shared::{Client, Shared};
use crate::tls::{self, Tls};
use crate::words;

/// The room for a read of an idle client, and the most for one of a busy client, in bytes.
const SMALL_READ: usize = 512;
const LARGE_READ: usize = 64 << 10;

/// The time in which a client must take the answer to a word, and close the connection.
const WORD_TIMEOUT: Duration = Duration::from_secs(5);

/// The memory for the answers to words, which the machine does not see: 16 MiB.
static LONG_ANSWERS: Semaphore = Semaphore::const_new(ANSWER_UNITS);
const ANSWER_UNITS: usize = 2048;
const ANSWER_UNIT_BYTES: usize = 8 << 10;

/// The time for a handshake of TLS, with the wait for its turn.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection that the machine has admitted, and counts against its limits until the drop.
pub(crate) struct Admitted {
    pub(crate) shared: Arc<Shared>,
    pub(crate) id: ConnectionId,
    pub(crate) client: Arc<Client>,
    pub(crate) peer: SocketAddr,
}

/// The state that the connections of the port with TLS share.
pub(crate) struct SecurePort {
    tls: Arc<Tls>,
    /// Lets one handshake begin in each round of the runtime. The signatures for all clients of a
    /// failed server would otherwise delay the heartbeats of a node on the same thread.
    turns: Mutex<()>,
    handshakes: Task,
}

impl Admitted {
    /// Serves the client until either side ends the connection.
    pub(crate) async fn run_plain(self, mut stream: TcpStream) {
        Connection::run(&self, stream.split()).await;
        // A client that sees the end may connect again at once, and must find its place free.
        drop(self);
    }

    /// Does the same after a handshake.
    pub(crate) async fn run_secure(self, stream: TcpStream, port: Arc<SecurePort>) {
        let handshake = Box::pin(self.handshake(stream, &port));
        let secured = timeout(&self.shared.clock, HANDSHAKE_TIMEOUT, handshake).await;
        match secured.unwrap_or_else(|why| Err(io::Error::other(why))) {
            Ok(Some(mut stream)) => {
                Connection::run(&self, tokio::io::split(&mut stream)).await;
                // TLS announces its end, unless the client does not read.
                stream.shutdown().now_or_never();
            }
            Ok(None) => {}
            Err(why) => {
                let cause = format_args!("{}: {why}", self.peer);
                port.handshakes
                    .incident(self.shared.now(), "handshake", cause);
            }
        }
    }

    /// Returns `None` if the client leaves without a byte, as the probe of a load balancer does.
    async fn handshake(
        &self,
        stream: TcpStream,
        port: &SecurePort,
    ) -> io::Result<Option<Box<TlsStream<TcpStream>>>> {
        if stream.peek(&mut [0]).await.unwrap_or(0) == 0 {
            return Ok(None);
        }
        // A turn includes no wait for the client, so that slow clients cannot block the others.
        let turn = port.turns.lock().await;
        tokio::task::yield_now().await;
        drop(turn);
        let acceptor = TlsAcceptor::from(port.tls.accepting());
        let stream = acceptor.accept(stream).await?;
        if let Some([leaf, ..]) = stream.get_ref().1.peer_certificates() {
            let subject = tls::subject(leaf).ok_or(ErrorKind::InvalidData)?;
            self.shared
                .input(|machine, _| machine.identify(self.id, &subject));
        }
        Ok(Some(Box::new(stream)))
    }
}

impl SecurePort {
    pub(crate) fn new(tls: &Arc<Tls>, myid: u64) -> Arc<Self> {
        Arc::new(Self {
            tls: Arc::clone(tls),
            turns: Mutex::new(()),
            handshakes: Task::start("keeper_handshakes", myid),
        })
    }
}

/// The two halves of a stream, with their buffers.
struct Connection<'a, R, W> {
    shared: &'a Shared,
    id: ConnectionId,
    client: &'a Client,
    reader: R,
    writer: W,
    input: BytesMut,
    /// The length of the last read, which predicts the next one.
    last_read: usize,
    output: Bytes,
    /// Whether TLS may hold written bytes that the socket has not taken.
    needs_flush: bool,
}

impl<'a, R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Connection<'a, R, W> {
    async fn run(admitted: &'a Admitted, (reader, writer): (R, W)) {
        let mut connection = Self {
            shared: &admitted.shared,
            id: admitted.id,
            client: &admitted.client,
            reader,
            writer,
            input: BytesMut::new(),
            last_read: 0,
            output: Bytes::new(),
            needs_flush: false,
        };
        if let Err(error) = connection.serve().await {
            tracing::debug!(connection = admitted.id.0, "has lost a connection: {error}");
        }
    }

    async fn serve(&mut self) -> io::Result<()> {
        let first = loop {
            match self.input.first_chunk::<4>() {
                Some(first) => break *first,
                None if self.shared.is_open(self.id) => self.transfer(true).await?,
                None => return Ok(()),
            }
        };
        // As a length, four letters would be more than 1.6 GB.
        if first.iter().all(u8::is_ascii_lowercase) {
            let clock = self.shared.clock;
            // The box keeps the state of a word out of the memory of each session.
            let answered = timeout(&clock, WORD_TIMEOUT, Box::pin(self.answer(first))).await;
            return answered.map_err(|_| ErrorKind::TimedOut)?;
        }
        // The client of a server that has not caught up should try another one at once.
        if self.shared.node.get().is_none() && !self.shared.is_read_only() {
            return Ok(());
        }
        while let Some(has_room) = self
            .shared
            .exchange(self.id, &mut self.input, &mut self.output)
        {
            self.transfer(has_room).await?;
        }
        Ok(())
    }

    /// Waits for one write, one read or the signal.
    async fn transfer(&mut self, may_read: bool) -> io::Result<()> {
        let may_write = self.needs_flush || !self.output.is_empty();
        let write = async {
            let written = self.writer.write_buf(&mut self.output).await?;
            self.needs_flush = true;
            self.writer.flush().await?;
            self.needs_flush = false;
            io::Result::Ok(written)
        };
        // The buffer fits the recent traffic. The machine does not count an empty one, so an idle
        // client keeps only a small one.
        let room = (2 * self.last_read).clamp(SMALL_READ, LARGE_READ);
        let read = poll_fn(|cx| {
            self.input.reserve(room);
            let read = pin!(self.reader.read_buf(&mut self.input)).poll(cx);
            if self.input.is_empty() && self.input.capacity() > 8 * SMALL_READ {
                self.input = BytesMut::new();
            }
            read
        });
        let moved = tokio::select! {
            biased;
            written = write, if may_write => written?,
            () = self.client.signal.notified() => 0,
            read = read, if may_read => {
                self.last_read = read?;
                if self.last_read == 0 {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
                self.last_read
            }
        };
        // The node may share this thread. Busy clients must not delay its heartbeats.
        if moved >= LARGE_READ {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn answer(&mut self, word: [u8; 4]) -> io::Result<()> {
        let text = words::answer(word, self.shared).await.unwrap_or_default();
        // A short answer needs no permit, so probes pass while the readers of lists stall.
        let units = (text.len() / ANSWER_UNIT_BYTES).min(ANSWER_UNITS);
        let permits = LONG_ANSWERS.try_acquire_many(units as u32);
        let _permits = permits.map_err(io::Error::other)?;
        self.writer.write_all(text.as_bytes()).await?;
        self.writer.shutdown().await?;
        // Closing with an unread newline would reset the connection, and might lose the answer.
        tokio::io::copy(&mut self.reader, &mut tokio::io::sink()).await?;
        Ok(())
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.shared.disconnect(self.id);
    }
}
