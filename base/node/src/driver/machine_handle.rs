//! The handle to a machine of any kind: commands in, replies and events out.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::pin::Pin;
use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use core::task::{Context, Poll, Waker};
use std::sync::Mutex;

use futures::Stream;
use futures::channel::oneshot;
use synod_core::io::{Calls, Completion, NoEvent, Ticketed};
use synod_core::{Instant, Machine};

use super::tickets::{Caller, Tickets};
use super::{App, Flow, Limits, NodeError, Traffic};
use crate::mailbox::{Answer, Cost, Full, Inbox, InboxLimits, Permit, Promise, StatusWatch};
use crate::sync::{Wakers, lock, wake_unlocked};

/// The most commands that one round takes.
const COMMANDS: usize = 4096;

enum Request<M: Machine> {
    Call(M::Command, Promise<Result<M::Reply, CallError>>),
    Ticketed(M::Command, Caller<M>, Option<Permit>),
    Shutdown,
}

/// The state that handles and the driver share.
pub(super) struct Shared<M: Machine> {
    inbox: Inbox<Request<M>>,
    refused_calls: AtomicU64,
    pub(super) events: Arc<Queue<M::Event>>,
    status: StatusWatch<()>,
}

impl<M: Machine> Shared<M> {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            inbox: Inbox::new(InboxLimits {
                requests: limits.max_outstanding,
                bytes: usize::MAX,
                held: usize::MAX,
            }),
            refused_calls: AtomicU64::new(0),
            events: Arc::new(Queue::new(limits.max_events)),
            status: StatusWatch::new(),
        }
    }

    fn refuse_call(&self) -> NoEvent<M::Reply> {
        let limit = self.inbox.limits().requests;
        let refused = self.refused_calls.fetch_add(1, Relaxed) + 1;
        if refused.is_power_of_two() {
            #[cfg(feature = "tracing")]
            tracing::warn!(target: crate::TRACE_TARGET, refused, limit, "calls exceed `max_outstanding`");
        }
        NoEvent::Busy(limit)
    }
}

/// A handle to a machine that a [`Driver`](super::Driver) runs. Clones are cheap and equal.
pub struct MachineHandle<M: Machine>(pub(super) Arc<Shared<M>>);

impl<M: Machine> Clone for MachineHandle<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

crate::debug::opaque!(MachineHandle<M: Machine>);

/// The error of a command without a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// Too many commands are outstanding. The command has not taken effect and will not.
    #[error("{0} commands are outstanding, which is the limit")]
    Busy(usize),
    /// The driver has ended or is ending. The command has not taken effect and will not.
    #[error("the driver has ended")]
    Stopped,
    /// The driver ended before it replied. The command may have taken effect.
    #[error("the driver ended before it replied")]
    Unknown,
}

impl CallError {
    /// Returns whether the command may have taken effect, or may still.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Unknown => true,
            Self::Busy(_) | Self::Stopped => false,
        }
    }
}

impl<M: Machine> MachineHandle<M> {
    /// Sends a command to the machine and returns the future of its reply. The command is queued at
    /// once, even if the future is never polled, and dropping the future does not cancel it.
    pub fn call(&self, command: M::Command) -> Call<M::Reply> {
        let inbox = &self.0.inbox;
        let sent = inbox.ask(Cost::ONE, |promise| Request::Call(command, promise));
        Call(sent.map_err(|full| match full {
            Full::Closed => CallError::Stopped,
            Full::Requests | Full::Bytes | Full::Held => CallError::Busy(inbox.limits().requests),
        }))
    }

    /// Returns how often [`Calls::call`] has failed with [`NoEvent::Busy`], also for dropped
    /// futures. With the feature `tracing`, each doubling of this number is a warning.
    #[must_use]
    pub fn refused_calls(&self) -> u64 {
        self.0.refused_calls.load(Relaxed)
    }

    /// Stops the driver and returns when it has ended. The driver completes the write under way,
    /// and answers commands that still wait with [`CallError::Stopped`].
    pub async fn shutdown(&self) {
        // A closed inbox means that the driver is already ending.
        let _closed = self.0.inbox.push_free(Request::Shutdown);
        self.0.status.ended().await;
    }
}

impl<M> Calls<M> for MachineHandle<M>
where
    M: Ticketed<Command: Send, Reply: Send, Event: Send> + 'static,
{
    fn call(&self, command: M::Command) -> Completion<M::Event, M::Reply> {
        let (sender, ending) = oneshot::channel();
        let (inbox, is_cleanup) = (&self.0.inbox, M::is_cleanup(&command));
        let request = |permit| Request::Ticketed(command, Caller::new(sender), permit);
        let sent = if is_cleanup {
            inbox.push_free(request(None))
        } else {
            inbox.push(Cost::ONE, |permit| (request(Some(permit)), ()))
        };
        let sent = sent.map(|()| ending).map_err(|full| match full {
            Full::Closed => NoEvent::Stopped,
            Full::Requests | Full::Bytes | Full::Held => self.0.refuse_call(),
        });
        Box::pin(async { sent?.await.unwrap_or(Err(NoEvent::Unknown)) })
    }
}

/// The future reply of [`MachineHandle::call`].
#[must_use = "the command is under way, its reply is here"]
pub struct Call<R>(Result<Answer<Result<R, CallError>>, CallError>);

impl<R> Future for Call<R> {
    type Output = Result<R, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Ok(answer) => Pin::new(answer)
                .poll(cx)
                .map(|reply| reply.unwrap_or(Err(CallError::Unknown))),
            Err(error) => Poll::Ready(Err(*error)),
        }
    }
}

crate::debug::opaque!(Call<R>);

