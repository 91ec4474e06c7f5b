//! Keep-alives and redirects for the calls of a connection, while queries are slow.

use std::collections::BTreeMap;
use std::task::Context;
use std::time::Instant;

use futures::FutureExt as _;
use futures::future::{AbortHandle, Abortable, BoxFuture};
use synod_core::client::{ClientAnswer, ClientResponse};

use super::Endpoint;
use crate::runtime::lock;
use crate::wire::{Call, KeepAlive, Request, Response, SLOW_QUERY};

/// The reads under way on a connection. They share one timer, so that short ones stay cheap.
pub(super) struct Reads<'a> {
    endpoint: &'a Endpoint,
    /// Not a `QueueMap`, whose spare slots would keep 100 KiB in an idle connection.
    open: BTreeMap<u64, Read>,
    last: u64,
    alarm: Option<BoxFuture<'a, ()>>,
}

struct Read {
    call: Call,
    arrived: Instant,
    has_begun: bool,
    abort: AbortHandle,
}

impl<'a> Reads<'a> {
    pub(super) fn new(endpoint: &'a Endpoint) -> Self {
        Self {
            endpoint,
            open: BTreeMap::new(),
            last: 0,
            alarm: None,
        }
    }

    /// Answers a request that has arrived `now`. A read gets a number for [`end`](Self::end).
    pub(super) fn answer(
        &mut self,
        request: Request,
        now: Instant,
    ) -> (Option<u64>, impl Future<Output = Response> + use<'a>) {
        let call = match &request {
            Request::Call(call) if call.query().is_some() => call.clone(),
            _ => return (None, self.endpoint.answer(request).left_future()),
        };
        // The whole response would enlarge the future of every command.
        let ClientResponse { id, attempt, .. } = call.response(ClientAnswer::NotLeader);
        let redirect = move |_| {
            Response::Call(ClientResponse {
                id,
                attempt,
                leader: None,
                answer: ClientAnswer::NotLeader,
            })
        };

        let (abort, registration) = AbortHandle::new_pair();
        let read = Read {
            call,
            arrived: now,
            has_begun: false,
            abort,
        };
        self.last += 1;
        self.open.insert(self.last, read);

        let answer = Abortable::new(self.endpoint.answer(request), registration);
        let answer = answer.map(move |it| it.unwrap_or_else(redirect));
        (Some(self.last), answer.right_future())
    }

    pub(super) fn end(&mut self, number: Option<u64>) {
        if let Some(number) = number {
            self.open.remove(&number);
        }
    }

    /// Sends keep-alives for the queries that run or wait for slow ones. A read that waits for a
    /// quorum or for `apply` gets none, so its client leaves.
    pub(super) fn attend(&mut self, cx: &mut Context<'_>, mut send: impl FnMut(Response)) {
        let endpoint = self.endpoint;
        let sleep = || endpoint.runtime.sleep(SLOW_QUERY).boxed();
        if self.open.is_empty()
            || self
                .alarm
                .get_or_insert_with(sleep)
                .poll_unpin(cx)
                .is_pending()
        {
            return;
        }
        self.alarm = None;
        cx.waker().wake_by_ref();

        let queries = || lock(&endpoint.gate.engine.queries);
        let is_saturated = queries().is_saturated();
        for read in self.open.values_mut() {
            let query = read.call.query();
            let runs = query.is_some_and(|it| queries().has_begun(it, read.arrived));
            read.has_begun |= runs;
            if is_saturated && !read.has_begun && redirects(endpoint, &read.call) {
                read.abort.abort();
            } else if is_saturated || runs && read.arrived.elapsed() >= SLOW_QUERY {
                let mut sign = read.call.response(ClientAnswer::Busy);
                sign.id = KeepAlive::id(sign.id);
                send(Response::Call(sign));
            }
        }
    }
}

/// Returns whether a call should leave a node that slow queries occupy. A leader still replicates
/// then, so a follower can answer. The redirect must name no leader, which may be occupied too.
pub(super) fn redirects(endpoint: &Endpoint, call: &Call) -> bool {
    if call.query().is_none() && lock(&endpoint.gate.engine.queries).has_views {
        return false;
    }
    // A request that has tried all nodes waits for its turn, or it could starve.
    let nodes = lock(&endpoint.gate.lifecycle).contacts.roster().len();
    nodes > 1 && !matches!(call, Call::Session(request) if request.attempt as usize > nodes)
}
