//! The work of a node that is isolated because its state differs, and of the donor that repairs it.

use std::io::Read as _;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc::channel;
use futures::future::{Either, OptionFuture, select};
use futures::stream::{Stream, TryStreamExt as _, try_unfold};
use synod_core::{Chunks, Clock as _, LogIndex, NodeId};
use synod_node::SnapshotError;
use synod_time::{Backoff, lockstep, timeout};

use super::application::OTHER_BUILD;
use crate::durable::Result;
use crate::endpoint::Endpoint;
use crate::endpoint::relay::sound_peers;
use crate::engine::healing;
use crate::engine::{Control, Intake, Options, Part, Reader, State, Transfer, contained};
use crate::runtime::{Runtime, fresh_seed, lock};
use crate::server::peers::peer_request::PART;
use crate::server::peers::replica_requests::{Members, compare};
use crate::server::reporter::event::{Event, Observer};
use crate::verification::{Divergence, Verification};
use crate::wire::ATTEMPT;

/// The most parts in one inquiry, which are also read from a frozen state at once.
const BLOCK: usize = 64;

/// The most parts that wait for the engine of the receiver.
const QUEUE: usize = 2 * BLOCK;

/// The time that one inquiry should take: many round trips, and a small part of its time-out.
const PACE: Duration = Duration::from_secs(1);

/// The time between two reports of the progress.
const PROGRESS: Duration = Duration::from_secs(10);

/// The pauses between repairs. They grow, because a fault of the application may return at once.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(600));

/// Gives up the leadership while this node is isolated, because its snapshots would spread the
/// fault.
pub(crate) async fn hand_over(endpoint: &Endpoint) {
    let node = &endpoint.node;
    let engine = &endpoint.gate.engine;
    while engine.isolation().await.is_some() {
        // Empty founders have no snapshot, and would pass the leadership back and forth.
        // So would isolated nodes while the one that serves is down.
        let mut others = sound_peers(endpoint);
        let has_successor = engine.database.is_lost() || !others.is_empty();
        if endpoint.leads() && !engine.lacks_import() && has_successor {
            // The usual successor may be isolated, too.
            let latest = engine.lock().comparisons.latest.clone();
            others.retain(|it| {
                latest.majority.contains(it) || latest.majority.is_empty() && engine.differs()
            });
            let choice = (fresh_seed() as usize).checked_rem(others.len());
            let transfer = OptionFuture::from(choice.map(|choice| node.transfer(others[choice])));
            if transfer.await.is_none_or(|begun| begun.is_err()) {
                node.step_down(ATTEMPT).await.ok();
            }
        }
        endpoint.runtime.sleep(Duration::from_millis(100)).await;
    }
}

/// Lets one repair run at a time, because the engine has one inbox.
type Turn = futures::lock::Mutex<()>;

/// Repairs this node as far as its setting and the upgrades allow, until it ends.
pub(crate) async fn run(members: Members<'_>, options: &Options, observer: &Observer) {
    let turn = Turn::new(());
    // The engine waits for the donor, which it cannot do on the driver's thread.
    let healing = options.may_block.then(|| heal(members, &turn, observer));
    futures::join!(
        follow_setting(members, options.divergence, &turn, observer),
        OptionFuture::from(healing),
    );
}

/// Copies the state that serves if this node differs after an upgrade.
async fn heal(members: Members<'_>, turn: &Turn, observer: &Observer) -> Option<()> {
    let (endpoint, engine) = (members.endpoint, &members.endpoint.gate.engine);
    let is_due = |state: &mut State| {
        let is_running = !(state.has_ended || state.is_leaving || engine.is_replaying());
        (is_running && engine.is_isolated() && healing::may_copy(&state.records)).then_some(())
    };
    let mut attempt = 0;
    loop {
        engine.wait(is_due).await?;
        let outcome = copy_serving_state(members, turn, observer).await;
        if let Err(why) = outcome {
            observer(&Event::Notice(format!(
                "waits for the state that serves: {why}"
            )));
            endpoint
                .runtime
                .sleep(PAUSES.delay(attempt, fresh_seed()))
                .await;
            attempt += 1;
        } else {
            attempt = 0;
        }
    }
}

