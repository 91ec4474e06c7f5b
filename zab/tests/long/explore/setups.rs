//! The starts of searches, and the numbers of events that may occur in them.

use synod_core::NodeId;
use synod_core::replicated_log::LogLimits;
use synod_zab::Config;
use synod_zab::planted::Bug;

use super::view::{FOUNDERS, MARK};

/// The numbers of events that may still occur.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Budget {
    /// Won elections. They limit the number of epochs, except for epochs that begin because the
    /// previous one has no free counters left.
    pub(super) stands: u8,
    /// Nodes that abandon their leader or their own leadership for no visible reason.
    pub(super) quits: u8,
    pub(super) commands: u8,
    /// Heartbeats of leaders.
    pub(super) beats: u8,
    pub(super) reads: u8,
    /// Changes of the voters.
    pub(super) changes: u8,
    pub(super) snapshots: u8,
    pub(super) crashes: u8,
    /// Links that break between running nodes.
    pub(super) breaks: u8,
    /// Writes that are not durable at once. They complete later, or a crash leaves all or a part of
    /// them.
    pub(super) slows: u8,
}

impl Budget {
    pub(super) const NONE: Self = Self {
        stands: 0,
        quits: 0,
        commands: 0,
        beats: 0,
        reads: 0,
        changes: 0,
        snapshots: 0,
        crashes: 0,
        breaks: 0,
        slows: 0,
    };
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) name: &'static str,
    pub(super) script: &'static str,
    pub(super) budget: Budget,
    /// The most entries of an epoch.
    pub(super) entries: u64,
    /// Whether followers receive requests as well, and forward them.
    pub(super) forward: bool,
    /// Whether nodes may follow a node that does not lead: one that led earlier, or is about to
    /// lead.
    pub(super) early: bool,
    /// Whether there is a fourth node, an observer.
    pub(super) observed: bool,
    /// The voters after each change.
    pub(super) next: &'static [&'static [NodeId]],
    /// Whether messages that change nothing leave their links at once. Each belongs to a session
    /// with a leader that is over for its receiver, and cannot return.
    pub(super) drops_idle_messages: bool,
    pub(super) bug: Option<Bug>,
}

const fn setup(name: &'static str, script: &'static str, budget: Budget) -> Setup {
    Setup {
        name,
        script,
        budget,
        entries: 100,
        forward: false,
        early: false,
        observed: false,
        next: &[],
        drops_idle_messages: true,
        bug: None,
    }
}

const NONE: Budget = Budget::NONE;

/// No node has led yet.
pub(super) const BIRTH: Setup = setup(
    "birth",
    "",
    Budget {
        stands: 2,
        commands: 1,
        ..NONE
    },
);

/// As `BIRTH`, and election messages may arrive early or late.
pub(super) const HASTY: Setup = Setup {
    early: true,
    ..setup(
        "birth, hasty",
        "",
        Budget {
            stands: 2,
            commands: 1,
            quits: 1,
            ..NONE
        },
    )
};

/// All nodes know the winner of the first election.
pub(super) const ELECTED: Setup = setup(
    "elected",
    "1 stands
     2 follows:1
     3 follows:1",
    Budget {
        stands: 1,
        commands: 1,
        crashes: 1,
        breaks: 1,
        ..NONE
    },
);

/// The first leader is established.
pub(super) const LED: Setup = setup(
    "led",
    "1 stands
     2 follows:1
     3 follows:1
     flow 1 2 3",
    Budget {
        stands: 1,
        commands: 2,
        crashes: 1,
        ..NONE
    },
);

/// The first leader has proposed an entry.
pub(super) const PROPOSED: Setup = setup(
    "proposed",
    "1 stands
     2 follows:1
     3 follows:1
     flow 1 2 3
     1 proposes",
    Budget {
        stands: 1,
        quits: 1,
        slows: 1,
        crashes: 1,
        ..NONE
    },
);

/// One of three nodes has missed all events.
pub(super) const JOINING: Setup = setup(
    "joining",
    "1 stands
     2 follows:1
     flow 1 2
     1 proposes
     3 follows:1",
    Budget {
        stands: 1,
        quits: 1,
        commands: 1,
        breaks: 1,
        ..NONE
    },
);

/// Only the first leader has the entry that it proposed. There is no leader now.
pub(super) const AHEAD: Setup = setup(
    "ahead",
    "1 stands
     2 follows:1
     3 follows:1
     flow 1 2 3
     1 proposes
     1 crashes
     lost 1 2 3
     flow 1 2 3",
    Budget {
        stands: 2,
        commands: 1,
        slows: 1,
        ..NONE
    },
);

/// Two of three nodes have the committed entry. There is no leader now.
pub(super) const BEHIND: Setup = setup(
    "behind",
    "1 stands
     2 follows:1
     3 follows:1
     flow 1 2 3
     1 proposes
     flow 1 2
     1 crashes
     lost 1 3
     flow 1 2 3",
    Budget {
        stands: 2,
        quits: 1,
        crashes: 1,
        ..NONE
    },
);

