//! The driver of a [`RelayMachine`].

use alloc::boxed::Box;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::future::{pending, poll_fn};
use core::panic::AssertUnwindSafe;
use core::pin::pin;
use core::task::Poll;
use core::time::Duration;
use core::{fmt, iter};

use futures::future::{Fuse, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use synod_core::machine::entropy;
use synod_monitor::Task;
use synod_time::{Clock, Instant, timeout};

use super::config::RelayConfig;
use super::error::{Problem, SendError, StoreError};
use super::exchange::{Request, Settlement, Verdict};
use super::machine::{Action, Answer, RelayMachine, SendId};
use super::message::Message;
use super::store::OutboxStore;
use crate::sync::panic_message;

/// A task that sends the messages of one subscription, at least once and in order for each key.
#[must_use = "a relay sends nothing until it is run"]
pub struct Relay<S, F> {
    store: S,
    clock: Box<dyn Clock>,
    send: F,
    config: RelayConfig,
    report: Box<dyn FnMut(Problem) + Send>,
}

type Sent = Result<(), SendError>;

/// The `send` of a relay from [`Relay::batched`].
#[derive(Debug)]
pub struct Batched<F>(F);

/// Either form of `send`. Users cannot name this trait.
#[allow(async_fn_in_trait, reason = "callers see the concrete future")]
pub trait Sender {
    const TAKES_BATCHES: bool;
    async fn send(&self, batch: Vec<Message>) -> Result<Vec<Sent>, SendError>;
}

impl<F: AsyncFn(Message) -> Result<(), E>, E: Into<SendError>> Sender for F {
    const TAKES_BATCHES: bool = false;
    async fn send(&self, mut batch: Vec<Message>) -> Result<Vec<Sent>, SendError> {
        Ok(vec![self(batch.remove(0)).await.map_err(Into::into)])
    }
}

impl<F: AsyncFn(Vec<Message>) -> Result<Vec<Sent>, E>, E: Into<SendError>> Sender for Batched<F> {
    const TAKES_BATCHES: bool = true;
    async fn send(&self, batch: Vec<Message>) -> Result<Vec<Sent>, SendError> {
        self.0(batch).await.map_err(Into::into)
    }
}

impl<S: OutboxStore, F, E: Into<SendError>> Relay<S, F>
where
    F: AsyncFn(Message) -> Result<(), E>,
{
    /// Creates a relay. `send` must return `Ok` only when the receiver has the message durably, because the store then deletes
    /// the message. An error, a panic and a time-out are failures. Calls for different keys run concurrently in one task.
    pub fn new(store: S, clock: impl Clock + 'static, send: F) -> Self {
        Self::with_sender(store, Box::new(clock), send)
    }
}

impl<S: OutboxStore, F, E: Into<SendError>> Relay<S, Batched<F>>
where
    F: AsyncFn(Vec<Message>) -> Result<Vec<Result<(), SendError>>, E>,
{
    /// Creates a relay that passes all messages that are ready to one call, and never waits for
    /// more. A batch has at most `concurrency` messages, and at most one of each key, so the broker
    /// may store them in any order, and refuse any of them.
    ///
    /// `send` returns a result for each message, in their order, with the meaning that it has for
    /// [`new`](Relay::new). An `Err`, a panic or a time-out is a failed attempt of all messages, and
    /// permanent only for a single one. A message is retried in a batch of its own, so that it
    /// cannot fail others again. With `max_attempts(1)`, a failed batch is all dead letters.
    pub fn batched(store: S, clock: impl Clock + 'static, send: F) -> Self {
        Self::with_sender(store, Box::new(clock), Batched(send))
    }
}

impl<S: OutboxStore, F: Sender> Relay<S, F> {
    fn with_sender(store: S, clock: Box<dyn Clock>, send: F) -> Self {
        Self {
            store,
            clock,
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
    /// The relay reports and retries all other errors, and with
    /// [`retry_at_start`](super::RelayConfigBuilder::retry_at_start) also this one.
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
        let limit = self.config.send_timeout;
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
                machine.exchanged_counting(clock.now(), answer);
            }
            let mut batch = Vec::new();
            while let Some(action) = machine.poll(clock.now()) {
                match action {
                    Action::Exchange(request) => {
                        let lost = machine.lost.keys().copied().collect();
                        exchange.set(ask(store, clock, request, lost).fuse());
                        has_progressed = true;
                    }
                    Action::Send(id, message, _) if F::TAKES_BATCHES && message.attempt == 1 => {
                        batch.push((id, message));
                    }
                    Action::Send(id, message, _) => {
                        sends.push(attempt(send, clock, vec![(id, message)], limit));
                    }
                    Action::Report(problem) => {
                        report(&sender, clock.now(), &problem);
                        (self.report)(problem);
                    }
                    Action::Finish(result) => {
                        if let Err(error) = &result {
                            relay.incident(clock.now(), "stopped", error);
                            (self.report)(Problem::Store(error.clone()));
                        }
                        relay.finished();
                        return Poll::Ready(result);
                    }
                }
            }
            sends.extend((!batch.is_empty()).then(|| attempt(send, clock, batch, limit)));
            // The new sends start here, right after the machine has checked their claims.
            while let Poll::Ready(Some(results)) = sends.poll_next_unpin(cx) {
                for (id, result) in results {
                    if result.is_ok() {
                        sender.succeeded();
                    }
                    machine.sent(id, result);
                }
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
    mut request: Request,
    lost: Vec<u64>,
) -> Answer {
    let answer = timeout(clock, request.claim_ttl, async {
        // Nothing was sent under a lost token, so its claims may end early. Else they expire.
        let search = || store.claim_tokens(&request.subscription);
        if !lost.is_empty()
            && let Ok(Ok(claims)) = timeout(clock, request.claim_ttl / 4, search()).await
        {
            for (key, token) in claims.into_iter().filter(|(_, token)| lost.contains(token)) {
                request.settlements.push(Settlement::unsent(key, token));
            }
        }

        let response = store.exchange(&request).await?;
        let expiries = match &response.claims[..] {
            [claim] if response.has_more && claim.messages.len() == 1 => {
                store.expiries(&request.subscription, &claim.key).await
            }
            _ => Ok(0),
        };
        Ok((response, expiries.map_err(StoreError::after_effect)?))
    });
    let answer = answer.await;
    answer.map_err(|late| StoreError::Unknown(late.to_string()))?
}

/// Sends a batch, and returns the result of each message.
async fn attempt(
    sender: &impl Sender,
    clock: &dyn Clock,
    batch: Vec<(SendId, Message)>,
    limit: Duration,
) -> Vec<(SendId, Sent)> {
    let (ids, messages): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
    // A panic at one message would otherwise end each relay that claims its key, and all other keys.
    let sending = AssertUnwindSafe(sender.send(messages)).catch_unwind();
    let mut error: SendError = match timeout(clock, limit, sending).await {
        Ok(Ok(Ok(all))) if all.len() == ids.len() => return iter::zip(ids, all).collect(),
        Ok(Ok(Ok(all))) => format!("{} results for {} messages", all.len(), ids.len()).into(),
        Ok(Ok(Err(error))) => error,
        Ok(Err(panic)) => format!("the send has panicked: {}", panic_message(&*panic)).into(),
        Err(_) => format!("no acknowledgement within {limit:?}").into(),
    };
    // The cause may be any message of the batch.
    error.is_permanent &= ids.len() == 1;
    iter::zip(ids, iter::repeat(Err(error))).collect()
}

impl<S, F> fmt::Debug for Relay<S, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Relay")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
