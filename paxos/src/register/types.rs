//! Registers: keys, contents and changes.

use core::fmt;

use bytes::Bytes;

use crate::Ballot;

/// The key of a register: one of the application's, or the one with the cluster's configuration.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Key {
    /// The register with the current [`Configuration`](crate::register::Configuration), after its
    /// first change.
    Configuration,
    /// A register of the application.
    Data(Bytes),
}

impl Key {
    /// Returns the bytes that count towards
    /// [`max_bytes`](crate::register::ConfigBuilder::max_bytes).
    pub(crate) const fn weight(&self) -> usize {
        match self {
            Self::Configuration => 0,
            Self::Data(key) => key.len(),
        }
    }
}

/// The version of a register's content: the ballot in which the change that made it was proposed.
/// It never names another content. Later contents of a register have greater versions, also after
/// the register was deleted and created again. A version has no other meaning.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Version(pub Ballot);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}.{}", self.0.round, self.0.proposer.0)
    }
}

synod_core::debug_as_display!(Version);

/// The content of an existing register.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Versioned {
    /// The version.
    pub version: Version,
    /// The value.
    pub value: Bytes,
}

/// The condition of a change. If it does not hold, the change is refused, and the caller receives
/// the current content.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Condition {
    /// No condition.
    Always,
    /// The register does not exist.
    Absent,
    /// The register exists.
    Present,
    /// The register has this version (compare and set).
    Version(Version),
    /// The register has this value, in any version. The value may have changed and returned in
    /// between.
    Value(Bytes),
}

/// A change of a register: the change functions of the paper (§2.2), as data.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Change {
    /// Reads the content.
    Read,
    /// Writes a value.
    Write {
        /// The value.
        value: Bytes,
        /// The condition.
        when: Condition,
    },
    /// Deletes the register, if it exists.
    Delete {
        /// The condition.
        when: Condition,
    },
    /// Lets the application compute the new content. [`Event::Ask`](crate::register::Event::Ask)
    /// contains the current one, and [`Command::Decide`](crate::register::Command::Decide) returns
    /// the result. After a conflict the application is asked again.
    Custom,
}

/// The application's answer to [`Event::Ask`](crate::register::Event::Ask).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Decision {
    /// Keep the content.
    Keep,
    /// Write this value.
    Write(Bytes),
    /// Delete the register.
    Delete,
}

/// The content for which acceptors vote: a value or a tombstone, and its predecessor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct State {
    /// The ballot of the change that made it. Later rounds keep it. [`Ballot::START`] means that no
    /// change is known.
    pub version: Ballot,
    /// The content before it.
    pub before: Before,
    /// The value, or `None` for a tombstone (the paper's empty value).
    pub value: Option<Bytes>,
}

/// The predecessor of a content. It shows a proposer whether its own proposals took effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Before {
    /// The content with this version.
    Version(Ballot),
    /// No content is known. Contents with ballots up to this one may have existed and been purged.
    Nothing(Ballot),
}

impl State {
    /// Returns the content of a register for which acceptors have no vote.
    pub(crate) const fn nothing(floor: Ballot) -> Self {
        Self {
            version: Ballot::START,
            before: Before::Nothing(floor),
            value: None,
        }
    }

    /// Returns the content after a change in `ballot`.
    pub(crate) fn followed_by(&self, ballot: Ballot, value: Option<Bytes>) -> Self {
        let before = if self.version == Ballot::START {
            self.before
        } else {
            Before::Version(self.version)
        };
        Self {
            version: ballot,
            before,
            value,
        }
    }

    /// Returns the content for the application.
    pub(crate) fn seen(&self) -> Option<Versioned> {
        self.value.as_ref().map(|value| Versioned {
            version: Version(self.version),
            value: value.clone(),
        })
    }

    pub(crate) fn weight(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// An acceptor's latest vote for a register.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Vote {
    /// The ballot.
    pub ballot: Ballot,
    /// The epoch of the configuration.
    pub epoch: u64,
    /// The content.
    pub state: State,
}

impl Condition {
    pub(crate) fn holds(&self, state: &State) -> bool {
        match self {
            Self::Always => true,
            Self::Absent => state.value.is_none(),
            Self::Present => state.value.is_some(),
            Self::Version(version) => state.value.is_some() && state.version == version.0,
            Self::Value(value) => state.value.as_ref() == Some(value),
        }
    }
}

impl Change {
    /// Returns the length of the longest value in the change, in bytes.
    pub(crate) fn len(&self) -> usize {
        let condition = |when: &Condition| match when {
            Condition::Value(value) => value.len(),
            Condition::Always | Condition::Absent | Condition::Present | Condition::Version(_) => 0,
        };
        match self {
            Self::Write { value, when } => value.len().max(condition(when)),
            Self::Delete { when } => condition(when),
            Self::Read | Self::Custom => 0,
        }
    }
}
