//! The event loop: it gives the machine its inputs, then carries out the machine's outputs.
//!
//! A *turn* is one poll of the driver's future. It has several *rounds*, and each round looks once
//! at every source of inputs, then asks the machine for outputs. Inputs only change the machine's
//! state and mark work. The machine does that work when [`Machine::drain`] asks for outputs, so all
//! inputs of a round share one write and one message to each peer.

use alloc::collections::VecDeque;
use core::future::poll_fn;
use core::mem;
use core::task::{Context, Poll};
use core::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use synod_core::io::{Delivery, StorageDamage, StorageError};
use synod_core::machine::{Batch, Envelope, LoadId, OutputSink, WriteId};
use synod_core::{Clock, Instant, Machine, Storage, Transport};
use synod_time::timeout;

use super::NodeError;
use super::app::{App, Flow, Traffic};
use super::io::{LoadOrigin, Loads, Messages, Timer};

/// The most rounds in one turn, after which other tasks of the executor run. The limits of the
/// queues bound each round.
const ROUNDS: usize = 8;

/// The most outputs in one round. Further outputs follow in the next round, after new inputs.
const OUTPUTS: usize = 4096;

/// The most messages that are delayed; further ones stay in the transport. The window of their
/// sender bounds the long ones.
const DELAYED: usize = 10_000;

/// The time after which a driver that ends asks again whether its last write can complete.
const RECHECK: Duration = Duration::from_millis(100);

/// The write under way; there is at most one.
struct Write<'a> {
    done: BoxFuture<'a, Result<(), StorageError>>,
    /// The write of the machine; `None` if all records are those of the app.
    of_machine: Option<WriteId>,
    /// Whether the app added records.
    of_app: bool,
}

struct EventLoop<'a, M: Machine, A, S, C> {
    machine: M,
    app: A,
    storage: &'a S,
    clock: &'a C,
    now: Instant,
    write: Option<Write<'a>>,
    /// Writes that wait for the one under way. Only a machine whose outbox allows several has any.
    writes: VecDeque<(WriteId, Batch<M::Record>)>,
    loads: Loads<'a, M>,
    messages: Messages<'a, M::Message>,
    /// The messages that [wait](App::delays_messages), in their order.
    delayed: Vec<Envelope<M::Message>>,
    timer: Timer<'a>,
    traffic: Traffic,
    /// Whether the transport was told the key of the cluster.
    has_entered: bool,
}

/// Runs `machine` and `app` until the app ends the driver or something fails.
pub(crate) async fn run<M, A, S, T, C>(
    machine: M,
    app: A,
    (storage, transport, clock): (&S, &T, &C),
) -> Result<(), NodeError>
where
    M: Machine,
    M::Message: Send,
    A: App<M>,
    S: Storage<Record = M::Record, Load = M::Load, Loaded = M::Loaded>,
    T: Transport<M::Message>,
    C: Clock,
{
    transport.attach();
    let mut driver = EventLoop {
        machine,
        app,
        storage,
        clock,
        now: clock.now(),
        write: None,
        writes: VecDeque::new(),
        loads: Loads::new(),
        messages: Messages::new(transport),
        delayed: Vec::new(),
        timer: Timer::new(),
        traffic: Traffic::default(),
        has_entered: false,
    };
    if let Some(bytes) = transport.max_message_bytes() {
        driver.machine.limit_messages(bytes);
    }
    let started = driver.app.on_start(&mut driver.machine, driver.now);
    let result = match started {
        Ok(()) => poll_fn(|cx| driver.turn(cx)).await,
        Err(error) => Err(error),
    };
    driver.end(result).await
}

