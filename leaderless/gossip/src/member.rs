//! The identity and the tags of a member.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use core::net::SocketAddr;

use crate::error::{Error, check_name, check_range};
use crate::message::{Incarnation, Life, NAME_BYTES, Record, TAG_BYTES};

/// One start of a named node, with its address and its tags. Clones are cheap.
///
/// # Restarts and duplicate names
///
/// Three values identify a member:
///
/// - Its *name* is chosen by the application.
/// - Its *life* is a random number that identifies one start of the node.
/// - Its *incarnation* is a counter that only the member raises, to refute a suspicion or to
///   supersede an earlier life.
///
/// When a member restarts, the other nodes report `Down` for its former life, and then `Up` for the
/// new life. If the address is the same, they report both changes at once, even if the name has
/// changed. A member that restarts at another address first probes its former address, for one
/// probe interval.
///
/// If the former life answers, two nodes are running under one name, and both report
/// `Change::Conflict`. The node that joined first keeps the name, and the other node takes it when
/// the first node is down. But the first node loses its name if it answers that first probe neither
/// directly nor through other members.
#[derive(Clone, PartialEq, Eq)]
pub struct Member(Arc<Fields>);

#[derive(PartialEq, Eq)]
struct Fields {
    name: String,
    life: Life,
    address: SocketAddr,
    version: u32,
    tags: String,
}

impl Member {
    pub(crate) fn new(record: &Record<'_>) -> Self {
        Self(Arc::new(Fields {
            name: record.name.into(),
            life: record.life,
            address: record.address,
            version: record.version,
            tags: record.tags.into(),
        }))
    }

    /// Returns the name. A node lists at most one member for each name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the number that tells this start of the node from its other starts.
    #[must_use]
    pub fn life(&self) -> Life {
        self.0.life
    }

    /// Returns the advertised address for gossip. A node lists at most one member for each address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.0.address
    }

    /// Returns the version of the tags: the number of their changes in this life.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.0.version
    }

    /// Returns the value of a tag.
    #[must_use]
    pub fn tag(&self, key: &str) -> Option<&str> {
        let (_, value) = self.tags().find(|(found, _)| *found == key)?;
        Some(value)
    }

    /// Returns the keys and values of all tags, in the order of the keys.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut parts = self.0.tags.split_terminator('\0');
        core::iter::from_fn(move || parts.next().zip(parts.next()))
    }

    /// Returns this member with one tag set or removed.
    pub(crate) fn with_tag(&self, key: &str, value: Option<&str>) -> Result<Self, Error> {
        let mut tags = BTreeMap::from_iter(self.tags());
        match value {
            Some(value) => tags.insert(key, value),
            None => tags.remove(key),
        };
        // Peers ignore tags whose version is not higher than the one that they have.
        let version = self.version().checked_add(1).ok_or(Error::TagVersion)?;
        Ok(Self::new(&Record {
            version,
            tags: &join_tags(&tags)?,
            ..self.record(Incarnation(0))
        }))
    }

    pub(crate) fn record(&self, incarnation: Incarnation) -> Record<'_> {
        Record {
            life: self.0.life,
            incarnation,
            version: self.0.version,
            address: self.0.address,
            name: &self.0.name,
            tags: &self.0.tags,
        }
    }
}

impl core::fmt::Debug for Member {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{} at {}, ", self.name(), self.address())?;
        write!(f, "{:?}, version {}, ", self.life(), self.version())?;
        f.debug_map().entries(self.tags()).finish()
    }
}

/// Checks tags, and returns them in the form of a [`Record`].
pub(crate) fn join_tags(tags: &BTreeMap<&str, &str>) -> Result<String, Error> {
    let mut text = String::new();
    for (&key, &value) in tags {
        check_name("key of a tag", key, NAME_BYTES)?;
        if value.contains('\0') {
            return Err(Error::TagValue(key.into()));
        }
        text.extend([key, "\0", value, "\0"]);
    }
    check_range("the size of all tags in bytes", text.len(), 0..=TAG_BYTES)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_after_the_last_version_is_refused() {
        let member = Member::new(&Record {
            life: Life(1),
            incarnation: Incarnation(0),
            version: u32::MAX - 1,
            address: ([127, 0, 0, 1], 1).into(),
            name: "a",
            tags: "",
        });
        let last = member.with_tag("load", Some("1")).unwrap();
        assert_eq!(last.version(), u32::MAX);
        assert_eq!(last.with_tag("load", None).err(), Some(Error::TagVersion));
    }
}
