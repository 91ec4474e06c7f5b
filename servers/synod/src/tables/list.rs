//! The engine's list of the files of a tree, which no documented call checks or returns.
//!
//! The file `current` has the number and the checksum of the list, and the engine reads only the
//! number. It would delete each file that a damaged list omits, and begin a new tree if `current` is
//! missing.

use std::path::Path;
use std::{fs, io};

use xxhash_rust::xxh3::xxh3_128;

use super::fault::{Fault, Result};

/// Files with disjoint keys, in the order of those keys.
pub(super) type Run = Vec<Listed>;

/// A sorted file.
pub(super) struct Listed {
    /// Its name in the directory `tables`.
    pub(super) id: u64,
    /// The number to add to the sequence number of each of its entries.
    pub(super) base: u64,
}

/// Returns the bytes of the list that the file `current` names, if they have its checksum.
pub(super) fn read(tree: &Path, current: &str) -> Result<Vec<u8>> {
    let read = |name: &str| {
        fs::read(tree.join(name)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Fault::Damaged(format!("the file `{name}` is missing")),
            _ => error.into(),
        })
    };
    let current = read(current)?;
    let Some((number, checksum)) = current.split_first_chunk() else {
        return Err(Fault::Damaged("the file `current` is cut short".into()));
    };
    let name = format!("v{}", u64::from_le_bytes(*number));
    let list = read(&name)?;
    if !checksum.starts_with(&xxh3_128(&list).to_le_bytes()) {
        return Err(Fault::Damaged(format!("the checksum of `{name}` is wrong")));
    }
    Ok(list)
}

/// Returns the runs of all levels.
///
/// A list begins with its format, the version of the engine as text, and four settings. Each of the
/// seven levels then has its number of runs, and each run its number of files.
pub(super) fn runs(list: &[u8]) -> Option<Vec<Run>> {
    let version = list.strip_prefix(&[3])?;
    let settings = version.iter().position(|byte| *byte == 0)?;
    let mut rest = version[settings..].strip_prefix(&[0, 7, 0, 7])?;
    let mut runs = Vec::new();
    for _level in 0..7 {
        for _run in 0..*rest.split_off_first()? {
            let count = u32::from_le_bytes(*rest.split_off(..4)?.first_chunk()?);
            let files = (0..count).map(|_| {
                let file = rest.split_off(..33)?;
                Some(Listed {
                    id: u64::from_le_bytes(*file.first_chunk()?),
                    base: u64::from_le_bytes(*file.last_chunk()?),
                })
            });
            runs.push(files.collect::<Option<_>>()?);
        }
    }
    Some(runs)
}
