//! The open files of the simulated process, on which the rules of Windows depend.

use alloc::collections::BTreeMap;
use core::mem;
use std::io;

use super::inode::InodeId;

#[derive(Clone, Debug, Default)]
pub(super) struct Handles {
    counts: BTreeMap<InodeId, usize>,
    /// The names that are removed when their files are closed. The disk knows nothing of that.
    pub(super) removed: BTreeMap<InodeId, String>,
}

impl Handles {
    pub(super) fn open(&mut self, inode: InodeId) {
        *self.counts.entry(inode).or_default() += 1;
    }

    pub(super) fn is_open(&self, inode: InodeId) -> bool {
        self.counts.contains_key(&inode)
    }

    /// Refuses the name of a file that is removed and still open.
    pub(super) fn check_usable(&self, name: &str) -> io::Result<()> {
        match self.removed.values().any(|removed| removed == name) {
            true => Err(denied(name, "is removed and still open")),
            false => Ok(()),
        }
    }

    /// Closes a handle, and returns the name that goes with it.
    pub(super) fn close(&mut self, inode: InodeId) -> Option<String> {
        let count = self.counts.get_mut(&inode)?;
        *count -= 1;
        if *count > 0 {
            return None;
        }
        self.counts.remove(&inode);
        self.removed.remove(&inode)
    }

    /// Closes all handles, and returns the names that go with them.
    pub(super) fn close_all(&mut self) -> impl Iterator<Item = String> + use<> {
        mem::take(self).removed.into_values()
    }
}

pub(super) fn denied(name: &str, why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("{name} {why}"))
}
