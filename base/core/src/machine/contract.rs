//! The contract between a protocol and its driver: inputs go in, outputs come out.

use crate::machine::{Batch, ClusterKey, Instant, LinkId, LoadId, NodeId, Wake, WriteId};

/// A protocol as a plain value that owns no socket, disk, clock, thread, lock or random source.
///
/// The driver is `synod-node`, the simulator `synod-sim`, or a loop of your own. It does four
/// things, in any rhythm:
///
/// 1. It reports each input: [`call`](Self::call), [`step`](Self::step), [`link`](Self::link),
///    [`tick`](Self::tick), [`persisted`](Self::persisted) and [`loaded`](Self::loaded).
/// 2. It calls [`poll`](Self::poll) until that returns `None`, and carries out each [`Output`].
///    [`drain`](Self::drain) does the same in one call.
/// 3. It calls [`tick`](Self::tick) at [`deadline`](Self::deadline).
/// 4. It drops the machine when the storage fails. A machine cannot go on after a failed write.
///
/// The driver may report several inputs before it polls, which is how batches form. It may carry
/// out outputs in any order: an output that depends on a write stays inside the machine until
/// [`persisted`](Self::persisted) names that write.
pub trait Machine {
    /// A request of the application. It is plain data, so that it can be recorded and replayed.
    type Command;
    /// The immediate reply to a command.
    type Reply;
    /// A message between peers.
    type Message;
    /// A record that storage must make durable.
    type Record;
    /// A request for data that is no longer in memory; uninhabited for machines without any.
    type Load;
    /// The answer to a load.
    type Loaded;
    /// A notification for the application.
    type Event;

    /// Takes a command of the application and replies at once. Later results arrive as events.
    fn call(&mut self, now: Instant, command: Self::Command) -> Self::Reply;

    /// Takes a message of a peer. A message that no correct peer sends is dropped and counted; it
    /// never causes a panic.
    fn step(&mut self, now: Instant, envelope: Envelope<Self::Message>);

    /// Records that the link to `peer` has a new incarnation or is down. Messages for the old
    /// incarnation are dropped.
    fn link(&mut self, now: Instant, peer: NodeId, link: Link);

    /// Records that part of a message has arrived on the current link to `peer` while the rest is
    /// in transit. On a slow link a large message can take longer than a time-out, so a machine
    /// that expects a sign of life from `peer` counts this as one. The content of the message is
    /// not known yet. Default: does nothing.
    fn receiving(&mut self, now: Instant, peer: NodeId, link: LinkId) {
        let _ = (now, peer, link);
    }

    /// Returns the key of the cluster that this node belongs to permanently, once there is one. The
    /// driver passes the key to the transport, which then refuses nodes of other clusters, unless
    /// the machine still [admits](Self::admits_other_clusters) them. Default: `None`.
    fn cluster(&self) -> Option<ClusterKey> {
        None
    }

    /// Returns whether the transport must still admit nodes of other clusters, because only they can
    /// tell this node that it has lost its disk. Default: `false`.
    fn admits_other_clusters(&self) -> bool {
        false
    }

    /// Sets the length of the longest message that the transport carries, in encoded bytes. The
    /// driver calls this before every other input. The machine then sends no longer message: it
    /// refuses commands that would not fit and sends smaller batches. Default: does nothing.
    fn limit_messages(&mut self, bytes: usize) {
        let _ = bytes;
    }

    /// Returns the cause, if an event says that the machine has stopped for good. The driver
    /// reports it, since the application may discard events, and ends the open calls as unknown.
    /// The application of a log takes all events, so logs keep the default: `None`.
    fn stop_cause(event: &Self::Event) -> Option<&dyn core::error::Error>
    where
        Self: Sized,
    {
        let _ = event;
        None
    }

    /// Fires all timers that are due. Calling it early or twice does nothing.
    fn tick(&mut self, now: Instant);

    /// Records that this write and all earlier ones are durable.
    fn persisted(&mut self, now: Instant, write: WriteId);

    /// Takes the answer to a load. `None` means that the data has been compacted meanwhile; the
    /// machine then decides again what it needs.
    fn loaded(&mut self, now: Instant, load: LoadId, answer: Option<Self::Loaded>);

    /// Returns the next output, or `None` until there is another input.
    #[allow(clippy::type_complexity)]
    fn poll(&mut self) -> Option<Output<Self::Message, Self::Record, Self::Event, Self::Load>>;

