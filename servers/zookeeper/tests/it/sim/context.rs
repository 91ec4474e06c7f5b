//! The events that clients and servers schedule in the simulator, and their access to it.

use std::fmt::Debug;

use bytes::Bytes;
use synod_core::machine::Rng;
use synod_core::replicated_log::SnapshotMeta;
use synod_sim::{Kind, SimContext};
use synod_zookeeper::CloseReason;

use super::rules::Rule;
use super::setup::{Ensemble, Regime};

pub(crate) type Context<'a> = SimContext<'a, Ensemble, Item>;

pub(crate) enum Item {
    Server(usize, ServerItem),
    Client(usize, ClientItem),
    /// Looks for sessions that should have expired.
    Audit,
}

pub(crate) enum ServerItem {
    /// The server's deadline has come, if this is the time for which its timer was last set.
    Tick(u64),
    /// The state machine takes the entries and snapshots that wait for it.
    Apply,
    /// A delayed proposal reaches the log.
    Propose(Bytes),
    SnapshotStored(SnapshotMeta),
    Arrived(Socket, Segment),
    /// The socket has taken the last output.
    Written(Socket),
}

pub(crate) enum ClientItem {
    Dial,
    /// The application sends its next requests.
    Act,
    /// The client pings, or gives up on a silent server.
    Idle(Socket),
    Arrived(Socket, Segment),
}

/// A TCP connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Socket {
    pub(crate) client: usize,
    pub(crate) node: usize,
    /// The number of the client's earlier sockets.
    pub(crate) number: u64,
}

#[derive(Debug)]
pub(crate) enum Segment {
    Opened,
    Data(Bytes),
    /// The reason is for the checks. A real client does not learn it.
    Closed(Option<CloseReason>),
}

/// A fault that the simulator does not know. The shrinker names it `own.WHO.MISHAP.COUNT`.
#[derive(Clone, Copy)]
pub(crate) enum Mishap {
    /// A client dies or loses its connection.
    Client,
    RequestsStall,
    /// The network stalls, or the client does not read.
    RepliesStall,
    /// A proposal is lost, repeated or delayed.
    Proposal,
    /// A state machine falls behind its log.
    Lag,
}

impl Mishap {
    /// Decides whether the mishap occurs at the `count`th opportunity of a client or node.
    pub(crate) fn strikes(self, cx: &mut Context<'_>, who: usize, count: u64) -> Option<Rng> {
        let per_million = match self {
            Self::Client => 20_000,
            _ if Regime::of(cx.plan()) != Regime::Chaos => 0,
            // Each kind is absent from a quarter of the seeds, where it cannot hide another.
            _ if cx.stream(1_000 + self as u64).chance(250_000) => 0,
            Self::RequestsStall | Self::RepliesStall | Self::Lag => 5_000,
            Self::Proposal => 50_000,
        };
        cx.strikes(Kind::Own, (who, self as usize), count, per_million)
    }
}

/// Ends the run unless `holds`.
pub(crate) fn ensure(cx: &mut Context<'_>, rule: Rule, holds: bool, evidence: &dyn Debug) {
    if cx.subject().checks(rule) {
        cx.ensure(holds, rule, || format!("{evidence:?}"));
    }
}
