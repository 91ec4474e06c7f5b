//! The work of a server beside its driver.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;

use synod_core::io::StorageDamage;
use synod_core::machine::labels::Labels;
use synod_core::{Clock as _, LogStorage};
use synod_monitor::Task;
use synod_node::clock::TokioClock;
use synod_node::relocation;
use synod_node::stream::{HandshakeError, Refusal, StreamTransport, TransportEvent};
use tokio::sync::watch;

use super::{exposure::Exposure, given::Given, members::Members};
use crate::{machine::Message, values::Values};

/// The time between two keepalives, and between two reports. Three silent intervals end a link.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the address book in step with the stored list and with the members that the application
/// has `given`. A former member dials again.
pub(super) async fn follow_members(
    links: StreamTransport<Message>,
    values: Values,
    mut given: watch::Receiver<Given>,
    book: watch::Sender<Members>,
    exposure: Exposure,
    task: Arc<Task>,
) {
    let clock = TokioClock::new();
    let mut known = BTreeMap::new();
    let mut has_told = false;
    loop {
        // The status then follows the command that came with these members.
        let members = given.borrow_and_update().clone();
        let Ok(status) = values.status().await else {
            return;
        };
        let addresses = {
            let mut next = members.book(&status);
            // Former members keep their names, since partitions may wait for them.
            next.names.0.extend(book.borrow().names.0.clone());
            book.send_replace(next);
            book.borrow().addresses.clone()
        };
        let now = clock.now();
        if !has_told && members.forgets_member(&status) {
            has_told = true;
            task.incident(now, "relocated", relocation::NOTICE);
        }
        for (id, address) in &addresses {
            let former = known.insert(*id, (address.clone(), now));
            if former.is_some_and(|(former, _)| former == *address) {
                continue;
            }
            match exposure.check([address]) {
                // The transport refuses this node itself. Its other refusal, of more than 1,024
                // peers, is reported as members without a link.
                Ok(()) => _ = links.set_peer(*id, address),
                Err(why) => task.incident(now, "refused_peer", why),
            }
        }

        // A removed member keeps its link for a while, or the writes that it is beginning for this
        // node would end as unknown.
        let removed = known.extract_if(.., |_, (_, listed)| *listed + 2 * INTERVAL < now);
        removed.for_each(|(id, _)| links.remove_peer(id));

        // Requests need a new member as soon as a list names it, so it must dial all others then.
        let is_member = status.list > 0 && status.is_listed;
        let pause = if is_member { INTERVAL } else { INTERVAL / 20 };
        if let Ok(Err(_)) = synod_time::timeout(&clock, pause, given.changed()).await {
            return;
        }
    }
}

pub(super) async fn report(
    task: Arc<Task>,
    clock: TokioClock,
    values: Values,
    members: watch::Receiver<Members>,
    copies: usize,
    disk: Arc<dyn LogStorage>,
) {
    let (mut refused_hints, mut refusal) = (0, None);
    tokio::time::sleep(INTERVAL).await;
    while let Ok(status) = values.status().await {
        let complaint = match disk.damage() {
            Some(StorageDamage::Gone(what)) => Some(what + ", so this node stores nothing more"),
            _ => members.borrow().complaint(&status, copies),
        };
        task.attempted(clock.now(), &complaint.map_or(Ok(()), Err));
        if core::mem::replace(&mut refusal, status.refusal) != refusal
            && let Some(why) = status.refusal
        {
            task.incident(clock.now(), "refused_change", why);
        }
        if core::mem::replace(&mut refused_hints, status.refused_hints) < refused_hints {
            task.incident(clock.now(), "refused_hints", "`max_hint_bytes` is reached");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Describes an event that shows a wrong address, cluster or certificate.
pub(super) fn refusal(event: &TransportEvent, members: &Members) -> Option<String> {
    let is_refusal = match event {
        TransportEvent::Refused { why, .. } | TransportEvent::RefusedBy { why, .. } => {
            !matches!(why, Refusal::Superseded | Refusal::Closing)
        }
        TransportEvent::Failed { why, .. } => {
            matches!(why, HandshakeError::Security(_) | HandshakeError::Tls)
        }
        _ => false,
    };
    let text = is_refusal.then(|| event.with_labels(&Labels::of(members.names.0.clone())))?;
    // The transport cannot tell a copy of a node from a node of a namesake.
    let (copy, either) = (
        "runs twice",
        "runs twice, or also in another cluster of the same name",
    );
    Some(text.replace(copy, either))
}
