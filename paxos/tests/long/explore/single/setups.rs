//! The setups of single decrees.

use synod_core::NodeId;
use synod_core::machine::{Envelope, StorageId};
use synod_paxos::single::planted::Bug;
use synod_paxos::single::{Body, Config, Message, Recovery};
use synod_quorum::{PaxosQuorums, Quorum};
use synod_testkit::explore::LINK;

/// A decree and the limits of its exploration.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) name: &'static str,
    acceptors: u64,
    proposers: &'static [u64],
    /// The proposers that get a value of their own.
    pub(super) values: &'static [u64],
    /// The number of acceptors in a fast quorum, if there are fast rounds.
    fast: Option<usize>,
    recovery: Recovery,
    /// The highest round that a proposer opens.
    pub(super) rounds: u64,
    pub(super) crashes: u8,
    /// Whether a learner may ask for a ballot at any time.
    nudged: bool,
    /// Whether the initial state has an open fast ballot, which every acceptor has promised.
    pub(super) opened: bool,
    /// Whether votes are lost. The rules still find chosen values from the sent votes.
    pub(super) blind: bool,
    /// The nodes whose timers fire. If the list is empty, all timers fire.
    pub(super) awake: &'static [u64],
    /// Whether only the coordinator learns.
    lone: bool,
    /// The initial steps, see [`parse`](crate::explore::script::parse).
    pub(super) script: &'static str,
    pub(super) bug: Option<Bug>,
}

const CLASSIC: Setup = Setup {
    name: "3 acceptors, proposers apart, 2 rounds",
    acceptors: 3,
    proposers: &[11, 12],
    values: &[11, 12],
    fast: None,
    recovery: Recovery::Coordinated,
    rounds: 4,
    crashes: 0,
    nudged: false,
    opened: false,
    blind: false,
    awake: &[],
    lone: false,
    script: "",
    bug: None,
};

const FAST: Setup = Setup {
    name: "fast, 4 acceptors, 2 values",
    acceptors: 4,
    proposers: &[11, 12],
    values: &[11, 12],
    fast: Some(3),
    recovery: Recovery::Coordinated,
    rounds: 2,
    crashes: 0,
    nudged: false,
    opened: false,
    blind: false,
    awake: &[],
    lone: false,
    script: "",
    bug: None,
};

/// Three of four acceptors have chosen a value in a fast ballot, and the first voted for another
/// one.
pub(super) const ONE_APART: &str = "
    11 proposes
    12 proposes
    1 any 1f.11
    2 any 1f.11
    3 any 1f.11
    4 any 1f.11
    1 propose - 12
    2 propose - 11
    3 propose - 11
    4 propose - 11
";

/// Two of four acceptors voted for one value in a fast ballot, and two for another one.
pub(super) const TWO_AND_TWO: &str = "
    11 proposes
    12 proposes
    1 any 1f.11
    2 any 1f.11
    3 any 1f.11
    4 any 1f.11
    1 propose - 12
    2 propose - 11
    3 propose - 11
    4 propose - 12
";

impl Setup {
    /// Two proposers and three acceptors on separate nodes.
    pub(super) const fn classic() -> Self {
        CLASSIC
    }

    /// The same with restarts.
    pub(super) const fn crashing() -> Self {
        Self {
            name: "the same, 1 round each, 1 crash",
            rounds: 2,
            crashes: 1,
            ..CLASSIC
        }
    }

    /// Three nodes with all roles, two of which propose.
    pub(super) const fn together() -> Self {
        Self {
            name: "3 nodes of all roles, 2 propose, 2 rounds",
            proposers: &[1, 2, 3],
            values: &[1, 2],
            ..CLASSIC
        }
    }

    /// A learner asks proposers for ballots.
    pub(super) const fn nudged() -> Self {
        Self {
            name: "3 acceptors, 1 value, the other proposer is asked for ballots",
            values: &[11],
            nudged: true,
            ..CLASSIC
        }
    }

