//! The parameters of a run, which its seed decides before the start: swarm testing (Groce et al.,
//! ISSTA 2012). Each seed draws the kinds of faults and their frequency, because a run with all
//! kinds of faults hides bugs that a run with one kind shows.

mod draw;
mod fault;

use core::fmt;
use core::time::Duration;

use synod_core::NodeId;
use synod_core::machine::Rng;

pub(crate) use draw::Founding;
pub use fault::{Budget, Fault, FaultPlan};

/// A range of durations to draw from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct DurationRange {
    /// The shortest, in nanoseconds.
    pub low: u64,
    /// The longest, in nanoseconds.
    pub high: u64,
}

impl DurationRange {
    /// Creates a range from microseconds.
    #[must_use]
    pub const fn micros(low: u64, high: u64) -> Self {
        Self {
            low: low * 1_000,
            high: high * 1_000,
        }
    }

    /// Creates a range from milliseconds.
    #[must_use]
    pub const fn millis(low: u64, high: u64) -> Self {
        Self::micros(low * 1_000, high * 1_000)
    }

    /// Draws a duration, in nanoseconds.
    #[must_use]
    pub const fn draw(self, rng: &mut Rng) -> u64 {
        rng.within(self.low, self.high)
    }

    /// Returns the middle of the range, in nanoseconds.
    #[must_use]
    pub const fn mean(self) -> u64 {
        self.low.midpoint(self.high)
    }

    /// Returns the range, limited to `most` nanoseconds.
    #[must_use]
    pub(crate) const fn at_most(self, most: u64) -> Self {
        let Self { low, high } = self;
        Self {
            low: if low < most { low } else { most },
            high: if high < most { high } else { most },
        }
    }
}

impl fmt::Debug for DurationRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = Duration::from_nanos;
        write!(f, "{:?}..{:?}", of(self.low), of(self.high))
    }
}

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// The ids of the nodes, with gaps between them.
    pub nodes: Vec<NodeId>,
    /// The number of founding nodes. They are the first ones in `nodes`; the others can be added as
    /// learners.
    pub voters: usize,
    /// The number of nodes that may lose their disk: founding nodes, or any if the voters change.
    pub lost_disks: usize,
    /// Whether the voters may change. Any node can then become a voter and be removed again.
    pub voters_change: bool,
    /// The delays and faults of messages.
    pub network: NetworkPlan,
    /// The delays and faults of disks.
    pub disk: DiskPlan,
    /// The most by which a clock runs too fast or too slow, in millionths.
    pub drift_ppm: u64,
    /// The probability that the simulator waits for a moment before it takes a node's outputs, so
    /// that inputs accumulate, out of a million.
    pub lazy_per_million: u32,
    /// The other faults.
    pub faults: FaultPlan,
    /// The state machine and its environment.
    pub machine: MachinePlan,
    /// The operations of the clients.
    pub work: Workload,
    /// The number of additional clients in bursts.
    pub burst: u64,
    /// The time that clients wait between operations.
    pub think: DurationRange,
    /// The time that a client waits for an answer before it tries another node.
    pub patience: DurationRange,
    /// The number of answers that are lost on the way to the client, out of a million.
    pub lost_answers_per_million: u32,
}

/// The delays and faults of messages.
#[derive(Clone, Debug)]
pub struct NetworkPlan {
    /// The usual delay.
    pub delay: DurationRange,
    /// The number of messages with a much longer delay, out of a million.
    pub slow_per_million: u32,
    /// The longer delay.
    pub slow: DurationRange,
    /// The number of lost messages, out of a million. On ordered links, a loss breaks the link.
    pub lost_per_million: u32,
    /// The number of duplicated messages, out of a million. Ordered links duplicate none.
    pub doubled_per_million: u32,
    /// Whether links keep order and lose nothing in one incarnation.
    pub ordered: bool,
    /// Whether all messages are encoded as bytes, if the subject has a codec.
    pub bytes: bool,
    /// The number of encoded messages in which one bit is flipped, out of a million. The receiver
    /// detects it, and the link breaks.
    pub damaged_per_million: u32,
}

/// The delays and faults of disks.
#[derive(Clone, Debug)]
pub struct DiskPlan {
    /// The usual duration of a write.
    pub write: DurationRange,
    /// The number of writes that take much longer, out of a million.
    pub stalls_per_million: u32,
    /// The longer duration.
    pub stall: DurationRange,
    /// The duration of a load.
    pub load: DurationRange,
    /// The number of writes that fail, or whose sync fails, out of a million. The node then ends.
    pub fails_per_million: u32,
}

/// The state machine and its environment.
#[derive(Clone, Debug)]
pub struct MachinePlan {
    /// Whether the state machine's state survives a crash.
    pub durable: bool,
    /// The time to apply entries that are delivered together.
    pub apply: DurationRange,
    /// The number of entries after which the node takes a snapshot.
    pub snapshot_every: u64,
    /// The size of a snapshot chunk, in bytes.
    pub chunk: usize,
}

/// The operations of the clients.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The number of clients. Each has one operation at a time.
    pub clients: u64,
    /// The number of keys.
    pub keys: u64,
    /// The number of operations that only read, out of a million.
    pub reads_per_million: u32,
    /// The number of bytes added to each written value.
    pub padding: usize,
}

impl Plan {
    /// Returns the approximate time until a sent entry is durable at a peer and the sender knows
    /// it, in nanoseconds.
    #[must_use]
    pub const fn round_trip(&self) -> u64 {
        2 * self.network.delay.mean() + self.disk.write.mean()
    }

    /// Returns the approximate number of operations per second that clients request in a run
    /// without faults.
    #[must_use]
    pub const fn demand(&self) -> u64 {
        let turn = self.think.mean() + self.round_trip() + 1;
        1 + self.work.clients * 1_000_000_000 / turn
    }
}
