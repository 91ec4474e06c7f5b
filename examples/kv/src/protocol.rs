//! The choice of the protocol. All other code of the service works with any replicated log.

use std::str::FromStr;
use std::time::Duration;

use synod_core::replicated_log::Restored;
use synod_core::replication::{IdentityEvent, Recoverable};
use synod_core::{Decode, Encode, Instant, NodeId, ReplicatedLog};
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;
use synod_zab::Zab;

/// A value of `--protocol`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum ProtocolName {
    #[default]
    Raft,
    MultiPaxos,
    /// Multi-Paxos with fast rounds, which is a setting of the same machine.
    FastPaxos,
    Zab,
}

impl ProtocolName {
    /// Returns the name on the command line.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::MultiPaxos => "multi-paxos",
            Self::FastPaxos => "fast-paxos",
            Self::Zab => "zab",
        }
    }

    /// Returns the default number of nodes: the smallest cluster that works as before without one
    /// of them.
    pub(crate) const fn nodes(self) -> u64 {
        match self {
            Self::Raft | Self::MultiPaxos | Self::Zab => 3,
            // A fast quorum is four of five nodes. Of three nodes it would be all.
            Self::FastPaxos => 5,
        }
    }
}

impl FromStr for ProtocolName {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "raft" => Ok(Self::Raft),
            "multi-paxos" => Ok(Self::MultiPaxos),
            "fast-paxos" => Ok(Self::FastPaxos),
            "zab" => Ok(Self::Zab),
            other => Err(format!(
                "--protocol ({other}) must be one of: raft, multi-paxos, fast-paxos, zab"
            )),
        }
    }
}

/// The settings of a node that every protocol needs.
#[derive(Clone, Debug)]
pub(crate) struct NodeSettings {
    pub(crate) id: NodeId,
    /// The voters of a new cluster; empty for a node that joins a running one.
    pub(crate) voters: Vec<NodeId>,
    /// A new random number for each start.
    pub(crate) seed: u64,
    /// Whether to use fast rounds, if the protocol has them.
    pub(crate) fast: bool,
    pub(crate) tuning: Tuning,
}

/// The settings that only some protocols have.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Tuning {
    /// The duration of a lease, and the most drift of clocks within it.
    pub(crate) lease: Option<(Duration, Duration)>,
    pub(crate) priority: u32,
    pub(crate) is_witness: bool,
    /// The limit in bytes per second.
    pub(crate) snapshot_bandwidth: Option<u64>,
    pub(crate) serves_snapshots: bool,
}

impl Tuning {
    /// Refuses an option that `protocol` would ignore.
    pub(crate) fn check(&self, protocol: ProtocolName) -> Result<(), String> {
        let (raft, with_paxos) = (&["raft"][..], &["raft", "multi-paxos", "fast-paxos"][..]);
        let name = protocol.as_str();
        for (option, is_set, protocols) in [
            ("--lease-ms", self.lease.is_some(), with_paxos),
            ("--priority", self.priority > 0, with_paxos),
            ("--witness", self.is_witness, raft),
            (
                "--snapshot-bandwidth",
                self.snapshot_bandwidth.is_some(),
                raft,
            ),
            ("--serve-snapshots", self.serves_snapshots, raft),
        ] {
            if is_set && !protocols.contains(&name) {
                return Err(format!(
                    "{option} needs --protocol {}, not {name}",
                    protocols.join(" or ")
                ));
            }
        }
        Ok(())
    }
}

/// Evaluates an expression in which the given identifier is the [`Protocol`] of a [`ProtocolName`].
macro_rules! with_protocol {
    ($name:expr, $type:ident => $body:expr) => {
        match $name {
            ProtocolName::Raft => {
                type $type = synod_raft::Raft;
                $body
            }
            ProtocolName::MultiPaxos | ProtocolName::FastPaxos => {
                type $type = synod_paxos::log::MultiPaxos;
                $body
            }
            ProtocolName::Zab => {
                type $type = synod_zab::Zab;
                $body
            }
        }
    };
}
pub(crate) use with_protocol;