/// A bounded queue of events. None is lost: while it is full, the driver takes no outputs from the
/// machine.
pub(super) struct Queue<E> {
    state: Mutex<QueueState<E>>,
    limit: usize,
}

struct QueueState<E> {
    events: VecDeque<E>,
    consumer: Option<Waker>,
    driver: Option<Waker>,
    /// Whether the consumer was dropped or the driver has ended.
    over: bool,
}

impl<E> Queue<E> {
    fn new(limit: usize) -> Self {
        let state = QueueState {
            events: VecDeque::new(),
            consumer: None,
            driver: None,
            over: false,
        };
        Self {
            state: Mutex::new(state),
            limit: limit.max(1),
        }
    }
}

/// The stream of a machine's events, in order and without loss.
///
/// While its queue is full, the driver takes no outputs from the machine, and so sends no messages.
/// Take events promptly, or drop the stream to discard them.
pub struct MachineEvents<E>(pub(super) Arc<Queue<E>>);

impl<E> Stream for MachineEvents<E> {
    type Item = E;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<E>> {
        let mut state = lock(&self.0.state);
        let Some(event) = state.events.pop_front() else {
            if state.over {
                return Poll::Ready(None);
            }
            state.consumer = Some(cx.waker().clone());
            return Poll::Pending;
        };
        wake_unlocked(state.driver.take(), state);
        Poll::Ready(Some(event))
    }
}

impl<E> Drop for MachineEvents<E> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.over = true;
        let discarded = core::mem::take(&mut state.events);
        let driver = state.driver.take();
        drop(state);
        drop(discarded);
        if let Some(driver) = driver {
            driver.wake();
        }
    }
}

crate::debug::opaque!(MachineEvents<E>);

/// The layer that connects a machine with its handles and its stream of events.
pub(super) struct HandleApp<M: Machine> {
    shared: Arc<Shared<M>>,
    taken: VecDeque<(Request<M>, usize)>,
    tickets: Tickets<M>,
    wakers: Wakers,
    ended: bool,
}

impl<M: Machine> HandleApp<M> {
    pub(super) const fn new(shared: Arc<Shared<M>>) -> Self {
        Self {
            shared,
            taken: VecDeque::new(),
            tickets: Tickets::new(),
            wakers: Wakers::new(),
            ended: false,
        }
    }

    fn close(&mut self) {
        if core::mem::replace(&mut self.ended, true) {
            return;
        }
        let taken = self.taken.drain(..).map(|(request, _)| request);
        for request in taken.chain(self.shared.inbox.close()) {
            match request {
                Request::Call(_, promise) => {
                    promise.resolve(Err(CallError::Stopped), &mut self.wakers)
                }
                Request::Ticketed(_, caller, _) => caller.fail(NoEvent::Stopped),
                Request::Shutdown => {}
            }
        }
        self.tickets.close();
        let consumer = {
            let mut state = lock(&self.shared.events.state);
            state.over = true;
            state.consumer.take()
        };
        self.wakers.push(consumer);
        self.wakers.wake_all();
        self.shared.status.end();
    }
}

impl<M: Machine> Drop for HandleApp<M> {
    fn drop(&mut self) {
        self.close();
    }
}

impl<M> App<M> for HandleApp<M>
where
    M: Machine,
    M::Command: Send,
    M::Reply: Send,
    M::Event: Send,
{
    fn poll_inputs(
        &mut self,
        cx: &mut Context<'_>,
        machine: &mut M,
        recent: Option<Instant>,
        clock: &dyn Fn() -> Instant,
    ) -> Result<Flow, NodeError> {
        self.shared.inbox.take(&mut self.taken, COMMANDS, cx);
        if !self.has_room(cx) {
            // A machine whose outputs are not taken gets no inputs either, because their outputs
            // would gather inside of it.
            let ends = |(request, _): &(Request<_>, _)| matches!(request, Request::Shutdown);
            return Ok(match self.taken.iter().any(ends) {
                true => Flow::Done,
                false => Flow::Idle,
            });
        }
        let busy = !self.taken.is_empty();
        let now = recent.filter(|_| !busy).unwrap_or_else(clock);
        while let Some((request, _)) = self.taken.pop_front() {
            match request {
                Request::Call(command, promise) => {
                    let reply = machine.call(now, command);
                    promise.resolve(Ok(reply), &mut self.wakers);
                }
                Request::Ticketed(command, caller, permit) => {
                    // The caller may send its next command as soon as it is woken.
                    drop(permit);
                    self.tickets.on_reply(caller, machine.call(now, command));
                }
                Request::Shutdown => return Ok(Flow::Done),
            }
        }
        Ok(Flow::of(busy))
    }

    fn has_room(&mut self, cx: &Context<'_>) -> bool {
        let mut state = lock(&self.shared.events.state);
        let room = state.over || state.events.len() < self.shared.events.limit;
        if !room {
            state.driver = Some(cx.waker().clone());
        }
        room
    }

    fn on_event(&mut self, _: &mut M, _: Instant, event: M::Event) -> Result<(), NodeError> {
        if let Some(_why) = M::stop_cause(&event) {
            // A stopped machine ends no further ticket.
            self.tickets.close();
            #[cfg(feature = "tracing")]
            tracing::error!(target: crate::TRACE_TARGET, why = %_why, "stopped");
        }
        let Some(event) = self.tickets.on_event(event) else {
            return Ok(());
        };
        let mut state = lock(&self.shared.events.state);
        if !state.over {
            state.events.push_back(event);
            self.wakers.push(state.consumer.take());
        }
        Ok(())
    }

    fn end_turn(&mut self, _: &M, _: Instant, _: &Traffic) {
        self.wakers.wake_all();
    }

    fn on_end(&mut self, _: Option<&NodeError>) {
        self.close();
    }
}
