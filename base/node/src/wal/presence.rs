//! The wait for a directory that is deleted, moved or replaced by a copy.
//!
//! A copy may lack acknowledged writes, and another program may still be writing it. So the log
//! never opens or changes a copy. It waits for the files that it has open, which only a rename
//! brings back.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use core::time::Duration;
use std::io;
use std::sync::Mutex;

use synod_time::lockstep;

use super::directory::File;
use super::format::{FileName, Seq, WATERMARK};
use crate::sync::lock;

/// The time between two checks of a directory that is gone.
const PAUSE: Duration = Duration::from_millis(100);

/// The newest segment with its number, and the watermark.
type Written = (Seq, Arc<dyn File>, Arc<dyn File>);

/// The knowledge of whether the path of a log leads to the files that it writes.
#[derive(Debug, Default)]
pub(super) struct Presence {
    /// `None` for an engine without threads, which never waits.
    pub(super) written: Mutex<Option<Written>>,
    /// The result of the last check.
    pub(super) is_gone: AtomicBool,
    /// Whether the log is being dropped, which ends each wait.
    pub(super) is_closed: AtomicBool,
}

impl Presence {
    /// Runs an operation on a name while the directory is in place. Repeats it if the directory has
    /// gone meanwhile.
    pub(super) fn run<T>(&self, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            self.wait()?;
            let result = operation();
            if result.is_ok() || self.check() {
                return result;
            }
        }
    }

    /// Blocks while the directory is gone. Fails if the log is dropped meanwhile.
    pub(super) fn wait(&self) -> io::Result<()> {
        while !self.check() {
            if self.is_closed.load(Relaxed) {
                return Err(io::ErrorKind::NotFound.into());
            }
            lockstep::sleep(PAUSE);
        }
        Ok(())
    }

    /// Returns whether the directory is in place. One file suffices, because the log can replace
    /// the other. An unknown answer keeps the last result.
    fn check(&self) -> bool {
        let Some((seq, tail, watermark)) = &*lock(&self.written) else {
            return true;
        };
        let last = !self.is_gone.load(Relaxed);
        let tail = tail.is_in_place(&FileName::Segment(*seq).to_string());
        let is_in_place = tail.unwrap_or(last) || watermark.is_in_place(WATERMARK).unwrap_or(last);
        self.is_gone.store(!is_in_place, Relaxed);
        is_in_place
    }
}
