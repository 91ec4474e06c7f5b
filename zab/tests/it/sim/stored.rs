//! The promises and voters with which a node would start from its disk.

use bytes::Bytes;
use synod_core::machine::StorageId;
use synod_core::replicated_log::MemoryLog;
use synod_core::{Decode, LogIndex, NodeId};
use synod_zab::{Epoch, Membership};

/// The part of the durable state after the version, the node id and the storage id.
#[derive(Clone, Copy, Default)]
pub(crate) struct State {
    /// The epoch that the node has accepted.
    pub(crate) accepted: Epoch,
    /// The epoch that the node follows.
    pub(crate) current: Epoch,
    /// The last configuration that the node knows to be committed.
    pub(crate) settled: LogIndex,
}

impl State {
    pub(crate) fn read(state: &Bytes) -> Option<Self> {
        let mut rest = state.slice(2..);
        NodeId::decode(&mut rest).ok()?;
        StorageId::decode(&mut rest).ok()?;
        Some(Self {
            accepted: Decode::decode(&mut rest).ok()?,
            current: Decode::decode(&mut rest).ok()?,
            settled: Decode::decode(&mut rest).ok()?,
        })
    }

    pub(crate) fn of(disk: &MemoryLog) -> Self {
        disk.state().and_then(Self::read).unwrap_or_default()
    }
}

/// Returns the sets of voters of which a majority must follow a node, if it started from its disk
/// now: the latest voters, and the previous ones while the latest are not known to be committed.
pub(crate) fn deciders(disk: &MemoryLog, founders: &[NodeId]) -> Vec<Vec<NodeId>> {
    let found = disk.restored(0);
    let voters = |bytes: &Bytes| {
        let membership = Membership::decode_all(bytes.clone());
        membership.unwrap().voters().to_vec()
    };
    let (covered, mut last) = match &found.snapshot {
        Some(snapshot) => (snapshot.index(), voters(&snapshot.config)),
        None => (LogIndex::START, founders.to_vec()),
    };
    let mut before = None;
    for (index, bytes) in found.configs.iter().filter(|(at, _)| *at > covered) {
        let old = std::mem::replace(&mut last, voters(bytes));
        before = (*index > State::of(disk).settled).then_some(old);
    }
    before.into_iter().chain([last]).collect()
}
