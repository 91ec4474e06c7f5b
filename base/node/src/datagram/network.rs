//! An endpoint behind futures: the streams, the timers, and the calls of the user's function.

use alloc::collections::BTreeMap;
use alloc::sync::{Arc, Weak};
use core::fmt::Display;
use core::future::poll_fn;
use core::mem;
use core::net::SocketAddr;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::io::{self, IoSlice};
use std::net::ToSocketAddrs as _;
use std::sync::Mutex;
use std::thread;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, pending};
use futures::io::{AsyncRead, AsyncWrite};
use synod_core::{Clock, Instant, NodeId};
use synod_time::{lockstep, timeout_at};

use super::connection::{Connection, stall};
use super::endpoint::{Endpoint, Id};
use crate::stream::{BoxStream, Incoming, Network, Tunnel};
use crate::sync::{Wakers, lock, store_waker, yield_now};

/// The most datagrams that wait while another thread is in the user's function. Later ones are lost.
const OUTBOX: usize = 4096;

/// How often a caller empties the outbox. The timers send the rest, or a flood could keep it there.
const ROUNDS: usize = 4;

/// A [`Network`] on datagrams, which may be lost, repeated, reordered or damaged.
/// [Your own I/O](https://docs.rs/synod/latest/synod/manual/using/own_io/index.html) has one on UDP.
///
/// Clones are the same network. It has one listener at a time, and refuses streams while it has
/// none. Keep it for the next start of the node. A stream ends if nothing has arrived for 5 s, and
/// carries at most 128 datagrams in a round trip. A close does not wait for the peer, and a dropped
/// stream resends for only 2 s, so read to the end before you drop one.
///
/// The network neither encrypts nor authenticates. TLS runs inside its streams, and a server treats
/// it as a port: beyond loopback, it needs TLS or a trusted network.
#[derive(Clone)]
pub struct MessageNetwork {
    address: String,
    shared: Arc<Shared>,
    /// The streams that wait for `accept`.
    backlog: Tunnel,
}

type SendFn = Box<dyn Fn(&str, Bytes) + Send + Sync>;

struct Shared {
    state: Mutex<State>,
    clock: Arc<dyn Clock>,
    send: SendFn,
}

struct State {
    endpoint: Endpoint,
    waiting: BTreeMap<Id, Waiting>,
    outbox: Vec<(Arc<str>, Bytes)>,
    /// Whether a thread is in the user's function. One at a time keeps the datagrams in order, and
    /// ends the recursion if that function calls `deliver`.
    is_sending: bool,
    /// The time until which the timers sleep, and the channel that wakes them earlier.
    alarm: Instant,
    timers: mpsc::Sender<()>,
}