/// A replicated log that the service can run on.
pub(crate) trait Protocol:
    ReplicatedLog<Detail: Send + Sync, Message: Encode + Decode + Send>
    + Recoverable
    + Sized
    + Send
    + 'static
{
    /// Makes the configuration of the machine.
    fn configure(settings: &NodeSettings) -> Result<Self::Config, String>;

    /// Makes the machine from the restored state.
    fn open(config: Self::Config, restored: Restored, now: Instant) -> Result<Self, String>;

    /// Returns the event about the identity of a node, if this is one.
    fn identity_event(detail: &Self::Detail) -> Option<IdentityEvent>;
}

/// Implements [`Protocol::identity_event`], for events about identities and the older event about a
/// lost disk.
macro_rules! identity_event {
    ($detail:ty) => {
        fn identity_event(detail: &Self::Detail) -> Option<IdentityEvent> {
            type Detail = $detail;
            match detail {
                Detail::Identity(event) => Some(event.clone()),
                Detail::Amnesia { peer, known, seen } => Some(IdentityEvent::OtherStorage {
                    peer: *peer,
                    known: *known,
                    seen: *seen,
                }),
                _ => None,
            }
        }
    };
}

impl Protocol for Raft {
    fn configure(settings: &NodeSettings) -> Result<Self::Config, String> {
        let mut config = synod_raft::Config::builder(settings.id)
            .voters(settings.voters.iter().copied())
            .seed(settings.seed)
            // Clients find the leader themselves. If a follower forwarded a command to a leader
            // that fails, its outcome would be unknown for longer than necessary.
            .forward_proposals(false).priority(settings.tuning.priority).witness(settings.tuning.is_witness).serve_snapshots(settings.tuning.serves_snapshots);
        if let Some((duration, max_drift)) = settings.tuning.lease {
            config = config.leader_lease(duration, max_drift);
        }
        if let Some(bytes_per_second) = settings.tuning.snapshot_bandwidth {
            config = config.snapshot_bandwidth(bytes_per_second);
        }
        #[cfg(feature = "planted")]
        let config = crate::planted::raft(config)?;
        config.build().map_err(|error| error.to_string())
    }

    fn open(config: Self::Config, restored: Restored, now: Instant) -> Result<Self, String> {
        Self::new(config, restored, now).map_err(|error| error.to_string())
    }

    identity_event!(synod_raft::RaftEvent);
}

impl Protocol for MultiPaxos {
    fn configure(settings: &NodeSettings) -> Result<Self::Config, String> {
        let mut config = synod_paxos::log::Config::builder(settings.id)
            .voters(settings.voters.iter().copied())
            .seed(settings.seed)
            // As above.
            .forward_proposals(false).priority(settings.tuning.priority);
        if let Some((duration, max_drift)) = settings.tuning.lease {
            config = config.leader_lease(duration, max_drift);
        }
        let config = if settings.fast {
            config.fast_rounds()
        } else {
            config
        };
        #[cfg(feature = "planted")]
        let config = crate::planted::multi_paxos(config)?;
        config.build().map_err(|error| error.to_string())
    }

    fn open(config: Self::Config, restored: Restored, now: Instant) -> Result<Self, String> {
        Self::new(config, restored, now).map_err(|error| error.to_string())
    }

    identity_event!(synod_paxos::log::PaxosEvent);
}

impl Protocol for Zab {
    fn configure(settings: &NodeSettings) -> Result<Self::Config, String> {
        let config = synod_zab::Config::builder(settings.id)
            .voters(settings.voters.iter().copied())
            .seed(settings.seed)
            // As above.
            .forward_proposals(false);
        #[cfg(feature = "planted")]
        let config = crate::planted::zab(config)?;
        config.build().map_err(|error| error.to_string())
    }

    fn open(config: Self::Config, restored: Restored, now: Instant) -> Result<Self, String> {
        Self::new(config, restored, now).map_err(|error| error.to_string())
    }

    identity_event!(synod_zab::ZabEvent);
}
