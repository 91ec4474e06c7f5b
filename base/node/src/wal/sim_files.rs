//! A simulated directory with crashes, torn writes, failures, full disks and damage, for tests.
//!
//! A file has two images, the one that programs see and the one on the disk, and a list of the
//! sectors in which they differ. A sync copies these sectors. A failed sync clears the list and
//! copies only some of them, so that the images differ and no later sync repairs it (Rebello et
//! al., ATC 2020). After a loss of power, each of these sectors may be old, new, torn or garbage,
//! and names that were not synced may be lost.
//!
//! ```
//! use synod_core::machine::Rng;
//! use synod_node::wal::sim_files::SimFiles;
//! use synod_node::wal::{Engine, WalConfig};
//! use std::sync::Arc;
//!
//! let files = SimFiles::new(7);
//! let (engine, _) = Engine::open(Arc::new(files.clone()), WalConfig::default())?;
//! let files = files.power_loss(&mut Rng::new(1));
//! drop(engine);
//! assert!(Engine::open(Arc::new(files), WalConfig::default()).is_ok());
//! # Ok::<(), synod_core::io::StorageError>(())
//! ```

mod inode;
mod outcomes;
mod survival;
mod world;

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use synod_core::machine::Rng;

use super::directory::{Directory, DirectoryLock, File};
pub use outcomes::Moment;
pub use world::{Fault, Operation};
use world::{InodeId, World};

/// A directory in memory, as one process sees it. Clones are the same directory. After
/// [`kill`](Self::kill) or [`power_loss`](Self::power_loss), only their result can be used.
#[derive(Clone, Debug)]
pub struct SimFiles {
    world: Arc<Mutex<World>>,
    life: u64,
}

impl SimFiles {
    /// Makes an empty directory. `seed` determines the numbers of [`Directory::random`] and the
    /// effects of failed writes and syncs.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            world: Arc::new(Mutex::new(World::new(seed))),
            life: 0,
        }
    }

    /// Offers [`Directory::open_direct`] from now on, as a directory on Linux does. A torn write
    /// then spares its leading bytes that the file already had, and may still damage all others.
    #[must_use]
    pub fn with_direct_writes(self) -> Self {
        self.lock().has_direct_writes = true;
        self
    }

    /// Ends the process but not the machine, and returns the directory for the next process. It
    /// sees all written data, of which only synced data are durable.
    #[must_use]
    pub fn kill(&self) -> Self {
        let life = self.lock().next_life();
        Self {
            world: Arc::clone(&self.world),
            life,
        }
    }

    /// Ends the process by a loss of power, and returns the directory for the next one. Any part of
    /// the unsynced data may survive.
    #[must_use]
    pub fn power_loss(&self, rng: &mut Rng) -> Self {
        let life = {
            let mut world = self.lock();
            world.lose_power(rng);
            world.next_life()
        };
        Self {
            world: Arc::clone(&self.world),
            life,
        }
    }

    /// Returns an independent copy, for example to try several continuations.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self {
            world: Arc::new(Mutex::new(self.lock().clone())),
            life: self.life,
        }
    }

    /// Plans a fault for an operation, counted from 0 over all processes, if this process gets to
    /// it.
    pub fn fault_at(&self, operation: u64, fault: Fault) {
        self.lock().plan(operation, fault);
    }

    /// Returns the number of operations so far.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.lock().trace().len() as u64
    }

    /// Returns all operations so far.
    #[must_use]
    pub fn trace(&self) -> Vec<Operation> {
        self.lock().trace().to_vec()
    }

    /// Sets the most bytes of all files together.
    pub fn set_capacity(&self, bytes: u64) {
        self.lock().set_capacity(bytes);
    }

    /// Returns all files with their lengths in bytes.
    #[must_use]
    pub fn files(&self) -> Vec<(String, u64)> {
        self.lock().files()
    }

    /// Returns the contents of a file that programs see.
    ///
    /// # Panics
    ///
    /// If there is no such file.
    #[must_use]
    pub fn contents(&self, name: &str) -> Vec<u8> {
        self.lock().contents(name)
    }

    /// Flips a bit, on the disk and for programs.
    ///
    /// # Panics
    ///
    /// If there is no such file or it is shorter.
    pub fn flip(&self, name: &str, offset: u64, bit: u8) {
        self.lock().flip(name, offset, bit);
    }

    /// Sets the contents of a file, on the disk and for programs, as an operator might.
    pub fn put(&self, name: &str, contents: &[u8]) {
        self.lock().put(name, contents);
    }

    /// Truncates a file, on the disk and for programs, as a broken file system might.
    ///
    /// # Panics
    ///
    /// If there is no such file.
    pub fn cut(&self, name: &str, len: u64) {
        self.lock().cut(name, len);
    }

    /// Removes a file, as an operator might.
    ///
    /// # Panics
    ///
    /// If there is no such file.
    pub fn lose(&self, name: &str) {
        self.lock().lose(name);
    }

    fn lock(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, inode: InodeId) -> Arc<dyn File> {
        Arc::new(SimFile {
            files: self.clone(),
            inode,
        })
    }
}

