//! The background work of a running server for its application.

use std::time::Duration;

use futures::future::try_join_all;
use synod_core::{Clock as _, LogIndex};
use synod_node::compact_retained;
use synod_time::timeout;

use crate::endpoint::{Endpoint, Unready, evaluate_watches};
use crate::engine::failures::check_upgrade;
use crate::engine::{Control, LONGEST_TICK, Markers, News, State};
use crate::failure::LACKS_DATABASE;
use crate::server::reporter::event::{Event, ISOLATED, Observer};
use crate::verification::Verification;

/// The pause after a failure, and between two looks at the versions of the members during an upgrade.
const PAUSE: Duration = Duration::from_millis(100);

/// The pause before a failed snapshot is tried again.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(30);

/// The most timers that a leader proposes at once.
const TIMERS: usize = 1024;

/// The likely cause of a difference between builds, and its cure.
pub(crate) const OTHER_BUILD: &str = "differs from nodes of another build, and no repair crosses \
    builds: a release may have changed an effect without raising `VERSION`. Roll it back, repair \
    the minority, and release it with a higher `VERSION` and the old effect for a lower \
    `cx.version()`";

/// Does all of this work until the node ends.
pub(crate) async fn run(endpoint: &Endpoint, observer: &Observer) {
    let mut why = Unready::Unconfirmed;
    futures::join!(
        act_on_news(endpoint, observer),
        raise_version(endpoint),
        drop_old_entries(endpoint),
        leave_markers(endpoint, observer),
        fire_timers(endpoint),
        tick_leases(endpoint),
        evaluate_watches(endpoint),
        leave_bad_disk(endpoint),
        endpoint.operations.readiness.catch_up(&mut why),
    );
}

/// Reports the news of the engine, and replaces a snapshot whose mark of isolation is outdated.
async fn act_on_news(endpoint: &Endpoint, observer: &Observer) {
    let engine = &endpoint.gate.engine;
    let agreement = endpoint.task("agreement");
    let take =
        |state: &mut State| (!state.news.is_empty()).then(|| std::mem::take(&mut state.news));
    let mut to_cover = LogIndex::START;
    loop {
        let within = if to_cover > LogIndex::START {
            SNAPSHOT_PAUSE
        } else {
            Duration::MAX
        };
        let news = timeout(&endpoint.runtime, within, engine.wait(take)).await;
        let Some(all) = news.unwrap_or_else(|_| Some(Vec::new())) else {
            return;
        };
        for news in all {
            observer(&match news {
                News::Upgraded { index, version } => Event::Notice(format!(
                    "uses version {version} of the application from entry {} on",
                    index.0
                )),
                News::Format2(index) => {
                    Event::Notice(format!("uses format 2 from entry {} on", index.0))
                }
                News::Types(index) => Event::Notice(format!(
                    "checks the types of its tables from entry {} on",
                    index.0
                )),
                News::Skipped(index) => {
                    Event::Warning(format!("has skipped the command of entry {}", index.0))
                }
                News::Isolation {
                    is_isolated,
                    needs_snapshot,
                } => {
                    if needs_snapshot && let Ok(status) = endpoint.node.status().await {
                        to_cover = to_cover.max(status.committed).max(status.applied);
                    }
                    if engine.database.is_lost() {
                        Event::Warning(format!(
                            "answers no client until it has the state of a peer, because {LACKS_DATABASE}"
                        ))
                    } else if is_isolated {
                        Event::Warning(ISOLATED.into())
                    } else {
                        Event::Notice("is no longer isolated".into())
                    }
                }
                News::Warning(text) | News::Mistake(text) => Event::Warning(text),
                News::Compared(found) if found.has_difference() => {
                    agreement.failed(endpoint.runtime.now(), &found);
                    agreement.incident(endpoint.runtime.now(), "divergence", &found);
                    if follows_builds(endpoint, &found) {
                        observer(&Event::Warning(OTHER_BUILD.into()));
                    }
                    Event::Diverged(found)
                }
                News::Compared(_) => {
                    agreement.succeeded();
                    continue;
                }
            });
        }
        if to_cover > LogIndex::START && endpoint.operations.cover(to_cover).await.is_ok() {
            to_cover = LogIndex::START;
        }
    }
}