    pub(super) const fn fast() -> Self {
        FAST
    }

    pub(super) const fn fast_uncoordinated() -> Self {
        Self {
            name: "fast, 4 acceptors, 2 values, uncoordinated recovery",
            recovery: Recovery::Uncoordinated,
            rounds: 4,
            ..FAST
        }
    }

    pub(super) const fn fast_crashing() -> Self {
        Self {
            name: "fast, 4 acceptors, 2 values, 1 crash",
            crashes: 1,
            ..FAST
        }
    }

    pub(super) const fn fast_of_five() -> Self {
        Self {
            name: "fast, 5 acceptors, 2 values",
            acceptors: 5,
            fast: Some(4),
            ..FAST
        }
    }

    pub(super) const fn with_rounds(self, rounds: u64) -> Self {
        Self { rounds, ..self }
    }

    pub(super) const fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Votes are lost, and only the timers of these nodes fire.
    pub(super) const fn blind(self, awake: &'static [u64]) -> Self {
        Self {
            blind: true,
            awake,
            ..self
        }
    }

    /// Only the coordinator learns, and only its timers fire.
    pub(super) const fn calm(self) -> Self {
        Self {
            awake: &[11],
            lone: true,
            ..self
        }
    }

    pub(super) const fn after(self, script: &'static str) -> Self {
        Self { script, ..self }
    }

    pub(super) const fn opened(self, name: &'static str) -> Self {
        Self {
            name,
            opened: true,
            ..self
        }
    }

    /// Returns the steps in which the coordinator opens its fast ballot and every acceptor promises
    /// it.
    pub(super) fn opening(&self) -> String {
        if !self.opened {
            return String::new();
        }
        let coordinator = self.proposers[0];
        let ballot = format!("1f.{coordinator}");
        let mut script = format!("{coordinator} ticks\n");
        for acceptor in 1..=self.acceptors {
            script += &format!("{acceptor} prepare {ballot}\n");
        }
        for acceptor in 1..=self.acceptors {
            script += &format!("{coordinator} promise {ballot} {acceptor}\n");
        }
        script
    }

    /// Returns the number of acceptors without another role, which are the first nodes.
    pub(super) fn acceptors_apart(&self) -> usize {
        let apart = self.proposers.iter().all(|id| *id > self.acceptors);
        if apart { self.acceptors as usize } else { 0 }
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        let mut ids: Vec<_> = (1..=self.acceptors).map(NodeId).collect();
        ids.extend(self.proposers.iter().map(|id| NodeId(*id)));
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    pub(super) fn config(&self, id: NodeId) -> Config {
        let acceptors = || (1..=self.acceptors).map(NodeId);
        let majority = Quorum::majority(acceptors()).unwrap();
        let proposers = self.proposers.iter().map(|id| NodeId(*id));
        let phases = match self.fast {
            None => PaxosQuorums::majority(acceptors()).unwrap(),
            Some(need) => {
                let fast = Quorum::count(need, acceptors()).unwrap();
                PaxosQuorums::with_fast(&majority, &majority, &fast).unwrap()
            }
        };
        let mut builder = Config::builder(id)
            .quorums(phases)
            .proposers(proposers.clone())
            .learners(proposers.take(if self.lone { 1 } else { usize::MAX }))
            .recovery(self.recovery);
        if self.fast.is_some() {
            builder = builder.distinguished(NodeId(self.proposers[0]));
        }
        if let Some(bug) = self.bug {
            builder = builder.danger_plant(bug);
        }
        builder.for_exploration().unwrap()
    }

    /// Returns a message that may arrive at any time without being sent.
    pub(super) fn spontaneous(&self) -> Option<Envelope<Message>> {
        let (from, to) = (NodeId(self.proposers[0]), NodeId(self.proposers[1]));
        let message = Message {
            generation: StorageId(from.0),
            body: Body::Complete,
        };
        self.nudged.then_some(Envelope {
            from,
            to,
            link: LINK,
            message,
        })
    }
}