impl<'a, M, A, S, C> EventLoop<'a, M, A, S, C>
where
    M: Machine,
    M::Message: Send,
    A: App<M>,
    S: Storage<Record = M::Record, Load = M::Load, Loaded = M::Loaded>,
    C: Clock,
{
    /// Does rounds until one finds nothing to do, or the turn has had its most rounds.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), NodeError>> {
        self.traffic.turns += 1;
        for _ in 0..ROUNDS {
            match self.round(cx) {
                Ok(Flow::Busy) => {}
                Ok(Flow::Idle) => {
                    if !self.has_entered
                        && let Some(key) = self.machine.cluster()
                        && !self.machine.admits_other_clusters()
                    {
                        self.messages.transport.enter_cluster(key);
                        self.has_entered = true;
                    }
                    self.app.end_turn(&self.machine, self.now, &self.traffic);
                    return Poll::Pending;
                }
                Ok(Flow::Done) => return Poll::Ready(Ok(())),
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        self.app.end_turn(&self.machine, self.now, &self.traffic);
        // The last round was busy, so its sources may not have registered the waker.
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Polls every source of inputs once, then carries out the outputs. An idle round leaves every
    /// waker registered.
    fn round(&mut self, cx: &mut Context<'_>) -> Result<Flow, NodeError> {
        self.now = self.clock.now();
        let mut busy = self.poll_write(cx)?;
        busy |= self.poll_loads(cx)?;
        busy |= self.poll_transport(cx)?;
        let (clock, recent) = (self.clock, (!busy).then_some(self.now));
        busy |= match self
            .app
            .poll_inputs(cx, &mut self.machine, recent, &|| clock.now())?
        {
            Flow::Done => return Ok(Flow::Done),
            flow => flow == Flow::Busy,
        };
        busy |= self.poll_outputs(cx)?;
        busy |= self.start_write();
        busy |= self.start_loads();
        let blocked = self.messages.is_sending();
        self.messages.flush(cx);
        // `Sink` takes no output during a send, so the machine may have some left.
        busy |= blocked && !self.messages.is_sending();
        self.traffic.is_sending = self.messages.is_sending();
        self.app.on_flushed(&self.traffic, self.now);
        Ok(Flow::of(self.poll_timer(cx, busy)))
    }

    /// Tells the machine and the app when the write under way is durable.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        let Some(write) = &mut self.write else {
            return Ok(false);
        };
        let Poll::Ready(result) = write.done.as_mut().poll(cx) else {
            return Ok(false);
        };
        let (of_machine, of_app) = (write.of_machine, write.of_app);
        self.write = None;
        result?;
        if let Some(since) = self.traffic.writing_since.take() {
            // A storage may block in `poll`, so the time of the round could be too early.
            self.app.on_synced(self.clock.now().since(since));
        }
        if let Some(id) = of_machine {
            self.machine.persisted(self.now, id);
        }
        if of_app {
            self.app.on_written(&mut self.machine, self.now);
        }
        Ok(true)
    }

    /// Passes the answers of finished loads to the machine or the app.
    fn poll_loads(&mut self, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        let mut busy = false;
        while let Some((origin, answer)) = self.loads.poll(cx) {
            busy = true;
            if answer.is_err() && self.app.outlives_failed_load(origin) {
                self.loads.start(self.storage);
                continue;
            }
            let answer = answer?;
            let passes = self.app.on_answer(origin, answer.as_ref());
            let (machine, now) = (&mut self.machine, self.now);
            match origin {
                _ if !passes => {}
                LoadOrigin::Machine(id) => machine.loaded(now, id, answer),
                LoadOrigin::App(key) => self.app.on_loaded(machine, now, key, answer)?,
            }
            self.loads.start(self.storage);
        }
        Ok(busy)
    }

    /// Passes messages and changes of links to the machine.
    fn poll_transport(&mut self, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        // Messages cause events. While the app takes none, the messages stay in the transport, or
        // the outputs of the machine would grow without a limit.
        if !self.app.has_room(cx) {
            return Ok(false);
        }
        let delays = self.app.delays_messages();
        let mut busy = !delays && !self.delayed.is_empty();
        if busy {
            self.now = self.clock.now();
            for envelope in mem::take(&mut self.delayed) {
                self.machine.step(self.now, envelope);
            }
        }
        if self.delayed.len() < DELAYED
            && let Poll::Ready(mut batch) = self.messages.poll(cx)?
        {
            busy |= !batch.is_empty();
            self.traffic.was_recv_empty = batch.is_empty();
            self.deliver(&mut batch, delays);
            self.messages.recycle(batch);
        }
        while let Poll::Ready(Some((peer, link))) = self.messages.partial.poll_next_unpin(cx) {
            busy = true;
            self.machine.receiving(self.now, peer, link);
        }
        Ok(busy)
    }

    fn deliver(&mut self, batch: &mut Vec<Delivery<M::Message>>, delays: bool) {
        // The messages may be later than the start of the round, and what the machine grants to
        // a peer counts from the time of the request.
        self.now = self.clock.now();
        for delivery in batch.drain(..) {
            match delivery {
                Delivery::Message(envelope) => {
                    self.traffic.received += 1;
                    self.app.on_message(&envelope, self.now);
                    if delays {
                        (self.machine).receiving(self.now, envelope.from, envelope.link);
                        self.delayed.push(envelope);
                    } else {
                        self.machine.step(self.now, envelope);
                    }
                }
                Delivery::Link(peer, link) => {
                    // The last messages of a link may be lost with it.
                    self.delayed.retain(|it| it.from != peer);
                    self.app.on_link(peer, link);
                    self.machine.link(self.now, peer, link);
                }
            }
        }
    }

    /// Asks the machine for outputs and carries them out.
    fn poll_outputs(&mut self, cx: &Context<'_>) -> Result<bool, NodeError> {
        let mut sink = Sink {
            cx,
            now: self.now,
            app: &mut self.app,
            writes: &mut self.writes,
            loads: &mut self.loads,
            messages: &mut self.messages,
            traffic: &mut self.traffic,
            taken: 0,
            result: Ok(()),
        };
        self.machine.drain(&mut sink);
        sink.result.map(|()| sink.taken > 0)
    }

    /// Starts the next write if none is under way. The next round polls it.
    fn start_write(&mut self) -> bool {
        if self.write.is_some() || !self.app.may_write() {
            return false;
        }
        let (of_machine, mut records) = match self.writes.pop_front() {
            Some((id, records)) => (Some(id), records),
            None => (None, Batch::new()),
        };
        let of_app = self.app.add_records(&mut records);
        if of_machine.is_none() && !of_app {
            return false;
        }
        self.traffic.writes += 1;
        self.traffic.writing_since = Some(self.now);
        self.traffic.records += records.len() as u64;
        self.write = Some(Write {
            done: self.storage.write(records),
            of_machine,
            of_app,
        });
        true
    }

    /// Starts loads. Those of the machine have priority over those of the app.
    fn start_loads(&mut self) -> bool {
        let mut started = self.loads.start(self.storage);
        while self.loads.has_room()
            && let Some((key, load)) = self.app.next_load()
        {
            self.traffic.loads += 1;
            self.app.on_load(LoadOrigin::App(key), &load);
            self.loads.push(LoadOrigin::App(key), load);
            self.loads.start(self.storage);
            started = true;
        }
        started
    }

    /// Calls the machine at its deadline, or sleeps until the earliest deadline. Returns whether
    /// the round is busy, in which case another one follows and no timer is needed.
    fn poll_timer(&mut self, cx: &mut Context<'_>, busy: bool) -> bool {
        let wake = self.machine.deadline().map(|wake| wake.at);
        if wake.is_some_and(|at| at <= self.now) {
            self.machine.tick(self.now);
            return true;
        }
        if busy {
            return true;
        }
        let earliest = wake.into_iter().chain(self.app.deadline()).min();
        if earliest > Some(self.now) {
            // This round has done all that was due, so an old timer need not cause another one.
            self.timer.forget_until(self.now);
        }
        earliest.is_some_and(|at| self.timer.poll(cx, self.clock, at))
    }

    /// Completes the write under way, unless the storage has failed or is gone, and tells the app
    /// that the driver has ended. An unfinished write could leave a part of its records on the disk.
    async fn end(mut self, result: Result<(), NodeError>) -> Result<(), NodeError> {
        let failed = matches!(result, Err(NodeError::Storage(_)));
        // Callers learn of a failure at once, because the write may take long.
        if result.is_err() {
            self.app.on_end(result.as_ref().err());
        }
        let write = mem::take(&mut self.write);
        let result = match write {
            Some(mut write) if !failed => {
                let written = loop {
                    match timeout(self.clock, RECHECK, &mut write.done).await {
                        Ok(written) => break written,
                        Err(_) if matches!(self.storage.damage(), Some(StorageDamage::Gone(_))) => {
                            break Ok(());
                        }
                        Err(_) => {}
                    }
                };
                result.and_then(|()| written.map_err(NodeError::Storage))
            }
            _ => result,
        };
        self.app.on_end(result.as_ref().err());
        result
    }
}

