//! The memory of a connection, and the budgets at which long requests and answers wait.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::channel::oneshot;
use synod_core::client::{ClientAnswer, ClientResponse};

use crate::runtime::{Runtime, lock};
use crate::wire::{Call, Framed, Request, Response, SMALL, Watchdog};

/// The bytes of each budget.
const LIMIT: usize = 64 << 20;

/// The unit in which a connection pays for its small requests, beyond the first [`SMALL`] bytes.
const BLOCK: usize = 4 * SMALL;

/// The memory of an idle connection: its task, its socket and its timers.
pub(super) const CONNECTION: usize = 6 << 10;

/// The memory of a request beside its frame: its future, and its entries in queues. A watch or an
/// operation has a second, boxed future.
pub(super) const FUTURE: usize = 2 << 10;

/// A request must be complete after one to two of these periods, whatever arrives of it.
const REQUEST_PERIOD: Duration = Duration::from_secs(30);

/// A connection is slow if it moves fewer than `PACE_BYTES` in this period.
const PACE_PERIOD: Duration = Duration::from_secs(1);
const PACE_BYTES: u64 = 64 << 10;

/// The budgets of a server. There are two, or a queue of requests would keep out all long answers.
#[derive(Default)]
pub(super) struct Budgets {
    /// Long requests, from their first [`SMALL`] bytes until their response, and blocks of small ones.
    requests: Budget,
    /// Responses that a socket has not accepted.
    responses: Budget,
}

/// The use of the budgets by one connection. A few small requests and responses are free.
pub(super) struct Account<'a> {
    budgets: &'a Budgets,
    /// The share that the unfinished request waits for. The connection is not read meanwhile.
    awaited: Option<oneshot::Receiver<Share>>,
    unfinished: Option<Share>,
    /// The bytes of the requests under way that have no share of their own.
    small: usize,
    blocks: Vec<Share>,
    /// The memory of all requests under way.
    under_way: usize,
    /// Their number. Each of those that travel together counts.
    pub(super) requests: usize,
    /// Whether that memory includes the watches.
    pub(super) counts_watches: bool,
    /// Whether the connection is not read until one of these requests has its response.
    is_paused: bool,
    unsent: Option<Share>,
    deadline: Watchdog<'a>,
    pace: Watchdog<'a>,
}

impl<'a> Account<'a> {
    pub(super) const fn new(budgets: &'a Budgets, runtime: &'a Runtime) -> Self {
        Self {
            budgets,
            awaited: None,
            unfinished: None,
            small: 0,
            blocks: Vec::new(),
            under_way: 0,
            requests: 0,
            counts_watches: false,
            is_paused: false,
            unsent: None,
            deadline: Watchdog::with_period(runtime, REQUEST_PERIOD),
            pace: Watchdog::with_period(runtime, PACE_PERIOD),
        }
    }

    /// Returns the next request, with a ticket that the caller [releases](Self::release) at the response.
    ///
    /// A long request reserves its whole length at once, so that half-read requests cannot fill the
    /// budget and wait for each other.
    pub(super) fn poll_request(
        &mut self,
        cx: &mut Context<'_>,
        framed: &mut Framed,
    ) -> Poll<io::Result<(Request, Ticket)>> {
        if self.blocks.len() < self.needed_blocks() {
            self.is_paused = self.budgets.requests.is_exhausted();
            if self.is_paused {
                return Poll::Pending;
            }
            self.blocks.push(self.budgets.requests.charge(BLOCK));
        }
        let mut frame = ready!(framed.poll_frame(cx, |cx, bytes| {
            let requests = &self.budgets.requests;
            let awaited = self.awaited.get_or_insert_with(|| requests.reserve(bytes));
            self.unfinished = ready!(awaited.poll_unpin(cx)).ok();
            self.awaited = None;
            Poll::Ready(())
        }))?;

        let share = self.unfinished.take();
        let len = frame.len();
        if share.is_none() && len < framed.input_size {
            // A short request that waits would otherwise keep the buffer of a whole read.
            frame = Bytes::copy_from_slice(&frame);
        }
        let request = framed.decode(frame)?;
        let held = match &request {
            Request::Call(Call::Recent(_)) if !self.counts_watches => 0,
            Request::Call(Call::Session(_)) => len + FUTURE,
            Request::Call(Call::Many(many)) => len + many.requests.len() * FUTURE,
            _ => len + 2 * FUTURE,
        };
        let ticket = Ticket {
            small: if share.is_some() { 0 } else { len },
            held,
            passed_on: 0,
            requests: match &request {
                Request::Call(call) => call.requests().len().max(1) as u16,
                Request::Admin(_) => 1,
            },
            is_recent: matches!(request, Request::Call(Call::Recent(_))),
            share,
        };
        self.small += ticket.small;
        self.under_way += ticket.held;
        self.requests += usize::from(ticket.requests);
        Poll::Ready(Ok((request, ticket)))
    }

    /// Returns all memory of the connection, within the budgets or not.
    pub(super) fn held(&self, framed: &Framed) -> usize {
        CONNECTION + self.under_way + framed.held()
    }

    /// Returns the memory of an answered request to the budget.
    pub(super) fn release(&mut self, cx: &Context<'_>, ticket: Ticket) {
        self.small -= ticket.small;
        self.under_way = self.under_way + ticket.passed_on - ticket.held;
        self.requests -= usize::from(ticket.requests);
        self.blocks.truncate(self.needed_blocks());
        if std::mem::take(&mut self.is_paused) {
            cx.waker().wake_by_ref();
        }
    }

