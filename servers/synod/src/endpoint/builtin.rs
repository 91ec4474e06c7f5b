//! The first requests for a built-in service: all members must have it, it gets the newest format,
//! it must know of a restore, and its tokens rise to the clock.

use std::sync::atomic::Ordering::Relaxed;

use synod_core::client::ClientAnswer;
use synod_core::replicated_log::Status;
use synod_core::session::SessionCommand;
use synod_core::{Clock as _, Encode as _};
use synod_time::timeout;

use super::gate::{GOSSIP, Gate};
use super::readiness::Readiness;
use crate::builtin::{BuiltIn, Restore, ServiceControl, starting_time};
use crate::failure::{Failure, FailureKind};
use crate::membership::{is_known_without, voter_clocks, without_capability};
use crate::release::{FORMAT_2, RISING_TOKENS};
use crate::runtime::{fresh_seed, lock};
use crate::wire::{ATTEMPT, SLOW_SYNCS};

/// Makes a service ready for a request, or returns the answer to that request.
pub(crate) async fn open(
    gate: &Gate,
    readiness: &Readiness,
    service: BuiltIn,
    is_command: bool,
) -> Result<(), ClientAnswer> {
    // A witness cannot see that a service has started, and would refuse it for good.
    if gate.engine.is_witness() {
        return Err(ClientAnswer::NotLeader);
    }
    let status = loaded_status(gate).await.ok_or(ClientAnswer::NotLeader)?;
    if obstacle(gate, service).is_some() {
        // This node may lack the first command of the service, or the news of a restarted peer.
        let caught_up = readiness.wait(ATTEMPT).await;
        caught_up.map_err(|_| ClientAnswer::NotLeader)?;
        gate.runtime.sleep(GOSSIP).await;
        obstacle(gate, service).map_or(Ok(()), |why| Err(ClientAnswer::from(why)))?;
    }
    let noted = note_restore(gate, &status).await;
    noted.ok_or(ClientAnswer::NotLeader)?;
    // A query of a service that has not started writes no entry, so a stale one needs no leader.
    let has_started = has_started(gate, service);
    if (has_started || is_command) && !gate.engine.has_format_2() {
        begin_format(gate).await.ok_or(ClientAnswer::NotLeader)?;
    }
    if is_command {
        raise_tokens(gate).await.ok_or(ClientAnswer::NotLeader)?;
    }
    if has_started {
        gate.doors.open(service);
    }
    Ok(())
}

/// Returns the status of the node, unless its services may still be those of a database that the
/// snapshot of a restore is about to replace.
pub(crate) async fn loaded_status(gate: &Gate) -> Option<Status> {
    let status = gate.node.status().await.ok()?;
    (status.applied >= status.snapshot).then_some(status)
}

fn has_started(gate: &Gate, service: BuiltIn) -> bool {
    gate.engine.lock().items[service.position()].is_some()
}

/// Returns why a command must not start the service: a member could not apply it.
fn obstacle(gate: &Gate, service: BuiltIn) -> Option<Failure> {
    if has_started(gate, service) {
        return None;
    }
    if !gate.rules.release.has_capability(service) {
        return Some(
            format!(
                "this server does not carry the service `{service}`; start all nodes with \
             `service(BuiltIn::{service:?})`"
            )
            .into(),
        );
    }
    let members = without_capability(&lock(&gate.lifecycle).contacts, service)?;
    Some(FailureKind::NeedsUpgrade.with(format!(
        "the service `{service}` starts when all members have it turned on; upgrade, start \
         or remove these members: {}",
        members.join(", ")
    )))
}

/// Tells the services if this cluster was restored or recovered, unless they know. Returns `None`
/// if that is not possible now.
async fn note_restore(gate: &Gate, status: &Status) -> Option<()> {
    let own = lock(&gate.lifecycle).contacts.own().clone();
    if !own.is_restored(status)? || Some(own.key?) == gate.engine.lock().restored_key {
        return Some(());
    }
    let key = own.key?;
    let unix_ms = starting_time(agreed_time(gate).await?, fresh_seed());
    propose(gate, ServiceControl::Restored(Restore { key, unix_ms })).await
}

