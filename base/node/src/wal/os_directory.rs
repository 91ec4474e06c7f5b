//! The file layer on the operating system.

use alloc::sync::Arc;
use core::hash::{BuildHasher, Hasher};
use std::fs::{self, OpenOptions, TryLockError};
use std::hash::RandomState;
use std::io;
use std::path::{Path, PathBuf};

use synod_core::io::StorageSpace;
use synod_store::system::{self as files, retry_in_use};

use super::descriptors::Reserve;
use super::directory::{Directory, DirectoryLock, File};
use super::system;

/// A directory of the operating system.
///
/// All such directories of a process share a reserve of 16 file descriptors. So a log can start its
/// next segment even if connections and other files have used all others.
#[derive(Clone, Debug)]
pub struct OsDirectory {
    directory: PathBuf,
    /// The path with its symbolic links, which the next start will follow.
    given: PathBuf,
    reserve: Arc<Reserve>,
}

impl OsDirectory {
    /// Opens the directory at `path`, and creates it with its parents if it does not exist. A
    /// relative path is resolved now, so later changes of the working directory have no effect.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    pub fn new(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        let existing = path.ancestors().find(|above| above.is_dir());
        let existing = files::resolve(existing.unwrap_or_else(|| Path::new(".")))?;
        fs::create_dir_all(path)?;
        let directory = files::resolve(path)?;
        let reserve = Reserve::shared();
        sync_names(&directory, &existing, &reserve)?;
        Ok(Self {
            directory,
            given: std::path::absolute(path)?,
            reserve,
        })
    }

    fn open_file(&self, name: &str, options: &OpenOptions) -> io::Result<fs::File> {
        let path = self.directory.join(name);
        retry_in_use(|| self.reserve.open(|| options.open(&path)))
    }

    fn file(&self, name: &str, file: fs::File) -> Arc<dyn File> {
        Arc::new(OsFile {
            has_identity: system::leads_to(&self.directory.join(name), &file).unwrap_or(true),
            directory: self.clone(),
            file,
            _refill: Refill(Arc::clone(&self.reserve)),
        })
    }

    fn options() -> OpenOptions {
        let mut options = files::private_file();
        options.read(true).write(true);
        options
    }
}

/// Makes the names of `directory` and its parents durable, each of which is an entry in the
/// directory above.
///
/// This call may have created those below `existing`, so they must be synced. The others are synced
/// as far as possible. This is also necessary if all exist already, because an earlier process may
/// have created them and died before the sync.
fn sync_names(directory: &Path, existing: &Path, reserve: &Reserve) -> io::Result<()> {
    for above in directory.ancestors().skip(1) {
        // A mount point is not an entry of this file system.
        if system::is_other_volume(above, directory)? {
            break;
        }
        match sync_directory(above, reserve) {
            // This process did not create the directories above `existing`. It may be unable
            // to sync them.
            Err(error) if system::is_unsyncable(&error) && !above.starts_with(existing) => {}
            synced => synced?,
        }
    }
    Ok(())
}

fn sync_directory(path: &Path, reserve: &Reserve) -> io::Result<()> {
    let synced = reserve.open(|| files::sync_directory(path));
    reserve.fill();
    synced
}