/// The tasks that wait for a stream.
#[derive(Default)]
struct Waiting {
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl MessageNetwork {
    /// Makes a network, and the future that runs its timers. Spawn that future, and do not wait for
    /// it: it ends only when all streams and clones are dropped, also the clone that delivers.
    ///
    /// - `address` is where this end receives. If it is `IP:PORT`, the network resolves host names
    ///   on a thread, and `send` gets only addresses of that form and of that family.
    /// - `max_bytes` is the length of the longest datagram that the medium carries: 1,200 is safe
    ///   for UDP. Two ends use the smaller of their limits.
    /// - `send` sends a datagram to an address. It must not wait for the peer, so it drops the
    ///   datagram if the medium is full. It may call [`deliver`](Self::deliver), and `deliver` may
    ///   call it.
    ///
    /// # Panics
    ///
    /// `max_bytes` is less than 128.
    pub fn new(
        address: impl Display,
        max_bytes: usize,
        clock: impl Clock + 'static,
        send: impl Fn(&str, Bytes) + Send + Sync + 'static,
    ) -> (Self, BoxFuture<'static, ()>) {
        let (clock, send) = (Arc::new(clock), Box::new(send));
        let (timers, wakes) = mpsc::channel(0);
        let state = Mutex::new(State {
            endpoint: Endpoint::new(max_bytes, lockstep::random()),
            waiting: BTreeMap::new(),
            outbox: Vec::new(),
            is_sending: false,
            alarm: Instant::NEVER,
            timers,
        });
        let shared = Arc::new(Shared { state, clock, send });
        let timers = run_timers(Arc::downgrade(&shared), Arc::clone(&shared.clock), wakes);
        let network = Self {
            address: address.to_string(),
            shared,
            backlog: Tunnel::new(|_| pending()),
        };
        (network, Box::pin(timers))
    }

    /// Takes a datagram that has arrived, and ignores anything else. `from` is the address at which
    /// `send` reaches its sender. If the medium does not tell that, send it along with each datagram.
    pub fn deliver(&self, from: impl Display, datagram: &[u8]) {
        let is_listening = || self.backlog.is_open();
        let accepted = self
            .shared
            .change(|state, now| state.endpoint.deliver(now, &from, datagram, &is_listening));
        if let Some(id) = accepted {
            _ = self.backlog.deliver(self.stream(id), from.to_string());
        }
    }

    fn stream(&self, id: Id) -> Box<Stream> {
        let shared = Arc::clone(&self.shared);
        Box::new(Stream { shared, id })
    }
}

#[async_trait]
impl Network for MessageNetwork {
    /// A socket would resolve a name for each datagram, and block the task that sends.
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        let (Ok(own), Err(_)) = (
            self.address.parse::<SocketAddr>(),
            address.parse::<SocketAddr>(),
        ) else {
            return Ok(vec![address.into()]);
        };
        let (name, (result, found)) = (address.to_owned(), oneshot::channel());
        let thread = thread::Builder::new().name("synod-resolve".into());
        thread.spawn(move || _ = result.send(name.to_socket_addrs()))?;
        let found = found.await.map_err(io::Error::other)??;
        let reachable = found.filter(|it| it.is_ipv4() || own.is_ipv6());
        Ok(reachable.map(|it| it.to_string()).collect())
    }

    async fn connect(&self, _: NodeId, address: &str) -> io::Result<BoxStream> {
        if lock(&self.shared.state).timers.is_closed() {
            return Err(io::Error::other(
                "the timers of this network were dropped; spawn the future that \
                 `MessageNetwork::new` returns",
            ));
        }
        // On a socket of IPv6, macOS and Windows take only the mapped form (RFC 3493 §3.7).
        let address = match (self.address.parse(), address.parse()) {
            (Ok(SocketAddr::V6(_)), Ok(SocketAddr::V4(peer))) => {
                SocketAddr::from((peer.ip().to_ipv6_mapped(), peer.port())).to_string()
            }
            _ => address.to_owned(),
        };
        let connect = |state: &mut State, now| state.endpoint.connect(now, &address);
        let stream = self.stream(self.shared.change(connect));
        poll_fn(|cx| stream.poll(cx, |it| &mut it.writer, |it| it.poll_open())).await?;
        Ok(stream)
    }

    async fn accept(&self) -> io::Result<Incoming> {
        self.backlog.accept().await
    }

    fn open_address(&self) -> Option<&str> {
        Some(&self.address)
    }
}

crate::debug::opaque!(MessageNetwork, address);

impl Shared {
    /// Changes the state. Then wakes tasks and sends datagrams, both without the lock.
    fn change<T>(&self, change: impl FnOnce(&mut State, Instant) -> T) -> T {
        let mut wakers = Wakers::new();
        let mut state = lock(&self.state);
        let now = self.clock.now();
        let result = change(&mut state, now);
        state.flush(now, &mut wakers);
        let sends = !state.outbox.is_empty() && !mem::replace(&mut state.is_sending, true);
        drop(state);
        let sending = sends.then(|| Sending(self));
        wakers.wake_all();
        if let Some(sending) = sending {
            sending.run();
        }
        result
    }
}

/// A guard for the calls of the user's function, which may panic.
struct Sending<'a>(&'a Shared);

