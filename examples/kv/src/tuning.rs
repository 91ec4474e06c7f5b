//! The options of `serve` for the protocols.

use std::time::Duration;

use synod::{Protocol, ServerBuilder};
use synod_core::replicated_log::LogLimits;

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
    pub(crate) fn check(&self, protocol: Protocol) -> Result<(), String> {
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

    /// Applies the options. Followers forward no commands: clients find the leader themselves, and the outcome of a
    /// command that is forwarded to a failing leader would be unknown for longer than necessary.
    pub(crate) fn apply(self, server: ServerBuilder) -> ServerBuilder {
        // A quarter of the default, so that the memory of a node follows its data. A follower that
        // lags further gets entries from the disk.
        let limits = || LogLimits {
            log_bytes: 16 << 20,
            ..LogLimits::default()
        };
        server
            .witness(self.is_witness)
            .raft(move |mut raft| {
                if let Some((duration, max_drift)) = self.lease {
                    raft = raft.leader_lease(duration, max_drift);
                }
                if let Some(bytes_per_second) = self.snapshot_bandwidth {
                    raft = raft.snapshot_bandwidth(bytes_per_second);
                }
                raft.limits(limits())
                    .forward_proposals(false)
                    .priority(self.priority)
                    .serve_snapshots(self.serves_snapshots)
            })
            .paxos(move |mut paxos| {
                if let Some((duration, max_drift)) = self.lease {
                    paxos = paxos.leader_lease(duration, max_drift);
                }
                paxos
                    .limits(limits())
                    .forward_proposals(false)
                    .priority(self.priority)
            })
            .zab(move |zab| zab.limits(limits()).forward_proposals(false))
    }
}
