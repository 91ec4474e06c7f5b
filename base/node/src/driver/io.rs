//! The operations of the event loop that are under way: messages in both directions, loads and the
//! timer. The event loop polls each of them. They cost nothing while nothing happens.

use alloc::collections::VecDeque;
use core::future::poll_fn;
use core::mem;
use core::sync::atomic::{AtomicBool, Ordering};
use core::task::{Context, Poll};
use std::sync::Mutex;

use futures::future::BoxFuture;
use synod_core::io::{Delivery, StorageError, TransportError};
use synod_core::machine::{Envelope, LinkId, LoadId};
use synod_core::{Clock, Instant, Machine, NodeId, Storage, Transport};

use crate::sync::{lock, move_all};

/// The messages that the receiving future has taken from the transport. They are shared because
/// that future borrows the transport for the life of the driver, and so cannot return its buffer.
pub(super) type Arrived<M> = Mutex<Vec<Delivery<M>>>;

/// The links on which a part of a long message has arrived.
pub(super) type Partial = Mutex<Vec<(NodeId, LinkId)>>;

/// The receiver of messages and link changes.
pub(super) struct Incoming<'a, M> {
    pump: BoxFuture<'a, TransportError>,
    arrived: &'a Arrived<M>,
    batch: Vec<Delivery<M>>,
    listener: BoxFuture<'a, ()>,
    partial: &'a Partial,
}

impl<'a, M: Send> Incoming<'a, M> {
    pub(super) fn new<T: Transport<M>>(
        transport: &'a T,
        arrived: &'a Arrived<M>,
        partial: &'a Partial,
        was_empty: &'a AtomicBool,
    ) -> Self {
        Self {
            pump: Box::pin(receive(transport, arrived, was_empty)),
            arrived,
            batch: Vec::new(),
            listener: Box::pin(listen(transport, partial)),
            partial,
        }
    }

    /// Returns the next link on which a part of a message has arrived.
    pub(super) fn poll_partial(&mut self, cx: &mut Context<'_>) -> Option<(NodeId, LinkId)> {
        let _never_ready = self.listener.as_mut().poll(cx);
        lock(self.partial).pop()
    }

    /// Takes all that has arrived. Give the empty list back with [`recycle`](Self::recycle).
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Result<Vec<Delivery<M>>, TransportError> {
        let end = self.pump.as_mut().poll(cx);
        mem::swap(&mut self.batch, &mut lock(self.arrived));
        match end {
            Poll::Ready(error) if self.batch.is_empty() => Err(error),
            _ => Ok(mem::take(&mut self.batch)),
        }
    }

    pub(super) fn recycle(&mut self, batch: Vec<Delivery<M>>) {
        debug_assert!(batch.is_empty(), "only an empty list is used again");
        self.batch = batch;
    }
}

async fn receive<M: Send, T: Transport<M>>(
    transport: &T,
    arrived: &Arrived<M>,
    was_empty: &AtomicBool,
) -> TransportError {
    let mut buffer = Vec::new();
    loop {
        if let Err(error) = transport.recv(&mut buffer).await {
            return error;
        }
        was_empty.store(buffer.is_empty(), Ordering::Relaxed);
        move_all(&mut buffer, &mut lock(arrived));
        // The driver reads `arrived` after every poll, so there is no task to wake.
        futures::pending!();
    }
}

async fn listen<M: Send, T: Transport<M>>(transport: &T, partial: &Partial) {
    loop {
        let link = transport.receiving().await;
        lock(partial).push(link);
        // As above.
        futures::pending!();
    }
}

/// The messages for the sending future, and whether it is busy with some.
pub(super) struct SendQueue<M> {
    queue: Vec<Envelope<M>>,
    sending: bool,
}

impl<M> Default for SendQueue<M> {
    fn default() -> Self {
        Self {
            queue: Vec::new(),
            sending: false,
        }
    }
}

/// The sender of messages.
pub(super) struct Outgoing<'a, M> {
    pump: BoxFuture<'a, ()>,
    shared: &'a Mutex<SendQueue<M>>,
    gathered: Vec<Envelope<M>>,
    sending: bool,
}

impl<'a, M: Send> Outgoing<'a, M> {
    pub(super) fn new<T: Transport<M>>(transport: &'a T, shared: &'a Mutex<SendQueue<M>>) -> Self {
        Self {
            pump: Box::pin(dispatch(transport, shared)),
            shared,
            gathered: Vec::new(),
            sending: false,
        }
    }

    pub(super) fn push(&mut self, envelope: Envelope<M>) {
        self.gathered.push(envelope);
    }

    /// Returns whether the transport still works on the last batch. Meanwhile the machine keeps its
    /// outputs, within its own limits. A transport never waits for a peer, so this is short.
    pub(super) const fn is_sending(&self) -> bool {
        self.sending
    }

    /// Passes all gathered messages to the transport.
    pub(super) fn flush(&mut self, cx: &mut Context<'_>) {
        if self.gathered.is_empty() && !self.sending {
            return;
        }
        if !self.sending {
            mem::swap(&mut self.gathered, &mut lock(self.shared).queue);
        }
        let _never_ready = self.pump.as_mut().poll(cx);
        self.sending = lock(self.shared).sending;
    }
}

async fn dispatch<M: Send, T: Transport<M>>(transport: &T, shared: &Mutex<SendQueue<M>>) {
    let mut batch = Vec::new();
    loop {
        // The driver polls after it has filled the queue, so there is no task to wake.
        poll_fn(|_| {
            let mut shared = lock(shared);
            shared.sending = !shared.queue.is_empty();
            mem::swap(&mut shared.queue, &mut batch);
            if shared.sending {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        transport.send(&mut batch).await;
        batch.clear();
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
