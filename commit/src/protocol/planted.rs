//! Classic bugs that the tests must find, one at a time. Only a build with the feature `planted`
//! can switch them on.

/// A way to break atomic commit.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    /// The coordinator announces a commit before its record is durable.
    DecisionSentBeforeDurable,
    /// A participant votes yes before its record is durable.
    VoteSentBeforeDurable,
    /// A transaction is forgotten when its first participant has answered.
    ForgottenBeforeAllAnswered,
    /// A participant aborts at a time-out after it has voted yes.
    DecidesAloneAfterYes,
    /// An acceptor answers before its record is durable.
    AcceptedBeforeDurable,
    /// An acceptor accepts in a ballot below its promise.
    AcceptsBelowPromise,
    /// A leader proposes abort although an acceptor has reported a commit.
    IgnoresAcceptedDecision,
    /// The coordinator of Paxos Commit aborts without asking the acceptors.
    AbortsWithoutBallot,
    /// The coordinator begins transactions before the record of its start is durable.
    BeginsBeforeDurable,
    /// The coordinator sends a horizon before the records of the closed transactions are durable.
    HorizonBeforeDurable,
    /// An acceptor takes the horizon of a restarted coordinator as proof that all participants are done.
    AcceptorForgetsUndecided,
    /// A participant answers a decision before the end of its work is durable.
    DoneBeforeDurable,
    /// A participant without work answers an abort, and does not refuse later work.
    AbortNotRemembered,
    /// A participant joins a transaction that a horizon covers.
    JoinsCoveredWork,
    /// A single participant commits before its record is durable.
    CommitsAloneBeforeDurable,
    /// A single participant without work reports a rollback, and does not refuse later work.
    RefusalAloneNotRemembered,
}

synod_core::define_planted!(crate::protocol::planted::Bug, in .bug);
