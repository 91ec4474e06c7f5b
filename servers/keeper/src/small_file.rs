//! Files of settings and of certificates, which are read whole.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The largest file. The limit stops the mistake of naming a snapshot or a device.
const MAX_BYTES: u64 = 1 << 20;

/// Returns the bytes of a file. This blocks.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(MAX_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > MAX_BYTES {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(bytes)
}
