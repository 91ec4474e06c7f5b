//! The future that runs a client.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::future::poll_fn;
use core::task::{Context, Poll};
use core::time::Duration;

use futures::future::FutureExt;
use synod_core::client::{ClientFull, ClientOutput, ClientRequest, RequestId};
use synod_core::machine::QueueMap;
use synod_core::{Client, Clock, Instant, NodeId};

use super::handle::{ClientCallError, ClientReply, Request, RequestResult, Shared};
use super::{AskError, Asking, ClientTransport};
use crate::driver::Timer;
use crate::mailbox::Promise;
use crate::sync::Wakers;

/// The most open attempts; beyond it the oldest is dropped. An attempt that the machine has given
/// up may still bring an answer, which makes the next attempt unnecessary.
const ATTEMPTS: usize = 256;

/// The most requests that one round takes.
const REQUESTS: usize = 1024;

/// How long a client that ends waits until the service has closed its session. Otherwise the
/// session expires by itself.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The most rounds in one turn, after which other tasks of the executor run.
const ROUNDS: usize = 64;

/// The driver of a client; see [`connect`](super::connect).
#[must_use = "a client does nothing until it is run"]
pub struct ClientDriver<T, C> {
    transport: T,
    clock: C,
    requests: Requests,
}

/// The machine of a client, and the requests that it works on.
struct Requests {
    machine: Client,
    shared: Arc<Shared>,
    queued: VecDeque<(Request, usize)>,
    pending: QueueMap<RequestId, Promise<RequestResult>>,
    wakers: Wakers,
    closing: bool,
    /// The latest end of the client, set when all requests are answered and the session is being
    /// closed.
    end_by: Option<Instant>,
}

/// The requests that the transport works on, the oldest first. They are few and mostly end together,
/// so polling all of them once in a turn costs less than a waker for each.
#[derive(Default)]
struct Attempts<'a> {
    open: VecDeque<Attempt<'a>>,
    /// The number of attempts at the front that this turn has polled.
    polled: usize,
}

/// One request to one node.
struct Attempt<'a> {
    to: NodeId,
    request: ClientRequest,
    asking: Asking<'a>,
}

impl<T: ClientTransport, C: Clock> ClientDriver<T, C> {
    pub(super) fn new(machine: Client, transport: T, clock: C, shared: Arc<Shared>) -> Self {
        Self {
            transport,
            clock,
            requests: Requests {
                machine,
                shared,
                queued: VecDeque::new(),
                pending: QueueMap::default(),
                wakers: Wakers::new(),
                closing: false,
                end_by: None,
            },
        }
    }

