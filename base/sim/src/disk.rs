//! The content of a disk as a value, which defines the meaning of a machine's records.

use alloc::collections::BTreeMap;
use core::convert::Infallible;
use core::fmt;

use synod_core::replicated_log::{LogLoad, LogLoaded, LogRecord, MemoryLog, Restored};

/// The content of a node's disk. The simulator applies records one by one, in order. After a crash,
/// a prefix of the pending records has been applied.
///
/// Use [`MemoryLog`] for replicated logs, [`Latest`] for machines whose records replace each other
/// (an acceptor, a register), and [`Journal`] for machines that read all their records again.
pub trait Disk: Clone + Default + fmt::Debug {
    /// A record that a machine writes.
    type Record: Clone + fmt::Debug;
    /// A request to read data back while the machine runs.
    type Load: fmt::Debug;
    /// The result of a load.
    type Loaded: fmt::Debug;
    /// The data that a node starts from.
    type Restored: fmt::Debug;

    /// Applies one record.
    ///
    /// # Errors
    ///
    /// The rule of the contract that the record violates, which is a failure of the run.
    fn apply(&mut self, record: Self::Record) -> Result<(), String>;

    /// Reads data back; `None` if it no longer exists.
    fn load(&self, load: &Self::Load) -> Option<Self::Loaded>;

    /// Returns the data that a node starts from. A disk that returns only the end of its content
    /// stops at about `most_bytes` bytes, which the simulator draws for each start.
    fn restored(&self, most_bytes: usize) -> Self::Restored;

    /// Returns whether a node may start from `found` if its disk has this content. The simulator
    /// checks the data that a [`Device`] has read in this way.
    ///
    /// [`Device`]: crate::Device
    fn explains(&self, found: &Self::Restored) -> bool;

    /// Removes the records that mean nothing without the memory of the previous start.
    fn restart(&mut self) {}

    /// Returns whether a record contains a promise, such as a vote. Nodes crash more often
    /// immediately after such records.
    fn binds(record: &Self::Record) -> bool {
        let _ = record;
        true
    }
}

impl Disk for MemoryLog {
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Restored = Restored;

    fn apply(&mut self, record: LogRecord) -> Result<(), String> {
        Self::apply(self, record).map_err(|error| error.to_string())
    }

    fn load(&self, load: &LogLoad) -> Option<LogLoaded> {
        Self::load(self, load)
    }

    fn restored(&self, most_bytes: usize) -> Restored {
        Self::restored(self, most_bytes)
    }

    /// A storage may return any number of the newest entries.
    fn explains(&self, found: &Restored) -> bool {
        let expected = Self::restored(self, 0);
        let same = found.state == expected.state
            && found.snapshot == expected.snapshot
            && found.staged == expected.staged
            && found.compacted == expected.compacted
            && found.runs == expected.runs
            && found.configs == expected.configs;
        let mut tail = found.tail.iter().flat_map(|entries| {
            let numbered = entries.as_slice().iter().zip(entries.first().0..);
            numbered.map(|(entry, index)| (index, entries.stamp(), entry))
        });
        same && tail.all(|(index, stamp, entry)| {
            self.get(synod_core::LogIndex(index)) == Some((stamp, entry))
        })
    }

    fn restart(&mut self) {
        Self::restart(self);
    }

    fn binds(record: &LogRecord) -> bool {
        matches!(record, LogRecord::State(_))
    }
}

/// A record that replaces the previous one with the same key.
pub trait Keyed: Clone + PartialEq + fmt::Debug {
    /// The key: `()` if there is only one record, such as an acceptor's promise.
    type Key: Ord + Clone + fmt::Debug;

    /// Returns the key of this record.
    fn key(&self) -> Self::Key;

    /// Returns whether the record only removes the previous one.
    fn removes(&self) -> bool {
        false
    }
}

/// The latest record of each key. A node reads them in the order of their keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Latest<R: Keyed>(BTreeMap<R::Key, R>);

impl<R: Keyed> Latest<R> {
    /// Returns the record of this key.
    #[must_use]
    pub fn get(&self, key: &R::Key) -> Option<&R> {
        self.0.get(key)
    }

    /// Iterates over all records, in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = &R> {
        self.0.values()
    }
}

impl<R: Keyed> Default for Latest<R> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<R: Keyed> Disk for Latest<R> {
    type Record = R;
    type Load = Infallible;
    type Loaded = Infallible;
    type Restored = Vec<R>;

    fn apply(&mut self, record: R) -> Result<(), String> {
        if record.removes() {
            self.0.remove(&record.key());
        } else {
            self.0.insert(record.key(), record);
        }
        Ok(())
    }

    fn load(&self, load: &Infallible) -> Option<Infallible> {
        match *load {}
    }

    fn restored(&self, _: usize) -> Vec<R> {
        self.iter().cloned().collect()
    }

    fn explains(&self, found: &Vec<R>) -> bool {
        self.iter().eq(found)
    }
}

/// All records, in order. It is for machines that read all their records at a start, and for those
/// that write none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Journal<R>(Vec<R>);

impl<R> Journal<R> {
    /// Returns all records, in order.
    #[must_use]
    pub fn records(&self) -> &[R] {
        &self.0
    }
}

impl<R> Default for Journal<R> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<R: Clone + PartialEq + fmt::Debug> Disk for Journal<R> {
    type Record = R;
    type Load = Infallible;
    type Loaded = Infallible;
    type Restored = Vec<R>;

    fn apply(&mut self, record: R) -> Result<(), String> {
        self.0.push(record);
        Ok(())
    }

    fn load(&self, load: &Infallible) -> Option<Infallible> {
        match *load {}
    }

    fn restored(&self, _: usize) -> Vec<R> {
        self.0.clone()
    }

    fn explains(&self, found: &Vec<R>) -> bool {
        self.0 == *found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, PartialEq, Debug)]
    struct Vote(u8, Option<u64>);

    impl Keyed for Vote {
        type Key = u8;

        fn key(&self) -> u8 {
            self.0
        }

        fn removes(&self) -> bool {
            self.1.is_none()
        }
    }

    #[test]
    fn the_latest_record_of_each_key_is_found() {
        let mut disk = Latest::default();
        for vote in [
            Vote(2, Some(1)),
            Vote(1, Some(7)),
            Vote(2, Some(3)),
            Vote(3, Some(9)),
        ] {
            assert_eq!(Disk::apply(&mut disk, vote), Ok(()));
        }
        assert_eq!(Disk::apply(&mut disk, Vote(3, None)), Ok(()));
        let found = disk.restored(0);
        assert_eq!(found, [Vote(1, Some(7)), Vote(2, Some(3))]);
        assert_eq!(disk.get(&2), Some(&Vote(2, Some(3))));
        assert!(disk.explains(&found) && !disk.explains(&found[..1].to_vec()));
    }

    #[test]
    fn a_journal_keeps_all_in_order() {
        let mut disk = Journal::default();
        for record in [2, 1, 2] {
            assert_eq!(Disk::apply(&mut disk, record), Ok(()));
        }
        assert_eq!(disk.restored(0), [2, 1, 2]);
        assert!(disk.explains(&vec![2, 1, 2]) && !disk.explains(&vec![2, 1]));
    }
}