/// Returns whether all nodes that differ from this one are known to run other builds.
fn follows_builds(endpoint: &Endpoint, found: &Verification) -> bool {
    let builds = endpoint.gate.other_builds();
    found.digests.iter().all(|(node, digest)| {
        let agrees = found.digests.contains(&(endpoint.node.node(), *digest));
        agrees || builds.get(node).is_some_and(Option::is_some)
    })
}

/// Removes the entries from which a later node could not build its state: those up to an upgrade or
/// a skipped entry, and the first one if the database began with content. A snapshot alone is not
/// enough, because the log retains earlier entries and prefers to send those. A restart continues
/// with this.
async fn drop_old_entries(endpoint: &Endpoint) -> Option<()> {
    let (node, engine) = (&endpoint.node, &endpoint.gate.engine);
    let mut compacted = LogIndex::START;
    // A witness cannot tell which entries these are, and it sends its log when it has to lead.
    while !endpoint.operations.may_apply().await? {
        let status = node.status().await.ok()?;
        if status.compacted < status.snapshot {
            compact_retained(node).await;
        }
        endpoint.runtime.sleep(10 * PAUSE).await;
    }
    loop {
        let due = |state: &mut State| {
            let origin = state.records.origin().filter(|_| !engine.is_isolated());
            let first = origin.filter(|it| it.size_bytes > 0).map(|_| LogIndex(1));
            let last = first.max(Some(state.records.last_old()));
            last.filter(|it| *it > compacted)
        };
        let last = engine.wait(due).await?;
        let status = node.status().await.ok()?;
        compacted = status.compacted;
        let is_covered = status.snapshot >= last;
        if compacted < last
            && (!is_covered && endpoint.operations.cover(last).await.is_err()
                || compact_retained(node).await.is_none())
        {
            endpoint.runtime.sleep(SNAPSHOT_PAUSE).await;
        } else if compacted < last {
            endpoint.runtime.sleep(PAUSE).await;
        }
    }
}

/// Replaces the marker by a whole snapshot once the database no longer has a syncer.
async fn leave_markers(endpoint: &Endpoint, observer: &Observer) -> Option<()> {
    let (gate, database) = (&endpoint.gate, &endpoint.gate.engine.database);
    if database.markers() != Markers::Leaving {
        return None;
    }
    let marker = endpoint.node.status().await.ok()?.snapshot;
    while endpoint.operations.cover(marker).await.is_err() {
        endpoint.node.status().await.ok()?;
        endpoint.runtime.sleep(SNAPSHOT_PAUSE).await;
    }
    database.become_covered();
    // Only the commit of an entry stores the format.
    while database.markers() != Markers::Off {
        endpoint.node.status().await.ok()?;
        gate.propose(&Control::Timer).await.ok();
        endpoint.runtime.sleep(PAUSE).await;
    }
    let text =
        "has a whole snapshot again, so its database is no longer the only copy of the state";
    observer(&Event::Notice(text.into()));
    None
}

/// While this node leads, raises the version of the cluster until it is that of this release, and
/// lists the builds for its tables.
async fn raise_version(endpoint: &Endpoint) {
    let gate = &endpoint.gate;
    let task = endpoint.task("upgrade");
    let is_behind = || gate.engine.version() < gate.rules.release.version;
    while (is_behind() || gate.engine.missing_origin().is_some() || gate.engine.listing.lacks_own())
        && endpoint.outcome.get().is_none()
    {
        if endpoint.leads() {
            let outcome = (gate.raise().await).and_then(|()| check_upgrade(&gate.engine));
            task.attempted(endpoint.runtime.now(), &outcome);
        } else {
            // This node may have passed the leader's list while it ran another build.
            if gate.engine.has_begun() {
                gate.prepare_tables().await;
            }
            task.idle();
        }
        endpoint.runtime.sleep(PAUSE).await;
    }
    task.finished();
}

