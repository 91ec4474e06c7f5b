//! The command to found a cluster as a file in the directory, and what a server says about it.
//!
//! The file counts only if it appears while the node waits, and the node deletes it before it acts.
//! So neither a restart nor a copy of the directory repeats the command.

use core::fmt::Display;
use core::time::Duration;
use std::path::Path;
use std::{fs, io};

use synod_store::system::remove_file;

/// The name of the file.
pub const INIT_FILE: &str = "init";

/// The time between two looks for the file, and between two attempts to found.
pub const INTERVAL: Duration = Duration::from_millis(500);

/// How long the command waits for absent founders, as `synod-ctl init` does.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The warning about a file that is older than the start of the node.
pub const TOO_EARLY: &str = "has deleted the file `init`, which counts only if you create it while \
    the node waits for its first cluster";

/// Deletes the file, and returns whether it was there. A file with content may be the
/// application's, and stays. This blocks.
///
/// # Errors
///
/// The file cannot be deleted.
pub fn take_file(directory: &Path) -> io::Result<bool> {
    let path = directory.join(INIT_FILE);
    if !fs::metadata(&path).is_ok_and(|it| it.is_file() && it.len() == 0) {
        return Ok(false);
    }
    let failed = |error| io::Error::other(format!("cannot delete {path:?}: {error}"));
    remove_file(&path).map(|()| true).map_err(failed)
}

/// Returns the reason why a node waits for the `command` of an operator.
#[must_use]
pub fn awaits(command: &str) -> String {
    format!(
        "is empty, and waits for {command}: run that only for a new cluster. Otherwise check that \
         its volume is mounted, and if all volumes are lost, restore a backup"
    )
}

/// Returns the warning about a file that has had no effect.
#[must_use]
pub fn failed(why: impl Display) -> String {
    format!("has deleted the file `{INIT_FILE}`, and founded no cluster: {why}")
}
