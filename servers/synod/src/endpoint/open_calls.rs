//! The requests under way on a connection, with keep-alives and redirects for its calls while
//! queries are slow or the engine makes a long freeze.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use synod_core::client::ClientAnswer;
use synod_time::lockstep;

use super::Endpoint;
use super::answered::{Answered, Work};
use super::budget::Ticket;
use crate::runtime::lock;
use crate::wire::{Call, Request, Response, SLOW_QUERY};

/// How long a read waits for one slow query before it tries the other nodes again.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// The requests under way on a connection. Its reads are watched, and its commands if the engine
/// makes long freezes. They share one timer, so that short ones stay cheap.
pub(super) struct OpenCalls<'a, F> {
    endpoint: &'a Endpoint,
    /// [`Endpoint::answer`], whose future has no name.
    answer: fn(&'a Endpoint, Work<'a>) -> F,
    under_way: FuturesUnordered<UnderWay<F>>,
    /// The number of those that are watched.
    watched: usize,
    alarm: Option<BoxFuture<'a, ()>>,
    /// Ends when a long freeze begins.
    freeze: Option<BoxFuture<'a, Option<()>>>,
}

pin_project_lite::pin_project! {
    /// The future of a response, with all that the connection knows of its request.
    struct UnderWay<F> {
        #[pin]
        response: F,
        ticket: Option<Ticket>,
        watched: Option<OpenCall>,
    }
}

struct OpenCall {
    call: Call,
    arrived: Instant,
    has_begun: bool,
    must_leave: bool,
    waker: Option<Waker>,
}

impl<'a, F: Future<Output = Answered<'a>>> Future for UnderWay<F> {
    /// The last value is the arrival of the request, if it was watched.
    type Output = (Answered<'a>, Ticket, Option<Instant>);

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let response = match &mut *this.watched {
            Some(open) if open.must_leave => open.redirect().into(),
            watched => {
                let response = this.response.poll(cx);
                if let (Poll::Pending, Some(open)) = (&response, watched) {
                    // `FuturesUnordered` gives a future the same waker at each poll.
                    open.waker.get_or_insert_with(|| cx.waker().clone());
                }
                ready!(response)
            }
        };
        let ticket = this.ticket.take().expect("a request has one response");
        Poll::Ready((response, ticket, this.watched.as_ref().map(|it| it.arrived)))
    }
}

impl<'a, F: Future<Output = Answered<'a>>> OpenCalls<'a, F> {
    pub(super) fn new(endpoint: &'a Endpoint, answer: fn(&'a Endpoint, Work<'a>) -> F) -> Self {
        Self {
            endpoint,
            answer,
            under_way: FuturesUnordered::new(),
            watched: 0,
            alarm: None,
            freeze: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }

    /// Adds a request that has arrived `now`.
    pub(super) fn push(&mut self, request: Request, ticket: Ticket, now: Instant) {
        let watched = match &request {
            Request::Call(call) if self.watches(call) => Some(call.clone()),
            _ => None,
        };
        self.begin(Work::Request(request), watched, ticket, now);
    }

    fn watches(&self, call: &Call) -> bool {
        call.query().is_some() || self.endpoint.gate.engine.has_long_freezes()
    }

    fn begin(&mut self, work: Work<'a>, watched: Option<Call>, ticket: Ticket, arrived: Instant) {
        self.watched += usize::from(watched.is_some());
        self.under_way.push(UnderWay {
            response: (self.answer)(self.endpoint, work),
            ticket: Some(ticket),
            watched: watched.map(|call| OpenCall {
                call,
                arrived,
                has_begun: false,
                must_leave: false,
                waker: None,
            }),
        });
    }

    /// Returns a response that is ready, with the ticket of its request.
    pub(super) fn next_response(&mut self, cx: &mut Context<'_>) -> Option<(Response, Ticket)> {
        let Poll::Ready(next) = self.under_way.poll_next_unpin(cx) else {
            return None;
        };
        let (Answered { response, open }, mut ticket, watched_since) = next?;
        self.watched -= usize::from(watched_since.is_some());
        for (parts, rest) in (1..=open.len()).rev().zip(open) {
            let watched = rest.call.filter(|it| self.watches(it));
            let arrived = watched_since.unwrap_or_else(lockstep::now);
            let ticket = ticket.split_off(parts, rest.result_bytes);
            self.begin(rest.work, watched, ticket, arrived);
        }
        Some((response, ticket))
    }

    /// Returns the watched calls, in no particular order.
    fn open(&mut self) -> impl Iterator<Item = &mut OpenCall> {
        let all = Pin::new(&mut self.under_way).iter_pin_mut();
        all.filter_map(|it| it.project().watched.as_mut())
    }

    /// Sends the open calls to other nodes when a long freeze begins.
    pub(super) fn redirect_for_freeze(&mut self, cx: &mut Context<'_>) {
        let endpoint = self.endpoint;
        let engine = &*endpoint.gate.engine;
        if self.watched == 0 || !engine.has_long_freezes() {
            return;
        }
        let freeze = || {
            engine
                .wait(|it| it.freezes.redirects().then_some(()))
                .boxed()
        };
        if self
            .freeze
            .get_or_insert_with(freeze)
            .poll_unpin(cx)
            .is_ready()
        {
            self.freeze = None;
            self.open()
                .filter(|it| redirects_for_freeze(endpoint, &it.call))
                .for_each(OpenCall::leave);
        }
    }

    /// Sends keep-alives for the queries that run or wait for slow ones. A read that waits for a
    /// quorum or for `apply` gets none, so its client leaves.
    pub(super) fn attend(&mut self, cx: &mut Context<'_>, mut send: impl FnMut(Response)) {
        let endpoint = self.endpoint;
        let sleep = || endpoint.runtime.sleep(SLOW_QUERY).boxed();
        if self.watched == 0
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
        for read in self.open() {
            let Some(query) = read.call.query() else {
                continue;
            };
            // A watch shares an evaluation that has begun earlier.
            let since = (!is_watch(&read.call)).then_some(read.arrived);
            let runs = queries().has_begun(query, since);
            read.has_begun |= runs;
            let leaves = || redirects_for_queries(endpoint, &read.call) || read.is_stuck(endpoint);
            if is_saturated && !read.has_begun && leaves() {
                read.leave();
            } else if is_saturated || runs && lockstep::since(read.arrived) >= SLOW_QUERY {
                send(Response::KeepAlive(*read.call.id_mut()));
            }
        }
    }
}

