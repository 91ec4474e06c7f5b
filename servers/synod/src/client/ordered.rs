//! Many commands in their order, with a session of their own.
//!
//! The state machine applies such a command only after the one before it. So the client need not wait
//! for each result. After any failure, it sends all commands again from the first without a result,
//! as a sender of *go-back-N* does.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesOrdered};
use futures::{FutureExt as _, Stream, StreamExt as _};
use synod_core::client::{
    ClientAnswer, ClientCall, ClientError, ClientRequest, ClientResponse, RequestId,
};
use synod_core::session::{ClientId, ORDERED_WINDOW, SessionResponse, protected_session_nonce};
use synod_core::{Clock as _, Decode as _, Instant, NodeId};
use synod_node::client::{AskError, ClientReply, has_room_to_join};
use synod_node::stream::ANY_NODE;
use synod_time::{Backoff, timeout};

use super::raw::{Caller, RawClient};
use super::route::Route;
use super::sessions::Sessions;
use crate::error::RequestError;
use crate::runtime::fresh_seed;
use crate::wire::{Many, result_bytes};

/// The bytes of commands without a result from which no further one is taken.
const WINDOW_BYTES: usize = 4 << 20;

/// The time-outs of attempts in a row.
const ATTEMPTS: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(32));

/// The pauses between failed attempts.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));

/// The bytes of results that may be under way. A session keeps them for a retry.
const RESULT_BYTES: usize = 256 << 10;

/// The delay beyond that of the quickest attempt from which fewer commands are sent ahead, or the last
/// would time out.
const SLOW: Duration = Duration::from_millis(250);

/// The pause after which a new session is opened. The former one might expire during a retry.
const IDLE: Duration = Duration::from_mins(5);

/// How long commands go one at a time after a cluster has refused their order.
const ONE_BY_ONE: Duration = Duration::from_secs(1);

type Outcome = Result<Bytes, RequestError>;

/// An attempt that has ended.
struct Attempt {
    count: usize,
    took: Duration,
    is_ordered: bool,
    responses: Result<Vec<ClientResponse>, AskError>,
}

/// Submits `commands` in their order, and yields a result for each one that it has taken.
pub(super) fn submit<S: Stream<Item = Outcome>>(
    client: RawClient,
    commands: S,
) -> impl Stream<Item = Outcome> + Unpin {
    let next = |mut order: Order<S>| async { Some((order.next().await?, order)) };
    let order = Order {
        caller: client.caller(),
        client,
        input: Some(Box::pin(commands)),
        unencodable: None,
        waiting: VecDeque::new(),
        waiting_bytes: 0,
        results: VecDeque::new(),
        sessions: Arc::default(),
        session: None,
        to: ANY_NODE,
        failed_at: None,
        attempts: FuturesOrdered::new(),
        sent: 0,
        window: 1,
        quickest: Duration::MAX,
        last_result: None,
        failures: 0,
        ordered_from: Instant::START,
    };
    Box::pin(stream::unfold(order, next).fuse())
}

struct Order<S> {
    client: RawClient,
    caller: Caller,
    /// `None` after its end, or after a failure.
    input: Option<Pin<Box<S>>>,
    /// The error of the input, which follows the results of the earlier commands.
    unencodable: Option<RequestError>,
    /// The commands without a result, each with the number of its copies that may be in the log.
    waiting: VecDeque<(Bytes, u32)>,
    waiting_bytes: usize,
    results: VecDeque<Outcome>,
    sessions: Arc<Sessions>,
    /// The session, and the number of the first waiting command in it.
    session: Option<(ClientId, u64)>,
    to: NodeId,
    /// The last node at which an attempt has failed. Other nodes may still call it the leader.
    failed_at: Option<NodeId>,
    attempts: FuturesOrdered<BoxFuture<'static, Attempt>>,
    /// The number of waiting commands in these attempts, and its limit.
    sent: usize,
    window: usize,
    quickest: Duration,
    last_result: Option<Instant>,
    /// The number of attempts that have failed since.
    failures: u32,
    /// The time until which commands go one at a time, as any release applies them.
    ordered_from: Instant,
}

/// Why an attempt has not brought the next result.
enum Setback {
    /// Another attempt may succeed, perhaps at this leader.
    Retry(Option<NodeId>),
    Silence,
    Final(ClientError),
}