/// The parts of the event loop that carry out the outputs of one round.
struct Sink<'r, 'w, 'a, M: Machine, A> {
    cx: &'r Context<'w>,
    now: Instant,
    app: &'r mut A,
    writes: &'r mut VecDeque<(WriteId, Batch<M::Record>)>,
    loads: &'r mut Loads<'a, M>,
    messages: &'r mut Messages<'a, M::Message>,
    traffic: &'r mut Traffic,
    /// The number of outputs so far.
    taken: usize,
    /// The result of the last event. An error ends the round.
    result: Result<(), NodeError>,
}

impl<M: Machine<Message: Send>, A: App<M>> OutputSink<M> for Sink<'_, '_, '_, M, A> {
    fn has_room(&mut self) -> bool {
        self.result.is_ok()
            && self.taken < OUTPUTS
            && !self.messages.is_sending()
            && self.app.has_room(self.cx)
    }

    #[inline(always)]
    fn send(&mut self, envelope: Envelope<M::Message>) {
        self.taken += 1;
        self.traffic.sent += 1;
        self.messages.gathered.push(envelope);
    }

    #[inline(always)]
    fn persist(&mut self, _: &mut M, write: WriteId, records: Batch<M::Record>) {
        self.taken += 1;
        self.writes.push_back((write, records));
    }

    fn load(&mut self, _: &mut M, id: LoadId, load: M::Load) {
        self.taken += 1;
        self.app.on_load(LoadOrigin::Machine(id), &load);
        self.loads.push(LoadOrigin::Machine(id), load);
    }

    #[inline(always)]
    fn event(&mut self, machine: &mut M, event: M::Event) {
        self.taken += 1;
        self.result = self.app.on_event(machine, self.now, event);
    }
}
