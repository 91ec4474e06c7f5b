//! Tests of futures for tickets.

use std::collections::VecDeque;
use std::convert::Infallible;

use futures::executor::LocalPool;
use futures::task::LocalSpawnExt as _;
use futures::{FutureExt as _, StreamExt as _};
use synod_core::io::{Calls, NoEvent, Ticketed};
use synod_core::machine::{Envelope, Link, LoadId, Output, Ticket, Wake, WriteId};
use synod_core::mem::{ManualClock, MemNetwork};
use synod_core::{Instant, Machine, NodeId};
use synod_node::driver::MachineEvents;
use synod_node::{Driver, Limits, MachineHandle};

use crate::driver_machine::environment;
use Order::{End, Open};

/// A machine that opens and ends tickets on request.
#[derive(Default)]
struct Desk(VecDeque<u64>);

enum Order {
    Open(u64),
    End(u64),
}

impl Machine for Desk {
    type Command = Order;
    type Reply = Option<u64>;
    type Event = u64;
    type Message = String;
    type Record = String;
    type Load = Infallible;
    type Loaded = Infallible;

    fn call(&mut self, _: Instant, order: Order) -> Option<u64> {
        match order {
            Open(ticket) => return Some(ticket),
            End(ticket) => self.0.push_back(ticket),
        }
        None
    }

    fn poll(&mut self) -> Option<Output<String, String, u64, Infallible>> {
        self.0.pop_front().map(Output::Event)
    }

    fn deadline(&self) -> Option<Wake> {
        None
    }

    fn step(&mut self, _: Instant, _: Envelope<String>) {}
    fn link(&mut self, _: Instant, _: NodeId, _: Link) {}
    fn tick(&mut self, _: Instant) {}
    fn persisted(&mut self, _: Instant, _: WriteId) {}
    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}
}

impl Ticketed for Desk {
    fn ticket(reply: &Option<u64>) -> Option<Ticket> {
        reply.map(Ticket)
    }

    fn is_cleanup(order: &Order) -> bool {
        matches!(order, End(_))
    }

    fn ends(event: &u64) -> Option<Ticket> {
        Some(Ticket(*event))
    }
}

/// Returns a driver that runs only while the pool does.
fn start(max_outstanding: usize) -> (LocalPool, MachineHandle<Desk>, MachineEvents<u64>) {
    let environment = environment(&MemNetwork::new(1), 1, &ManualClock::new());
    let limits = Limits {
        max_outstanding,
        ..Limits::default()
    };
    let (driver, handle, events) = Driver::new(Desk::default(), environment, limits);
    let pool = LocalPool::new();
    pool.spawner().spawn_local(driver.run().map(drop)).unwrap();
    (pool, handle, events)
}

#[test]
fn each_caller_gets_its_event_and_the_application_gets_the_others() {
    let (mut pool, handle, mut events) = start(9);
    drop(handle.call(Open(3)));
    let calls = [Open(1), Open(2), End(2), End(3), End(1)].map(|order| Calls::call(&handle, order));
    pool.run_until_stalled();
    let results = calls.map(|call| call.now_or_never().unwrap());
    assert_eq!(results[..3], [Ok(1), Ok(2), Err(NoEvent::Replied(None))]);
    assert_eq!(events.next().now_or_never(), Some(Some(3)));
    assert_eq!(events.next().now_or_never(), None);
}

#[test]
fn open_tickets_block_no_calls_and_dropped_ones_are_forgotten() {
    let (mut pool, handle, mut events) = start(1);
    let mut call = |order| {
        let call = Calls::call(&handle, order);
        pool.run_until_stalled();
        call
    };
    let first = call(Open(1));
    drop(call(Open(2)));
    for ticket in [2, 1, 2] {
        drop(Calls::call(&handle, End(ticket)));
        pool.run_until_stalled();
    }
    assert_eq!(first.now_or_never(), Some(Ok(1)));
    // The driver has forgotten ticket 2 at its first end.
    assert_eq!(events.next().now_or_never(), Some(Some(2)));
    assert_eq!(
        (events.next().now_or_never(), handle.refused_calls()),
        (None, 0)
    );
}

#[test]
fn a_full_queue_takes_cleanup_and_counts_refusals() {
    let (mut pool, handle, _) = start(1);
    let [first, second, _] = [1, 2, 3].map(|ticket| Calls::call(&handle, Open(ticket)));
    assert_eq!(second.now_or_never(), Some(Err(NoEvent::Busy(1))));
    drop(Calls::call(&handle, End(1)));
    pool.run_until_stalled();
    assert_eq!(first.now_or_never(), Some(Ok(1)));
    assert_eq!(handle.refused_calls(), 2);
}

#[test]
fn the_end_of_the_driver_tells_unknown_from_no_effect() {
    let (mut pool, handle, _) = start(9);
    let open = Calls::call(&handle, Open(1));
    pool.run_until_stalled();
    let queued = Calls::call(&handle, Open(2));
    drop(pool);
    let results =
        [open, queued, Calls::call(&handle, Open(3))].map(|call| call.now_or_never().unwrap());
    assert_eq!(
        results,
        [NoEvent::Unknown, NoEvent::Stopped, NoEvent::Stopped].map(Err)
    );
}
