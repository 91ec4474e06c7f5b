//! A reserve of file descriptors, for when the process has no others left.
//!
//! The number of open files and connections of a process is limited, and other parts of the program
//! may use all of them. The log regularly needs a new segment, and a failure to open one is final.
//! So while a log is open, a few descriptors are reserved for all logs of the process.

use alloc::sync::{Arc, Weak};
use std::fs::File;
use std::io;
use std::sync::Mutex;

use synod_store::system::lacks_descriptors;

use super::system::placeholder;
use crate::sync::lock;

/// The number of reserved descriptors. A busy log, which writes, takes and receives snapshots and
/// reads old segments, opens up to 8 files more than an idle one.
const SPARE: usize = 16;

/// The reserve of this process, if a log is open.
static SHARED: Mutex<Weak<Reserve>> = Mutex::new(Weak::new());

/// The reserved descriptors.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    spare: Mutex<Vec<File>>,
}

impl Reserve {
    /// Returns the reserve of this process.
    pub(super) fn shared() -> Arc<Self> {
        let mut shared = lock(&SHARED);
        let reserve = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&reserve);
        drop(shared);
        reserve.fill();
        reserve
    }

    /// Opens a file. If the process has no descriptor left, closes one of the reserve first.
    /// Another thread may take that descriptor; then the next one is closed.
    pub(super) fn open<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            match open() {
                Err(error) if lacks_descriptors(&error) && lock(&self.spare).pop().is_some() => {}
                opened => return opened,
            }
        }
    }

    /// Fills the reserve, as far as the process has descriptors.
    pub(super) fn fill(&self) {
        let mut spare = lock(&self.spare);
        while spare.len() < SPARE
            && let Some(file) = placeholder()
        {
            spare.push(file);
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    /// Returns whether a file can be opened in a process without other descriptors, if another
    /// thread takes the first `stolen` ones from the reserve.
    fn opens(reserve: &Reserve, stolen: usize) -> bool {
        let before = lock(&reserve.spare).len();
        let opened = reserve.open(|| {
            let closed = before - lock(&reserve.spare).len();
            match closed > stolen {
                true => File::open("/dev/null"),
                false => Err(io::Error::from_raw_os_error(24)),
            }
        });
        opened.is_ok()
    }

    #[test]
    fn a_file_opens_although_the_process_has_no_descriptor_left() {
        let reserve = Reserve::default();
        reserve.fill();
        assert!(opens(&reserve, 0));
        assert_eq!(lock(&reserve.spare).len(), SPARE - 1);
        assert!(opens(&reserve, 2));
        assert_eq!(lock(&reserve.spare).len(), SPARE - 4);
        reserve.fill();
        assert_eq!(lock(&reserve.spare).len(), SPARE);
        assert!(!opens(&reserve, SPARE), "the reserve is limited");
    }

    #[test]
    fn all_logs_of_a_process_share_one_reserve() {
        let one = Reserve::shared();
        let other = Reserve::shared();
        assert!(Arc::ptr_eq(&one, &other));
        assert_eq!(lock(&one.spare).len(), SPARE);
    }
}
