//! The settings of a node.

use core::num::NonZeroU64;
use core::time::Duration;

use synod_core::{ClusterId, NodeId};

use crate::copies::Copies;
use crate::layout::Layout;

/// The settings of a [`Replica`](super::Replica).
#[derive(Clone, Debug)]
#[must_use]
pub struct Config {
    pub(super) id: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) copies: Copies,
    pub(super) layout: Layout,
    pub(super) random: u64,
    pub(super) waits_for_init: bool,
    pub(super) timeout: Duration,
    pub(super) compare_every: Duration,
    pub(super) repair_bytes_per_second: NonZeroU64,
    pub(super) max_bytes: usize,
    pub(super) max_hint_bytes: usize,
    #[cfg(feature = "planted")]
    pub(super) planted: Option<super::planted::Bug>,
}

/// The reason why a node cannot start.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The storage belongs to another node.
    #[error("the storage belongs to the node {stored}, and this is {id}; check name and directory")]
    OtherNode {
        /// The id in the storage.
        stored: NodeId,
        /// The id in the settings.
        id: NodeId,
    },
    /// The storage belongs to another cluster.
    #[error("the storage belongs to the cluster {stored}, and this is {cluster}; check the name")]
    OtherCluster {
        /// The cluster in the storage.
        stored: ClusterId,
        /// The cluster in the settings.
        cluster: ClusterId,
    },
    /// A time is too short.
    #[error("`{0}` is {1:?}, and must be at least 1ms")]
    Time(&'static str, Duration),
}

impl Config {
    /// Returns the default settings.
    ///
    /// Nodes with empty disks and the same `layout` found a cluster, or join the one that lists
    /// them. From then on they use the list on their disks. A start with another layout than the
    /// last one asks for that change, unless the cluster has had the layout before. N changes once
    /// all members are set to the same.
    ///
    /// **`random` must be new at every start**, for example from
    /// [`entropy`](synod_core::machine::entropy). The names of writes derive from it, and two
    /// writes with one name are taken for the same.
    pub const fn new(id: NodeId, copies: Copies, layout: Layout, random: u64) -> Self {
        Self {
            id,
            cluster: ClusterId(0),
            copies,
            layout,
            random,
            waits_for_init: false,
            timeout: Duration::from_secs(2),
            compare_every: Duration::from_secs(5),
            repair_bytes_per_second: NonZeroU64::new(16 << 20).expect("it is not 0"),
            max_bytes: 1 << 30,
            max_hint_bytes: 64 << 20,
            #[cfg(feature = "planted")]
            planted: None,
        }
    }

    /// Sets the cluster, so that the node refuses the storage of another. Default: 0.
    pub const fn cluster(mut self, cluster: ClusterId) -> Self {
        self.cluster = cluster;
        self
    }

    /// Sets whether an empty node founds a cluster only at [`Command::Init`](super::Command::Init).
    /// Default: `false`, since the machine knows no addresses. A `Server` waits beyond loopback.
    pub const fn wait_for_init(mut self, waits: bool) -> Self {
        self.waits_for_init = waits;
        self
    }

    /// Sets the time after which a request fails. A replica that fills a partition waits half as
    /// long for silent members. Default: 2 s.
    pub const fn timeout(mut self, time: Duration) -> Self {
        self.timeout = time;
        self
    }

    /// Sets the time between two comparisons with the other members. A new link or layout begins
    /// one at once. Default: 5 s.
    pub const fn compare_every(mut self, time: Duration) -> Self {
        self.compare_every = time;
        self
    }

    /// Sets the rate at which this node fetches missed writes, hints and new partitions from all
    /// others together. Default: 16 MiB.
    pub const fn repair_bytes_per_second(mut self, bytes: NonZeroU64) -> Self {
        self.repair_bytes_per_second = bytes;
        self
    }

    /// Sets the size of the data beyond which this node begins no write that adds to it. It still
    /// takes the copies of writes that other replicas have begun. Default: 1 GiB.
    ///
    /// All data is in memory.
    pub const fn max_bytes(mut self, bytes: usize) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Sets the size of other replicas' data beyond which this node refuses hints. Default: 64 MiB.
    pub const fn max_hint_bytes(mut self, bytes: usize) -> Self {
        self.max_hint_bytes = bytes;
        self
    }

    /// Plants a bug.
    #[cfg(feature = "planted")]
    pub const fn plant(mut self, bug: Option<super::planted::Bug>) -> Self {
        self.planted = bug;
        self
    }

    pub(super) fn check(&self, owner: Option<(NodeId, ClusterId)>) -> Result<(), StartError> {
        for (name, time) in [
            ("timeout", self.timeout),
            ("compare_every", self.compare_every),
        ] {
            if time < Duration::from_millis(1) {
                return Err(StartError::Time(name, time));
            }
        }
        let Self { id, cluster, .. } = *self;
        match owner {
            Some((stored, _)) if stored != id => Err(StartError::OtherNode { stored, id }),
            Some((_, stored)) if stored != cluster => {
                Err(StartError::OtherCluster { stored, cluster })
            }
            _ => Ok(()),
        }
    }
}
