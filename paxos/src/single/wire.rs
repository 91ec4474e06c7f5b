//! The introduction, which travels inside a message of the protocol.
//!
//! A transport of the application negotiates no version, so the bytes and the serde form of
//! [`Body`] gain no variant. An introduction has the form of a promise of the sender's own ballot,
//! which no acceptor sends. No other file sees that form.

use core::fmt;

use synod_core::replication::Introduction;
use synod_core::{Decode as _, Encode as _, NodeId};

use super::{Body, Message, Value, Vote};
use crate::Ballot;
use crate::unpacked::Unpacked;

impl Body {
    /// Returns the message that carries an introduction of `sender`.
    pub(crate) fn introduction(sender: NodeId, said: &Introduction) -> Self {
        let ballot = |round| Ballot {
            round,
            proposer: sender,
        };
        let vote = Vote {
            ballot: ballot(1),
            value: Value::new(0, 0, said.to_bytes()),
        };
        Self::Promise {
            ballot: ballot(2),
            vote: Some(vote),
        }
    }
}

impl Message {
    /// Returns the content of a message that `sender` has sent.
    pub(crate) fn unpack(self, sender: NodeId) -> Unpacked<Body> {
        // A client chooses the bytes of a real vote, so they alone prove nothing.
        if matches!(self.body, Body::Promise { ballot, .. } if ballot.proposer == sender)
            && let Some(said) = self.to_introduction()
        {
            return Unpacked::Introduction(said);
        }
        Unpacked::Protocol(self.body)
    }

    /// Returns the introduction in this message, for tools that do not know its sender.
    #[doc(hidden)]
    #[must_use]
    pub fn to_introduction(&self) -> Option<Introduction> {
        let Body::Promise { vote, .. } = &self.body else {
            return None;
        };
        let said = Introduction::decode_all(vote.as_ref()?.value.payload.clone());
        said.ok().filter(|said| said.storage == self.storage)
    }
}

/// Begins with the unpacked message, so that traces show its real name.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to_introduction() {
            Some(said) => write!(f, "{said:?}"),
            None => write!(f, "{:?} from {:?}", self.body, self.storage),
        }
    }
}