impl<S: Stream<Item = Outcome>> Order<S> {
    async fn next(&mut self) -> Option<Outcome> {
        if self.results.is_empty() {
            poll_fn(|cx| self.poll_input(cx)).await;
            if self.waiting.is_empty() {
                return self.unencodable.take().map(Err);
            }
            if let Err(error) = self.advance().await {
                self.fail(error);
            }
        }
        self.results.pop_front()
    }

    /// Takes the commands that are ready. It is pending while there is none, and more may come.
    fn poll_input(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.waiting.len() < self.window && self.waiting_bytes < WINDOW_BYTES {
            match self.input.as_mut().map(|it| it.poll_next_unpin(cx)) {
                Some(Poll::Ready(Some(Ok(command)))) => {
                    let command = self.client.address(command);
                    self.waiting_bytes += command.len();
                    self.waiting.push_back((command, 0));
                }
                Some(Poll::Ready(end)) => {
                    (self.input, self.unencodable) = (None, end.and_then(Result::err));
                }
                Some(Poll::Pending) if self.waiting.is_empty() => return Poll::Pending,
                Some(Poll::Pending) | None => break,
            }
        }
        Poll::Ready(())
    }

    /// Repeats attempts until there is a result, within the time-out of the client.
    async fn advance(&mut self) -> Result<(), RequestError> {
        let route = Arc::clone(self.client.route());
        let runtime = route.runtime();
        let end = runtime.now() + self.client.timeout;
        let mut silences = 0;
        self.failures = 0;
        let error = loop {
            if !self.is_in_doubt() {
                route.check_running()?;
                self.renew_session()?;
            } else if self.sessions.epoch != route.epoch() {
                break ClientError::Unknown;
            }
            let within = ATTEMPTS.ceiling(silences).min(end.since(runtime.now()));
            let setback = timeout(runtime, within, self.attempt(&route)).await;
            let leader = match setback.unwrap_or(Err(Setback::Silence)) {
                Ok(()) if self.results.is_empty() => continue,
                Ok(()) => return Ok(()),
                Err(Setback::Final(error)) if self.results.is_empty() => break error,
                Err(Setback::Final(_)) => Some(self.to),
                Err(Setback::Retry(leader)) => leader,
                Err(Setback::Silence) => {
                    silences += 1;
                    None
                }
            };
            self.go_back(&route, leader);
            if !self.results.is_empty() {
                return Ok(());
            }
            if self.failures > 1 {
                route.refresh();
            }
            let pause = PAUSES.delay(self.failures, fresh_seed());
            runtime.sleep(pause).await;
            self.failures += 1;
            if runtime.now() >= end {
                break ClientError::TimedOut;
            }
        };
        let error = if self.is_in_doubt() {
            ClientError::Unknown
        } else {
            error
        };
        self.client
            .finish(&self.sessions, Err(error.into()))
            .map(drop)
    }

    /// Returns whether the first waiting command may be applied. If it is not, no later one is.
    fn is_in_doubt(&self) -> bool {
        self.waiting.front().is_some_and(|(_, copies)| *copies > 0)
    }

    /// Leaves a session that is idle, or that is not in the client's present cluster.
    fn renew_session(&mut self) -> Result<(), RequestError> {
        let sessions = self.client.sessions_for(&mut self.caller)?;
        let now = self.client.route().runtime().now();
        if !Arc::ptr_eq(&sessions, &self.sessions) {
            if self.last_result.is_some() {
                let why = "the cluster was restored, and may lack earlier commands of this call";
                return Err(RequestError::Refused(why.into()));
            }
            self.sessions = sessions;
            self.forget_session();
        } else if self.last_result.is_some_and(|it| now.since(it) >= IDLE) {
            self.last_result = Some(now);
            self.forget_session();
        }
        Ok(())
    }

    fn forget_session(&mut self) {
        (self.session, self.sent, self.attempts) = (None, 0, FuturesOrdered::new());
        self.waiting.iter_mut().for_each(|(_, copies)| *copies = 0);
    }

    /// Gives up the attempts under way, and chooses the node for the next one.
    fn go_back(&mut self, route: &Route, leader: Option<NodeId>) {
        (self.sent, self.window, self.attempts) = (0, 1, FuturesOrdered::new());
        let nodes = route.nodes();
        let leader = leader.filter(|it| nodes.contains(it));
        if leader != Some(self.to) {
            self.failed_at = Some(self.to);
        }
        let next = nodes
            .iter()
            .position(|it| *it == self.to)
            .map_or(0, |at| at + 1);
        self.to = leader.unwrap_or(nodes[next % nodes.len()]);
    }

