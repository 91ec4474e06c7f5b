//! The content that a power loss would leave of a directory: its files without the pages that the
//! kernel has not written yet.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use std::fs::{self, File};
use std::io::{self, Seek, Write};
#[cfg(target_os = "linux")]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The smallest size of a page, in bytes.
const PAGE: usize = 4096;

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
    /// Returns whether unwritten pages can be told from written ones in `directory`.
    pub(super) fn calibrate(directory: &Path) -> io::Result<bool> {
        fs::create_dir_all(directory)?;
        let path = directory.join("calibration");
        let mut file = File::create(&path)?;

        // Another process may sync the whole file system at any time, so one sighting is enough.
        let (mut sees_writes, mut sees_syncs) = (false, true);
        for _ in 0..3 {
            file.rewind()?;
            file.write_all(&[1; PAGE])?;
            sees_writes |= unwritten_pages(&path)? == [0];
            file.sync_data()?;
            sees_syncs &= unwritten_pages(&path)?.is_empty();
        }
        Ok(sees_writes && sees_syncs)
    }

    /// Takes over the written pages of `directory`. The others keep their earlier content.
    pub(super) fn observe(&mut self, directory: &Path) -> io::Result<()> {
        for _ in 0..ATTEMPTS {
            match self.read(directory) {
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
    pub(super) fn restore(&mut self, directory: &Path) -> io::Result<bool> {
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
        self.observe(directory)?;
        Ok(has_data)
    }

    /// Returns `false`, and changes nothing, if the directory has changed meanwhile.
    fn read(&mut self, directory: &Path) -> io::Result<bool> {
        // Ask about all files before reading any, to be faster than a sync in the background.
        let names = list(directory)?;
        let mut unwritten = Vec::new();
        for (path, file) in &names {
            if let Some((inode, _)) = file {
                unwritten.push((path, *inode, unwritten_pages(path)?));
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
            let earlier = self.files.get(&inode).map_or(&[][..], |(_, bytes)| bytes);
            files.insert(inode, (File::open(path)?, revert(content, &pages, earlier)));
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

/// Returns the offsets of the pages that are dirty or being written.
///
/// A direct read must wait until such a page is written, so with `RWF_NOWAIT` it fails with
/// `EAGAIN` and leaves the page as it is. Otherwise a read of one byte is refused as misaligned,
/// which spares the disk. `cachestat` tells the same, but has no safe wrapper; `FIEMAP` misses
/// overwrites; and `POSIX_FADV_DONTNEED` writes the pages that it is asked about.
#[cfg(target_os = "linux")]
pub(super) fn unwritten_pages(path: &Path) -> io::Result<Vec<usize>> {
    use rustix::fs::{Mode, OFlags};
    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    let flags = OFlags::DIRECT | OFlags::NOATIME | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    let would_wait = |offset: &usize| {
        let mut byte = [0];
        let into = &mut [io::IoSliceMut::new(&mut byte)];
        preadv2(&file, into, *offset as u64, ReadWriteFlags::NOWAIT) == Err(Errno::AGAIN)
    };

    let offsets = (0..file.metadata()?.len() as usize).step_by(PAGE);
    Ok(offsets.filter(would_wait).collect())
}

#[cfg(not(target_os = "linux"))]
pub(super) fn unwritten_pages(_: &Path) -> io::Result<Vec<usize>> {
    Err(io::ErrorKind::Unsupported.into())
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