impl OpenCall {
    /// Makes the call end with its [`redirect`](Self::redirect).
    fn leave(&mut self) {
        self.must_leave = true;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn redirect(&self) -> Response {
        // A command may be in the log already. Its session applies the retry only once.
        Response::Call(self.call.response(match self.call.query() {
            Some(_) => ClientAnswer::NotLeader,
            None => ClientAnswer::Unknown,
        }))
    }

    /// Returns whether a read that has tried all nodes should try them again. The others may be
    /// free by now, or have refused it only during an election. A read keeps its turn in a queue
    /// that has moved since it arrived.
    fn is_stuck(&self, endpoint: &Endpoint) -> bool {
        let nodes = lock(&endpoint.gate.lifecycle).contacts.roster().len();
        let last_end = lock(&endpoint.gate.engine.queries).last_slow;
        let has_moved = last_end.is_some_and(|end| end >= self.arrived);
        nodes > 1 && !has_moved && lockstep::since(self.arrived) >= LONGEST_WAIT
    }
}

/// Returns whether a call should leave a node that slow queries occupy. A leader still replicates
/// then, so a follower can answer. The redirect must name no leader, which may be occupied too.
pub(super) fn redirects_for_queries(endpoint: &Endpoint, call: &Call) -> bool {
    if call.query().is_none() && lock(&endpoint.gate.engine.queries).has_views {
        return false;
    }
    may_leave(endpoint, call, 1)
}

/// Returns whether a call should leave a node that makes a long freeze. It may come to a frozen
/// leader twice, because each response of the other nodes names that leader.
pub(super) fn redirects_for_freeze(endpoint: &Endpoint, call: &Call) -> bool {
    // A watch waits anyway. Each further node would begin its wait again, until it times out.
    !is_watch(call) && may_leave(endpoint, call, 2)
}

const fn is_watch(call: &Call) -> bool {
    matches!(call, Call::Recent(query) if query.unless.is_some())
}

/// Returns whether there is another node to try. A request that has tried all nodes in so many
/// `rounds` waits where it is, or it could starve.
fn may_leave(endpoint: &Endpoint, call: &Call, rounds: usize) -> bool {
    let nodes = lock(&endpoint.gate.lifecycle).contacts.roster().len();
    let first = call.requests().first();
    let has_tried_all = first.is_some_and(|it| it.attempt as usize > rounds * nodes);
    nodes > 1 && !has_tried_all
}
