//! The long polls of watches, and the task that evaluates their queries in a bounded share of the time.

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc::UnboundedReceiver;
use futures::future::{join, join_all, select};
use synod_core::client::ClientAnswer;
use synod_core::{Clock as _, Instant, LogIndex, ReadLevel, SessionToken};
use synod_node::{ReadResponse, apply_at_once};
use synod_time::timeout;

use super::Endpoint;
use crate::engine::{Due, Lane, Shared, Waiter};
use crate::runtime::lock;
use crate::wire::{LONG_POLL, RecentQuery};

/// Each lane whose work comes from commands gets one of so many parts of the time. There are four.
const PARTS: u32 = 8;

/// The time in which an idle lane saves up its part.
const SAVING: Duration = Duration::from_secs(1);

/// The cost of an evaluation beside its query, which is the way to the state machine and back.
const OVERHEAD: Duration = Duration::from_micros(20);

/// The place of a long poll among the waiters, which it gives up when it is dropped.
struct Place<'a> {
    engine: &'a Shared,
    ids: (u64, u64),
    ended_at: Option<Instant>,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.engine.watches().leave(self.ids, self.ended_at);
    }
}

impl Endpoint {
    /// Returns the first answer that is new to the client, `Busy` if there is none, or `NotLeader` if
    /// the client should ask another node.
    pub(super) async fn poll_watch(&self, asked: &RecentQuery, unless: u64) -> ClientAnswer {
        let engine = &*self.gate.engine;
        // A linearizable read covers all that the client has seen on other nodes. Its own index could
        // be wrong, and would then hold up all equal watches.
        let has_seen = lock(&engine.queries).committing >= asked.seen;
        let (staleness, seen) = match has_seen {
            true => (asked.max_staleness, asked.seen),
            false => (Duration::ZERO, LogIndex::START),
        };
        let Some(seen) = self.confirmed_index(staleness).await.map(|it| it.max(seen)) else {
            return ClientAnswer::NotLeader;
        };
        let is_first = asked.max_staleness.is_zero();
        let (waiter, mut answer) = Waiter::new(unless, seen, is_first);
        let now = || self.runtime.now();
        let ids = engine.watch(|it| it.join(&asked.query, waiter, now()));
        let mut place = Place {
            engine,
            ids,
            ended_at: None,
        };

        let answer = loop {
            match timeout(&self.runtime, LONG_POLL, &mut answer).await {
                Ok(Ok(ReadResponse { index, response })) => {
                    break ClientAnswer::Read { index, response };
                }
                Ok(Err(_)) => break ClientAnswer::NotLeader,
                // The connection tells the client that a slow query still runs.
                Err(_) if is_first || engine.watches().is_running(ids.0) => {}
                Err(_) if lock(&engine.queries).committed < seen => break ClientAnswer::NotLeader,
                Err(_) => break ClientAnswer::Busy,
            }
        };
        place.ended_at = Some(now());
        answer
    }

    /// Returns an entry that covers all commands which were acknowledged `max_staleness` ago.
    async fn confirmed_index(&self, max_staleness: Duration) -> Option<LogIndex> {
        let (engine, began) = (&self.gate.engine, self.runtime.now());
        let known = engine.watches().confirmed;
        if let Some((_, index)) = known.filter(|(time, _)| began.since(*time) < max_staleness) {
            return Some(index);
        }
        let index = self.node.read_index(ReadLevel::Linearizable).await.ok()?;
        engine.watches().confirmed = Some((began, index));
        Some(index)
    }
}

/// Evaluates the watches that are due, until the node ends.
pub(crate) async fn evaluate_watches(endpoint: &Endpoint) {
    let engine = &endpoint.gate.engine;
    let queues = engine.watches().open();
    let lanes = Lane::ALL.into_iter().zip(queues);
    let lanes = join_all(lanes.map(|(lane, queue)| serve(endpoint, lane, queue)));
    let sweep = async {
        while engine
            .wait(|_| engine.is_watched().then_some(()))
            .await
            .is_some()
        {
            let _at_once = apply_at_once(&endpoint.node);
            endpoint.runtime.sleep(LONG_POLL).await;
            engine.watch(|it| it.sweep(endpoint.runtime.now()));
        }
    };
    select(pin!(join(lanes, sweep)), pin!(engine.wait(|_| None::<()>))).await;
    engine.watches().close();
}

async fn serve(endpoint: &Endpoint, lane: Lane, queue: UnboundedReceiver<Due>) {
    let runtime = &endpoint.runtime;
    let (at_once, parts) = match lane {
        Lane::New => (None, 0),
        Lane::Resumed | Lane::Concerned | Lane::Doubtful => (Some(32), PARTS),
        Lane::Costly => (Some(1), PARTS),
    };
    let paid_at = Mutex::new(Instant::START);
    let evaluate = async |(id, earliest): Due| {
        let pause = earliest.max(*lock(&paid_at)).since(runtime.now());
        if !pause.is_zero() {
            runtime.sleep(pause).await;
        }
        if let Some(took) = evaluate(endpoint, id).await {
            let paid_at = &mut *lock(&paid_at);
            *paid_at = (*paid_at).max(runtime.now() - SAVING - took) + (took + OVERHEAD) * parts;
        }
    };
    queue.for_each_concurrent(at_once, evaluate).await;
}

/// Returns the time of the query, if it has run.
async fn evaluate(endpoint: &Endpoint, id: u64) -> Option<Duration> {
    let (engine, runtime) = (&endpoint.gate.engine, &endpoint.runtime);
    let isolations = Some(engine.isolations());
    let (query, base) = engine.watches().begin(id)?;
    let level = ReadLevel::Session(SessionToken(base));
    let answer = endpoint.node.read(query, level).await.ok();
    let answer = answer.filter(|_| !endpoint.needs_review(isolations));
    Some(engine.watches().end(id, answer, runtime.now()))
}
