//! The budgets in virtual time, on connections with a given speed.

use std::future::poll_fn;
use std::pin::Pin;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::future::join_all;
use futures::{AsyncRead, AsyncWrite};
use synod_core::client::RequestId;
use synod_core::frame::write_frame;
use synod_core::{Encode as _, GroupId, LogIndex};
use synod_time::timeout;
use tokio::time::{Instant, Interval, interval};

use super::*;
use crate::wire::RecentQuery;

const TICK: Duration = Duration::from_millis(100);

/// A client that sends `step` bytes in each tick, and reads nothing.
struct Paced {
    rest: Bytes,
    step: usize,
    ticks: Interval,
}

impl AsyncRead for Paced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let count = into.len().min(self.step).min(self.rest.len());
        if count == 0 || self.ticks.poll_tick(cx).is_pending() {
            return Poll::Pending;
        }
        self.rest.copy_to_slice(&mut into[..count]);
        Poll::Ready(Ok(count))
    }
}

impl AsyncWrite for Paced {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Pending
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Pending
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Pending
    }
}

/// Returns a connection on which a query of `length` bytes arrives.
fn connection(length: usize, step: usize) -> Framed {
    pipeline(1, length, step)
}

/// Returns a connection on which `count` such queries arrive.
fn pipeline(count: usize, length: usize, step: usize) -> Framed {
    let request = Request::Call(Call::Recent(RecentQuery {
        id: RequestId(1),
        query: vec![7; length].into(),
        max_staleness: Duration::ZERO,
        seen: LogIndex(0),
        unless: None,
    }));
    let mut frame = BytesMut::new();
    write_frame(GroupId(0), &mut frame, |out| request.encode(out));
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    Framed::new(Box::new(Paced {
        rest: frame.repeat(count).into(),
        step,
        ticks,
    }))
}

/// Reads one request, and returns the whole seconds until it has arrived or the connection has ended.
async fn receive(budgets: &Budgets, mut framed: Framed) -> Result<u64, u64> {
    let runtime = Runtime::current().unwrap();
    let mut account = Account::new(budgets, &runtime);
    let began = Instant::now();
    let received = poll_fn(|cx| {
        let request = account.poll_request(cx, &mut framed);
        account.check(cx, &framed)?;
        request
    });
    let received = timeout(&runtime, Duration::from_secs(600), received)
        .await
        .unwrap();
    let took = began.elapsed().as_secs();
    received.map(|_| took).map_err(|_| took)
}

#[tokio::test(start_paused = true)]
async fn a_trickle_does_not_extend_the_time_for_a_request() {
    let budgets = Budgets::default();
    assert_eq!(receive(&budgets, connection(1000, 1)).await, Err(30));
    assert_eq!(receive(&budgets, connection(999_999, 1000)).await, Err(30));
    // A slow client is served while the budgets have room.
    assert_eq!(receive(&budgets, connection(200_000, 1000)).await, Ok(20));
    assert_eq!(lock(&budgets.requests.0).used, 0);
}

#[tokio::test(start_paused = true)]
async fn long_requests_wait_for_the_budget_and_small_ones_do_not() {
    let budgets = Budgets::default();
    let all = budgets.requests.charge(LIMIT);
    let returned = tokio::time::sleep(Duration::from_secs(100)).map(|()| drop(all));
    let (small, long, ()) = futures::join!(
        receive(&budgets, connection(SMALL - 100, SMALL)),
        receive(&budgets, connection(4 * SMALL, SMALL)),
        returned
    );
    assert_eq!((small, long), (Ok(0), Ok(100)));
}