    const fn needed_blocks(&self) -> usize {
        self.small.saturating_sub(SMALL).div_ceil(BLOCK)
    }

    /// Returns whether the unsent responses of all connections have used up their budget.
    pub(super) fn is_output_exhausted(&self) -> bool {
        self.budgets.responses.is_exhausted()
    }

    /// Counts the unsent responses after a flush. Returns whether the connection holds a share and
    /// has just completed a slow period.
    ///
    /// # Errors
    ///
    /// A request has timed out, or the connection is slow while a budget is exhausted.
    pub(super) fn check(&mut self, cx: &mut Context<'_>, framed: &Framed) -> io::Result<bool> {
        let requests = &self.budgets.requests;
        let responses = &self.budgets.responses;
        if framed.output_size <= SMALL {
            self.unsent = None;
        } else if framed.output_size > self.unsent.as_ref().map_or(0, |share| share.bytes) {
            self.unsent = Some(responses.charge(framed.output_size));
        }
        // The position of a request stays the same until it is complete, so a trickle is no progress.
        self.deadline.check(cx, framed.awaited_frame())?;
        let holds_share = self.unfinished.is_some() || self.unsent.is_some();
        let moved = holds_share.then(|| framed.received() + framed.sent());
        let is_slow = self.pace.is_below(cx, moved, PACE_BYTES);
        if is_slow && (requests.is_exhausted() || responses.is_exhausted()) {
            let why = "too slow for the memory that it holds while other clients need memory";
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        Ok(is_slow)
    }
}

/// The memory of a request that is under way.
pub(super) struct Ticket {
    /// The bytes of the request, unless it has a share.
    small: usize,
    /// The bytes of the request and of its futures.
    held: usize,
    /// The bytes of results that the tickets which were split off hold in addition.
    passed_on: usize,
    requests: u16,
    is_recent: bool,
    share: Option<Share>,
}

impl Ticket {
    /// Moves one of so many equal `parts` to a new ticket, for one request and its result.
    pub(super) fn split_off(&mut self, parts: usize, result_bytes: usize) -> Self {
        self.requests -= 1;
        self.passed_on += result_bytes;
        let take = |bytes: &mut usize| {
            let part = *bytes / parts;
            *bytes -= part;
            part
        };
        Self {
            small: take(&mut self.small),
            held: take(&mut self.held) + result_bytes,
            passed_on: 0,
            requests: 1,
            is_recent: self.is_recent,
            share: self.share.as_mut().map(|share| Share {
                budget: share.budget.clone(),
                bytes: take(&mut share.bytes),
            }),
        }
    }

    /// Drops a long answer to a query if `must_shed` says so; the client asks again after a pause. The
    /// result of a command is kept, because a retry might not find it.
    pub(super) fn shed(
        &self,
        mut response: Response,
        must_shed: impl FnOnce() -> bool,
    ) -> Response {
        if let Response::Call(ClientResponse { answer, .. }) = &mut response
            && matches!(answer, ClientAnswer::Read { response, .. } if response.len() > SMALL)
            && must_shed()
        {
            // A watch takes `Busy` for an unchanged answer, and would ask this node again at once.
            *answer = if self.is_recent {
                ClientAnswer::NotLeader
            } else {
                ClientAnswer::Busy
            };
        }
        response
    }
}

/// A number of bytes that connections share. The last share may exceed the limit.
#[derive(Clone, Default)]
struct Budget(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    used: usize,
    waiting: VecDeque<(usize, oneshot::Sender<Share>)>,
    is_turn_of_newest: bool,
}

/// A part of a budget, which is returned when this value is dropped.
struct Share {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    /// Queues for a share, which is ready at once unless the budget is exhausted.
    fn reserve(&self, bytes: usize) -> oneshot::Receiver<Share> {
        let (sender, share) = oneshot::channel();
        lock(&self.0).waiting.push_back((bytes, sender));
        self.release(0);
        share
    }

    /// Returns a share for memory that is already in use.
    fn charge(&self, bytes: usize) -> Share {
        lock(&self.0).used += bytes;
        let budget = self.clone();
        Share { budget, bytes }
    }

    fn is_exhausted(&self) -> bool {
        lock(&self.0).used >= LIMIT
    }

    /// Returns bytes to the budget, and passes them on to waiting requests.
    fn release(&self, mut returned: usize) {
        while let Some((bytes, sender)) = self.next_in_turn(returned) {
            let budget = self.clone();
            // The drop of an unwanted share would recurse once for each closed connection.
            let unwanted = sender.send(Share { budget, bytes }).err();
            returned = unwanted.map_or(0, |mut share| std::mem::take(&mut share.bytes));
        }
    }

    /// The oldest and the newest request take turns. So no request starves, and a new one need not
    /// wait until a long queue of stalled connections has been closed.
    fn next_in_turn(&self, returned: usize) -> Option<(usize, oneshot::Sender<Share>)> {
        let mut state = lock(&self.0);
        state.used -= returned;
        if state.used >= LIMIT {
            return None;
        }
        let (bytes, sender) = if state.is_turn_of_newest {
            state.waiting.pop_back()?
        } else {
            state.waiting.pop_front()?
        };
        state.is_turn_of_newest = !state.is_turn_of_newest;
        state.used += bytes;
        Some((bytes, sender))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.budget.release(self.bytes);
        }
    }
}

#[cfg(test)]
mod tests;
