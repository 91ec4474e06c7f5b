//! The system under test: a machine, and how its nodes start.

use alloc::boxed::Box;
use core::fmt;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::frame::{read_frame, write_frame};
use synod_core::machine::{Envelope, Rng};
use synod_core::replicated_log::{MemoryLog, Restored};
use synod_core::{Decode, Encode, GroupId, Instant, Machine, NodeId, ReadLevel, ReplicatedLog};

use crate::check::Observer;
use crate::device::Device;
use crate::disk::Disk;
use crate::payload::Payload;
use crate::plan::{Budget, Fault, Founding, Plan};

/// The messages between nodes of a subject.
pub type Message<S> = <<S as SystemUnderTest>::Machine as Machine>::Message;
/// The records that a subject writes.
pub type Record<S> = <<S as SystemUnderTest>::Machine as Machine>::Record;
/// The loads that a subject requests from its disk.
pub type Load<S> = <<S as SystemUnderTest>::Machine as Machine>::Load;
/// The events that a subject reports to the application.
pub type Event<S> = <<S as SystemUnderTest>::Machine as Machine>::Event;
/// The commands that an application gives to a subject.
pub type Command<S> = <<S as SystemUnderTest>::Machine as Machine>::Command;
/// The immediate reply to a command.
pub type Reply<S> = <<S as SystemUnderTest>::Machine as Machine>::Reply;
/// The content of a disk that a node of the subject starts from.
pub type RestoredState<S> = <<S as SystemUnderTest>::Disk as Disk>::Restored;

/// A machine under test.
pub trait SystemUnderTest: Sync {
    /// The machine of one node.
    type Machine: Machine<
            Message: Clone + fmt::Debug + PartialEq + Payload,
            Record: Clone + fmt::Debug,
            Load: fmt::Debug,
            Loaded: fmt::Debug,
        >;

    /// The content of a node's disk: [`MemoryLog`] for a replicated log, [`Latest`](crate::Latest)
    /// or [`Journal`](crate::Journal) for most other machines.
    type Disk: Disk<
            Record = <Self::Machine as Machine>::Record,
            Load = <Self::Machine as Machine>::Load,
            Loaded = <Self::Machine as Machine>::Loaded,
        >;

    /// Starts a node from the content of its disk, which is empty at the first start. The simulator
    /// then tells a log the applied index of its state machine.
    ///
    /// # Panics
    ///
    /// If the node refuses to start, which is a failure of the run.
    fn start(&self, start: Start<'_, RestoredState<Self>>) -> Self::Machine;

    /// Checks the invariants of a single node. The simulator calls it after every step. For logs,
    /// the interval grows with the log, by one step for 16 entries.
    ///
    /// # Panics
    ///
    /// If an invariant is violated, which is a failure of the run.
    fn check(&self, machine: &Self::Machine) {
        let _ = machine;
    }

    /// Returns the possible numbers of founding nodes. Each seed draws one.
    fn sizes(&self) -> &[usize] {
        &[1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5, 5, 5, 6, 7]
    }

    /// Returns whether the protocol needs links that keep order and lose nothing in one
    /// incarnation. If not, most seeds reorder, duplicate and lose single messages.
    fn needs_order(&self) -> bool {
        false
    }

    /// Returns the faults that the protocol survives with this number of founding nodes, in
    /// addition to crashes and network faults. The default is none.
    fn budget(&self, voters: usize) -> Budget {
        let _ = voters;
        Budget::default()
    }

    /// Returns whether the protocol detects a node that restarts with an older copy of its disk,
    /// once all other nodes have met its latest start. Some of the lost disks that
    /// [`budget`](Self::budget) allows are then replaced by older copies.
    fn notices_older_copies(&self) -> bool {
        false
    }

    /// Returns whether the receiver of this message records the sender's storage and its start. A
    /// founder's disk is lost or replaced only after all other founders have done so.
    #[doc(hidden)]
    fn introduces(&self, message: &Message<Self>) -> bool {
        let _ = message;
        true
    }

    /// Changes the plan that a seed has drawn, to direct a campaign at faults that seldom meet by
    /// chance. The result must depend on the plan alone. See [`Plan::focus_on`] and
    /// [`Plan::lose_disks_while_voters_change`].
    fn adjust_plan(&self, plan: &mut Plan) {
        let _ = plan;
    }

    /// Returns the limits that no node of a run may exceed. The simulator checks them after every
    /// step.
    fn bounds(&self, plan: &Plan) -> Bounds {
        let _ = plan;
        Bounds::default()
    }

    /// Returns the term and the receiver of a vote, if this message is one. The simulator checks
    /// that a node votes at most once in a term, over all its starts (Raft §5.2).
    fn vow(&self, envelope: &Envelope<Message<Self>>) -> Option<(u64, NodeId)> {
        let _ = envelope;
        None
    }

    /// Returns the codec of messages, if there is one. Some seeds then send bytes and flip bits in
    /// them.
    fn wire(&self) -> Option<&dyn Wire<Message<Self>>> {
        None
    }

    /// Returns the device under test for a node, or `None` for the simulator's own disk. The
    /// simulator calls this once for each disk; `seed` is for the device's faults.
    fn device(&self, id: NodeId, seed: u64) -> Option<Box<dyn Device<Self::Disk>>> {
        let _ = (id, seed);
        None
    }

    /// Returns the coverage counter of an event.
    fn mark(&self, event: &Event<Self>) -> Option<&'static str> {
        let _ = event;
        None
    }

