//! Small files beside the log.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

/// Writes a file durably. A crash leaves the old content or the new one.
pub(crate) fn replace_file(directory: &Path, name: &str, content: &str) -> io::Result<()> {
    let staged = directory.join(name).with_extension("new");
    let mut file = File::create(&staged)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(staged, directory.join(name))?;
    #[cfg(unix)]
    File::open(directory)?.sync_all()?;
    Ok(())
}