/// Begins format 2. Returns `None` if that is not possible now.
async fn begin_format(gate: &Gate) -> Option<()> {
    let unix_ms = starting_time(agreed_time(gate).await?, fresh_seed());
    propose(gate, ServiceControl::Begin { unix_ms }).await
}

/// Raises the fencing tokens to the clock, once after each start. Returns `None` if that is not
/// possible now.
///
/// A cluster whose nodes all start on copies of their directories cannot know that it has granted
/// later tokens. But each of its commands passes a node that has started since.
async fn raise_tokens(gate: &Gate) -> Option<()> {
    let _turn = gate.doors.raising.lock().await;
    if gate.doors.has_raised.load(Relaxed) {
        return Some(());
    }
    let agreed = agreed_time(gate).await;
    // Any other member would stop at the entry.
    if all_raise_tokens(gate).await {
        // A learner may reach only the leader, and must serve all the same.
        let unix_ms = agreed.or_else(|| {
            let contacts = &lock(&gate.lifecycle).contacts;
            voter_clocks(contacts, gate.runtime.now())
                .map(|(_, time)| time)
                .min()
        })?;
        propose(gate, ServiceControl::RaiseTokens { unix_ms }).await?;
    }
    gate.doors.has_raised.store(true, Relaxed);
    Some(())
}

/// Returns whether all members can raise tokens. It waits for the announcements after a restart.
async fn all_raise_tokens(gate: &Gate) -> bool {
    let deadline = gate.runtime.now() + GOSSIP;
    loop {
        {
            let contacts = &lock(&gate.lifecycle).contacts;
            if without_capability(contacts, RISING_TOKENS).is_none() {
                return true;
            }
            if is_known_without(contacts, RISING_TOKENS) || gate.runtime.now() >= deadline {
                return false;
            }
        }
        gate.runtime.sleep(GOSSIP / 50).await;
    }
}

/// Makes sure that all members keep the order of commands, or returns the answer to such a command.
/// After a refusal, the client sends one command at a time.
pub(super) async fn allow_order(gate: &Gate, may_order: bool) -> Result<(), ClientAnswer> {
    let refusal = || ClientAnswer::Refused("these commands cannot keep their order".into());
    if gate.engine.is_isolated()
        || gate.engine.is_replaying() && loaded_status(gate).await.is_none()
    {
        return Err(ClientAnswer::NotLeader);
    }
    if may_order && gate.engine.has_format_2() {
        return Ok(());
    }
    // A node with `start_raw` would pass the entries of format 2 to its application.
    if !may_order
        || !gate.rules.is_typed()
        || without_capability(&lock(&gate.lifecycle).contacts, FORMAT_2).is_some()
    {
        return Err(refusal());
    }
    begin_format(gate).await.ok_or(ClientAnswer::NotLeader)
}

/// Returns the time of a majority of the clocks, or else of a quorum. That of the cluster may still
/// be the time of a backup, or that of clocks which were ahead.
async fn agreed_time(gate: &Gate) -> Option<u64> {
    if !gate.begin().await || !gate.await_time().await {
        return None;
    }
    gate.confirm_time();
    let now = gate.runtime.now();
    let (voters, (known, times)): (_, (Vec<_>, Vec<_>)) = {
        let contacts = &lock(&gate.lifecycle).contacts;
        if let Some(time) = contacts.agreed_time(now) {
            return Some(time);
        }
        (
            contacts.own().view.voters.clone(),
            voter_clocks(contacts, now).unzip(),
        )
    };
    // With weights, the cluster also serves without a majority of its voters.
    if !gate.node.is_quorum(voters, known).await {
        return None;
    }
    times.into_iter().min()
}

/// Proposes a control, and waits until this node has applied it.
pub(crate) async fn propose(gate: &Gate, control: ServiceControl) -> Option<()> {
    let entry = SessionCommand::Plain(control.command()).to_bytes();
    let applied = timeout(&gate.runtime, SLOW_SYNCS, gate.node.propose(entry)).await;
    applied.ok()?.ok().map(drop)
}
