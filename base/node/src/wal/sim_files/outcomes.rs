//! All possible outcomes of faults, for exhaustive exploration.

use alloc::sync::Arc;
use std::sync::Mutex;

use super::SimFiles;
use super::world::{Operation, World};

/// The state of all files before an operation that changes something.
#[derive(Clone, Debug)]
pub struct Moment {
    /// The operation that follows.
    pub next: Operation,
    /// An independent copy of all files at that time.
    pub files: SimFiles,
}

impl SimFiles {
    /// Starts to keep a [`Moment`] for each operation that changes something.
    pub fn keep_moments(&self) {
        self.lock().moments = Some(Vec::new());
    }

    /// Returns the kept moments in order, and stops keeping them.
    #[must_use]
    pub fn take_moments(&self) -> Vec<Moment> {
        let moments = self.lock().moments.take().unwrap_or_default();
        moments
            .into_iter()
            .map(|(next, world)| Moment {
                next,
                files: self.with(world),
            })
            .collect()
    }

    /// Returns each possible state after a loss of power once: with any of the unsynced changes of
    /// names, and for each file with the old or the new length and any of its unsynced sectors.
    ///
    /// The unsynced changes of names, and the unsynced sectors of each file, are divided into at
    /// most `parts` groups of adjacent ones. A group survives completely or not at all, so each has
    /// up to two to the power of `parts` outcomes. Torn sectors are not included.
    #[must_use]
    pub fn power_losses(&self, parts: usize) -> Vec<Self> {
        let worlds = self.lock().power_losses(parts);
        worlds.into_iter().map(Self::next_process).collect()
    }

    /// Returns each possible state after a failed sync of a file once, for the next process.
    /// Programs still see all data, and no later sync writes those that are missing on the disk.
    ///
    /// # Panics
    ///
    /// If there is no such file.
    #[must_use]
    pub fn failed_syncs(&self, name: &str, parts: usize) -> Vec<Self> {
        let worlds = self.lock().failed_syncs(name, parts);
        worlds.into_iter().map(Self::next_process).collect()
    }

    /// Returns the contents of a file on the disk.
    ///
    /// # Panics
    ///
    /// If there is no such file.
    #[must_use]
    pub fn stored(&self, name: &str) -> Vec<u8> {
        self.lock().file(name, "a file to read").stored().to_vec()
    }

    /// Returns a hash of 64 bits of all data that can be read or can survive.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.lock().fingerprint()
    }

    pub(super) fn with(&self, world: World) -> Self {
        Self {
            world: Arc::new(Mutex::new(world)),
            life: self.life,
        }
    }

    fn next_process(mut world: World) -> Self {
        Self {
            life: world.next_life(),
            world: Arc::new(Mutex::new(world)),
        }
    }
}
