//! The repair of a journal that a power cut has torn.
//!
//! fjall cuts an incomplete batch off its journal, but refuses a complete one with a wrong checksum.
//! That happens if the disk has written the end of an unsynced batch, and not a page in its middle.
//! One power cut could do so on all nodes.
//!
//! A cut leaves the tables at an earlier commit. If rot makes it remove a synced commit, the node
//! finds its tables behind its marker, and gets them from a peer.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

/// Cuts the newest journal of a database before its first unsound batch. Older ones were synced.
pub(super) fn cut(database: &Path) -> io::Result<()> {
    let number = |entry: io::Result<fs::DirEntry>| -> Option<u64> {
        entry
            .ok()?
            .file_name()
            .to_str()?
            .strip_suffix(".jnl")?
            .parse()
            .ok()
    };
    let newest = fs::read_dir(database)?.filter_map(number).max();
    let path = database.join(format!("{}.jnl", newest.unwrap_or(0)));
    let bytes = fs::read(&path)?;
    let mut sound = 0;
    while let Some(length) = batch_length(&bytes[sound..]) {
        sound += length;
    }
    let file = File::options().write(true).open(path)?;
    file.set_len(sound as u64)?;
    file.sync_all()
}

/// Returns the length of the first batch, if it is sound.
///
/// | part | tag | bytes | fields, by their offset |
/// |---|---|---|---|
/// | start | 1 | 13 | |
/// | each item | 2 | 21, its key and its value | 11: length of the key; 17: length of the value |
/// | end | 3 | 13 | 1: checksum of the items |
fn batch_length(bytes: &[u8]) -> Option<usize> {
    let items = bytes.strip_prefix(&[1])?.get(12..)?;
    let mut rest = items;
    while let Some((head @ [2, ..], body)) = rest.split_first_chunk::<21>() {
        let key = u16::from_le_bytes(*head[11..].first_chunk()?);
        let value = u32::from_le_bytes(*head[17..].first_chunk()?);
        rest = body.get(key.into()..)?.get(value as usize..)?;
    }
    let checksum = xxh3_64(&items[..items.len() - rest.len()]).to_le_bytes();
    let after = rest.strip_prefix(&[3])?.strip_prefix(&checksum)?.get(4..)?;
    Some(bytes.len() - after.len())
}