async fn copy_serving_state(members: Members<'_>, turn: &Turn, observer: &Observer) -> Result<()> {
    let (endpoint, engine) = (members.endpoint, &members.endpoint.gate.engine);
    let serving = |found: &Verification| found.serving(&engine.lock().records.suspects());
    let turn = turn.lock().await;
    let found = compare(members).await?;
    if !engine.is_isolated() || !healing::may_copy(&engine.lock().records) {
        return Ok(());
    }
    let digest = serving(&found);
    let donors = Vec::from_iter(found.compared().filter(|it| found.digest_of(*it) == digest));
    let choice = (fresh_seed() as usize).checked_rem(donors.len());
    let donor = donors[choice.ok_or("no node that has it was compared")?];
    receive(endpoint, donor, observer).await?;
    drop(turn);

    // Only a comparison ends the isolation, and the donor may be busy with another node.
    let mut attempt = 0;
    while engine.is_isolated() && !engine.lock().has_ended {
        if let Ok(found) = compare(members).await
            && found.digest_of(endpoint.node.node()).is_some()
            && serving(&found).is_some()
        {
            break;
        }
        endpoint
            .runtime
            .sleep(PAUSES.delay(attempt, fresh_seed()))
            .await;
        attempt += 1;
    }
    Ok(())
}

/// Repairs this node whenever it is isolated, if that is the setting or it lacks its data.
async fn follow_setting(
    members: Members<'_>,
    setting: Divergence,
    turn: &Turn,
    observer: &Observer,
) {
    let (endpoint, engine) = (members.endpoint, &members.endpoint.gate.engine);
    if setting != Divergence::Repair {
        while engine.isolation().await.is_some() && engine.lacks_data() {
            if let Err(why) = repair(members, turn, observer).await {
                let what = if engine.lacks_import() {
                    "the imported data"
                } else {
                    "the state of a peer"
                };
                observer(&Event::Warning(format!("waits for {what}: {why}")));
                endpoint.runtime.sleep(PAUSES.delay(1, fresh_seed())).await;
            }
        }
        // An isolation from a backup concerns the node of another cluster, and only a comparison ends it.
        while engine.isolation().await.is_some()
            && engine.lock().comparisons.taken == LogIndex::START
            && compare(members).await.is_err()
        {
            endpoint.runtime.sleep(ATTEMPT).await;
        }
        return compare_until_known(members).await;
    }
    let task = endpoint.task("repair");
    let mut attempt = 0;
    while engine.isolation().await.is_some() {
        let outcome = repair(members, turn, observer).await;
        task.attempted(endpoint.runtime.now(), &outcome);
        attempt = if engine.is_isolated() { attempt + 1 } else { 0 };
        let pause = PAUSES.delay(attempt, fresh_seed());
        endpoint.runtime.sleep(pause).await;
        if !engine.is_isolated() {
            task.idle();
        }
    }
}

/// Compares while this node is isolated although no comparison has shown that it differs. It may
/// have missed a tie-break, or have restored a marked snapshot.
async fn compare_until_known(members: Members<'_>) {
    let (endpoint, engine) = (members.endpoint, &members.endpoint.gate.engine);
    let own = endpoint.node.node();
    let is_unknown = |state: &mut State| {
        let latest = &state.comparisons.latest;
        let differs = latest.has_difference()
            && latest.digest_of(own).is_some()
            && !latest.majority.contains(&own);
        (engine.is_isolated() && !differs && !state.has_ended).then_some(())
    };
    let mut attempt = 0;
    while engine.wait(is_unknown).await.is_some() {
        // A verdict follows its tie-break.
        endpoint.runtime.sleep(PAUSES.ceiling(attempt)).await;
        if is_unknown(&mut engine.lock()).is_some() {
            compare(members).await.ok();
        }
        attempt = is_unknown(&mut engine.lock()).map_or(0, |()| attempt + 1);
    }
}

