//! Small files beside the log.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

/// Writes a file durably. A crash or an error leaves the old content or the new one. The error names the file.
pub(crate) fn replace_file(
    directory: &Path,
    name: &str,
    content: impl AsRef<[u8]>,
) -> io::Result<()> {
    let path = directory.join(name);
    let staged = path.with_extension("new");
    let replace = || {
        let mut file = File::create(&staged)?;
        file.write_all(content.as_ref())?;
        file.sync_all()?;
        fs::rename(&staged, &path)?;
        sync_directory(directory)
    };
    replace().map_err(|error: io::Error| {
        fs::remove_file(&staged).ok();
        let why =
            format!("cannot write {path:?}: {error}; check the free space and the permissions");
        io::Error::new(error.kind(), why)
    })
}

/// Makes the names in a directory durable, where the system has a call for that.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}
