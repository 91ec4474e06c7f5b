//! The comparison of the replicas.
//!
//! One node proposes an entry at which all nodes freeze their states, asks each member for its
//! digest, and proposes the result. So all nodes act on the same result, at the same entry. If the digests
//! take long, each regular comparison spares another voter, which serves the clients meanwhile.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_core::{Clock as _, NodeId};
use synod_time::{lockstep, timeout};

use super::replica_repair;
use crate::durable;
use crate::endpoint::Endpoint;
use crate::engine::{Control, Options, QUICK, State, contained, hash};
use crate::runtime::{fresh_seed, lock};
use crate::server::peers::replica_requests::{Members, compare, compare_without};
use crate::server::reporter::event::Observer;
use crate::verification::Verification;

/// The least ratio of the pause between two regular comparisons to the time for a digest.
const REST: u32 = 200;

/// The time without a command after which the leader compares early.
const QUIET: Duration = Duration::from_millis(500);

/// The time after which databases are read again. Nothing else would find the damage of one that is
/// its own snapshot, or has a quick digest.
const UNREAD: Duration = Duration::from_hours(24);

/// Does the work for comparisons and repairs until the node ends.
pub(crate) async fn run(members: Members<'_>, options: &Options, observer: &Observer) {
    futures::join!(
        use_frozen_states(members),
        schedule(members, options.verify_every),
        record_early(members.endpoint),
        read_all(members.endpoint, options.verify_every.is_some()),
        replica_repair::hand_over(members.endpoint),
        replica_repair::run(members, options, observer),
    );
}

/// Hashes or sends the states that the engine freezes, one at a time.
async fn use_frozen_states(members: Members<'_>) -> Option<()> {
    let (node, engine) = (&members.endpoint.node, &members.endpoint.gate.engine);
    let status = node.status().await.ok()?;
    engine.change(|state| state.comparisons.freezes_after = Some(status.last));
    loop {
        let frozen = engine
            .wait(|state| state.comparisons.frozen.pop_front())
            .await?;
        let mut digest = None;
        if let Some(transfer) = frozen.transfer {
            replica_repair::donate(members, &transfer, frozen.chunks).await;
        } else {
            let shared = Arc::clone(engine);
            let hashing = members.endpoint.runtime.unblock(move || {
                let began = lockstep::now();
                let digest = contained(|| hash(&shared, frozen.chunks));
                let own = &mut shared.lock().comparisons;
                // The rare pass over all data must not delay the quick comparisons.
                let hashing = (!own.has_quick_digest).then(|| lockstep::since(began));
                own.cost = frozen.took + hashing.unwrap_or_default();
                own.is_quick = own.cost < QUICK && shared.database.is_large() && digest.is_ok();
                digest.map_err(|error| error.to_string())
            });
            digest = Some(hashing.await);
        }
        // A node that catches up would otherwise stop at each comparison that it has missed.
        let committed = node.status().await.ok()?.committed;
        engine.change(|state| {
            let own = &mut state.comparisons;
            own.freezes_after = Some(committed);
            own.digest = digest.or_else(|| own.digest.take());
        });
    }
}

/// Asks for a comparison when the commands pause, in a rollout, and at doubling intervals after
/// the start, because a replay is checked only up to the last one.
async fn record_early(endpoint: &Endpoint) {
    let engine = &endpoint.gate.engine;
    for round in (1..u64::MAX).take_while(|_| engine.lock().comparisons.keeps_history) {
        let before = engine.changed();
        let rest = engine.lock().comparisons.cost * REST;
        endpoint.runtime.sleep(QUIET.max(rest)).await;

        // A changed effect should halt a rollout before the next node restarts.
        let builds = BTreeMap::from_iter(lock(&endpoint.gate.lifecycle).contacts.other_builds());
        let is_rollout = builds.values().any(Option::is_some);
        let is_for_all = is_rollout || engine.changed() == before;
        let is_due = (is_for_all || round.is_power_of_two()) && !engine.spares_digests();
        // Replicas that differ would raise an alarm at each pause.
        let differs = engine.lock().comparisons.latest.has_difference();
        if is_due && !differs && engine.has_changed() && endpoint.leads() {
            if is_for_all || !engine.lock().freezes.has_long_digests() {
                engine.record(&endpoint.runtime).await;
            } else {
                engine.change(|state| state.comparisons.is_due = true);
            }
        }
    }
}

