//! The report of a node for `status` and `top`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode, LogIndex, NodeId};
use synod_node::handle::{Histogram, NodeReport};

use crate::args::Addresses;
use crate::client::Admin;
use crate::protocol::ProtocolName;
use crate::wire::{Request, Response, View};

/// The time-out for a report. It is shorter than the shortest interval of `top`.
const TIMEOUT: Duration = Duration::from_millis(950);

/// The report of each node, or the reason why it is missing.
pub(crate) type Reports = BTreeMap<NodeId, Result<Report, String>>;

/// The state of a node.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) view: View,
    /// `None` for a node of an earlier version.
    pub(crate) details: Option<Details>,
}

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
    /// The parts of a [`NodeReport`] that a [`View`] lacks. A later version may append fields.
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

/// Asks all nodes at the same time.
pub(crate) async fn collect(cluster: &Addresses) -> Reports {
    let asked = cluster.iter().map(|(node, address)| async move {
        let report = tokio::time::timeout(TIMEOUT, ask(*node, address)).await;
        let report = match report.unwrap_or_else(|late| Err(late.into())) {
            Ok(report) if report.view.node == *node => Ok(report),
            Ok(other) => Err(format!(
                "{address} is node {}: correct --cluster",
                other.view.node.0
            )),
            Err(error) if error.kind() == ErrorKind::TimedOut => Err(format!(
                "no answer from {address}: it hangs or is unreachable"
            )),
            Err(error) => Err(format!("no answer from {address}: {error}")),
        };
        (*node, report)
    });
    futures::future::join_all(asked).await.into_iter().collect()
}

async fn ask(node: NodeId, address: &str) -> io::Result<Report> {
    let mut admin = Admin::connect(node, address).await?;
    let view = admin.view(TIMEOUT).await?;
    let details = match admin.ask(&Request::Details, TIMEOUT).await {
        Ok(Response::Details(details)) => Some(*details),
        Ok(other) => return Err(io::Error::other(crate::leader::reason(&other))),
        // An earlier version closes the connection at an unknown request.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => None,
        Err(error) => return Err(error),
    };
    Ok(Report { view, details })
}
