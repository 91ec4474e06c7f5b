//! The factory for storages on real files.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use core::fmt::{self, Display};
use core::hash::BuildHasher;
use std::hash::RandomState;
use std::path::{Path, PathBuf};
use std::{env, fs};

use super::factories::ReopenStorage;
use super::page_cache::Durable;
use super::{Violation, rule, violation};
use crate::io::{LogStorage, StorageError};

/// A factory for storages that keep their files in a directory, through any engine.
///
/// ```no_run
/// # use synod_core::{conform, io::StorageError, mem::MemStorage};
/// # fn open(_: &std::path::Path) -> Result<MemStorage, StorageError> { unimplemented!() }
/// # async fn test() -> Result<(), conform::Violation> {
/// let storages = conform::OnDisk::new(|directory| open(directory));
/// conform::storage(storages, 7).await?;
/// # Ok(()) }
/// ```
///
/// # Power losses
///
/// When a write returns, the factory asks the kernel which pages of the files are unwritten. It
/// undoes their changes, and the suite opens the result. Files that the engine can do without may
/// therefore stay unsynced. This needs no privileges, but Linux and a file system such as ext4: not
/// tmpfs, and in a container a volume instead of overlayfs. The factory tries it on a file of its
/// own. If that fails, the suite checks the other rules and ends with [`rule::POWER_LOSS`].
///
/// It does not find:
///
/// - a missing sync of a directory, or of a file whose length alone has changed;
/// - data in the cache of the drive, as after `O_DIRECT` without a sync;
/// - unsynced files outside of the directory;
/// - a write that a crash tears: [`rule::TORN`] is skipped.
///
/// A page that one write syncs and then changes again counts as never synced, and so do neighbours
/// that the kernel tracks with it. For an engine that does so, implement [`ReopenStorage`].
pub struct OnDisk<F> {
    open: F,
    directory: Scratch,
    /// `None` if the file system does not show unwritten pages.
    durable: Option<Durable>,
    may_skip_durability: bool,
}

impl<F> OnDisk<F> {
    /// Creates the factory. `open` opens the storage in an existing directory, or creates it if the
    /// directory is empty. The directory is in that for temporary files, or beside the program if
    /// durability cannot be checked there. It is removed with the factory.
    ///
    /// An engine that opens asynchronously can do so in [`restore`](crate::Storage::restore).
    pub fn new<S, E>(open: F) -> Self
    where
        F: FnMut(&Path) -> Result<S, E>,
    {
        let directory = Scratch::under(&env::temp_dir());
        let factory = Self {
            open,
            durable: directory.calibrate(),
            directory,
            may_skip_durability: false,
        };

        // Temporary files are often in memory, where a sync does nothing.
        let program = env::current_exe().unwrap_or_default();
        match program.parent().filter(|_| factory.durable.is_none()) {
            Some(parent) if Scratch::under(parent).calibrate().is_some() => factory.under(parent),
            _ => factory,
        }
    }

    /// Keeps the storages in a new directory under `parent`.
    #[must_use]
    pub fn under(mut self, parent: impl AsRef<Path>) -> Self {
        self.directory = Scratch::under(parent.as_ref());
        self.durable = self.directory.calibrate();
        self
    }

    /// Lets the suite pass where it cannot check durability, and say so in its report. Where it
    /// can, it still does.
    #[must_use]
    pub const fn allow_unchecked_durability(mut self) -> Self {
        self.may_skip_durability = true;
        self
    }
}

#[async_trait::async_trait]
impl<F, S: LogStorage, E: Display> ReopenStorage for OnDisk<F>
where
    F: FnMut(&Path) -> Result<S, E> + Send,
{
    type Storage = S;

    async fn fresh(&mut self) -> Result<S, StorageError> {
        // Calibration leaves it to this call to report a directory that cannot be created.
        self.directory.run("create", fs::create_dir_all)?;
        self.directory.run("remove", fs::remove_dir_all)?;
        self.directory.run("create", fs::create_dir)?;
        self.reopen().await
    }

    async fn reopen(&mut self) -> Result<S, StorageError> {
        self.directory.run("open", &mut self.open)
    }

    fn note_durable_data(&mut self) -> Result<(), StorageError> {
        match &mut self.durable {
            Some(durable) => self.directory.run("read", |path| durable.observe(path)),
            None => Ok(()),
        }
    }

    async fn reopen_after_power_loss(&mut self) -> Result<Option<S>, StorageError> {
        if let Some(durable) = &self.durable
            && self.directory.run("write", |path| durable.restore(path))?
        {
            return self.reopen().await.map(Some);
        }
        Ok(None)
    }

    fn on_unchecked_durability(&self) -> Result<(), Violation> {
        let reason = match self.durable {
            _ if self.may_skip_durability => return Ok(()),
            Some(_) => "the storage keeps no data there",
            None => "that needs Linux and a file system such as ext4, which `under` selects",
        };
        let what = format!(
            "durability not checked in {}: {reason}. `allow_unchecked_durability` accepts this",
            self.directory.0.display()
        );
        Err(violation(rule::POWER_LOSS, what))
    }
}

impl<F> fmt::Debug for OnDisk<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OnDisk").field(&self.directory.0).finish()
    }
}

/// A directory that is removed with this value.
struct Scratch(PathBuf);

impl Scratch {
    fn under(parent: &Path) -> Self {
        let random = RandomState::new().hash_one(());
        Self(parent.join(format!("synod-conform-{random:016x}")))
    }

    fn calibrate(&self) -> Option<Durable> {
        fs::create_dir_all(&self.0).ok()?;
        Durable::calibrate(&self.0).ok()?.then(Durable::default)
    }

    /// Runs an operation on the directory, and names both in its error.
    fn run<'a, T, E: Display>(
        &'a self,
        operation: &'static str,
        run: impl FnOnce(&'a Path) -> Result<T, E>,
    ) -> Result<T, StorageError> {
        run(&self.0).map_err(|error| StorageError::Io {
            operation,
            place: self.0.display().to_string(),
            reason: error.to_string(),
        })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