impl Directory for OsDirectory {
    fn place(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            // The log has no files whose names are not UTF-8.
            names.extend(entry?.file_name().into_string());
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = self.open_file(name, Self::options().create(true).truncate(true))?;
        Ok(self.file(name, file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = self.open_file(name, &Self::options())?;
        Ok(self.file(name, file))
    }

    fn open_direct(&self, name: &str) -> Option<Arc<dyn File>> {
        // The log works without this descriptor, so it takes none from the reserve.
        system::open_direct(&self.directory.join(name)).map(|file| self.file(name, file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        files::rename(self.directory.join(from), self.directory.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        files::remove_file(self.directory.join(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        sync_directory(&self.directory, &self.reserve)
    }

    fn lock(&self, name: &str) -> io::Result<Option<DirectoryLock>> {
        let file = self.open_file(name, Self::options().create(true).truncate(false))?;
        held(file.try_lock(), file)
    }

    fn random(&self) -> u64 {
        // The keys of the standard hasher are random numbers of the operating system.
        RandomState::new().build_hasher().finish()
    }

    fn space(&self) -> io::Result<Option<StorageSpace>> {
        let mut space = StorageSpace::default();
        let entries = fs::read_dir(&self.directory)?;
        // On Windows, an entry has the length from before its file was opened.
        let lengths = entries.map(|entry| entry?.path().symlink_metadata().map(|file| file.len()));
        // Another part of the program may remove its own file meanwhile.
        space.used_bytes = lengths.flatten().sum();
        space.free_bytes = system::free_bytes(&self.directory);
        Ok(Some(space))
    }
}

/// A directory whose files are opened without the right to write.
#[derive(Debug)]
pub(super) struct ReadOnlyDirectory(OsDirectory);

impl ReadOnlyDirectory {
    pub(super) fn new(path: &Path) -> Self {
        Self(OsDirectory {
            directory: path.into(),
            given: path.into(),
            reserve: Reserve::shared(),
        })
    }
}

impl Directory for ReadOnlyDirectory {
    fn place(&self, name: &str) -> String {
        self.0.place(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, _: &str) -> io::Result<Arc<dyn File>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = self.0.open_file(name, OpenOptions::new().read(true))?;
        Ok(self.0.file(name, file))
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    /// Takes a lock that excludes a writer and no other reader.
    fn lock(&self, name: &str) -> io::Result<Option<DirectoryLock>> {
        match self.0.open_file(name, OpenOptions::new().read(true)) {
            Ok(file) => held(file.try_lock_shared(), file),
            // A copy may lack the file. A writer would have created it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Some(Box::new(()))),
            Err(error) => Err(error),
        }
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}

/// Turns an attempt to lock `file` into the result of [`Directory::lock`].
fn held(attempt: Result<(), TryLockError>, file: fs::File) -> io::Result<Option<DirectoryLock>> {
    match attempt {
        Ok(()) => Ok(Some(Box::new(Locked(file)))),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// A file that is unlocked when dropped. Closing it is not enough: a child process has copies of
/// all descriptors until its `exec`, and each copy keeps the lock.
#[derive(Debug)]
struct Locked(fs::File);

impl Drop for Locked {
    fn drop(&mut self) {
        // If this fails, the lock ends with the last descriptor.
        drop(self.0.unlock());
    }
}

/// An open file. Its fields are dropped in order: the file is closed first, so that the reserve can
/// take its descriptor.
#[derive(Debug)]
struct OsFile {
    file: fs::File,
    /// `false` if the file system gives a file and its name different numbers from the start.
    has_identity: bool,
    directory: OsDirectory,
    _refill: Refill,
}

#[derive(Debug)]
struct Refill(Arc<Reserve>);

impl Drop for Refill {
    fn drop(&mut self) {
        self.0.fill();
    }
}

impl File for OsFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            match retry_in_use(|| {
                system::read_at(&self.file, &mut buffer[done..], offset + done as u64)
            }) {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match retry_in_use(|| {
                system::write_at(&self.file, &bytes[done..], offset + done as u64)
            }) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => done += written,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        retry_in_use(|| self.file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn evict(&self) {
        system::evict(&self.file);
    }

    fn is_in_place(&self, name: &str) -> Option<bool> {
        use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
        let is_in = |directory: &Path| match system::leads_to(&directory.join(name), &self.file) {
            Ok(is_same) => Some(is_same || !self.has_identity),
            // A copy may belong to another user. Windows denies access to a deleted file.
            Err(it) => {
                matches!(it.kind(), NotFound | NotADirectory | PermissionDenied).then_some(false)
            }
        };
        // A link may go with the directory of an old release, and the files stay where they are.
        let (resolved, given) = (&self.directory.directory, &self.directory.given);
        Some(is_in(resolved)? && (given == resolved || !given.is_dir() || is_in(given)?))
    }
}

#[cfg(test)]
mod tests {
    use super::{fs, held};

    #[test]
    fn a_lock_ends_although_a_child_has_a_copy_of_its_descriptor() {
        let directory = tempfile::tempdir().unwrap();
        let open = || fs::File::create(directory.path().join("lock")).unwrap();
        let file = open();
        let _copy = file.try_clone().unwrap();
        let lock = held(file.try_lock(), file).unwrap();
        assert!(open().try_lock().is_err());
        drop(lock);
        open().try_lock().unwrap();
    }
}