async fn repair(members: Members<'_>, turn: &Turn, observer: &Observer) -> Result<()> {
    let _turn = turn.lock().await;
    let engine = &members.endpoint.gate.engine;
    // The isolation may date from before a restart, and the majority of that time may be gone.
    let found = compare(members).await?;
    let mut donors = found.majority.clone();
    // A node without its database knows no suspects, but those refuse to be donors.
    if donors.is_empty()
        && (engine.database.is_lost() || engine.lacks_data() && !found.has_difference())
    {
        donors.extend(found.compared());
    }
    if !engine.is_isolated() {
        return Ok(());
    }
    if donors.is_empty() {
        return Err("no majority of the voters agrees on a state".into());
    }

    // Between builds, the majority shows only how far a rollout has come, not which state is right.
    let others = members.endpoint.gate.other_builds();
    donors.retain(|donor| engine.lacks_data() || !others.contains_key(donor));
    let choice = (fresh_seed() as usize).checked_rem(donors.len());
    let donor = donors[choice.ok_or(OTHER_BUILD)?];

    receive(members.endpoint, donor, observer).await?;
    let found = compare(members).await?;
    if engine.is_isolated() {
        let found = found.with_labels(&members.endpoint.operations.peers.wording.labels());
        return Err(format!("after the repair, {found}").into());
    }
    Ok(())
}

/// Replaces the state of this node, and its snapshot.
async fn receive(endpoint: &Endpoint, from: NodeId, observer: &Observer) -> Result<()> {
    let (engine, runtime) = (&endpoint.gate.engine, &endpoint.runtime);
    let has_marker = engine.database.is_lost();
    let began = runtime.now();
    let what = format!("the state of node {}", endpoint.label(from));
    observer(&Event::Notice(format!("asks for {what}")));
    let transfer = Transfer {
        from,
        to: endpoint.node.node(),
        nonce: fresh_seed(),
    };
    let (queue, parts) = channel(QUEUE);
    // Only this future owns the queue, so the engine stops waiting when the server ends.
    let intake = Arc::new(Mutex::new(Intake {
        transfer: transfer.clone(),
        received: 0,
        received_bytes: 0,
        queue,
    }));
    engine.change(|state| {
        state.comparisons.intake = Arc::downgrade(&intake);
        state.comparisons.inbox = Some((transfer.clone(), parts));
    });
    // This times out during a long restore. The inbox shows whether the engine has begun.
    let request = Control::Repair(transfer);
    let mut reminders = pin!(remind(endpoint, &intake));
    select(pin!(endpoint.gate.propose(&request)), &mut reminders).await;
    if engine.lock().comparisons.inbox.take().is_some() {
        return Err("no leader has committed the entry".into());
    }
    let repaired = loop {
        let end = engine.wait(|state| state.comparisons.repaired.take());
        let end = pin!(timeout(runtime, PROGRESS, end));
        if let Either::Left((Ok(repaired), _)) = select(end, &mut reminders).await {
            break repaired;
        }
        let megabytes = lock(&intake).received_bytes as f64 / 1e6;
        let rate = megabytes / runtime.now().since(began).as_secs_f64();
        observer(&Event::Notice(format!(
            "receives {what}: {megabytes:.1} MB at {rate:.1} MB/s"
        )));
    };
    let incomplete = || {
        format!(
            "node {} has not sent all of its state",
            endpoint.label(from)
        )
    };
    let index = repaired
        .ok_or("the node has stopped")?
        .ok_or_else(incomplete)?;
    // No restart can bring a faulty state back from a marker.
    if !has_marker {
        // The intake keeps this node out of comparisons, which would end its isolation.
        replace_snapshot(endpoint, index).await?;
    }
    let donor = endpoint.label(from);
    let text = format!("has replaced its state by that of node {donor}");
    observer(&Event::Warning(text));
    Ok(())
}

async fn replace_snapshot(endpoint: &Endpoint, index: LogIndex) -> Result<()> {
    for attempt in 0.. {
        match endpoint.operations.cover(index).await {
            Err(SnapshotError::Stopped) => return Err("the node has stopped".into()),
            Err(_) => endpoint.runtime.sleep(PAUSES.ceiling(attempt)).await,
            Ok(()) => break,
        }
    }
    Ok(())
}