    /// Passes outputs to `sink`, until there are no more or the sink has no room. The outputs and
    /// their order are those of [`poll`](Self::poll), but a machine may move them with fewer copies.
    fn drain(&mut self, sink: &mut impl OutputSink<Self>)
    where
        Self: Sized,
    {
        while sink.has_room()
            && let Some(output) = self.poll()
        {
            output.pass_to(self, sink);
        }
    }

    /// Returns when the driver must call [`tick`](Self::tick). The value may change with every
    /// input. An idle machine returns `None` and costs nothing.
    fn deadline(&self) -> Option<Wake>;
}

/// An action that the driver carries out for a machine.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output<M, R, E, L> {
    /// Send this message. It may leave at once, and only on the link that it names.
    Send(Envelope<M>),
    /// Store these records in order, then call [`Machine::persisted`] with the id. A crash may cut
    /// the write off between two records and keep the first ones; it never splits a record.
    Persist(WriteId, Batch<R>),
    /// Read this data, then call [`Machine::loaded`] with the id.
    Load(LoadId, L),
    /// Pass this event to the application, which may act on it at once. After a restart an event
    /// can come again.
    Event(E),
}

impl<M, R, E, L> Output<M, R, E, L> {
    /// Calls the method of `sink` that belongs to this output.
    #[inline(never)]
    pub(crate) fn pass_to<T>(self, machine: &mut T, sink: &mut impl OutputSink<T>)
    where
        T: Machine<Message = M, Record = R, Event = E, Load = L>,
    {
        match self {
            Self::Send(envelope) => sink.send(envelope),
            Self::Persist(write, records) => sink.persist(machine, write, records),
            Self::Load(id, load) => sink.load(machine, id, load),
            Self::Event(event) => sink.event(machine, event),
        }
    }
}

/// The part of a driver that carries out the outputs of [`Machine::drain`].
///
/// A method that gets the machine may report inputs to it, such as an applied entry. The same call
/// of `drain` passes on the outputs that these inputs cause.
pub trait OutputSink<M: Machine> {
    /// Returns whether the sink takes another output. If not, the output stays in the machine.
    /// Default: `true`.
    fn has_room(&mut self) -> bool {
        true
    }

    /// Carries out an [`Output::Send`].
    fn send(&mut self, envelope: Envelope<M::Message>);

    /// Carries out an [`Output::Persist`].
    fn persist(&mut self, machine: &mut M, write: WriteId, records: Batch<M::Record>);

    /// Carries out an [`Output::Load`].
    fn load(&mut self, machine: &mut M, id: LoadId, load: M::Load);

    /// Carries out an [`Output::Event`].
    fn event(&mut self, machine: &mut M, event: M::Event);
}

/// A message with its sender, receiver and link.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Envelope<M> {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The incarnation of the link, by the number that this node's transport gave it. The transport
    /// drops messages for any other incarnation.
    pub link: LinkId,
    /// The content.
    pub message: M,
}

/// A change in the state of the link to a peer, as reported by the transport.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Link {
    /// A new incarnation is up. Messages that were sent on earlier ones no longer arrive.
    Up(LinkId),
    /// The peer cannot be reached now. For a link that is already down, it says that the peer has
    /// refused a new connection and opened none itself, as happens when its process has ended.
    Down,
}

/// An input of a machine as data. A list of `(Instant, Input)` replays a run bit for bit.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Input<C, M, D> {
    /// See [`Machine::call`].
    Call(C),
    /// See [`Machine::step`].
    Step(Envelope<M>),
    /// See [`Machine::link`].
    Link(NodeId, Link),
    /// See [`Machine::tick`].
    Tick,
    /// See [`Machine::persisted`].
    Persisted(WriteId),
    /// See [`Machine::loaded`].
    Loaded(LoadId, Option<D>),
}

impl<C, M, D> Input<C, M, D> {
    /// Calls the method of `machine` that belongs to this input. Returns the reply to a command,
    /// `None` for any other input.
    pub fn apply_to<T>(self, machine: &mut T, now: Instant) -> Option<T::Reply>
    where
        T: Machine<Command = C, Message = M, Loaded = D> + ?Sized,
    {
        match self {
            Self::Call(command) => return Some(machine.call(now, command)),
            Self::Step(envelope) => machine.step(now, envelope),
            Self::Link(peer, link) => machine.link(now, peer, link),
            Self::Tick => machine.tick(now),
            Self::Persisted(write) => machine.persisted(now, write),
            Self::Loaded(load, answer) => machine.loaded(now, load, answer),
        }
        None
    }
}
