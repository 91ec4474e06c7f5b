//! The driver of a [`RelayMachine`].

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use core::any::Any;
use core::fmt;
use core::future::{pending, poll_fn};
use core::panic::AssertUnwindSafe;
use core::pin::pin;
use core::task::Poll;
use core::time::Duration;

use futures::future::{Fuse, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use synod_core::machine::entropy;
use synod_monitor::Task;
use synod_time::{Clock, Instant, timeout};

use super::config::RelayConfig;
use super::error::{Problem, SendError, StoreError};
use super::exchange::{Request, Response, Verdict};
use super::machine::{Action, RelayMachine, SendId};
use super::message::Message;
use super::store::OutboxStore;

/// A task that sends the messages of one subscription, at least once and in order for each key.
#[must_use = "a relay sends nothing until it is run"]
pub struct Relay<S, F> {
    store: S,
    clock: Box<dyn Clock>,
    send: F,
    config: RelayConfig,
    report: Box<dyn FnMut(Problem) + Send>,
}

impl<S, F, E> Relay<S, F>
where
    S: OutboxStore,
    F: AsyncFn(Message) -> Result<(), E>,
    E: Into<SendError>,
{
    /// Creates a relay. `send` must return `Ok` only when the receiver has the message durably, because the store then deletes
    /// the message. An error, a panic and a time-out are failures. Calls for different keys run concurrently in one task.
    pub fn new(store: S, clock: impl Clock + 'static, send: F) -> Self {
        Self {
            store,
            clock: Box::new(clock),
            send,
            config: RelayConfig::default(),
            report: Box::new(drop),
        }
    }

    /// Replaces the default settings.
    pub fn config(mut self, config: RelayConfig) -> Self {
        self.config = config;
        self
    }

    /// Sets a function that gets each failed send and request. `tracing` is told in any case.
    pub fn on_problem(mut self, report: impl FnMut(Problem) + Send + 'static) -> Self {
        self.report = Box::new(report);
        self
    }

    /// Sends messages until the future is dropped. A drop is like a crash: the claimed keys wait for `claim_ttl`, and their
    /// messages may be sent again.
    ///
    /// # Errors
    ///
    /// A [`StoreError`] that is not transient, such as a missing table, if it occurs before the first successful request.
    /// The relay reports and retries all other errors.
    pub async fn run(self) -> Result<(), StoreError> {
        self.run_until(pending()).await
    }

    /// Sends messages until `stop` completes. The relay then waits for the sends in progress and settles its claims, so the next
    /// relay continues at once and without duplicates. That takes at most twice `claim_ttl`.
    ///
    /// # Errors
    ///
    /// Those of [`run`](Self::run), and the failure of the last request.
    pub async fn run_until(mut self, stop: impl Future<Output = ()>) -> Result<(), StoreError> {
        let name = &self.config.subscription;
        let relay = Task::start("outbox_relay", name).needed_while(|| true);
        let sender = Task::start("outbox_sends", name);
        let no_entropy = || StoreError::Unusable("a relay needs random numbers".into());
        let mut machine = RelayMachine::new(self.config, entropy().ok_or_else(no_entropy)?);
        let (store, clock, send) = (&self.store, &*self.clock, &self.send);
        let (mut stop, mut wakeups) = (pin!(stop.fuse()), store.wakeups().fuse());
        let mut exchange = pin!(Fuse::terminated());
        let mut sends = FuturesUnordered::new();
        let (mut timer, mut timer_deadline) = (Fuse::terminated(), None);
        poll_fn(|cx| {
            let mut has_progressed = false;
            if stop.poll_unpin(cx).is_ready() {
                machine.stop();
            }
            if wakeups.poll_next_unpin(cx) == Poll::Ready(Some(())) {
                machine.wake();
                has_progressed = true;
            }
            if let Poll::Ready(answer) = exchange.poll_unpin(cx) {
                relay.attempted(clock.now(), &answer);
                machine.exchanged(clock.now(), answer);
            }
            while let Some(action) = machine.poll(clock.now()) {
                match action {
                    Action::Exchange(request) => {
                        exchange.set(ask(store, clock, request).fuse());
                        has_progressed = true;
                    }
                    Action::Send(id, message, timeout) => {
                        sends.push(attempt(send, clock, id, message, timeout));
                    }
                    Action::Report(problem) => {
                        report(&sender, clock.now(), &problem);
                        (self.report)(problem);
                    }
                    Action::Finish(result) => {
                        if let Err(error) = &result {
                            relay.incident(clock.now(), "stopped", error);
                        }
                        relay.finished();
                        return Poll::Ready(result);
                    }
                }
            }
            // The new sends start here, right after the machine has checked their claims.
            while let Poll::Ready(Some((id, result))) = sends.poll_next_unpin(cx) {
                if result.is_ok() {
                    sender.succeeded();
                }
                machine.sent(id, result);
                has_progressed = true;
            }
            if timer_deadline != machine.deadline() {
                timer_deadline = machine.deadline();
                let sleep = |at| clock.sleep_until(at).fuse();
                timer = timer_deadline.map_or_else(Fuse::terminated, sleep);
            }
            // Yield instead of looping, or a backlog whose sends never wait would starve other tasks.
            if timer.poll_unpin(cx).is_ready() || has_progressed {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    }
}

/// Reports why a message was not sent.
fn report(sender: &Task, now: Instant, problem: &Problem) {
    match problem {
        Problem::Send { failure, .. } if matches!(failure.verdict, Verdict::DeadLetter(_)) => {
            sender.incident(now, "dead_letter", problem);
        }
        Problem::Send { .. } | Problem::LateClaims => sender.failed(now, problem),
        // The task of the relay has reported the answer.
        Problem::Store(_) => {}
    }
}

async fn ask(
    store: &impl OutboxStore,
    clock: &dyn Clock,
    request: Request,
) -> Result<Response, StoreError> {
    let answer = timeout(clock, request.claim_ttl, store.exchange(&request)).await;
    answer.map_err(|late| StoreError::Unknown(late.to_string()))?
}

async fn attempt<E: Into<SendError>>(
    send: &impl AsyncFn(Message) -> Result<(), E>,
    clock: &dyn Clock,
    id: SendId,
    message: Message,
    limit: Duration,
) -> (SendId, Result<(), SendError>) {
    // A panic at one message would otherwise end each relay that claims its key, and with it all other keys.
    let sending = AssertUnwindSafe(async { send(message).await.map_err(Into::into) });
    let result = match timeout(clock, limit, sending.catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(panic)) => Err(format!("the send has panicked: {}", text(&*panic)).into()),
        Err(_) => Err(format!("no acknowledgement within {limit:?}").into()),
    };
    (id, result)
}

fn text(panic: &dyn Any) -> &str {
    let formatted = panic.downcast_ref().map(String::as_str);
    let constant = panic.downcast_ref().copied();
    formatted.or(constant).unwrap_or("no message")
}

impl<S, F> fmt::Debug for Relay<S, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Relay")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
