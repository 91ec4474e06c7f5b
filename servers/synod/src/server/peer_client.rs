//! The inquiries with which nodes collect digests and send their state. Each begins with a word
//! that no card begins with, so a release without them closes the connection.

use std::sync::mpsc::TrySendError;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use synod_core::{Clock as _, Decode, Encode, LogIndex, NodeId};
use synod_time::Backoff;

use super::links::Links;
use crate::durable;
use crate::endpoint::Endpoint;
use crate::engine::{Comparisons, Control, Part, Shared, Transfer};
use crate::runtime::lock;
use crate::verification::{BUSY, Verification};
use crate::wire::CHUNK_TIMEOUT;

/// The question for the digest at an entry. A change of the digest's definition needs a new word.
const DIGEST: &[u8] = b"digest 2";

/// The question of `d84831b1`, whose digests are not comparable with these.
const EARLIER_DIGEST: &[u8] = b"digest 1";

/// The question that has a part of a snapshot.
const PART: &[u8] = b"repair 1";

/// The pauses before a question is repeated.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(500));

/// The digest or the number of parts that have arrived, or else the reason why not, and the seconds
/// after the first question in which another one may succeed.
type Outcome = Result<u64, (String, u64)>;

/// The members of the cluster, as the server of `endpoint` reaches them.
#[derive(Clone, Copy)]
pub(super) struct Members<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) links: &'a dyn Links,
}

impl Members<'_> {
    /// Returns the digest of a member at an entry, or the reason why it has none to compare.
    pub(super) async fn digest(self, node: NodeId, index: LogIndex) -> Result<u64, String> {
        let version = self.endpoint.gate.rules.release.version;
        self.ask(node, DIGEST, (index, version)).await
    }

    /// Sends the part with this number, once the receiver has room. A repetition has no effect.
    pub(super) async fn send(self, of: &Transfer, number: u64, part: Part) -> Result<u64, String> {
        self.ask(of.to, PART, (of.clone(), (number, part))).await
    }

    async fn ask(self, node: NodeId, word: &[u8], text: impl Encode) -> Result<u64, String> {
        let question = Bytes::from([word, &text.to_bytes()].concat());
        let runtime = &self.endpoint.runtime;
        let (began, mut attempt) = (runtime.now(), 0);
        loop {
            let answer = self.inquire(node, question.clone()).await?;
            let reply = Decode::decode_all(answer).map_err(|error| error.to_string());
            let (value, (why, seconds)): (Option<u64>, (String, u64)) = reply?;
            if value.is_some() || runtime.now().since(began).as_secs() >= seconds {
                return value.ok_or(why);
            }
            runtime.sleep(PAUSES.ceiling(attempt)).await;
            attempt += 1;
        }
    }

    async fn inquire(self, node: NodeId, question: Bytes) -> Result<Bytes, String> {
        let gate = &self.endpoint.gate;
        if node == gate.node.node() {
            let own = answer(
                &gate.engine,
                gate.rules.release.version,
                gate.node.node(),
                question,
            );
            return Ok(own.expect("a node knows its own questions"));
        }
        let address = lock(&gate.life).contacts.peers().remove(&node);
        let address = address.ok_or("its address is unknown")?;
        match self.links.inquire(node, &address, question).await {
            Ok((from, answer)) if from == node => Ok(answer),
            Ok((from, _)) => Err(format!("node {} has its address", from.0)),
            Err(why) => Err(format!(
                "it is unreachable, or has an earlier release: {why}"
            )),
        }
    }
}

/// Compares the members, and returns the result once this node has applied it.
pub(super) async fn compare(members: Members<'_>) -> durable::Result<Verification> {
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
    let verdict = Control::Checkpoint(found.clone(), gate.rules.release.version);
    gate.propose(&verdict).await?;
    Ok(found)
}

/// Answers a question, or returns `None` if it is none of these.
pub(super) fn answer(
    engine: &Shared,
    version: u32,
    from: NodeId,
    mut question: Bytes,
) -> Option<Bytes> {
    let outcome = match &question.split_to(DIGEST.len().min(question.len()))[..] {
        DIGEST => match <(LogIndex, u32)>::decode_all(question).ok()? {
            (index, theirs) if theirs == version => digest(&engine.lock().comparisons, index),
            _ => Err((format!("it has version {version} of the application"), 0)),
        },
        EARLIER_DIGEST => Err(("it has a later release of synod".into(), 0)),
        PART => {
            let (transfer, (number, part)) = <(Transfer, _)>::decode_all(question).ok()?;
            if transfer.from != from {
                return None;
            }
            accept(&engine.lock().comparisons, &transfer, number, part)
        }
        _ => return None,
    };
    Some((outcome.clone().ok(), outcome.err().unwrap_or_default()).to_bytes())
}

fn digest(own: &Comparisons, index: LogIndex) -> Outcome {
    // Until a snapshot has the repaired state, a restart would bring the faulty one back.
    if own.intake.strong_count() > 0 {
        Err(("it is being repaired".into(), 0))
    } else if own.taken == index {
        let digest = own.digest.clone();
        let digest = digest.ok_or_else(|| ("its digest takes too long".into(), 3600))?;
        digest.map_err(|why| (why, 0))
    } else if own.asked >= index {
        Err((BUSY.into(), 0))
    } else {
        // A node that starts or stops cannot wait for a digest that never comes.
        let seconds = if own.is_witness { 0 } else { 3 };
        Err(("it is far behind, or a witness".into(), seconds))
    }
}

fn accept(own: &Comparisons, transfer: &Transfer, number: u64, part: Part) -> Outcome {
    let over = || ("the receiver has given up".into(), 0);
    let intake = own.intake.upgrade().ok_or_else(over)?;
    let mut intake = lock(&intake);
    if intake.transfer != *transfer || number > intake.received {
        return Err(over());
    }
    if number == intake.received {
        intake.queue.try_send(part).map_err(|error| match error {
            TrySendError::Full(_) => ("the receiver hangs".into(), CHUNK_TIMEOUT.as_secs()),
            TrySendError::Disconnected(_) => over(),
        })?;
        intake.received += 1;
    }
    Ok(intake.received)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_and_replies_keep_their_bytes() {
        let engine = Shared::default();
        engine.lock().comparisons.taken = LogIndex(5);
        engine.lock().comparisons.digest = Some(Ok(7));
        let donor = NodeId(u64::from_le_bytes([1; 8]));
        let ask = |question: &[u8]| answer(&engine, 2, donor, Bytes::copy_from_slice(question));
        let digest = b"digest 2\x05\0\0\0\0\0\0\0\x02\0\0\0";
        let reply = [&b"\x01\x07"[..], &[0; 19]].concat();
        assert_eq!(ask(digest), Some(reply.into()));
        let earlier = ask(&[b"digest 1", &digest[8..]].concat()).unwrap();
        assert!(earlier.starts_with(b"\0\x1f\0\0\0it has a later release"));
        let part = [&b"repair 1"[..], &[1; 32], b"\x01\x01\0\0\0x"].concat();
        let reply = [&b"\0\x19\0\0\0the receiver has given up"[..], &[0; 8]].concat();
        assert_eq!(ask(&part), Some(reply.into()));
        assert_eq!(answer(&engine, 2, NodeId(9), part.clone().into()), None);
        for question in [&digest[..], &part] {
            assert!((0..question.len()).all(|end| ask(&question[..end]).is_none()));
        }
    }
}
