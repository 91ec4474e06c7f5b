//! The log of changed keys at the source.

use alloc::vec::Vec;
use core::fmt;
use core::num::ParseIntError;
use core::str::FromStr;

use crate::planted::planted;

/// A position in the change log of a source.
///
/// Its text suits a cookie or a header: the log in hexadecimal, `-`, and the number. With the
/// feature `serde` it is serialized as that text, since JavaScript would round the numbers.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Version {
    /// The id of the log: a random number that is stored with it. Draw a new one after restoring a backup, or after a failover
    /// that may lose commits, since the log then repeats numbers for other keys.
    pub log: u64,
    /// The number of changes so far. Each changed key adds 1, atomically with the change.
    pub number: u64,
}

/// The answer of a source to the question which keys have changed after a version.
///
/// # A change log in SQL
///
/// On PostgreSQL, use `ChangeLog` of `synod-postgres`. In another database, create a table of
/// numbers and keys, and one row that holds the [`Version`].
///
/// - For each key that a transaction changes, it adds 1 to the number in that row, and inserts the
///   key with the new number. Do not use a sequence, because its numbers commit out of order.
/// - To answer a node, read the row and the keys in one snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changes<K> {
    /// The version of the source now. It includes every write that was committed before the question.
    pub latest: Version,
    /// One key for each number after the version in the question, up to `latest`.
    ///
    /// With any other number of keys, the node drops all its entries. So the source may prune its log, limit its answers, or
    /// keep only a counter and leave this empty.
    pub keys: Vec<K>,
}

impl<K> Changes<K> {
    /// Returns the keys, if they are all that have changed after `known`.
    pub(super) fn all_after(&self, known: Version) -> Option<&[K]> {
        let missed = self.latest.number.checked_sub(known.number)?;
        let is_same_log = self.latest.log == known.log || planted!(IgnoresIdOfLog);
        let is_complete = missed == self.keys.len() as u64 || planted!(IgnoresGapInLog);
        (is_same_log && is_complete).then_some(&self.keys)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.log, self.number)
    }
}

impl FromStr for Version {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        let (log, number) = text.split_once('-').unwrap_or((text, ""));
        let log = u64::from_str_radix(log, 16)?;
        let number = number.parse()?;
        Ok(Self { log, number })
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for Version {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Version {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = alloc::string::String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}
