//! The inquiry by which a node asks members of other builds how they read commands.
//!
//! Only their code can tell: serde shows no shape behind `tag`, `untagged` or `flatten`, and no
//! default. The answer may depend on any value of a command, so it is not cached. All waiting
//! commands share an inquiry, and one member answers for all of its build.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::mpsc::UnboundedReceiver;
use synod_core::{Decode, Encode as _};
use synod_node::stream::HandshakeError::Broken;
use synod_time::timeout;

use super::inquiries::Members;
use crate::encoding::reading::difference;
use crate::endpoint::{Question, Rules};
use crate::failure::UPGRADE_MEMBER;
use crate::runtime::lock;
use crate::wire::ATTEMPT;

/// The first word of the question. Commands follow, and the answer has their readings.
const WORD: &[u8] = b"reading 1";

/// The most commands in an inquiry.
const COMMANDS: usize = 1024;

/// The most bytes in an inquiry with several commands.
const BYTES: usize = 1 << 20;

/// The pause before an inquiry. It limits the rate of new connections.
const PAUSE: Duration = Duration::from_millis(1);

/// Answers the questions of the gate until the node ends.
pub(super) async fn run(members: Members<'_>, questions: UnboundedReceiver<Question>) {
    let mut batches = questions.ready_chunks(COMMANDS);
    while let Some(mut waiting) = batches.next().await {
        waiting.retain(|it| !it.objection.is_canceled());
        while let Some(longest) = waiting.iter().map(|it| it.command.len()).max() {
            let count = (BYTES / longest).clamp(1, waiting.len());
            ask(members, waiting.drain(..count).collect()).await;
        }
    }
}

/// Asks one member of each other build. A member that does not answer in time counts as down.
async fn ask(Members { endpoint, links }: Members<'_>, batch: Vec<Question>) {
    let gate = &endpoint.gate;
    let commands = Vec::from_iter(batch.iter().map(|it| it.command.clone()));
    let question = Bytes::from([WORD, &commands.to_bytes()].concat());

    let mut answers = Vec::new();
    let mut unheard = lock(&gate.life).contacts.other_builds();
    let mut peers = lock(&gate.life).contacts.peers();
    peers.retain(|node, _| links.linked().contains_key(node));
    for (node, address) in peers {
        let Some(build) = unheard.get(&node).cloned() else {
            continue;
        };
        gate.runtime.sleep(PAUSE).await;
        let inquiry = links.inquire(node, &address, question.clone());
        let readings: Vec<Bytes> = match timeout(&gate.runtime, ATTEMPT, inquiry).await {
            Ok(Ok((from, answer))) if from == node => {
                Decode::decode_all(answer).unwrap_or_default()
            }
            // Earlier releases close the connection.
            Ok(Err(Broken(_))) if build.is_none() => Vec::new(),
            Ok(_) | Err(_) => continue,
        };
        unheard.retain(|other, its| *other != node && (its.is_none() || *its != build));
        answers.push((lock(&gate.life).contacts.label(node), readings));
    }

    // A minority that is down must not stop the writes, and a command must never stop a majority.
    let voters = lock(&gate.life).contacts.own().view.voters.clone();
    if 2 * unheard.keys().filter(|it| voters.contains(it)).count() >= voters.len() {
        return;
    }

    for (position, Question { command, objection }) in batch.into_iter().enumerate() {
        let ours = gate.rules.reading(&command);
        _ = objection.send(answers.iter().find_map(|(member, readings)| {
            let why = difference(&command, &ours, readings.get(position)?)?;
            Some(format!(
                "{member} would read the command differently: {why} (a new field needs \
                 `skip_serializing_if`); {UPGRADE_MEMBER}"
            ))
        }));
    }
}

/// Answers the inquiry, or returns `None` if it is another one.
pub(super) fn answer(rules: &Rules, question: &Bytes) -> Option<Bytes> {
    let commands =
        Vec::<Bytes>::decode_all(question.slice_ref(question.strip_prefix(WORD)?)).ok()?;
    let readings = commands.iter().take(COMMANDS).map(|it| rules.reading(it));
    Some(Vec::from_iter(readings).to_bytes())
}
