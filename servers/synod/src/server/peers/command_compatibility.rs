//! Asks members of other builds whether they read commands as this node does.
//!
//! Only their code can tell: serde shows no shape behind `tag`, `untagged` or `flatten`, and no
//! default. The answer may depend on any value of a command, so it is not cached. All waiting
//! commands share an inquiry, and one member answers for all of its build.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc::UnboundedReceiver;
use futures::{FutureExt as _, StreamExt as _};
use synod_core::machine::LinkId;
use synod_core::{Clock as _, Decode, Instant, NodeId};
use synod_node::stream::HandshakeError::{self, OutOfTurn, Timeout};
use synod_time::timeout;

use super::peer_request::{MAX_COMMANDS, PeerRequest};
use super::replica_requests::Members;
use crate::encoding::reading::disagreement;
use crate::endpoint::Question;
use crate::failure::FailureKind;
use crate::runtime::lock;
use crate::wire::ATTEMPT;

/// The size at which an inquiry takes no further command.
pub(super) const BYTES: usize = 1 << 20;

/// The pause before an inquiry. A closed connection may hold one of 28,000 ports for a minute.
pub(super) const PAUSE: Duration = Duration::from_millis(3);

/// The pause between two inquiries to the silent members.
const RETRY: Duration = Duration::from_millis(250);

/// How long a silent majority holds up commands. If its links last longer, it runs but cannot be
/// dialled, and waiting would never end.
const GRACE: Duration = Duration::from_secs(30);

/// The links whose members have not answered, each with the end of its [`GRACE`].
type Silent = Mutex<BTreeMap<(NodeId, LinkId), Instant>>;

/// Answers the questions of the gate until the node ends.
pub(crate) async fn run(members: Members<'_>, mut questions: UnboundedReceiver<Question>) {
    let silent = Silent::default();
    let serve = async {
        while let Some(first) = questions.next().await {
            let (mut batch, mut bytes, mut next) = (Vec::new(), 0, Some(first));
            while let Some(question) = next.take() {
                if !question.objection.is_canceled() {
                    bytes += question.command.len() + question.reading.len();
                    batch.push(question);
                }
                if bytes < BYTES && batch.len() < MAX_COMMANDS {
                    next = questions.next().now_or_never().flatten();
                }
            }
            ask(members, &silent, batch).await;
        }
    };
    futures::join!(serve, recall(members, &silent));
}

/// Finds the silent members that answer again, so that no command has to wait for them.
async fn recall(members: Members<'_>, silent: &Silent) {
    // This needs no waker, because `run` polls it after each step of `ask`, which adds the members.
    let has_members = |_: &mut Context<'_>| match lock(silent).is_empty() {
        true => Poll::Pending,
        false => Poll::Ready(()),
    };
    loop {
        poll_fn(has_members).await;
        members.endpoint.runtime.sleep(RETRY).await;
        let links = lock(silent).clone();
        for (node, link) in links.into_keys() {
            let is_gone = members.links.linked().get(&node) != Some(&link);
            if is_gone || inquire(members, node, &[]).await.is_ok() {
                lock(silent).remove(&(node, link));
            }
        }
    }
}

/// Returns how a member reads each command, and this node's reading of it.
async fn inquire(
    Members { endpoint, links }: Members<'_>,
    node: NodeId,
    batch: &[Question],
) -> Result<Vec<(Bytes, Bytes)>, HandshakeError> {
    let pairs = batch
        .iter()
        .map(|it| (it.command.clone(), it.reading.clone()));
    let request = PeerRequest::Readings(pairs.collect());
    let address = lock(&endpoint.gate.lifecycle)
        .contacts
        .peers()
        .remove(&node);
    let address = address.ok_or(OutOfTurn)?;

    endpoint.runtime.sleep(PAUSE).await;
    let inquiry = links.inquire(node, &address, request.into_bytes());
    let answer = timeout(&endpoint.runtime, ATTEMPT, inquiry).await;
    match answer.map_err(|_| Timeout(ATTEMPT))?? {
        (from, answer) if from == node => Ok(Decode::decode_all(answer)?),
        _ => Err(OutOfTurn),
    }
}

/// Asks one member of each other build. A silent member counts as down.
async fn ask(members: Members<'_>, silent: &Silent, batch: Vec<Question>) {
    let gate = &members.endpoint.gate;
    let mut answers = Vec::new();
    let mut unheard = gate.other_builds();
    for link @ (node, _) in members.links.linked() {
        let Some(build) = unheard.get(&node).cloned() else {
            continue;
        };
        if !lock(silent).contains_key(&link) {
            match inquire(members, node, &batch).await {
                Ok(readings) => {
                    unheard.retain(|other, its| *other != node && (its.is_none() || *its != build));
                    answers.push((lock(&gate.lifecycle).contacts.label(node), readings));
                }
                // Not even its announcement can pass the network.
                Err(_) if build.is_none() => _ = lock(silent).insert(link, gate.runtime.now()),
                Err(_) => _ = lock(silent).insert(link, gate.runtime.now() + GRACE),
            }
        }
        if lock(silent)
            .get(&link)
            .is_some_and(|end| *end <= gate.runtime.now())
        {
            unheard.remove(&node);
        }
    }

    // A minority that is down must not stop the writes, and a command must never stop a quorum.
    let voters = lock(&gate.lifecycle).contacts.own().view.voters.clone();
    let mut heard = voters.clone();
    heard.retain(|it| !unheard.contains_key(it));
    let are_all_heard = !voters.is_empty() && heard == voters;
    if !are_all_heard && !members.endpoint.node.is_quorum(voters, heard).await {
        return;
    }

    for (position, question) in batch.into_iter().enumerate() {
        let reading = question.reading;
        let objection = answers.iter().find_map(|(member, readings)| {
            let (theirs, of_ours) = readings.get(position).filter(|it| it.0 != reading)?;
            let why = disagreement([&reading, &gate.rules.reading(theirs)], [theirs, of_ours])?;
            Some(FailureKind::NeedsUpgrade.with(format!(
                "{member} would read the command differently: {why}; an addition needs `VERSION`, \
                 `since`, and no bytes while it is unused; if a member has the earlier release, \
                 upgrade or remove it"
            )))
        });
        _ = question.objection.send(objection);
    }
}
