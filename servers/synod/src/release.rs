//! The program that a node runs, as its peers know it.

use std::fmt::{self, Display};

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode};

/// The capability of a node that follows the rules of format 2. A state over bytes lacks it.
pub(crate) const FORMAT_2: &str = "format 2";

/// The capability of a node whose tables store their types.
pub(crate) const TYPES_OF_TABLES: &str = "types of tables";

/// The capability of a node that keys random numbers with the cluster's secret. A state over bytes
/// lacks it.
pub(crate) const SECRET: &str = "secret";

/// The capability of a node that lets fencing tokens rise to the clock.
pub(crate) const RISING_TOKENS: &str = "rising tokens";

/// The capability of a node whose tables take keys of more than 256 bytes.
pub(crate) const LONG_KEYS: &str = "long keys";

/// The release of the application on a node.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Release {
    pub(crate) version: u32,
    /// The variants of its commands, if they are known.
    pub(crate) variants: Vec<String>,
    /// The constants above, and the built-in services that are turned on. A node also stores and
    /// passes on those of later releases.
    pub(crate) capabilities: Vec<String>,
    /// A state over bytes has none.
    pub(crate) build: Option<Build>,
}

impl Release {
    pub(crate) fn add_capability(&mut self, capability: impl Display) {
        self.capabilities.push(capability.to_string());
    }

    pub(crate) fn has_capability(&self, capability: impl Display) -> bool {
        self.capabilities.contains(&capability.to_string())
    }
}

/// The identity of an executable. Members of one build read all commands alike.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Build(pub(crate) u64);

impl Build {
    /// Returns the text in which the log stores this build.
    pub(crate) fn to_text(self) -> String {
        format!("#build {:x}", self.0)
    }

    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let hash = u64::from_str_radix(text.strip_prefix("#build ")?, 16);
        hash.ok().map(Self)
    }
}

impl fmt::Debug for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl Encode for Build {
    fn encode(&self, out: &mut BytesMut) {
        self.to_text().encode(out);
    }
}

impl Decode for Build {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::from_text(&String::decode(input)?).ok_or(DecodeError::Invalid {
            what: "build",
            why: "is not a hash",
        })
    }
}
