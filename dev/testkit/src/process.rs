//! Child processes that do not outlive their test.

use std::process::Child;

/// A child process that is killed when this value is dropped.
#[derive(Debug)]
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended by itself.
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}
