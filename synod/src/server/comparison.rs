//! The comparison of the replicas.
//!
//! One node proposes an entry at which all nodes freeze their states, asks each member for its
//! digest, and proposes the result. So all nodes act on the same result, at the same entry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use synod_core::{Chunks, Clock as _};
use synod_monitor::Task;
use synod_time::timeout;
use xxhash_rust::xxh3::Xxh3;

use super::inquiries::Members;
use crate::durable::Result;
use crate::endpoint::Endpoint;
use crate::engine::{Control, Options, Shared, State, contained};
use crate::verification::Verification;
use crate::wire::ATTEMPT;

/// The least ratio of the pause between two regular comparisons to the time for a digest.
const REST: u32 = 200;

/// Does the work for comparisons until the node ends.
pub(super) async fn run(members: Members<'_>, options: &Options) {
    futures::join!(
        use_frozen_states(members.endpoint),
        schedule(members, options.verify_every),
        hand_over(members.endpoint),
    );
}

/// Hashes the states that the engine freezes, one at a time.
async fn use_frozen_states(endpoint: &Endpoint) -> Option<()> {
    let (node, engine) = (&endpoint.node, &endpoint.gate.engine);
    let replayed = node.status().await.ok()?.last;
    engine.lock().comparisons.freezes_after = Some(replayed);
    loop {
        let frozen = engine.wait(|state| state.comparisons.frozen.take()).await?;
        let shared = Arc::clone(engine);
        let hashing = endpoint.runtime.unblock(move || {
            let began = Instant::now();
            let digest = contained(|| hash(&shared, frozen.chunks));
            shared.lock().comparisons.cost = frozen.took + began.elapsed();
            digest.map_err(|error| error.to_string())
        });
        let digest = hashing.await;
        // A node that catches up would otherwise stop at each comparison that it has missed.
        let committed = node.status().await.ok()?.committed;
        let own = &mut engine.lock().comparisons;
        own.freezes_after = Some(committed);
        own.digest = Some(digest);
    }
}

/// Hashes a frozen state. This blocks, and gives up when the node has ended.
fn hash(engine: &Shared, chunks: Result<Chunks>) -> Result<u64> {
    let mut hasher = Xxh3::new();
    for chunk in chunks? {
        if engine.lock().has_ended {
            return Err("the node has stopped".into());
        }
        hasher.update(&chunk?);
    }
    Ok(hasher.digest())
}

/// Compares when an operator asks, and regularly while this node leads.
async fn schedule(members: Members<'_>, every: Option<Duration>) -> Option<()> {
    let (endpoint, engine) = (members.endpoint, &members.endpoint.gate.engine);
    let task = Task::start("comparison", endpoint.node.node().0);
    let mut compared_links = BTreeMap::new();
    loop {
        let wanted = engine.wait(|State { comparisons, .. }| {
            let wanted = comparisons.wanted.take();
            wanted.filter(|index| *index >= comparisons.latest.index)
        });
        let rest = engine.lock().comparisons.cost * REST;
        let pause = every.map_or(Duration::MAX, |every| every.max(rest));
        let wanted = timeout(&endpoint.runtime, pause, wanted).await;
        let links = members.links.linked();
        if let Ok(wanted) = wanted {
            wanted?;
        } else {
            // A peer with a new link may have restarted, and so rebuilt its state.
            let has_news = engine.has_changed() || links != compared_links;
            let leads = endpoint.node.leader() == Some(endpoint.node.node());
            if !(leads && has_news && engine.has_begun()) || links.is_empty() {
                continue;
            }
        }
        let outcome = compare(members).await;
        task.attempted(endpoint.runtime.now(), &outcome);
        compared_links = outcome.map(|_| links).unwrap_or_default();
    }
}

/// Compares the members, and returns the result once this node has applied it.
async fn compare(members: Members<'_>) -> Result<Verification> {
    let gate = &members.endpoint.gate;
    // The first entry with a time must be the one that sets the version.
    gate.raise().await?;
    let index = gate.propose(&Control::Compare).await?;
    let status = gate.node.status().await?;
    let nodes = status.voters.iter().chain(&status.learners);
    let ask = async |node: &_| (*node, members.digest(*node, index).await);
    let mut found = Verification::new(index, &status.voters, join_all(nodes.map(ask)).await);
    let agreed = gate.engine.lock().comparisons.agreed.clone();
    let earlier = found.compared().map(|node| agreed.get(&node).copied());
    found.agreed = earlier.min().flatten();
    gate.propose(&Control::Verdict(found.clone())).await?;
    Ok(found)
}

/// Gives up the leadership while this node is isolated, because its snapshots would spread the
/// fault.
async fn hand_over(endpoint: &Endpoint) {
    let node = &endpoint.node;
    while endpoint.gate.engine.isolation().await.is_some() {
        if node.leader() == Some(node.node()) {
            node.step_down(ATTEMPT).await.ok();
        }
        endpoint.runtime.sleep(Duration::from_millis(100)).await;
    }
}
