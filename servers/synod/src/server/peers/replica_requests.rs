//! Asks the members for their digests, and sends one of them the snapshot that repairs it.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use synod_core::{Clock as _, Decode, LogIndex, NodeId};
use synod_time::Backoff;

use super::links::Links;
use super::peer_request::{PeerRequest, Responder};
use crate::durable;
use crate::endpoint::{Endpoint, Gate};
use crate::engine::News;
use crate::engine::failures::failed_upgrade;
use crate::engine::healing;
use crate::engine::{Control, Part, Transfer};
use crate::failure::SPARED;
use crate::release::TYPES_OF_TABLES;
use crate::runtime::lock;
use crate::verification::{OTHER_ROWS, Verification};

/// The pauses before a request is repeated.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(500));

/// The members of the cluster, as the server of `endpoint` reaches them.
#[derive(Clone, Copy)]
pub(crate) struct Members<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) links: &'a dyn Links,
}

impl Members<'_> {
    /// Returns the digest of a member at an entry, or the reason why it has none to compare.
    pub(crate) async fn digest(self, node: NodeId, index: LogIndex) -> Result<u64, String> {
        let version = self.endpoint.gate.rules.release.version;
        self.ask(node, PeerRequest::Digest { index, version }).await
    }

    /// Sends the parts from this number on, once the receiver has room for the first. Returns the
    /// number of the first part that it lacks. A repetition has no effect.
    pub(crate) async fn send(self, of: &Transfer, number: u64, part: Part) -> Result<u64, String> {
        let transfer = of.clone();
        let request = PeerRequest::SnapshotPart {
            transfer,
            number,
            part,
        };
        self.ask(of.to, request).await
    }

    async fn ask(self, node: NodeId, request: PeerRequest) -> Result<u64, String> {
        let request = request.into_bytes();
        let runtime = &self.endpoint.runtime;
        let (began, mut attempt) = (runtime.now(), 0);
        loop {
            let answer = self.inquire(node, request.clone()).await?;
            let reply = Decode::decode_all(answer).map_err(|error| error.to_string());
            let (value, (why, seconds)): (Option<u64>, (String, u64)) = reply?;
            if value.is_some() || runtime.now().since(began).as_secs() >= seconds {
                return value.ok_or(why);
            }
            runtime.sleep(PAUSES.ceiling(attempt)).await;
            attempt += 1;
        }
    }

    pub(super) async fn inquire(self, node: NodeId, request: Bytes) -> Result<Bytes, String> {
        let answer = self.exchange(node, request).await;
        answer.map_err(|error| error.to_string())
    }

    /// Returns the answer of a node. The error is `NotConnected` without an address for it.
    pub(super) async fn exchange(self, node: NodeId, request: Bytes) -> io::Result<Bytes> {
        let gate = &self.endpoint.gate;
        if node == gate.node.node() {
            let responder = Responder {
                engine: Arc::clone(&gate.engine),
                rules: gate.rules.clone(),
                lifecycle: Arc::clone(&gate.lifecycle),
                runtime: gate.runtime.clone(),
            };
            return Ok(responder
                .answer(node, request)
                .expect("a node can read its own requests"));
        }
        let address = lock(&gate.lifecycle).route(node);
        let unknown = || io::Error::new(ErrorKind::NotConnected, "its address is unknown");
        let address = address.ok_or_else(unknown)?;
        let why = match self.links.inquire(node, &address, request).await {
            Ok((from, answer)) if from == node => return Ok(answer),
            Ok((from, _)) => format!("node {} has its address", self.endpoint.label(from)),
            Err(error) => {
                let why = error.with_labels(&self.endpoint.operations.peers.wording.labels());
                format!("it is unreachable: {why}")
            }
        };
        Err(io::Error::new(ErrorKind::HostUnreachable, why))
    }
}

/// Compares the members, and returns the result once this node has applied it.
pub(crate) async fn compare(members: Members<'_>) -> durable::Result<Verification> {
    compare_without(members, None).await
}

