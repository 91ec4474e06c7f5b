//! Messages and records, and their bytes: the format version and a tag.

use synod_core::journal::Journaled;

use crate::protocol::Decision;

const FORMAT: u8 = 1;

/// A message between the sites of one transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Message {
    /// Coordinator to participant: vote. A no is the decision to abort.
    Prepare,
    /// Participant to coordinator: the vote for yes.
    Yes,
    /// Leader to participant: become committable.
    PreCommit,
    /// Leader to participant: become uncertain again.
    PreAbort,
    /// The answer to `PreCommit` and `PreAbort`.
    Ack,
    /// The decision.
    Decision(Decision),
    /// The sender has restarted in doubt, and asks for the decision.
    Restarted,
}

/// The durable state of a site. Each record replaces the earlier one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Record {
    /// The site may no longer abort alone.
    Prepared,
    /// The site has this decision.
    Decided(Decision),
}

impl Journaled for Record {
    const KIND: &str = "synod-commit three-phase 1";
    type State = Option<Self>;

    fn apply(self, latest: &mut Option<Self>) {
        *latest = Some(self);
    }

    fn records(latest: &Option<Self>) -> impl Iterator<Item = Self> {
        latest.iter().copied()
    }
}

synod_core::codec! {
    enum Message: "message of three-phase commit", version FORMAT {
        1 => Prepare,
        2 => Yes,
        3 => PreCommit,
        4 => PreAbort,
        5 => Ack,
        6 => Decision(Decision::Commit),
        7 => Decision(Decision::Abort),
        8 => Restarted,
    };

    enum Record: "record of three-phase commit", version FORMAT {
        1 => Prepared,
        2 => Decided(Decision::Commit),
        3 => Decided(Decision::Abort),
    };
}
