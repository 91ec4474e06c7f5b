//! The origin of a durable state: the content of its database before the first entry.
//!
//! No entry can rebuild that content, so a node must neither lose it nor apply the log to another
//! origin. The first command of the log has the origin of the cluster, and so has each snapshot.

use crate::durable;
use crate::failure::{EXISTING_DATA, LACKS_IMPORT};

/// The description of a database that has no records yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Origin {
    pub(super) digest: u64,
    /// The size of its snapshot, or 0 if the database is known to be empty.
    pub(crate) size_bytes: u64,
    /// Whether this is known to be more than a schema.
    pub(super) is_data: bool,
    /// The version of the release that has opened it.
    pub(super) version: u32,
}

impl Origin {
    /// Refuses a log that began with other data.
    pub(super) fn check_log(self, cluster: Self) -> durable::Result<()> {
        self.check_snapshot(Some(cluster))?;
        if cluster.exceeds(Some(self)) {
            return Err(LACKS_IMPORT.into());
        }
        Ok(())
    }

    /// Refuses a snapshot that would erase data. A cluster founded by `d84831b1` has no origin.
    pub(super) fn check_snapshot(self, cluster: Option<Self>) -> durable::Result<()> {
        if self.exceeds(cluster) {
            return Err(EXISTING_DATA.into());
        }
        Ok(())
    }

    /// Returns whether this database has data that `other` lacks. One version creates one empty
    /// database, so of two different ones the larger has data.
    fn exceeds(self, other: Option<Self>) -> bool {
        let differs = other.is_none_or(|it| it.digest != self.digest);
        let is_larger = |it: Self| it.version == self.version && it.size_bytes <= self.size_bytes;
        differs && self.size_bytes > 0 && (self.is_data || other.is_some_and(is_larger))
    }
}

synod_core::codec! {
    struct Origin { digest, size_bytes, is_data, version };
}

#[cfg(test)]
mod tests {
    use synod_core::Encode as _;

    use super::*;

    const SCHEMA: Origin = Origin {
        digest: 1,
        size_bytes: 2,
        is_data: false,
        version: 3,
    };

    #[test]
    fn an_origin_keeps_its_bytes() {
        let golden = b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0\x03\0\0\0";
        assert_eq!(SCHEMA.to_bytes(), golden[..]);
    }
}
