//! The two ways in which Linux tells which pages of a file it has not written yet.
//!
//! `cachestat` would tell it directly, but has no safe wrapper; `FIEMAP` misses overwrites; and
//! `POSIX_FADV_DONTNEED` writes the pages that it is asked about.

use alloc::vec::Vec;
use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::path::Path;

/// The smallest size of a page, in bytes.
pub(super) const PAGE: usize = 4096;

/// A way to find the unwritten pages of a file.
#[derive(Clone, Copy)]
pub(super) enum Probe {
    /// It only reads, and works on ext4 and XFS.
    DirectRead,
    /// It also works on btrfs, and through the overlayfs of a container.
    Rewrite,
}

impl Probe {
    /// Returns a probe that tells unwritten pages from written ones in `directory`.
    pub(super) fn calibrate(directory: &Path) -> Option<Self> {
        fs::create_dir_all(directory).ok()?;
        let path = directory.join("calibration");
        let probes = [Self::DirectRead, Self::Rewrite];
        probes
            .into_iter()
            .find(|probe| probe.works_on(&path).unwrap_or(false))
    }

    /// Returns the offsets of the unwritten pages, ascending. It may omit pages that are equal to
    /// those of `durable`, an earlier content of the file.
    pub(super) fn unwritten_pages(self, path: &Path, durable: &[u8]) -> io::Result<Vec<usize>> {
        match self {
            #[cfg(target_os = "linux")]
            Self::DirectRead => linux::by_direct_reads(path),
            #[cfg(target_os = "linux")]
            Self::Rewrite => linux::by_rewrites(path, durable),
            #[cfg(not(target_os = "linux"))]
            Self::DirectRead | Self::Rewrite => {
                let _ = (path, durable);
                Err(io::ErrorKind::Unsupported.into())
            }
        }
    }

    fn works_on(self, path: &Path) -> io::Result<bool> {
        let mut file = File::create(path)?;

        // Another process may sync the whole file system at any time, so one sighting is enough.
        let (mut sees_writes, mut sees_syncs) = (false, true);
        for _ in 0..3 {
            file.rewind()?;
            file.write_all(&[1; PAGE])?;
            sees_writes |= self.unwritten_pages(path, &[])? == [0];
            file.sync_data()?;
            sees_syncs &= self.unwritten_pages(path, &[])?.is_empty();
        }
        Ok(sees_writes && sees_syncs)
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::Permissions;
    use std::io::{Read as _, SeekFrom};
    use std::os::unix::fs::PermissionsExt as _;

    use rustix::fs::{Mode, OFlags};
    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    use super::{File, PAGE, Path, Seek, Vec, fs, io};

    /// A direct read must wait until a dirty page is written, so with `RWF_NOWAIT` it fails with
    /// `EAGAIN` and leaves the page as it is. Otherwise a read of one byte is refused as
    /// misaligned, which spares the disk.
    pub(super) fn by_direct_reads(path: &Path) -> io::Result<Vec<usize>> {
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

    /// The kernel charges a thread for each clean page that it dirties. So a page was unwritten if
    /// a write to it costs nothing.
    pub(super) fn by_rewrites(path: &Path, durable: &[u8]) -> io::Result<Vec<usize>> {
        let file = open_for_writing(path)?;
        // The close of a further descriptor would write a file that was truncated.
        let mut content = Vec::new();
        (&file).read_to_end(&mut content)?;

        let mut unwritten = Vec::new();
        let mut clean_until = 0;
        for (page, offset) in content.chunks(PAGE).zip((0..).step_by(PAGE)) {
            if offset < clean_until || durable.get(offset..offset + page.len()) == Some(page) {
                continue;
            }
            match rewrite(&file, offset)? {
                Some(0) => unwritten.push(offset),
                // The kernel tracks an aligned group of pages as a unit, and charges all of it.
                Some(bytes) => {
                    clean_until = (offset + 1).next_multiple_of(bytes.next_power_of_two())
                }
                // The engine has truncated the file.
                None => break,
            }
        }

        // The next call must not find the pages that this one has dirtied. It then misses the
        // unwritten pages of this file, too. To dirty these again could undo a sync of the engine.
        if clean_until > 0 {
            file.sync_data()?;
        }
        Ok(unwritten)
    }

    /// Opens a file of this user, also if the engine has made it read-only.
    fn open_for_writing(path: &Path) -> io::Result<File> {
        let open = || File::options().read(true).write(true).open(path);
        open().or_else(|_| {
            let permissions = path.metadata()?.permissions();
            fs::set_permissions(path, Permissions::from_mode(0o600))?;
            let file = open();
            fs::set_permissions(path, permissions).and(file)
        })
    }

    /// Copies a byte onto itself, and returns the bytes that this has dirtied. The kernel copies
    /// within its cache, so this cannot undo a buffered write that the engine makes meanwhile.
    fn rewrite(mut file: &File, offset: usize) -> io::Result<Option<usize>> {
        let mut offset = file.seek(SeekFrom::Start(offset as u64))?;
        let before = dirtied_bytes()?;
        let copied = rustix::fs::sendfile(file, file, Some(&mut offset), 1)?;
        let charged = dirtied_bytes()?.wrapping_sub(before) as usize;
        Ok((copied > 0).then_some(charged))
    }

    fn dirtied_bytes() -> io::Result<u64> {
        let counters = fs::read_to_string("/proc/thread-self/io")?;
        let mut lines = counters.lines();
        let count = lines.find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
        count.ok_or_else(|| io::ErrorKind::Unsupported.into())
    }
}
