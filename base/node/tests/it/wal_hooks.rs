//! A directory that passes all operations on, and lets a test act on those of its files.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use synod_core::io::StorageSpace;
use synod_node::wal::{Directory, DirectoryLock, File};

/// The actions of a test. The directory and each open file have a clone.
pub(crate) trait Hooks: Clone + Debug + Send + Sync + 'static {
    fn after_open(&self) {}
    fn before_read(&self) {}
    fn before_write(&self) {}

    /// Opens the file for direct writes, which are not offered by default.
    fn open_direct(&self, _: &dyn Directory, _name: &str) -> Option<Arc<dyn File>> {
        None
    }

    /// Checks or fails a direct write.
    fn before_direct_write(&self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        Ok(())
    }

    /// Runs or skips the sync of a file.
    fn sync_file(&self, file: &dyn File) -> io::Result<()> {
        file.sync_data()
    }

    /// Runs or skips the sync of the directory.
    fn sync_dir(&self, directory: &dyn Directory) -> io::Result<()> {
        directory.sync_dir()
    }

    /// Measures the directory.
    fn space(&self) -> io::Result<Option<StorageSpace>> {
        Ok(None)
    }
}

/// A directory or a file with hooks.
#[derive(Debug)]
pub(crate) struct Hooked<T, H>(pub(crate) T, pub(crate) H);

impl<D, H: Hooks> Hooked<D, H> {
    fn file(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        let file = Arc::new(Hooked(file, self.1.clone()));
        self.1.after_open();
        file
    }
}

impl<D: Directory, H: Hooks> Directory for Hooked<D, H> {
    fn place(&self, name: &str) -> String {
        self.0.place(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.0.create(name).map(|file| self.file(file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.0.open(name).map(|file| self.file(file))
    }

    fn open_direct(&self, name: &str) -> Option<Arc<dyn File>> {
        let file = self.1.open_direct(&self.0, name)?;
        Some(Arc::new(DirectFile(file, self.1.clone())))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.1.sync_dir(&self.0)
    }

    fn lock(&self, name: &str) -> io::Result<Option<DirectoryLock>> {
        self.0.lock(name)
    }

    fn random(&self) -> u64 {
        self.0.random()
    }

    fn space(&self) -> io::Result<Option<StorageSpace>> {
        self.1.space()
    }
}

impl<H: Hooks> File for Hooked<Arc<dyn File>, H> {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.1.before_read();
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.1.before_write();
        self.0.write_at(bytes, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.1.sync_file(&*self.0)
    }

    fn is_in_place(&self, name: &str) -> Option<bool> {
        self.0.is_in_place(name)
    }
}

/// A file for direct writes, which the log uses for nothing else.
#[derive(Debug)]
struct DirectFile<H>(Arc<dyn File>, H);

impl<H: Hooks> File for DirectFile<H> {
    fn size(&self) -> io::Result<u64> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.1.before_direct_write(bytes, offset)?;
        self.0.write_at(bytes, offset)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
