//! The operations of the event loop that are under way: messages in both directions, loads and the
//! timer. The event loop polls each of them. They cost nothing while nothing happens.

use alloc::collections::VecDeque;
use core::mem;
use core::pin::Pin;
use core::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
use synod_core::io::{Delivery, StorageError, TransportError};
use synod_core::machine::{Envelope, LinkId, LoadId};
use synod_core::{Clock, Instant, Machine, NodeId, Storage, Transport};

/// The deliveries of one `recv`.
type Received<M> = Result<Vec<Delivery<M>>, TransportError>;

/// The calls of the transport. Each owns its buffer until it returns, so none needs a lock.
pub(super) struct Messages<'a, M> {
    pub(super) transport: &'a dyn Transport<M>,
    receiving: Box<dyn Call<Vec<Delivery<M>>, Received<M>> + 'a>,
    /// The links on which a part of a long message has arrived.
    pub(super) partial: BoxStream<'a, (NodeId, LinkId)>,
    sending: Box<dyn Call<Vec<Envelope<M>>, Vec<Envelope<M>>> + 'a>,
    is_sending: bool,
    /// The messages of this round.
    pub(super) gathered: Vec<Envelope<M>>,
}

impl<'a, M: Send> Messages<'a, M> {
    pub(super) fn new(transport: &'a dyn Transport<M>) -> Self {
        let mut receiving = Box::new((move |into| receive(transport, into), Box::pin(None)));
        receiving.start(Vec::new());
        Self {
            transport,
            receiving,
            partial: stream::repeat(()).then(|()| transport.receiving()).boxed(),
            sending: Box::new((move |batch| send(transport, batch), Box::pin(None))),
            is_sending: false,
            gathered: Vec::new(),
        }
    }

    /// Takes all that has arrived. Give the list back with [`recycle`](Self::recycle) before the next call.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        self.receiving.poll(cx)
    }

    pub(super) fn recycle(&mut self, empty: Vec<Delivery<M>>) {
        self.receiving.start(empty);
    }

    /// Returns whether the transport still works on the last batch. Meanwhile the machine keeps its
    /// outputs, within its own limits. A transport never waits for a peer, so this is short.
    pub(super) const fn is_sending(&self) -> bool {
        self.is_sending
    }

    /// Passes all gathered messages to the transport.
    pub(super) fn flush(&mut self, cx: &mut Context<'_>) {
        if !self.is_sending && !self.gathered.is_empty() {
            self.sending.start(mem::take(&mut self.gathered));
            self.is_sending = true;
        }
        if self.is_sending
            && let Poll::Ready(mut buffer) = self.sending.poll(cx)
        {
            buffer.append(&mut self.gathered);
            (self.is_sending, self.gathered) = (false, buffer);
        }
    }
}

async fn receive<M: Send>(transport: &dyn Transport<M>, mut into: Vec<Delivery<M>>) -> Received<M> {
    transport.recv(&mut into).await.map(|()| into)
}

async fn send<M: Send>(
    transport: &dyn Transport<M>,
    mut batch: Vec<Envelope<M>>,
) -> Vec<Envelope<M>> {
    transport.send(&mut batch).await;
    batch.clear();
    batch
}

/// An async function with the future of its latest call, so that all calls use one allocation.
trait Call<A, T>: Send {
    fn start(&mut self, argument: A);
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<T>;
}

impl<A, C, F> Call<A, F::Output> for (C, Pin<Box<Option<F>>>)
where
    C: Fn(A) -> F + Send,
    F: Future + Send,
{
    fn start(&mut self, argument: A) {
        self.1.set(Some(self.0(argument)));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<F::Output> {
        let future = self.1.as_mut().as_pin_mut();
        future.map_or(Poll::Pending, |future| future.poll(cx))
    }
}

/// The origin of a load: the machine, or the app with its key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum LoadOrigin {
    Machine(LoadId),
    App(u64),
}

type Loading<'a, D> = BoxFuture<'a, Result<Option<D>, StorageError>>;

/// The reads from the storage, waiting and under way.
pub(super) struct Loads<'a, M: Machine> {
    under_way: Vec<(LoadOrigin, Loading<'a, M::Loaded>)>,
    waiting: VecDeque<(LoadOrigin, M::Load)>,
}

impl<'a, M: Machine> Loads<'a, M> {
    /// The most reads at the same time. With several, one slow read does not delay the others.
    const LIMIT: usize = 4;

    pub(super) const fn new() -> Self {
        Self {
            under_way: Vec::new(),
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn push(&mut self, origin: LoadOrigin, load: M::Load) {
        self.waiting.push_back((origin, load));
    }

    /// Returns whether another load would start at once.
    pub(super) fn has_room(&self) -> bool {
        self.waiting.is_empty() && self.under_way.len() < Self::LIMIT
    }

    /// Starts the loads for which there is room. Returns whether it started any.
    pub(super) fn start<S>(&mut self, storage: &'a S) -> bool
    where
        S: Storage<Record = M::Record, Load = M::Load, Loaded = M::Loaded>,
    {
        let before = self.under_way.len();
        while self.under_way.len() < Self::LIMIT
            && let Some((origin, load)) = self.waiting.pop_front()
        {
            self.under_way.push((origin, storage.load(load)));
        }
        self.under_way.len() > before
    }

    /// Returns a load that has finished, with its answer.
    #[allow(clippy::type_complexity)]
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Option<(LoadOrigin, Result<Option<M::Loaded>, StorageError>)> {
        for k in 0..self.under_way.len() {
            if let Poll::Ready(answer) = self.under_way[k].1.as_mut().poll(cx) {
                let (origin, _) = self.under_way.remove(k);
                return Some((origin, answer));
            }
        }
        None
    }
}

/// A timer for the earliest deadline.
pub(crate) struct Timer<'a> {
    armed: Option<(Instant, BoxFuture<'a, ()>)>,
}

impl<'a> Timer<'a> {
    pub(crate) const fn new() -> Self {
        Self { armed: None }
    }

    /// Drops a timer whose time has come, so that it does not fire.
    pub(super) fn forget_until(&mut self, now: Instant) {
        self.armed.take_if(|(at, _)| *at <= now);
    }

    /// Makes sure that the task is woken at `at` or earlier. Returns whether the timer has just
    /// fired.
    ///
    /// A later deadline does not replace the timer: most deadlines move with every message, and an
    /// early wake-up now and then costs less than a new timer each time.
    pub(crate) fn poll<C: Clock>(
        &mut self,
        cx: &mut Context<'_>,
        clock: &'a C,
        at: Instant,
    ) -> bool {
        if self.armed.as_ref().is_none_or(|(armed, _)| *armed > at) {
            self.armed = Some((at, clock.sleep_until(at)));
        }
        let Some((_, sleep)) = &mut self.armed else {
            return false;
        };
        let fired = sleep.as_mut().poll(cx).is_ready();
        if fired {
            self.armed = None;
        }
        fired
    }
}