#[tokio::test(start_paused = true)]
async fn requests_that_exceed_the_budget_together_all_arrive() {
    let budgets = Budgets::default();
    let _most = budgets.requests.charge(LIMIT - 500_000);
    let clients = (0..10).map(|_| receive(&budgets, connection(400_000, SMALL)));
    let took: Result<Vec<_>, _> = join_all(clients).await.into_iter().collect();
    // Two at a time, for 2.4 s each.
    assert!(
        took.as_ref()
            .is_ok_and(|took| took.iter().max() > Some(&10)),
        "{took:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn unsent_responses_count_and_end_a_connection_only_in_an_exhausted_budget() {
    let budgets = Budgets::default();
    let blocked = || {
        let mut framed = connection(1000, 1);
        framed.push(&Response::Chunk(vec![0; 4 * SMALL].into()));
        receive(&budgets, framed)
    };
    assert_eq!(blocked().await, Err(30));
    let _most = budgets.responses.charge(LIMIT - SMALL);
    assert_eq!(blocked().await, Err(1));
    assert!(!budgets.responses.is_exhausted());
}

/// Returns the tickets of the requests that the account takes from a connection.
async fn take_all(account: &mut Account<'_>, framed: &mut Framed) -> Vec<Ticket> {
    let runtime = Runtime::current().unwrap();
    let mut tickets = Vec::new();
    loop {
        let next = poll_fn(|cx| account.poll_request(cx, framed));
        match timeout(&runtime, PACE_PERIOD, next).await {
            Ok(request) => tickets.push(request.unwrap().1),
            Err(_) => return tickets,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn many_small_requests_count_and_pause_only_their_connection() {
    let budgets = Budgets::default();
    let runtime = Runtime::current().unwrap();
    let _most = budgets.requests.charge(LIMIT - BLOCK);
    let mut account = Account::new(&budgets, &runtime);
    let mut framed = pipeline(100, 10_000, SMALL);
    for _ in 0..2 {
        let tickets = take_all(&mut account, &mut framed).await;
        // The ninth request exceeds the free bytes and one block.
        assert_eq!(tickets.len(), 9);
        assert_eq!(receive(&budgets, connection(1000, SMALL)).await, Ok(0));
        let cx = Context::from_waker(std::task::Waker::noop());
        tickets.into_iter().for_each(|it| account.release(&cx, it));
        assert_eq!(lock(&budgets.requests.0).used, LIMIT - BLOCK);
    }
}

#[tokio::test(start_paused = true)]
async fn watches_count_only_towards_a_limit_that_was_set() {
    let (budgets, runtime) = (Budgets::default(), Runtime::current().unwrap());
    for counts in [false, true] {
        let mut account = Account::new(&budgets, &runtime);
        account.counts_watches = counts;
        let mut framed = pipeline(100, 10, SMALL);
        let tickets = take_all(&mut account, &mut framed).await;
        assert_eq!(tickets.len(), 100);
        assert_eq!(account.held(&framed) > 100 * 2 * FUTURE, counts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shed_answer_does_not_look_unchanged_to_a_watch() {
    let budgets = Budgets::default();
    let runtime = Runtime::current().unwrap();
    let mut account = Account::new(&budgets, &runtime);
    let tickets = take_all(&mut account, &mut connection(1, SMALL)).await;
    let response = |answer| {
        Response::Call(ClientResponse {
            id: RequestId(1),
            attempt: 1,
            leader: None,
            answer,
        })
    };
    let long = response(ClientAnswer::Read {
        index: LogIndex(1),
        response: vec![0; 2 * SMALL].into(),
    });
    assert_eq!(
        tickets[0].shed(long, || true),
        response(ClientAnswer::NotLeader)
    );
}

#[tokio::test(start_paused = true)]
async fn a_short_request_does_not_keep_the_buffer_of_others() {
    let budgets = Budgets::default();
    let runtime = Runtime::current().unwrap();
    let mut account = Account::new(&budgets, &runtime);
    let mut framed = pipeline(2, 1, SMALL);
    let first = poll_fn(|cx| account.poll_request(cx, &mut framed)).await;
    assert!(matches!(first, Ok((Request::Call(call), _)) if call.query().unwrap().is_unique()));
}

#[test]
fn the_oldest_and_the_newest_request_take_turns() {
    let budget = Budget::default();
    let mut held = budget.charge(LIMIT);
    let mut waiting = [(); 4].map(|()| budget.reserve(LIMIT));
    for turn in [0, 3, 1, 2] {
        assert!(waiting[turn].try_recv().unwrap().is_none());
        drop(held);
        held = waiting[turn].try_recv().unwrap().unwrap();
    }
}

#[test]
fn closed_connections_leave_nothing_in_the_budget() {
    let budget = Budget::default();
    let held = budget.charge(LIMIT);
    (0..20_000).for_each(|_| drop(budget.reserve(LIMIT)));
    drop(held);
    drop(budget.reserve(LIMIT));
    let state = lock(&budget.0);
    assert_eq!((state.used, state.waiting.len()), (0, 0));
}