    /// Opens the session, or else waits for the responses to the oldest attempt.
    async fn attempt(&mut self, route: &Arc<Route>) -> Result<(), Setback> {
        let Some((client, _)) = self.session else {
            return self.open(route).await;
        };
        let oldest = poll_fn(|cx| {
            _ = self.poll_input(cx);
            self.send(route, client);
            self.attempts.poll_next_unpin(cx)
        });
        let Attempt {
            count,
            took,
            is_ordered,
            responses,
        } = oldest.await.expect("a command waits");
        let responses = responses.map_err(|error| {
            if !error.may_have_effect() {
                self.waiting.range_mut(..count).for_each(|it| it.1 -= 1);
            }
            Setback::Retry(None)
        })?;

        for ((_, copies), response) in self.waiting.iter_mut().zip(&responses) {
            *copies -= u32::from(has_no_effect(&response.answer));
        }
        let leader = responses.last().and_then(|it| it.leader);
        let bytes: usize = responses.iter().map(result_bytes).sum();
        let settle = |it| self.settle(it, is_ordered, route);
        let settled = responses.into_iter().try_for_each(settle);
        if !self.results.is_empty() {
            self.last_result = Some(route.runtime().now());
        }
        settled?;

        self.quickest = self.quickest.min(took);
        let window = match took < self.quickest + SLOW {
            true => (self.window + count).min(ORDERED_WINDOW as usize),
            false => self.window.saturating_sub(count.div_ceil(2)),
        };
        self.window = window.min(RESULT_BYTES * count / bytes.max(1)).max(1);
        // Commands at two nodes could overtake each other.
        if self.sent == 0 {
            self.follow(route, leader);
        }
        Ok(())
    }

    async fn open(&mut self, route: &Route) -> Result<(), Setback> {
        let nodes = route.nodes();
        if !nodes.contains(&self.to) {
            self.to = nodes[0];
        }
        let nonce = protected_session_nonce(fresh_seed());
        let open = request(ClientCall::Open { nonce }, self.failures);
        let asked = route.ask(self.sessions.epoch, self.to, open);
        let response = asked.await.map_err(|_| Setback::Retry(None))?;
        match response.answer {
            ClientAnswer::Applied {
                index,
                response: opened,
            } => {
                // The id of a session is the index that has created it. Another one is not ours.
                let own = SessionResponse::Opened(ClientId(index));
                let is_own = SessionResponse::decode_all(opened) == Ok(own);
                self.session = is_own.then_some((ClientId(index), 0));
                route.learn_key().await;
                self.follow(route, response.leader);
                is_own.then_some(()).ok_or(Setback::Retry(response.leader))
            }
            ClientAnswer::Refused(why) if self.sessions.epoch == route.epoch() => {
                Err(Setback::Final(ClientError::Refused(why)))
            }
            _ => Err(Setback::Retry(response.leader)),
        }
    }

    fn follow(&mut self, route: &Route, leader: Option<NodeId>) {
        let other = leader.filter(|it| *it != self.to && Some(*it) != self.failed_at);
        self.to = other
            .filter(|it| route.nodes().contains(it))
            .unwrap_or(self.to);
    }

    /// Begins attempts for the commands that the window has room for.
    fn send(&mut self, route: &Arc<Route>, client: ClientId) {
        let below = self.session.map_or(0, |(_, first)| first);
        let now = route.runtime().now();
        let is_ordered = now >= self.ordered_from;
        let end = self
            .waiting
            .len()
            .min(if is_ordered { self.window } else { 1 });
        while self.sent < end {
            // A lone command measures the path again, which may have become slower.
            if self.window == 1 {
                self.quickest = Duration::MAX;
            }
            let (mut requests, mut bytes) = (Vec::new(), 0);
            for (command, copies) in self.waiting.range_mut(self.sent..end) {
                bytes += command.len();
                if !has_room_to_join(requests.len(), bytes) {
                    break;
                }
                let (seq, command) = (below + (self.sent + requests.len()) as u64, command.clone());
                let call = ClientCall::Command {
                    client,
                    seq,
                    below,
                    command,
                };
                requests.push(request(call, self.failures));
                *copies += 1;
            }
            let count = requests.len();
            self.sent += count;
            let many = Many {
                id: RequestId(0),
                is_ordered,
                requests,
            };
            let (own, epoch, to) = (Arc::clone(route), self.sessions.epoch, self.to);
            let asking = async move {
                let responses = own.ask_all(epoch, to, many).await;
                (responses, own.runtime().now().since(now))
            };
            // Results that waited for a slow caller would count against the node.
            let attempt = route.runtime().detach(asking.boxed()).map(move |outcome| {
                let (responses, took) = outcome.unwrap_or((Err(AskError::Broken), Duration::ZERO));
                Attempt {
                    count,
                    took,
                    is_ordered,
                    responses,
                }
            });
            self.attempts.push_back(attempt.boxed());
        }
    }