impl Sending<'_> {
    /// Also sends what other threads add meanwhile, which spares a wake-up of the timers.
    fn run(self) {
        let mut batch = Vec::new();
        for _ in 0..ROUNDS {
            // The last swap gives the outbox its memory back.
            mem::swap(&mut batch, &mut lock(&self.0.state).outbox);
            if batch.is_empty() {
                return;
            }
            for (address, datagram) in batch.drain(..) {
                (self.0.send)(&address, datagram);
            }
        }
    }
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.is_sending = false;
        if !state.outbox.is_empty() {
            _ = state.timers.try_send(());
        }
    }
}

impl State {
    /// Moves the datagrams that are due to the outbox.
    fn flush(&mut self, now: Instant, wakers: &mut Wakers) {
        let mut send = |address: &Arc<str>, datagram| {
            if !self.is_sending || self.outbox.len() < OUTBOX {
                self.outbox.push((Arc::clone(address), datagram));
            }
        };
        let mut notice = |id, connection: &Connection| {
            if let Some(waiting) = self.waiting.get_mut(&id) {
                wakers.push(waiting.reader.take_if(|_| connection.is_readable()));
                wakers.push(waiting.writer.take_if(|_| connection.is_writable()));
            }
        };
        self.endpoint.flush(now, &mut send, &mut notice);
        if self.endpoint.deadline() < self.alarm {
            self.alarm = self.endpoint.deadline();
            _ = self.timers.try_send(());
        }
    }
}

/// The timers are a future of their own, because a node may neither read nor write for long.
async fn run_timers(shared: Weak<Shared>, clock: Arc<dyn Clock>, mut wakes: mpsc::Receiver<()>) {
    let run = |shared: Arc<Shared>| {
        shared.change(|state, _| state.alarm = Instant::START);
        let mut state = lock(&shared.state);
        state.alarm = state.endpoint.deadline();
        state.alarm
    };
    while let Some(alarm) = shared.upgrade().map(run) {
        if alarm == Instant::NEVER {
            wakes.next().await;
        } else {
            timeout_at(&*clock, alarm, wakes.next()).await;
        }
        // Under a flood the channel is always ready, and other tasks must run, too.
        yield_now().await;
    }
}

/// The owner of a connection.
struct Stream {
    shared: Arc<Shared>,
    id: Id,
}

impl Stream {
    /// Tries `step`, and stores the waker in `slot` if it must wait.
    fn poll<T>(
        &self,
        cx: &Context<'_>,
        slot: fn(&mut Waiting) -> &mut Option<Waker>,
        step: impl FnOnce(&mut Connection) -> Poll<T>,
    ) -> Poll<T> {
        let mut state = lock(&self.shared.state);
        let connection = state.endpoint.peek(self.id);
        let poll = step(connection);
        if poll.is_pending() {
            store_waker(slot(state.waiting.entry(self.id).or_default()), cx.waker());
        } else if connection.has_output() {
            drop(state);
            self.shared.change(|it, _| _ = it.endpoint.get(self.id));
        }
        poll
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let take = |ready: &[u8]| {
            let len = ready.len().min(into.len());
            into[..len].copy_from_slice(&ready[..len]);
            len
        };
        self.poll(cx, |it| &mut it.reader, |it| it.poll_read(take))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(cx, |it| &mut it.writer, |it| it.poll_write(slices))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Does not wait for the peer, because a listener closes refused streams between two accepts.
    /// Fails if the path seems to lose the written bytes for their length.
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared.change(|state, _| {
            let connection = state.endpoint.get(self.id);
            connection.close();
            Poll::Ready(match connection.black_hole() {
                Some(longest) => Err(io::Error::new(io::ErrorKind::TimedOut, stall(longest))),
                None => Ok(()),
            })
        })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // The wakers are dropped without the lock, because one may own a task with other streams.
        self.shared.change(|state, now| {
            state.endpoint.release(now, self.id);
            state.waiting.remove(&self.id)
        });
    }
}
