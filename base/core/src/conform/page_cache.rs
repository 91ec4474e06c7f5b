//! The content that a power loss would leave of a directory: its files without the pages that the
//! kernel has not written yet.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use std::fs::{self, File};
use std::io::{self, Write};
#[cfg(target_os = "linux")]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::unwritten::{PAGE, Probe};

/// How often a directory is read while a thread of the engine keeps changing it.
const ATTEMPTS: usize = 100;

/// The durable content of a directory at its last observation.
#[derive(Default)]
pub(super) struct Durable {
    /// The files that the storage replaces without a sync. Their pages prove nothing.
    pub(super) unsynced: BTreeSet<PathBuf>,
    pub(super) names: Names,
    /// The files by inode, so that a file keeps its content when it is renamed. Each stays open, or
    /// a new file could get its inode.
    files: BTreeMap<u64, (File, Vec<u8>)>,
}

/// The paths in a directory, parents first: files with inode and length, directories with `None`.
type Names = BTreeMap<PathBuf, Option<(u64, u64)>>;

impl Durable {
    /// Takes over the written pages of `directory`. The others keep their earlier content.
    pub(super) fn observe(&mut self, directory: &Path, probe: Probe) -> io::Result<()> {
        for _ in 0..ATTEMPTS {
            match self.read(directory, probe) {
                Ok(true) => return Ok(()),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                // A mix of files from before and after a compaction is no state of the directory.
                _ => {}
            }
        }
        Err(io::Error::other("the files never stop changing"))
    }

    /// Replaces the files of `directory` by their durable content. Returns `false` if they were
    /// empty: the storage keeps its data elsewhere.
    pub(super) fn restore(&mut self, directory: &Path, probe: Probe) -> io::Result<bool> {
        let has_data = list(directory)?.values().flatten().any(|(_, len)| *len > 0);
        fs::remove_dir_all(directory)?;
        fs::create_dir(directory)?;

        for (path, file) in &self.names {
            let Some((inode, _)) = file else {
                fs::create_dir(path)?;
                continue;
            };
            // The kernel would track the pages of one large write as a unit.
            let mut file = File::create(path)?;
            for page in self.files[inode].1.chunks(PAGE) {
                file.write_all(page)?;
            }
            file.sync_data()?;
        }

        // The new files have other inodes, and a start may dirty their pages.
        self.observe(directory, probe)?;
        Ok(has_data)
    }

    /// Returns `false`, and changes nothing, if the directory has changed meanwhile.
    fn read(&mut self, directory: &Path, probe: Probe) -> io::Result<bool> {
        let earlier = |inode: u64| self.files.get(&inode).map_or(&[][..], |(_, bytes)| bytes);

        // Ask about all files before reading any, to be faster than a sync in the background.
        let names = list(directory)?;
        let mut unwritten = Vec::new();
        for (path, file) in &names {
            if let Some((inode, _)) = file {
                unwritten.push((path, *inode, probe.unwritten_pages(path, earlier(*inode))?));
            }
        }

        let mut files = BTreeMap::new();
        for (path, inode, mut pages) in unwritten {
            let content = fs::read(path)?;
            if self.unsynced.contains(path)
                && let Some(Some((former, _))) = self.names.get(path)
                && self.files[former].1 != content
            {
                pages = (0..content.len()).step_by(PAGE).collect();
            }
            let durable = revert(content, &pages, earlier(inode));
            files.insert(inode, (File::open(path)?, durable));
        }

        let is_steady = names == list(directory)?;
        if is_steady {
            (self.names, self.files) = (names, files);
        }
        Ok(is_steady)
    }
}

pub(super) fn list(directory: &Path) -> io::Result<Names> {
    let mut names = Names::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let metadata = path.metadata()?;
        if metadata.is_dir() {
            names.extend(list(&path)?);
            names.insert(path, None);
        } else if metadata.is_file() {
            #[cfg(target_os = "linux")]
            names.insert(path, Some((metadata.ino(), metadata.len())));
        }
    }
    Ok(names)
}

/// Gives the pages at these ascending offsets their earlier content. Without one, they are cut from
/// the end of the file, and zeros elsewhere.
fn revert(mut content: Vec<u8>, pages: &[usize], earlier: &[u8]) -> Vec<u8> {
    for &start in pages.iter().rev() {
        if content.len() <= start + PAGE {
            content.truncate(start.max(earlier.len()));
        }
        for (at, byte) in content.iter_mut().enumerate().skip(start).take(PAGE) {
            *byte = earlier.get(at).copied().unwrap_or(0);
        }
    }
    content
}