/// Does what [`compare`] does, but a `spared` member does not freeze its state.
pub(crate) async fn compare_without(
    members: Members<'_>,
    spared: Option<NodeId>,
) -> durable::Result<Verification> {
    let gate = &members.endpoint.gate;
    // The first entry with a time must be the one that sets the version.
    gate.raise().await?;
    let control = spared.map_or(Control::Compare, Control::CompareWithout);
    let index = gate.propose(&control).await?;
    let status = gate.node.status().await?;
    let nodes = status.voters.iter().chain(&status.learners);
    let ask = async |&node: &_| match spared == Some(node) {
        true => (node, Err(SPARED.into())),
        false => (node, members.digest(node, index).await),
    };
    let mut found = Verification::new(index, &status.voters, join_all(nodes.map(ask)).await);
    keep_serving_state(gate, &mut found);
    excuse_rows_of_rollout(gate, &mut found);
    let agreed = gate.engine.lock().comparisons.agreed.clone();
    let earlier = found.compared().map(|node| agreed.get(&node).copied());
    found.agreed = earlier.min().flatten();
    // A comparison of all nodes follows one that has spared a voter and found no majority.
    if let Some(chosen) = winner_of_tie(gate, &found).filter(|_| spared.is_none()) {
        gate.propose(&Control::TieBreak(found.clone(), chosen))
            .await?;
    }
    let verdict = Control::Checkpoint(found.clone(), gate.rules.release.version);
    gate.propose(&verdict).await?;
    Ok(found)
}

const EXCUSED: &str = "upgraded replicas differ, and all of them serve until the version of the \
    cluster rises. That is harmless only if a row has got a new field; finish the rollout";

/// Returns whether this node has a higher `VERSION` than its cluster. So have all that it compares.
fn is_in_rollout(gate: &Gate) -> bool {
    // A witness, or a node without its database, knows no version of the cluster.
    gate.engine.has_begun() && gate.engine.version() < gate.rules.release.version
}

/// Leaves out the digests that would isolate nodes with tables during a rollout. Each node has
/// begun to write rows in their new form at another entry, so sound nodes differ, and their
/// isolation would halt the rollout. The first comparison after the upgrade finds the difference.
fn excuse_rows_of_rollout(gate: &Gate, found: &mut Verification) {
    if !is_in_rollout(gate)
        || !gate.rules.release.has_capability(TYPES_OF_TABLES)
        || failed_upgrade(&gate.engine).is_some()
    {
        return;
    }
    let suspects = gate.engine.lock().records.suspects();
    let chosen = winner_of_tie(gate, found).and_then(|it| found.digest_of(it));
    let serving = chosen.or_else(|| found.serving(&suspects));
    let differs = |it: &mut (NodeId, u64)| Some(it.1) != serving && !suspects.contains(&it.0);
    let excused = found.digests.extract_if(.., differs);
    (found.not_compared).extend(excused.map(|(node, _)| (node, OTHER_ROWS.into())));
    if found.has_excused_difference() {
        gate.engine.tell(News::Warning(EXCUSED.into()));
    }
}

/// Lets no majority of suspects displace the state that serves, from a rollout until the nodes have
/// healed. A corrected release may bring the suspects to one state, but clients have got their
/// results from the other.
fn keep_serving_state(gate: &Gate, found: &mut Verification) {
    let is_in_rollout = is_in_rollout(gate);
    let records = &gate.engine.lock().records;
    let suspects = records.suspects();
    let absent = found.not_compared.iter().map(|(node, _)| *node);
    let has_serving_node = (found.compared().chain(absent)).any(|it| !suspects.contains(&it));
    if (is_in_rollout || healing::is_under_way(records))
        && has_serving_node
        && found.majority.iter().all(|it| suspects.contains(it))
    {
        found.majority.clear();
    }
}

/// Returns the node whose state is to serve, if nodes that serve differ and there is no majority.
/// That is the leader, unless it is a suspect, was not compared, or has found its database damaged.
fn winner_of_tie(gate: &Gate, found: &Verification) -> Option<NodeId> {
    let (own, leader) = (gate.node.node(), gate.node.leader());
    let state = gate.engine.lock();
    let suspects = state.records.suspects();
    let is_damaged = |node| node == own && state.comparisons.is_damaged;
    let candidates = found.compared().filter(|it| !suspects.contains(it));
    let best = candidates.min_by_key(|it| (is_damaged(*it), Some(*it) != leader));
    best.filter(|_| found.serving(&suspects).is_none())
}