    /// Handles the response for the first waiting command.
    fn settle(
        &mut self,
        response: ClientResponse,
        is_ordered: bool,
        route: &Route,
    ) -> Result<(), Setback> {
        let retry = Setback::Retry(response.leader);
        Err(match response.answer {
            ClientAnswer::Applied { index, response } => {
                match SessionResponse::decode_all(response) {
                    Ok(SessionResponse::Done(response)) => {
                        self.complete(Ok(ClientReply { response, index }));
                        return Ok(());
                    }
                    Ok(SessionResponse::Stale) => {
                        self.complete(Err(ClientError::ResponseLost));
                        return Ok(());
                    }
                    Ok(SessionResponse::Expired) if !self.is_in_doubt() => {
                        self.forget_session();
                        retry
                    }
                    Ok(SessionResponse::Expired) => Setback::Final(ClientError::Unknown),
                    Ok(_) | Err(_) => retry,
                }
            }
            ClientAnswer::Unknown | ClientAnswer::Read { .. } | ClientAnswer::Busy => retry,
            ClientAnswer::NotLeader => Setback::Retry(response.leader.filter(|it| *it != self.to)),
            ClientAnswer::Refused(_) if self.sessions.epoch != route.epoch() => retry,
            // The cluster may have refused only the order.
            ClientAnswer::Refused(_) if is_ordered => {
                self.ordered_from = route.runtime().now() + ONE_BY_ONE;
                Setback::Retry(Some(self.to))
            }
            ClientAnswer::Refused(why) => Setback::Final(ClientError::Refused(why)),
        })
    }

    /// Gives the first waiting command its result. It was applied.
    fn complete(&mut self, result: Result<ClientReply, ClientError>) {
        let (command, _) = self.waiting.pop_front().expect("it was sent");
        self.waiting_bytes -= command.len();
        self.sent -= 1;
        self.session.iter_mut().for_each(|(_, first)| *first += 1);
        let result = self
            .client
            .finish(&self.sessions, result.map_err(Into::into));
        self.results.push_back(result);
    }

    /// Ends the order. The first waiting command gets `error`, and each later one learns whether it
    /// may have been applied.
    fn fail(&mut self, error: RequestError) {
        let copies = self.waiting.iter().map(|(_, copies)| *copies);
        let doubtful = copies.take_while(|it| *it > 0).count();
        let refused = RequestError::Refused("an earlier command of this call has failed".into());
        let errors = (0..self.waiting.len()).map(|at| match at < doubtful.max(1) {
            true => error.clone(),
            false => refused.clone(),
        });
        self.results.extend(errors.map(Err));
        (self.input, self.attempts) = (None, FuturesOrdered::new());
        self.waiting.clear();
    }
}

impl<S> Drop for Order<S> {
    fn drop(&mut self) {
        if let Some((client, _)) = self.session {
            let route = Arc::clone(self.client.route());
            let (epoch, to) = (self.sessions.epoch, self.to);
            // If this fails, the session expires.
            self.client.route().runtime().spawn(async move {
                let close = route.ask(epoch, to, request(ClientCall::Close { client }, 0));
                _ = timeout(route.runtime(), ATTEMPTS.ceiling(0), close).await;
            });
        }
    }
}

/// Returns whether the copy of a command that has got this answer is never applied.
fn has_no_effect(answer: &ClientAnswer) -> bool {
    match answer {
        ClientAnswer::Applied { response, .. } => matches!(
            SessionResponse::decode_all(response.clone()),
            Ok(SessionResponse::Expired | SessionResponse::Ahead)
        ),
        ClientAnswer::NotLeader | ClientAnswer::Busy | ClientAnswer::Refused(_) => true,
        ClientAnswer::Unknown | ClientAnswer::Read { .. } => false,
    }
}

const fn request(call: ClientCall, failures: u32) -> ClientRequest {
    ClientRequest {
        id: RequestId(0),
        attempt: failures + 1,
        call,
    }
}
