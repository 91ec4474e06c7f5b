//! The rules that every run must keep, and the bugs that prove their checks.

use synod_zookeeper::planted;

pub(crate) type Rule = &'static str;

// ZooKeeper's guarantees.
pub(crate) const ORDER: Rule = "a session's requests take effect in order, once and without holes";
pub(crate) const EVENTS: Rule = "each event of a watch arrives once, before any later state";
pub(crate) const MONOTONIC: Rule = "a client never sees an older state";
pub(crate) const EPHEMERALS: Rule = "no server has an ephemeral node without its session";
pub(crate) const READS: Rule = "a read shows the state at the zxid of its reply";
pub(crate) const REAL_TIME: Rule = "a write or sync follows all that any client has seen";

// Sessions.
pub(crate) const LEASE: Rule = "a session lasts for its time-out after any answered request";
pub(crate) const LOCK: Rule = "an ephemeral lock never has two holders";
pub(crate) const VERDICT: Rule = "a session that a server reports as ended has ended";
pub(crate) const LIVE: Rule = "the session of a live client does not expire";
pub(crate) const DEAD: Rule = "the session of a dead client expires in time";

// Servers.
pub(crate) const CONNECTIONS: Rule = "a surviving node keeps its connections";
pub(crate) const COURTESY: Rule = "no server blames a correct client";
pub(crate) const REPLICAS: Rule = "all replicas are equal";

/// A bug in the server, or in its driver or client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(dead_code, reason = "the quick tests plant only some")]
pub(crate) enum Bug {
    Server(planted::Bug),
    /// A node closes its connections at each change of the leader, as ZooKeeper does.
    ResetAtElection,
    /// The driver never tells the server that it leads.
    NeverLeads,
    /// A session ends with its connection.
    ExpiryAtDisconnect,
    /// The driver does not restore snapshots.
    SnapshotIgnored,
    /// The driver drops the input for which the server has no room.
    InputDropped,
    /// A client resumes its session without the password, and is told that it has expired.
    PasswordForgotten,
}