/// An old leader does not know that a new one leads and has committed an entry.
pub(super) const TWO_LEADERS: Setup = setup(
    "two leaders",
    "1 stands
     2 follows:1
     3 follows:1
     flow 1 2 3
     1 proposes
     2 quits
     3 quits
     2 stands
     3 follows:2
     flow 2 3
     2 proposes
     flow 2 3",
    Budget {
        commands: 1,
        reads: 1,
        beats: 1,
        breaks: 1,
        ..NONE
    },
);

/// A follower has two entries that its leader lacks. The leader has committed another one.
pub(super) const DIVERGENT: Setup = setup(
    "divergent",
    "1 stands
     2 follows:1
     3 follows:1
     flow 1 2 3
     1 proposes
     1 proposes
     1 crashes
     lost 1 2 3
     flow 1 2 3
     2 stands
     3 follows:2
     flow 2 3
     2 proposes
     flow 2 3
     1 follows:2",
    Budget {
        stands: 1,
        commands: 1,
        quits: 1,
        crashes: 1,
        ..NONE
    },
);

/// One of three nodes lacks entries that the leader has compacted to a snapshot.
pub(super) const COMPACTED: Setup = setup(
    "compacted",
    "1 stands
     2 follows:1
     flow 1 2
     1 proposes
     flow 1 2
     1 proposes
     flow 1 2
     1 compacts
     3 follows:1",
    Budget {
        stands: 1,
        commands: 1,
        crashes: 1,
        breaks: 1,
        ..NONE
    },
);

/// A follower has entries of an earlier leader. Its own leader has compacted the entries that
/// replace them.
pub(super) const REPLACED: Setup = setup(
    "replaced",
    "1 stands
     2 follows:1
     3 follows:1
     flow 1 2 3
     1 proposes
     1 proposes
     1 crashes
     lost 1 2 3
     flow 1 2 3
     2 stands
     3 follows:2
     flow 2 3
     2 proposes
     flow 2 3
     2 compacts
     1 follows:2",
    Budget {
        stands: 1,
        commands: 1,
        crashes: 1,
        snapshots: 1,
        slows: 1,
        ..NONE
    },
);

/// An epoch ends after each entry, and the next one begins without an election.
pub(super) const SHORT: Setup = Setup {
    entries: 1,
    ..setup(
        "short epochs",
        LED.script,
        Budget {
            stands: 1,
            commands: 2,
            crashes: 1,
            ..NONE
        },
    )
};

const CHANGE: Budget = Budget {
    stands: 1,
    commands: 1,
    crashes: 1,
    changes: 1,
    ..NONE
};

/// The leader is asked to become the only voter. The others are learners from then on.
pub(super) const ALONE: Setup = Setup {
    next: &[&[NodeId(1)]],
    ..setup("three become one", LED.script, CHANGE)
};

/// The leader is asked to remove itself from the voters.
pub(super) const SENT_AWAY: Setup = Setup {
    next: &[&[NodeId(2), NodeId(3)]],
    ..setup("without the leader", LED.script, CHANGE)
};

/// The leader was the only voter, and is asked to make the others voters again.
pub(super) const TAKEN_BACK: Setup = Setup {
    next: &[&[NodeId(1)], &FOUNDERS],
    ..setup(
        "one becomes three",
        "1 stands
         2 follows:1
         3 follows:1
         flow 1 2 3
         1 changes
         flow 1 2
         1 proposes",
        CHANGE,
    )
};

/// Followers forward requests.
pub(super) const FORWARDING: Setup = Setup {
    forward: true,
    ..setup(
        "forwarding",
        LED.script,
        Budget {
            commands: 1,
            reads: 1,
            quits: 1,
            breaks: 1,
            ..NONE
        },
    )
};

/// One of three voters is down, and an observer follows the leader.
pub(super) const OBSERVED: Setup = Setup {
    observed: true,
    ..setup(
        "observed",
        "1 stands
         2 follows:1
         4 follows:1
         flow 1 2 4",
        Budget {
            stands: 1,
            commands: 2,
            beats: 1,
            breaks: 1,
            ..NONE
        },
    )
};

impl Setup {
    pub(super) const ALL: [Self; 18] = [
        BIRTH,
        HASTY,
        ELECTED,
        LED,
        PROPOSED,
        JOINING,
        AHEAD,
        BEHIND,
        TWO_LEADERS,
        DIVERGENT,
        COMPACTED,
        REPLACED,
        SHORT,
        ALONE,
        SENT_AWAY,
        TAKEN_BACK,
        FORWARDING,
        OBSERVED,
    ];

    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=3 + u64::from(self.observed)).map(NodeId)
    }

    pub(super) fn config(&self, id: NodeId) -> Config {
        let builder = Config::builder(id)
            .voters(FOUNDERS)
            .learners(self.ids().skip(3))
            .forward_proposals(self.forward)
            .epoch_entries(self.entries)
            .limits(LogLimits {
                retained_entries: 0,
                snapshot_chunk_bytes: MARK,
                ..LogLimits::default()
            });
        let builder = match self.bug {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        builder.for_exploration().unwrap()
    }
}
