//! The records of a store, as a value.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;

use crate::store::Record;

#[derive(Debug, Default)]
pub(crate) struct Table(pub(crate) BTreeMap<Arc<str>, Record>);

impl Table {
    pub(crate) fn read(&self, name: &str) -> Record {
        self.0.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn write(&mut self, name: &str, expected: u64, value: Bytes) -> bool {
        let is_unchanged = self.read(name).version == expected;
        let Some(version) = expected.checked_add(1).filter(|_| is_unchanged) else {
            return false;
        };
        let record = self.0.entry(name.into()).or_default();
        record.version = version;
        record.value = value;
        true
    }

    pub(crate) fn names(&self, after: &str, limit: usize) -> Vec<Arc<str>> {
        let later = (Bound::Excluded(after), Bound::Unbounded);
        let page = self.0.range::<str, _>(later).take(limit);
        page.map(|(name, _)| name.clone()).collect()
    }
}
