//! The calls and responses that nodes relay to each other.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use futures::channel::oneshot;
use synod_core::client::{ClientAnswer, ClientResponse};
use synod_core::{Decode as _, DecodeError, Encode as _, NodeId};

use super::peer_operations::PeerOperations;
use super::{Call, Request};
use crate::failure::{Failure, FailureKind};

/// The letters of a node.
#[derive(Default)]
pub(crate) struct Relay {
    pub(crate) outbox: VecDeque<Outgoing>,
    /// The calls of peers, each with its sender and its number.
    pub(crate) inbox: VecDeque<(NodeId, u64, Call)>,
    /// The clients in this process, by the number of the response that they wait for.
    pub(crate) waiting: BTreeMap<u64, oneshot::Sender<ClientResponse>>,
    /// The peer that has last failed to serve a call.
    pub(crate) avoided: Option<NodeId>,
    pub(crate) operations: PeerOperations,
}

pub(crate) struct Outgoing {
    pub(crate) to: NodeId,
    pub(crate) letter: Bytes,
    /// Its drop tells the sender that the letter may not have arrived.
    pub(crate) delivered: oneshot::Sender<()>,
}

/// A call or a response, with a random number. Requests that travel together have consecutive ones.
pub(crate) enum Letter {
    Call(u64, Request),
    Response(u64, ClientResponse),
}

synod_core::codec! {
    enum Letter: "letter" {
        0 => Call(number, request),
        1 => Response(number, response as Marked),
    };
}

/// The format of a response in a letter. The text of a refusal begins with the code of its kind
/// between two of these marks, as release 0.2.0 reads it.
struct Marked;

const MARK: char = '\0';

impl Marked {
    fn encode(response: &ClientResponse, out: &mut BytesMut) {
        let ClientAnswer::Refused(reason) = &response.answer else {
            return response.encode(out);
        };
        let code = Failure::of_refusal(reason).kind.code();
        let marked = ClientResponse {
            answer: ClientAnswer::Refused(format!("{MARK}{code}{MARK}{reason}").into()),
            ..*response
        };
        marked.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<ClientResponse, DecodeError> {
        let mut response = ClientResponse::decode(input)?;
        if let ClientAnswer::Refused(marked) = &response.answer
            && let Some((code, why)) = marked.strip_prefix(MARK).and_then(|it| it.split_once(MARK))
        {
            let kind = FailureKind::of_code(code.parse().unwrap_or(0));
            response.answer = kind.with(why).into();
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use synod_core::client::RequestId;

    use super::*;

    #[test]
    fn a_relayed_refusal_keeps_its_bytes_and_its_kind() {
        let response = ClientResponse {
            id: RequestId(1),
            attempt: 1,
            leader: None,
            answer: FailureKind::DiskFull.with("\x002\0no").into(),
        };
        let bytes = Letter::Response(7, response.clone()).to_bytes();
        assert!(
            bytes.ends_with(b"\x05\x08\0\0\0\x006\0\x002\0no"),
            "{bytes:?}"
        );
        assert!(matches!(Letter::decode_all(bytes), Ok(Letter::Response(7, it)) if it == response));
    }
}
