//! The options of `serve` for the protocols.

use std::time::Duration;

use clap::{Args, value_parser};
use synod::{Protocol, ServerBuilder};

/// The greatest value of an option in milliseconds: a day.
pub(crate) const MOST_MILLIS: u64 = 86_400_000;

/// The settings that only some protocols have.
#[derive(Args, Clone, Copy, Debug)]
#[command(next_help_heading = "With raft and the two kinds of paxos")]
pub(crate) struct Tuning {
    /// The leader hands over to a voter of higher priority
    #[arg(long, value_name = "N", default_value_t = 0)]
    priority: u32,
    /// The leader answers `get --lease` by itself; the same on all nodes, and with raft at most 300
    #[arg(long, value_name = "N", requires = "max_drift_ms", value_parser = value_parser!(u64).range(..=MOST_MILLIS))]
    lease_ms: Option<u64>,
    /// How far clocks may drift apart within one lease; beyond that, such a read may be stale
    #[arg(long, value_name = "N", requires = "lease_ms", value_parser = value_parser!(u64).range(..=MOST_MILLIS))]
    max_drift_ms: Option<u64>,
    /// Vote and store the log, but keep no map and answer no reads
    #[arg(long, help_heading = "With raft")]
    witness: bool,
    /// Bytes per second for all snapshot transfers while this node leads
    #[arg(long, help_heading = "With raft", value_name = "N", value_parser = value_parser!(u64).range(1..))]
    snapshot_bandwidth: Option<u64>,
    /// As a follower, send snapshots on the leader's behalf
    #[arg(long, help_heading = "With raft")]
    serve_snapshots: bool,
}

impl Tuning {
    /// Refuses an option that `protocol` would ignore.
    pub(crate) fn check(&self, protocol: Protocol) -> Result<(), String> {
        let (raft, with_paxos) = (&["raft"][..], &["raft", "multi-paxos", "fast-paxos"][..]);
        let name = protocol.as_str();
        for (option, is_set, protocols) in [
            ("--lease-ms", self.lease_ms.is_some(), with_paxos),
            ("--priority", self.priority > 0, with_paxos),
            ("--witness", self.witness, raft),
            (
                "--snapshot-bandwidth",
                self.snapshot_bandwidth.is_some(),
                raft,
            ),
            ("--serve-snapshots", self.serve_snapshots, raft),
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

    /// Applies the options. Followers forward no commands: clients find the leader themselves, and the outcome of a
    /// command that is forwarded to a failing leader would be unknown for longer than necessary.
    pub(crate) fn apply(self, server: ServerBuilder) -> ServerBuilder {
        let millis = |ms: Option<u64>| ms.map(Duration::from_millis);
        let lease = millis(self.lease_ms).zip(millis(self.max_drift_ms));
        server
            .witness(self.witness)
            .raft(move |mut raft| {
                if let Some((duration, max_drift)) = lease {
                    raft = raft.leader_lease(duration, max_drift);
                }
                if let Some(bytes_per_second) = self.snapshot_bandwidth {
                    raft = raft.snapshot_bandwidth(bytes_per_second);
                }
                raft.forward_proposals(false)
                    .priority(self.priority)
                    .serve_snapshots(self.serve_snapshots)
            })
            .paxos(move |mut paxos| {
                if let Some((duration, max_drift)) = lease {
                    paxos = paxos.leader_lease(duration, max_drift);
                }
                paxos.forward_proposals(false).priority(self.priority)
            })
            .zab(move |zab| zab.forward_proposals(false))
    }
}
