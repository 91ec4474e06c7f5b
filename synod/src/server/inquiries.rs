//! The inquiries with which nodes collect digests. They begin with a word that no card begins
//! with, so a release without them closes the connection.

use std::time::Duration;

use bytes::Bytes;
use synod_core::{Clock as _, Decode, Encode as _, LogIndex, NodeId};
use synod_time::Backoff;

use super::links::Links;
use crate::endpoint::Endpoint;
use crate::engine::{Comparisons, Shared};
use crate::runtime::lock;

/// The question for the digest at an entry. A change of the digest's definition needs a new word.
const DIGEST: &[u8] = b"digest 1";

/// The pauses before a question is repeated.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(500));

/// The digest, or else the reason why not, and the seconds after the first question in which
/// another one may succeed.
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
        let question = Bytes::from([DIGEST, &(index, version).to_bytes()].concat());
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
            let own = answer(&gate.engine, gate.rules.release.version, question);
            return Ok(own.expect("a node knows its own questions"));
        }
        let address = lock(&gate.contacts).peers().remove(&node);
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

/// Answers a question, or returns `None` if it is not for a digest.
pub(super) fn answer(engine: &Shared, version: u32, question: Bytes) -> Option<Bytes> {
    let text = question.slice_ref(question.strip_prefix(DIGEST)?);
    let outcome = match <(LogIndex, u32)>::decode_all(text).ok()? {
        (index, theirs) if theirs == version => digest(&engine.lock().comparisons, index),
        _ => Err((format!("it has version {version} of the application"), 0)),
    };
    Some((outcome.clone().ok(), outcome.err().unwrap_or_default()).to_bytes())
}

fn digest(own: &Comparisons, index: LogIndex) -> Outcome {
    if own.taken == index {
        let digest = own.digest.clone();
        let digest = digest.ok_or_else(|| ("its digest takes too long".into(), 3600))?;
        digest.map_err(|why| (why, 0))
    } else if own.asked >= index {
        Err(("it was catching up, or busy".into(), 0))
    } else {
        Err(("it is far behind, or a witness".into(), 3))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_and_replies_keep_their_bytes() {
        let engine = Shared::default();
        engine.lock().comparisons.taken = LogIndex(5);
        engine.lock().comparisons.digest = Some(Ok(7));
        let ask = |question: &[u8]| answer(&engine, 2, Bytes::copy_from_slice(question));
        let digest = b"digest 1\x05\0\0\0\0\0\0\0\x02\0\0\0";
        let reply = [&b"\x01\x07"[..], &[0; 19]].concat();
        assert_eq!(ask(digest), Some(reply.into()));
        assert!((0..digest.len()).all(|end| ask(&digest[..end]).is_none()));
    }
}
