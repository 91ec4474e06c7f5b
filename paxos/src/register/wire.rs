//! The introduction, which travels inside a message of the protocol.
//!
//! A transport of the application negotiates no version, so the bytes and the serde form of
//! [`Body`] gain no variant. An introduction is the key of a [`Body::Purged`] in a ballot that no
//! proposer uses. No other file sees that form.

use core::fmt;

use synod_core::replication::Introduction;
use synod_core::{Decode as _, Encode as _};

use super::message::{Body, Message};
use super::types::Key;
use crate::Ballot;
use crate::unpacked::Unpacked;

impl Body {
    /// Returns the message that carries an introduction.
    pub(crate) fn introduction(said: &Introduction) -> Self {
        Self::Purged {
            key: Key::Data(said.to_bytes()),
            ballot: Ballot::START,
        }
    }
}

impl Message {
    /// Returns the content of this message.
    pub(crate) fn unpack(self) -> Unpacked<Body> {
        match self.to_introduction() {
            Some(said) => Unpacked::Introduction(said),
            None => Unpacked::Protocol(self.body),
        }
    }

    /// Returns the introduction in this message, if it is one.
    #[doc(hidden)]
    #[must_use]
    pub fn to_introduction(&self) -> Option<Introduction> {
        match &self.body {
            Body::Purged {
                key: Key::Data(said),
                ballot: Ballot::START,
            } => Introduction::decode_all(said.clone()).ok(),
            _ => None,
        }
    }
}

/// Begins with the unpacked message, so that traces show its real name.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            storage,
            epoch,
            body,
        } = self;
        match self.to_introduction() {
            Some(said) => write!(f, "{said:?}"),
            None => write!(f, "{body:?} in epoch {epoch:?}, from {storage:?}"),
        }
    }
}
