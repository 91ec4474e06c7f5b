//! The details of the status of a node, and their encoding.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode, LogIndex, NodeId};
use synod_node::handle::{Histogram, NodeReport};

use crate::protocol::ProtocolName;

/// Defines a struct whose encoding is that of its fields in order.
macro_rules! encoded {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub(crate) struct $name {
            $($(#[$doc])* pub(crate) $field: $type,)*
        }

        impl Encode for $name {
            fn encode(&self, out: &mut BytesMut) {
                $(self.$field.encode(out);)*
            }
        }

        impl Decode for $name {
            fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
                Ok(Self { $($field: Decode::decode(input)?,)* })
            }
        }
    };
}

encoded! {
    /// The parts of a [`NodeReport`] that a [`View`](crate::View) lacks. A later version may append fields.
    #[derive(Default)]
    Details {
        version: String,
        protocol: String,
        cluster: Option<String>,
        uptime_ms: u64,
        leader_age_ms: Option<u64>,
        write_age_ms: Option<u64>,
        last: LogIndex,
        compacted: LogIndex,
        log_bytes: u64,
        uncommitted_bytes: u64,
        outstanding_requests: u64,
        links: Vec<NodeId>,
        peers: Vec<Peer>,
        snapshot_activity: String,
        snapshot_bytes: Option<u64>,
        snapshot_error: Option<String>,
        counters: Vec<(String, u64)>,
        commit: Histogram,
        sync: Histogram,
        apply: Histogram,
        read: Histogram,
    }
}

encoded! {
    /// The progress of a peer, as its leader sees it.
    Peer {
        node: NodeId,
        matched: LogIndex,
        in_flight_bytes: u64,
        state: String,
        /// The time since its last answer.
        silent_ms: Option<u64>,
    }
}

impl Details {
    pub(crate) fn new(report: NodeReport, protocol: ProtocolName) -> Self {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let status = report.status;
        let peers = status.peers.iter().map(|peer| Peer {
            node: peer.node,
            matched: peer.matched,
            in_flight_bytes: peer.in_flight_bytes as u64,
            state: peer.state.into(),
            silent_ms: peer.heard.map(|heard| ms(report.now.since(heard))),
        });
        let counters = report
            .metrics
            .iter()
            .chain([("dropped_messages", status.dropped_messages)]);
        Self {
            version: env!("CARGO_PKG_VERSION").into(),
            protocol: protocol.as_str().into(),
            cluster: report.cluster.map(|key| key.to_string()),
            uptime_ms: ms(report.uptime),
            leader_age_ms: report.leader_age.map(ms),
            write_age_ms: report.write_age.map(ms),
            last: status.last,
            compacted: status.compacted,
            log_bytes: status.log_bytes as u64,
            uncommitted_bytes: status.uncommitted_bytes as u64,
            outstanding_requests: report.outstanding_requests as u64,
            links: report.links,
            peers: peers.collect(),
            snapshot_activity: report.snapshot.activity.to_string(),
            snapshot_bytes: report.snapshot.size_bytes,
            snapshot_error: report.snapshot.last_error,
            counters: counters.map(|(name, count)| (name.into(), count)).collect(),
            commit: report.latencies.commit,
            sync: report.latencies.sync,
            apply: report.latencies.apply,
            read: report.latencies.read,
        }
    }

    /// Returns a counter of [`synod_node::Metrics`].
    pub(crate) fn counter(&self, name: &str) -> Option<u64> {
        self.counters
            .iter()
            .find_map(|(other, count)| (other == name).then_some(*count))
    }
}