impl Directory for SimFiles {
    fn place(&self, name: &str) -> String {
        alloc::format!("sim/{name}")
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut world = self.lock();
        world.attempt(self.life, "list", "")?;
        Ok(world.files().into_iter().map(|(name, _)| name).collect())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let mut world = self.lock();
        world.attempt(self.life, "create", name)?;
        let inode = world.create(name);
        drop(world);
        Ok(self.file(inode))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let mut world = self.lock();
        world.attempt(self.life, "open", name)?;
        let inode = world.find(name)?;
        drop(world);
        Ok(self.file(inode))
    }

    fn open_direct(&self, name: &str) -> Option<Arc<dyn File>> {
        let is_offered = self.lock().has_direct_writes;
        is_offered.then(|| self.open(name).ok())?
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut world = self.lock();
        world.attempt(self.life, "rename", to)?;
        world.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut world = self.lock();
        world.attempt(self.life, "remove", name)?;
        world.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut world = self.lock();
        world.attempt(self.life, "sync_dir", "")?;
        world.sync_dir();
        Ok(())
    }

    fn lock(&self, name: &str) -> io::Result<Option<DirectoryLock>> {
        let mut world = Self::lock(self);
        world.attempt(self.life, "lock", name)?;
        if !world.take_lock(name) {
            return Ok(None);
        }
        Ok(Some(Box::new(SimLock {
            files: self.clone(),
            name: name.to_string(),
        })))
    }

    fn random(&self) -> u64 {
        Self::lock(self).random()
    }
}

#[derive(Debug)]
struct SimLock {
    files: SimFiles,
    name: String,
}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.files.lock().drop_lock(self.files.life, &self.name);
    }
}

#[derive(Debug)]
struct SimFile {
    files: SimFiles,
    inode: InodeId,
}

impl SimFile {
    fn world(&self) -> MutexGuard<'_, World> {
        SimFiles::lock(&self.files)
    }
}

impl File for SimFile {
    fn size(&self) -> io::Result<u64> {
        let mut world = self.world();
        world.attempt_on(self.files.life, "size", self.inode)?;
        Ok(world.inode(self.inode).size())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut world = self.world();
        world.attempt_on(self.files.life, "read", self.inode)?;
        Ok(world.inode(self.inode).read(buffer, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut world = self.world();
        let failed = world.attempt_on(self.files.life, "write", self.inode);
        let room = world.room(self.inode, offset);
        // A failed write has written a part of its bytes.
        let fits = usize::try_from(room).unwrap_or(usize::MAX).min(bytes.len());
        let part = match &failed {
            Ok(()) => fits,
            Err(_) if world.is_alive(self.files.life) => world.below(fits as u64 + 1),
            Err(_) => 0,
        };
        let spared = match world.has_direct_writes {
            true => world.inode(self.inode).repeated(&bytes[..part], offset),
            false => 0,
        };
        let inode = world.inode(self.inode);
        inode.write(&bytes[spared..part], offset + spared as u64);
        failed?;
        if part < bytes.len() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut world = self.world();
        world.attempt_on(self.files.life, "set_len", self.inode)?;
        world.inode(self.inode).set_len(len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut world = self.world();
        let attempted = world.attempt_on(self.files.life, "sync", self.inode);
        match attempted {
            Ok(()) => world.inode(self.inode).sync(),
            Err(_) if world.is_alive(self.files.life) => world.fail_sync(self.inode),
            Err(_) => {}
        }
        attempted
    }
}
