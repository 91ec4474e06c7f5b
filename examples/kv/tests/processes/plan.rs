//! The schedule of faults, which is generated from a seed before a trial starts.

use std::time::Duration;

use synod_core::NodeId;
use synod_core::machine::{Rng, mix};

use crate::proxy::Shot;

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    /// A node is killed with SIGKILL, and started again later from the same disk.
    Kill,
    KillLeader,
    /// All nodes are killed at the same time.
    KillAll,
    /// A node is paused for longer than an election.
    Pause,
    PauseLeader,
    /// The connections between two nodes end, and new ones fail.
    Cut,
    /// All connections of the leader end, and new ones fail.
    IsolateLeader,
    /// The leader is isolated in the same way, and all nodes are killed and restarted before it is
    /// connected again.
    KillIsolated,
    /// No bytes arrive from one node at another, in this direction only.
    Silence,
    /// The leader receives nothing, but can send.
    DeafLeader,
    /// Nothing from the leader arrives, but it receives.
    MuteLeader,
    /// All bytes from the leader are delayed.
    Delay,
    /// All bytes to and from the leader arrive in tiny pieces.
    Trickle,
    /// The next bytes from one node to another are damaged, repeated or lost.
    Shoot(Shot),
    /// The file system of a node is filled.
    FillDisk,
    /// A node is killed at the start of its N-th sync.
    KillAtSync,
    /// The N-th sync of a node fails.
    FailSync,
    /// The N-th sync of the only node fails after some time.
    FailOnlySync,
    /// All packets from one node to another are dropped, in this direction only.
    Drop,
    /// All packets to and from the leader are dropped.
    DropLeader,
    /// Some packets to a node are dropped.
    Lose,
}

impl Kind {
    /// Returns whether the fault needs a tracer.
    pub(crate) const fn is_traced(self) -> bool {
        matches!(self, Self::KillAtSync | Self::FailSync | Self::FailOnlySync)
    }

    pub(crate) const fn is_for_leader(self) -> bool {
        matches!(
            self,
            Self::KillLeader
                | Self::PauseLeader
                | Self::IsolateLeader
                | Self::KillIsolated
                | Self::DeafLeader
                | Self::MuteLeader
                | Self::DropLeader
        )
    }

    /// Returns the range of its duration, in milliseconds. An election takes at most 600 ms and the
    /// time for its votes.
    const fn hold(self) -> (u64, u64) {
        match self {
            Self::Kill | Self::KillLeader => (200, 1200),
            Self::KillAll => (100, 500),
            Self::Pause | Self::PauseLeader => (800, 1800),
            Self::Cut | Self::Silence | Self::Drop => (300, 1500),
            Self::IsolateLeader
            | Self::KillIsolated
            | Self::DeafLeader
            | Self::MuteLeader
            | Self::DropLeader => (800, 1600),
            Self::Delay | Self::Trickle | Self::Lose => (500, 1200),
            Self::Shoot(_) => (0, 0),
            Self::FillDisk => (800, 1600),
            Self::KillAtSync | Self::FailSync => (600, 1200),
            Self::FailOnlySync => (1000, 1300),
        }
    }
}

/// A fault with its time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) kind: Kind,
    /// The time since the start of the load.
    pub(crate) from: Duration,
    pub(crate) until: Duration,
    /// A random number that determines the nodes and the extent.
    pub(crate) draw: u64,
}

impl Step {
    /// Chooses a node. Each `salt` gives an independent choice.
    pub(crate) fn pick(&self, salt: u64, among: &[NodeId]) -> Option<NodeId> {
        let place = mix(self.draw, salt) % among.len().max(1) as u64;
        among.get(usize::try_from(place).unwrap()).copied()
    }
}

/// Generates faults of these kinds for the duration of the load. All kinds are equally frequent, in
/// a new random order each time. The next fault begins after `share` percent of the duration of the
/// present one.
pub(crate) fn draw(seed: u64, kinds: &[Kind], load: Duration, share: u64) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    let mut steps = Vec::new();
    let mut at = rng.within(200, 500);
    let mut bag: Vec<Kind> = Vec::new();
    loop {
        if bag.is_empty() {
            bag = kinds.to_vec();
        }
        let place = usize::try_from(rng.below(bag.len() as u64)).unwrap();
        let kind = bag.swap_remove(place);
        let (least, most) = kind.hold();
        let hold = rng.within(least, most);
        let [from, until] = [at, at + hold].map(Duration::from_millis);
        if until > load {
            return steps;
        }
        let draw = rng.next_u64();
        steps.push(Step {
            kind,
            from,
            until,
            draw,
        });
        at += hold * share / 100 + rng.within(60, 240);
    }
}
