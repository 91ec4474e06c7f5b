//! The test server on Windows, where tests that need one compile and cannot start it.

use std::io;
use std::path::PathBuf;

/// A temporary MariaDB or MySQL server. It needs Unix, so here each start fails.
#[derive(Debug)]
pub struct TestServer(());

#[allow(
    missing_docs,
    clippy::needless_pass_by_ref_mut,
    reason = "the signatures of Unix"
)]
impl TestServer {
    pub fn program() -> io::Result<PathBuf> {
        Err(unsupported())
    }

    pub fn mysql_program() -> io::Result<PathBuf> {
        Err(unsupported())
    }

    pub fn start() -> io::Result<Self> {
        Err(unsupported())
    }

    pub fn start_mysql() -> io::Result<Self> {
        Err(unsupported())
    }

    pub fn is_mysql(&self) -> bool {
        unreachable!("no server has started")
    }

    pub fn url(&self) -> String {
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
        "a temporary MariaDB or MySQL server needs Unix",
    )
}
