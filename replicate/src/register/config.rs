//! The settings of a node.

use core::time::Duration;

use synod_core::NodeId;
use synod_quorum::ReadWriteQuorums;

use super::error::StartError;

/// The settings of an [`Abd`](super::Abd).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[must_use]
pub struct Config {
    pub(super) id: NodeId,
    pub(super) quorums: ReadWriteQuorums,
    pub(super) timeout: Duration,
    pub(super) limit_bytes: usize,
    pub(super) seed: Option<u64>,
    #[cfg(feature = "planted")]
    pub(super) planted: Option<super::planted::Bug>,
}

impl Config {
    /// Creates the settings of the member `id`. All members need the same `quorums`, at every start.
    ///
    /// # Errors
    ///
    /// [`StartError::NotMember`].
    pub fn new(id: NodeId, quorums: ReadWriteQuorums) -> Result<Self, StartError> {
        if !quorums.members().contains(&id) {
            return Err(StartError::NotMember(id));
        }
        Ok(Self {
            id,
            quorums,
            timeout: Duration::from_secs(5),
            limit_bytes: 256 << 20,
            seed: None,
            #[cfg(feature = "planted")]
            planted: None,
        })
    }

    /// Sets the time after which a read or write fails. Default: 5 s.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the size of all registers beyond which the replica refuses writes that would add to it.
    /// A register counts with its key, its value and 128 bytes. Writes that have already begun, and
    /// the write-backs of reads, may fill the replica to twice this size. Default: 256 MiB.
    pub const fn limit_bytes(mut self, bytes: usize) -> Self {
        self.limit_bytes = bytes;
        self
    }

    /// Sets the id of an empty storage, for simulations and platforms without random numbers. It must
    /// differ at each start, or the loss of a storage goes unnoticed. Default: a random number from
    /// the operating system.
    pub const fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Plants a bug.
    #[cfg(feature = "planted")]
    pub const fn plant(mut self, bug: Option<super::planted::Bug>) -> Self {
        self.planted = bug;
        self
    }
}
