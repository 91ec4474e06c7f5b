//! The write-ahead log on a disk whose syncs block their thread for at least 2 ms.

use std::io::Result;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod::core::io::StorageSpace;
use synod::node::wal::{Directory, DirectoryLock, File, OsDirectory, Wal, WalConfig};

const SYNC: Duration = Duration::from_millis(2);

#[derive(Debug)]
struct Slow<T>(T);

pub fn open(path: &str) -> synod_bench::Result<Wal> {
    let directory = Arc::new(Slow(OsDirectory::new(path)?));
    Ok(Wal::open_on(directory, WalConfig::default())?.0)
}

fn slowly(sync: impl FnOnce() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    sync().map(|()| std::thread::sleep(SYNC.saturating_sub(start.elapsed())))
}

fn wrap(file: Arc<dyn File>) -> Arc<dyn File> {
    Arc::new(Slow(file))
}

impl Directory for Slow<OsDirectory> {
    fn place(&self, name: &str) -> String {
        self.0.place(name)
    }

    fn list(&self) -> Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> Result<Arc<dyn File>> {
        self.0.create(name).map(wrap)
    }

    fn open(&self, name: &str) -> Result<Arc<dyn File>> {
        self.0.open(name).map(wrap)
    }

    fn open_direct(&self, name: &str) -> Option<Arc<dyn File>> {
        self.0.open_direct(name).map(wrap)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> Result<()> {
        slowly(|| self.0.sync_dir())
    }

    fn lock(&self, name: &str) -> Result<Option<DirectoryLock>> {
        self.0.lock(name)
    }

    fn random(&self) -> u64 {
        self.0.random()
    }

    fn space(&self) -> Result<Option<StorageSpace>> {
        self.0.space()
    }
}

impl File for Slow<Arc<dyn File>> {
    fn size(&self) -> Result<u64> {
        self.0.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<()> {
        slowly(|| self.0.sync_data())
    }
}