    /// Returns the coverage counter of the event that `machine` has just returned.
    #[doc(hidden)]
    fn mark_of(&self, machine: &Self::Machine, event: &Event<Self>) -> Option<&'static str> {
        let _ = machine;
        self.mark(event)
    }
}

/// A replicated log under test, on which an [`Application`](crate::Application) runs.
pub trait LogUnderTest: SystemUnderTest<Machine: ReplicatedLog, Disk = MemoryLog> {
    /// Returns observers that check the whole cluster, in addition to the checks for any replicated
    /// log.
    fn observers(&self) -> Vec<Box<dyn Observer>> {
        Vec::new()
    }

    /// Returns the level of a client's linearizable reads. A log may return another level that is
    /// linearizable under the clocks of this plan; the checker judges its reads by the same rules.
    fn strict_level(&self, plan: &Plan, rng: &mut Rng) -> ReadLevel {
        let _ = (plan, rng);
        ReadLevel::Linearizable
    }

    /// Returns a bound to turn a client's stale read into one with bounded staleness
    /// ([`BoundedReads`](synod_core::replicated_log::BoundedReads)). The read must then see all
    /// entries that were committed this long before it.
    fn max_staleness(&self, plan: &Plan, rng: &mut Rng) -> Option<Duration> {
        let _ = (plan, rng);
        None
    }

    /// Returns whether a node stores the log and delivers no entries. The simulator expects no
    /// state of it, and proposes no voters that are all witnesses.
    fn is_witness(&self, plan: &Plan, id: NodeId) -> bool {
        let _ = (plan, id);
        false
    }
}

impl Plan {
    /// Draws the parameters of a run of `subject` from `seed`, with the faults that `plays` admits.
    #[must_use]
    pub fn draw<S: SystemUnderTest>(seed: u64, subject: &S, plays: impl Fn(Fault) -> bool) -> Self {
        let founding = Founding {
            sizes: subject.sizes(),
            needs_order: subject.needs_order(),
            budget: &|voters| subject.budget(voters),
        };
        let mut plan = Self::of(seed, &founding, &plays);
        subject.adjust_plan(&mut plan);
        plan
    }
}

/// The arguments of a node's start.
#[derive(Clone, Debug)]
pub struct Start<'a, R = Restored> {
    /// The id of the node.
    pub id: NodeId,
    /// The nodes that found the cluster. All other nodes join it later, as learners.
    pub voters: &'a [NodeId],
    /// The content of the node's disk.
    pub restored: R,
    /// A random seed, different for each start of each node.
    pub seed: u64,
    /// A random seed that is the same for all nodes and starts of a run, to draw settings from.
    pub world: u64,
    /// The parameters of the run, for settings that fit them.
    pub plan: &'a Plan,
    /// The time on the node's own clock.
    pub now: Instant,
}

impl<R> Start<'_, R> {
    /// Returns the node's index among all nodes of the run, by which a subject can assign roles.
    #[must_use]
    pub fn place(&self) -> usize {
        let before = self.plan.nodes.iter().take_while(|id| **id != self.id);
        before.count()
    }
}

/// The limits that no node may exceed. The first two apply to logs, in the units of
/// [`Status`](synod_core::Status).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// The size of a leader's proposed and uncommitted entries, in bytes.
    pub uncommitted_bytes: usize,
    /// The size of the entries in flight to one peer, in bytes.
    pub in_flight_bytes: usize,
    /// The number of pending writes.
    pub writes: usize,
    /// The number of outputs after one input.
    pub outputs: usize,
}

impl Default for Bounds {
    /// Returns no limits, except for 100,000 outputs after one input.
    fn default() -> Self {
        Self {
            uncommitted_bytes: usize::MAX,
            in_flight_bytes: usize::MAX,
            writes: usize::MAX,
            outputs: 100_000,
        }
    }
}

/// Encodes and decodes messages, as a transport does.
pub trait Wire<M>: Sync {
    /// Encodes a message.
    fn encode(&self, message: &M) -> Bytes;

    /// Decodes a message.
    ///
    /// # Errors
    ///
    /// A description of the invalid bytes. The link on which they arrived ends.
    fn decode(&self, bytes: Bytes) -> Result<M, String>;
}

/// The frames of `synod-core`: length, checksum, version, group, and the encoded message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Framed(pub GroupId);

impl Framed {
    /// The limit of a frame: far above the size of the simulator's messages, far below the size
    /// that a damaged length can request.
    const LIMIT: usize = 64 << 20;
}

impl<M: Encode + Decode> Wire<M> for Framed {
    fn encode(&self, message: &M) -> Bytes {
        let mut out = BytesMut::new();
        write_frame(self.0, &mut out, |out| message.encode(out));
        out.freeze()
    }

    fn decode(&self, mut bytes: Bytes) -> Result<M, String> {
        let told = |error: synod_core::DecodeError| error.to_string();
        let (group, body) = read_frame(&mut bytes, Self::LIMIT).map_err(told)?;
        if group != self.0 || !bytes.is_empty() {
            let excess = bytes.len();
            return Err(format!("a frame of {group} with {excess} more bytes"));
        }
        M::decode_all(body).map_err(told)
    }
}
