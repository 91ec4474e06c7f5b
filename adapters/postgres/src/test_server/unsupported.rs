//! The test server on Windows, where tests that need one compile and cannot start it.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A temporary PostgreSQL server. It needs Unix, so here each start fails.
#[derive(Debug)]
pub struct TestServer(());

#[allow(
    missing_docs,
    clippy::needless_pass_by_ref_mut,
    reason = "the signatures of Unix"
)]
impl TestServer {
    pub fn programs() -> io::Result<PathBuf> {
        Err(unsupported())
    }

    pub fn start() -> io::Result<Self> {
        Err(unsupported())
    }

    pub fn url(&self) -> String {
        unreachable!("no server has started")
    }

    pub fn directory(&self) -> &Path {
        unreachable!("no server has started")
    }

    pub fn command(&self, _program: impl AsRef<Path>) -> Command {
        unreachable!("no server has started")
    }

    pub fn pause(&self) -> io::Result<()> {
        unreachable!("no server has started")
    }

    pub fn resume(&self) -> io::Result<()> {
        unreachable!("no server has started")
    }

    pub fn kill(&mut self) -> io::Result<()> {
        unreachable!("no server has started")
    }

    pub fn restart(&mut self, _settings: &[&str]) -> io::Result<()> {
        unreachable!("no server has started")
    }
}

fn unsupported() -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        "a temporary PostgreSQL server needs Unix",
    )
}