    /// Runs the client until it is closed or its last handle is dropped. Dropping the future ends
    /// the client at once, and the outcome of requests under way is unknown.
    pub async fn run(self) {
        let Self {
            transport,
            clock,
            mut requests,
        } = self;
        let mut attempts = Attempts::default();
        let mut timer = Timer::new();
        poll_fn(|cx| {
            if let Some(nodes) = transport.changed_nodes() {
                requests.machine.set_nodes(nodes).ok();
            }
            attempts.polled = 0;
            for _ in 0..ROUNDS {
                let now = clock.now();
                let mut busy = requests.take(cx, now);
                busy |= attempts.poll(cx, now, &mut requests.machine);
                busy |= attempts.start(&transport, &mut requests, now);
                if requests.has_ended(&attempts, now) {
                    return Poll::Ready(());
                }
                match requests.deadline() {
                    Some(at) if at <= now => {
                        requests.machine.tick(now);
                        busy = true;
                    }
                    Some(at) => busy |= timer.poll(cx, &clock, at),
                    None => {}
                }
                if !busy {
                    requests.wakers.wake_all();
                    return Poll::Pending;
                }
            }
            requests.wakers.wake_all();
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }
}

impl Requests {
    /// Gives the machine the requests of handles.
    fn take(&mut self, cx: &Context<'_>, now: Instant) -> bool {
        if !self.closing {
            self.shared.inbox.take(&mut self.queued, REQUESTS, cx);
        }
        let busy = !self.queued.is_empty();
        while let Some((request, _)) = self.queued.pop_front() {
            match request {
                Request::Submit(command, within, promise) => {
                    let accepted = self.machine.submit(now, command, now + within);
                    self.insert(accepted, promise);
                }
                Request::Read(query, level, within, promise) => {
                    let accepted = self.machine.read(now, query, level, now + within);
                    self.insert(accepted, promise);
                }
                Request::Close => {
                    self.closing = true;
                    self.refuse();
                }
            }
        }
        busy
    }

    fn insert(&mut self, accepted: Result<RequestId, ClientFull>, promise: Promise<RequestResult>) {
        match accepted {
            Ok(id) => self.pending.insert(id, promise),
            Err(full) => {
                let error = ClientCallError::Full(full.limit);
                promise.resolve(Err(error), &mut self.wakers);
            }
        }
    }

    /// Answers requests that the machine does not have yet: they have not taken effect.
    fn refuse(&mut self) {
        let request = core::mem::take(&mut self.queued);
        let queued = self.shared.inbox.close();
        for request in request
            .into_iter()
            .map(|(request, _)| request)
            .chain(queued)
        {
            if let Request::Submit(.., promise) | Request::Read(.., promise) = request {
                promise.resolve(Err(ClientCallError::Closed), &mut self.wakers);
            }
        }
    }

    fn resolve(&mut self, id: RequestId, result: RequestResult) {
        if let Some(promise) = self.pending.remove(&id) {
            let bytes = result.as_ref().map_or(0, |done| done.response.len());
            promise.resolve_holding(result, bytes, &mut self.wakers);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let machine = self.machine.deadline().map(|wake| wake.at);
        machine.into_iter().chain(self.end_by).min()
    }

    /// Returns whether the session is closed, or the time for that has passed.
    fn has_ended(&self, attempts: &Attempts<'_>, now: Instant) -> bool {
        let is_closed = |until| attempts.open.is_empty() || now >= until;
        self.end_by.is_some_and(is_closed)
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        self.refuse();
        self.pending = QueueMap::default();
        self.shared.status.end();
    }
}

impl<'a> Attempts<'a> {
    /// Tells the machine the results of attempts.
    fn poll(&mut self, cx: &mut Context<'_>, now: Instant, machine: &mut Client) -> bool {
        let before = self.open.len();
        while let Some(Attempt {
            to,
            request,
            asking,
        }) = self.open.get_mut(self.polled)
        {
            let Poll::Ready(answer) = asking.poll_unpin(cx) else {
                self.polled += 1;
                continue;
            };
            match answer {
                Ok(response) => machine.answer(now, *to, response),
                Err(AskError::Undelivered) => machine.undelivered(now, *to, request),
                Err(AskError::Broken) => machine.unreachable(now, *to),
            }
            self.open.remove(self.polled);
        }
        self.open.len() < before
    }

    /// Carries out the outputs of the machine.
    fn start<T: ClientTransport>(
        &mut self,
        transport: &'a T,
        requests: &mut Requests,
        now: Instant,
    ) -> bool {
        let mut busy = false;
        if requests.closing && requests.pending.is_empty() && requests.end_by.is_none() {
            requests.end_by = Some(now + CLOSE_TIMEOUT);
            // All requests are answered, so no result of these attempts is needed.
            *self = Self::default();
            requests.machine.close();
            busy = true;
        }
        while let Some(output) = requests.machine.poll() {
            busy = true;
            match output {
                ClientOutput::Send { to, request } => self.send(transport, to, request),
                ClientOutput::Done {
                    id,
                    response,
                    index,
                } => requests.resolve(id, Ok(ClientReply { response, index })),
                ClientOutput::Failed { id, error } => requests.resolve(id, Err(error.into())),
            }
        }
        busy
    }

    fn send<T: ClientTransport>(&mut self, transport: &'a T, to: NodeId, request: ClientRequest) {
        if self.open.len() >= ATTEMPTS {
            self.open.pop_front();
            self.polled = self.polled.saturating_sub(1);
        }
        let asking = transport.ask(to, request.clone());
        self.open.push_back(Attempt {
            to,
            request,
            asking,
        });
    }
}

crate::debug::opaque!(ClientDriver<T, C>);