/// Lets a comparison read all data when an operator asks, and once a day while this node leads.
async fn read_all(endpoint: &Endpoint, is_regular: bool) -> Option<()> {
    let (gate, engine) = (&endpoint.gate, &endpoint.gate.engine);
    let has_quick_digest = engine.lock().comparisons.has_quick_digest;
    // With a fixed first pause, nodes that restart daily would never be read.
    let mut due = endpoint.runtime.now() + Duration::from_secs(fresh_seed() % UNREAD.as_secs());
    while has_quick_digest || engine.database.has_syncer() {
        let wanted = engine.wait(
            |State {
                 comparisons: own, ..
             }| { own.wants_all.take().filter(|it| *it >= own.read_all) },
        );
        let pause = due.since(endpoint.runtime.now());
        if let Ok(wanted) = timeout(&endpoint.runtime, pause, wanted).await {
            wanted?;
        } else {
            due = endpoint.runtime.now() + UNREAD;
            if !is_regular || !endpoint.leads() {
                continue;
            }
        }
        // The first entry with a time must be the one that sets the version.
        if gate.raise().await.is_ok()
            && let Ok(index) = gate.propose(&Control::ReadAll).await
        {
            engine.change(|state| state.comparisons.wanted = Some(index));
        }
    }
    None
}

/// Compares when an operator asks, and regularly while this node leads.
async fn schedule(members: Members<'_>, every: Option<Duration>) -> Option<()> {
    let (endpoint, engine) = (members.endpoint, &members.endpoint.gate.engine);
    let task = endpoint.task("comparison");
    let mut compared_links = BTreeMap::new();
    let mut round = 0;
    loop {
        let wanted = engine.wait(|State { comparisons, .. }| {
            let wanted = comparisons.wanted.take();
            let latest = &comparisons.latest;
            let is_wanted =
                wanted.is_some_and(|it| it >= latest.index || latest.spared().is_some());
            (mem::take(&mut comparisons.is_due) || is_wanted).then_some(is_wanted)
        });
        let rest = engine.lock().comparisons.cost * REST;
        let pause = every.map_or(Duration::MAX, |every| every.max(rest));
        let wanted = timeout(&endpoint.runtime, pause, wanted).await;
        let is_wanted = wanted.unwrap_or(Some(false))?;
        let links = members.links.linked();
        let has_changed = engine.has_changed();
        if !is_wanted {
            let has_spared = engine.lock().comparisons.latest.spared().is_some();
            // A peer with a new link may have restarted, and so rebuilt its state.
            let has_new_peer = links != compared_links && !engine.spares_digests();
            let has_news = has_changed || has_spared || has_new_peer;
            let is_useless = links.is_empty() && !engine.lock().comparisons.keeps_history;
            if !(endpoint.leads() && has_news && engine.has_begun()) || is_useless {
                task.idle();
                continue;
            }
        }
        let outcome = if is_wanted || !has_changed || links != compared_links {
            compare(members).await
        } else {
            round += 1;
            compare_regularly(members, round).await
        };
        // The peers of a node that stops may stop, too, and it attempts no further comparison.
        if outcome.is_ok() || !endpoint.is_stopping.load(Relaxed) {
            task.attempted(endpoint.runtime.now(), &outcome);
        }
        compared_links = outcome.map(|_| links).unwrap_or_default();
    }
}

/// Compares without the voter of this round, if one can be spared. If no majority of the voters
/// agrees then, only a comparison of all can tell which state is right.
async fn compare_regularly(members: Members<'_>, round: usize) -> durable::Result<Verification> {
    if let Some(spared) = spared(members.endpoint, round).await {
        let found = compare_without(members, Some(spared)).await?;
        if !found.majority.is_empty() {
            return Ok(found);
        }
    }
    compare(members).await
}

/// Returns the voter that serves the clients in this round. None is spared while the digests are
/// quick, or after a comparison in which a voter was missing or differed.
async fn spared(endpoint: &Endpoint, round: usize) -> Option<NodeId> {
    let voters = endpoint.node.status().await.ok()?.voters;
    let state = endpoint.gate.engine.lock();
    let latest = &state.comparisons.latest;
    let is_fine =
        |voter: &NodeId| latest.majority.contains(voter) || latest.spared() == Some(*voter);
    let can_spare = voters.len() > 2 && voters.iter().all(is_fine);
    (can_spare && state.freezes.has_long_digests()).then(|| voters[round % voters.len()])
}