/// Sleeps until a timer is due. The leader then proposes an entry for each such timer.
async fn fire_timers(endpoint: &Endpoint) {
    let task = endpoint.task("timers");
    let (gate, runtime) = (&endpoint.gate, &endpoint.runtime);
    let earliest = |state: &mut State| {
        // A lease that is due waits for no time of the cluster.
        let at_once = state.records.due(0).next().map(|_| 0);
        at_once.or_else(|| Some(state.records.timers().next()?.0))
    };
    while let Some(next) = gate.engine.wait(earliest).await {
        // Another server may have a faster clock.
        let now = endpoint.node.session_time().max(gate.engine.clock());
        if next > now {
            let sooner = gate
                .engine
                .wait(|state| earliest(state).filter(|due| *due < next));
            // The time may jump ahead, as after the restart of a cluster.
            let within = Duration::from_millis((next - now).min(1000));
            if timeout(runtime, within, sooner).await == Ok(None) {
                break;
            }
            continue;
        }
        // An isolated node may ignore its entries, so its timers would stay due.
        if !endpoint.leads()
            || gate.engine.is_isolated()
            || !gate.prepare_tables().await
            || !gate.settle_secret().await
        {
            task.idle();
            runtime.sleep(PAUSE).await;
            continue;
        }
        let due = gate.engine.lock().records.due(now).take(TIMERS).count();
        let fired = try_join_all((0..due).map(|_| gate.propose(&Control::Timer))).await;
        task.attempted(runtime.now(), &fired);
        if fired.is_err() {
            runtime.sleep(PAUSE).await;
        }
        // The entries of a failed attempt may have been committed after all.
        if earliest(&mut gate.engine.lock()).is_none_or(|due| due > now) {
            task.idle();
        }
    }
}

/// Advances the served time while there are leases. Followers measure, too, so the first tick of
/// each leader counts, and frequent elections stop no lease.
async fn tick_leases(endpoint: &Endpoint) {
    const TICK: Duration = Duration::from_millis(200);
    let (gate, runtime) = (&endpoint.gate, &endpoint.runtime);
    let read = |state: &mut State| {
        let is_needed = state.records.leases().next().is_some() && !state.has_ended;
        is_needed.then(|| state.records.served())
    };
    // A served time, and the instant from which the next tick counts.
    let mut base = None;
    while let Some(served) = gate.engine.wait(read).await {
        let now = runtime.now();
        base.take_if(|(known, _)| *known != served);
        let (_, since) = *base.get_or_insert((served, now));
        let next = served + now.since(since).min(LONGEST_TICK).as_millis() as u64;
        // While an isolated node leads, no client may be able to renew its lease.
        let serves = endpoint.leads() && !gate.engine.is_isolated();
        // After a failure, the next tick makes up for this one.
        if serves && next > served && gate.propose(&Control::Tick(next)).await.is_ok() {
            base = Some((next, now));
        }
        runtime.sleep_until(now + TICK).await;
    }
}

/// Hands over when this node has led on a full or damaged disk for a while, because other voters may have a better one.
/// The pause keeps the leadership from circling quickly if none has.
async fn leave_bad_disk(endpoint: &Endpoint) {
    let (node, mut bad_seconds) = (&endpoint.node, 0_u64);
    while endpoint.outcome.get().is_none() {
        let metrics = node.metrics();
        let is_bad = metrics.disk_full == 1 || metrics.disk_damaged == 1;
        bad_seconds = if is_bad { bad_seconds + 1 } else { 0 };
        if bad_seconds % 60 == 5 && endpoint.leads() {
            // Without a successor, the node keeps refusing commands and has reported why.
            node.step_down(endpoint.operations.attempt()).await.ok();
        }
        endpoint.runtime.sleep(Duration::from_secs(1)).await;
    }
}
