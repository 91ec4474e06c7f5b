//! The future that runs a client.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::future::poll_fn;
use core::task::{Context, Poll};
use core::time::Duration;

use synod_core::client::{ClientFull, ClientOutput, RequestId};
use synod_core::machine::QueueMap;
use synod_core::{Client, Clock, Instant};

use super::ClientTransport;
use super::attempts::Attempts;
use super::handle::{ClientCallError, ClientReply, Request, RequestResult, Shared};
use crate::driver::Timer;
use crate::mailbox::Promise;
use crate::sync::Wakers;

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
        let mut attempts = Attempts::new(&transport);
        let mut timer = Timer::new();
        poll_fn(|cx| {
            if let Some(nodes) = transport.changed_nodes() {
                requests.machine.set_nodes(nodes).ok();
            }
            attempts.begin_turn();
            for _ in 0..ROUNDS {
                let now = clock.now();
                let mut busy = requests.take(cx, now);
                busy |= attempts.poll(cx, now, &mut requests.machine);
                busy |= requests.start(&mut attempts, now);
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

    /// Carries out the outputs of the machine.
    fn start(&mut self, attempts: &mut Attempts<'_, impl ClientTransport>, now: Instant) -> bool {
        let mut busy = false;
        if self.closing && self.pending.is_empty() && self.end_by.is_none() {
            self.end_by = Some(now + CLOSE_TIMEOUT);
            // All requests are answered, so no result of these attempts is needed.
            attempts.clear();
            self.machine.close();
            busy = true;
        }
        while let Some(output) = self.machine.poll() {
            busy = true;
            match output {
                ClientOutput::Send { to, request } => attempts.add(to, request),
                ClientOutput::Done {
                    id,
                    response,
                    index,
                } => self.resolve(id, Ok(ClientReply { response, index })),
                ClientOutput::Failed { id, error } => self.resolve(id, Err(error.into())),
            }
        }
        attempts.flush();
        busy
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
    fn has_ended(&self, attempts: &Attempts<'_, impl ClientTransport>, now: Instant) -> bool {
        let is_closed = |until| attempts.is_empty() || now >= until;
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

crate::debug::opaque!(ClientDriver<T, C>);