/// Reminds the donor while the engine waits for the first part, and never returns. A donor that has
/// skipped the entry of the repair would not know that this node waits.
async fn remind(endpoint: &Endpoint, intake: &Mutex<Intake>) {
    let reminder = Control::Reminder(lock(intake).transfer.clone());
    let (gate, runtime) = (&endpoint.gate, &endpoint.runtime);
    loop {
        runtime.sleep(PACE).await;
        // Once the engine has taken the inbox, each reminder follows that entry in the log.
        let has_begun = gate.engine.lock().comparisons.inbox.is_none();
        if has_begun && lock(intake).received == 0 {
            // The engine applies no entry while it waits.
            timeout(runtime, PACE, gate.propose(&reminder)).await.ok();
        }
    }
}

/// Sends a snapshot to the receiver of a transfer, and then its end or its failure.
pub(crate) async fn donate(members: Members<'_>, transfer: &Transfer, snapshot: Result<Chunks>) {
    let blocks = blocks(&members.endpoint.runtime, snapshot);
    let mut blocks = pin!(blocks);
    let mut donor = Donor {
        members,
        transfer,
        number: 0,
        window: 1,
        ceiling: BLOCK,
    };
    let sending = async {
        while let Some(block) = blocks.try_next().await? {
            donor.send(block).await?;
        }
        Result::Ok(Bytes::new())
    };
    let end = sending.await.inspect_err(|why| {
        let node = members.endpoint.label(transfer.to);
        crate::stderr::alert!(WARN, "cannot repair node {node}: {why}");
    });
    donor.send_one(end.ok()).await.ok();
}

/// The sender of a snapshot. Each inquiry costs a connection, so it carries as many parts as the
/// link allows.
struct Donor<'a> {
    members: Members<'a>,
    transfer: &'a Transfer,
    /// The number of the next part.
    number: u64,
    /// The parts for the next inquiry, and their limit. Each failure halves the limit, because a
    /// receiver without a link takes only single parts. Each block doubles it again.
    window: usize,
    ceiling: usize,
}

impl Donor<'_> {
    async fn send(&mut self, mut block: Bytes) -> Result<()> {
        let runtime = &self.members.endpoint.runtime;
        self.ceiling = BLOCK.min(2 * self.ceiling);
        while !block.is_empty() {
            let began = runtime.now();
            let parts = Some(block.slice(..block.len().min(self.window * PART)));
            let next = if self.window == 1 {
                self.send_one(parts).await?
            } else if let Ok(next) = self.members.send(self.transfer, self.number, parts).await {
                next
            } else {
                self.window = 1;
                self.ceiling /= 2;
                continue;
            };
            // The receiver may have had room for fewer parts, or have more from a failed inquiry.
            let arrived = next.saturating_sub(self.number).min(BLOCK as u64) as usize;
            self.number = next;
            block = block.slice(block.len().min(arrived * PART)..);
            let is_quick = runtime.now().since(began) < PACE;
            let window = if is_quick { 2 * arrived } else { arrived / 2 };
            // The last parts of a block may be fewer than the link allows.
            if !is_quick || !block.is_empty() || window > self.window {
                self.window = window.clamp(1, self.ceiling);
            }
        }
        Ok(())
    }

    /// Sends a part, and returns the number of the next one. One failed connection does not end a
    /// long transfer.
    async fn send_one(&self, part: Part) -> Result<u64> {
        let send = || self.members.send(self.transfer, self.number, part.clone());
        if let Ok(next) = send().await {
            return Ok(next);
        }
        self.members.endpoint.runtime.sleep(ATTEMPT).await;
        Ok(send().await?)
    }
}

/// Reads a frozen state on other threads. A server that ends does not wait for all of it.
fn blocks(runtime: &Runtime, chunks: Result<Chunks>) -> impl Stream<Item = Result<Bytes>> {
    let next = |reader: Result<Reader>| {
        let (mut reader, mut block) = (reader?, Vec::new());
        let began = lockstep::now();
        // A slow export must not look like a donor that hangs.
        while block.is_empty() || block.len() < BLOCK * PART && lockstep::since(began) < PACE {
            match reader.by_ref().take(PART as u64).read_to_end(&mut block) {
                Ok(PART) => {}
                Ok(_) => break,
                Err(error) => return Ok(Some((block.into(), Err(error.into())))),
            }
        }
        Ok((!block.is_empty()).then(|| (block.into(), Ok(reader))))
    };
    try_unfold(chunks.map(Reader::new), move |reader| {
        runtime.unblock(move || contained(|| next(reader)))
    })
}
