//! Fields with tags, which announcements and responses have beside their positional ones.
//!
//! A new field needs no new version of the protocol. A receiver skips a field that it does not know,
//! unless its tag is *required*: then the receiver must not act on the message.
//!
//! The header of a frame has the number of a group, which these messages do not need. A sender puts
//! its [`Version`] there, because release 0.2.0 cannot read tagged fields.

use bytes::Bytes;
use synod_core::{Decode, DecodeError, Encode, GroupId};

/// The version of the protocol that the sender of a frame speaks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Version {
    /// That of release 0.2.0, which is also assumed of a peer that has sent nothing yet.
    #[default]
    Positional,
    Tagged,
}

impl Version {
    pub(crate) const fn header(self) -> GroupId {
        GroupId(self as u64)
    }

    /// A later version also has tagged fields.
    pub(crate) const fn of_header(header: GroupId) -> Self {
        match header.0 {
            0 => Self::Positional,
            _ => Self::Tagged,
        }
    }
}

/// The number of a field within its message, with a mark in the lowest bit. A number is never reused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tag(u16);

impl Tag {
    /// Returns the tag of a field without which a receiver still acts correctly.
    pub(crate) const fn optional(number: u16) -> Self {
        Self(number << 1)
    }

    /// Returns the tag of a field that a receiver must understand. Send it only while its value
    /// differs from the default, or it holds up each rollout.
    pub(crate) const fn required(number: u16) -> Self {
        Self(number << 1 | 1)
    }
}

/// A required field that this release does not know.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("it runs a later release of synod, and requires the unknown field {0}")]
pub(crate) struct UnknownField(u16);

/// The tagged fields of one message, each with its encoded value.
#[derive(Default)]
pub(crate) struct Fields(Vec<(Tag, Bytes)>);

impl Fields {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a field, unless it has its default value.
    pub(crate) fn put<T: Encode + Default + PartialEq>(&mut self, tag: Tag, value: &T) {
        if *value != T::default() {
            self.0.push((tag, value.to_bytes()));
        }
    }

    /// Removes a field, and returns its value or the default. A later release may append to a value.
    pub(crate) fn take<T: Decode + Default>(&mut self, tag: Tag) -> Result<T, DecodeError> {
        match self.0.extract_if(.., |(it, _)| *it == tag).next() {
            Some((_, mut value)) => T::decode(&mut value),
            None => Ok(T::default()),
        }
    }

    /// Returns the first required field that was not taken.
    pub(crate) fn unknown(&self) -> Option<UnknownField> {
        let (Tag(tag), _) = self.0.iter().find(|(Tag(tag), _)| tag & 1 == 1)?;
        Some(UnknownField(tag >> 1))
    }
}

synod_core::codec! {
    struct Tag(tag);
    struct Fields(fields);
}
