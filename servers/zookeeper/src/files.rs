//! ZooKeeper's snapshots and logs, as versions 3.5 to 3.9 write them.
//!
//! An [`Import`] reads a snapshot and replays logs, and [`export`] writes a snapshot. Both work on
//! streams of uncompressed bytes. The caller opens the files, and takes zxids from their names.

mod input;
mod log;
mod snapshot;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use synod_core::{Chunks, DecodeError, StateMachineError};

use crate::state::State;
use crate::tree::{CONTAINER, Draft, TTL_BITS};
use crate::wire::{SessionId, Zxid};
use input::Input;
pub use snapshot::export;

/// The version of both formats, and of the digest.
const VERSION: i32 = 2;

/// The state of a ZooKeeper server, while it is read from a snapshot and the later logs.
///
/// ZooKeeper 3.6 and later store a digest of the whole tree with each transaction. The import
/// compares all of them, and succeeds only if the last one is equal. Earlier ones may differ,
/// because a snapshot has parts of later transactions.
pub struct Import {
    draft: Draft,
    /// The time-outs of the open sessions, in milliseconds.
    sessions: BTreeMap<SessionId, i32>,
    /// The last transaction.
    zxid: Zxid,
    /// The last transaction in the logs, even if the snapshot has it.
    logged: Option<Zxid>,
    /// The file of the snapshot.
    snapshot: String,
    /// The latest transaction of which the snapshot has a part.
    horizon: Zxid,
    /// The last zxid with an equal digest, or the first difference after it.
    proof: Result<Option<Zxid>, FileError>,
    torn: Vec<(String, u64)>,
}

/// The outcome of an [`Import`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The last transaction in the files.
    pub zxid: Zxid,
    /// The last transaction in the logs. If it is earlier than `zxid`, the logs may be outdated
    /// ones from a wrong directory. The digest cannot show that.
    pub logged: Option<Zxid>,
    /// The number of nodes, with the root.
    pub nodes: u64,
    /// The number of open sessions.
    pub sessions: usize,
    /// The [digest](crate::Tree::digest) of the imported tree.
    pub digest: u64,
    /// The last transaction after which the tree had the digest that ZooKeeper has stored. `None`
    /// if the files have no digest, as those of 3.5.
    pub proved_at: Option<Zxid>,
    /// The file and offset of each record that a killed ZooKeeper has left incomplete at the end
    /// of a log, or in place of its header. That server has not acknowledged the record, and
    /// ignores it, too.
    pub torn: Vec<(String, u64)>,
    /// The number of ephemeral nodes without a session. The import deletes them, as a start of
    /// ZooKeeper does, so `digest` then differs from the stored one.
    pub orphans: u64,
}

/// A file that cannot be imported.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{file}, offset {offset}: {cause}")]
#[non_exhaustive]
pub struct FileError {
    /// The name that the caller has given.
    pub file: String,
    /// The beginning of the faulty item in the uncompressed bytes, or 0 for the whole file.
    pub offset: u64,
    /// The fault.
    pub cause: Fault,
}

/// The reason for a [`FileError`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// A chunk is an error.
    #[error("{0}")]
    Read(#[from] StateMachineError),
    /// The bytes break the format, or end early.
    #[error("{0}")]
    Format(#[from] DecodeError),
    /// The file is of another kind or version.
    #[error("the file must begin with `{0}` and the version 2")]
    Header(&'static str),
    /// The stored Adler-32, which is the first number, differs from that of the bytes.
    #[error("the stored checksum is {0:#x}, but the bytes have {1:#x}")]
    Checksum(i64, u32),
    /// A record has a type that ZooKeeper 3.9 does not write.
    #[error("a transaction has the unknown type {0}")]
    Type(i32),
    /// Transactions between these two are missing.
    #[error("transaction {:#x} is followed by {:#x}: a log is missing or incomplete", .0.0, .1.0)]
    Gap(Zxid, Zxid),
    /// The logs end at the first zxid, but the snapshot has a part of the second.
    #[error("the logs end at {:#x}, but the snapshot needs them up to {:#x}", .0.0, .1.0)]
    Incomplete(Zxid, Zxid),
    /// After this transaction the stored digest, which is the first number, is not the tree's.
    #[error("the stored digest after transaction {:#x} is {}, but the tree has {}", .0.0, .1, .2)]
    Digest(Zxid, u64, u64),
    /// The node with this path breaks this rule.
    #[error("the node {0:?} {1}")]
    Node(String, &'static str),
}

impl Import {
    /// Reads a snapshot. `file` names it in errors, and `zxid` is the number in its name.
    ///
    /// # Errors
    ///
    /// The snapshot is damaged or incomplete. An earlier one gives the same state, if the logs
    /// since then exist and reach `zxid`.
    pub fn from_snapshot(file: &str, zxid: Zxid, bytes: Chunks) -> Result<Self, FileError> {
        let mut import = Self {
            draft: Draft::new(),
            sessions: BTreeMap::new(),
            zxid,
            logged: None,
            snapshot: file.into(),
            horizon: zxid,
            proof: Ok(None),
            torn: Vec::new(),
        };
        let mut input = Input::new(file, bytes);
        snapshot::read(&mut import, &mut input).map_err(|cause| input.error(cause))?;
        Ok(import)
    }

    /// Applies the transactions of a log that are later than all earlier ones. Pass the logs in
    /// the order of their zxids, from the last one that begins at or before the snapshot's.
    ///
    /// # Errors
    ///
    /// A record is damaged, or transactions are missing. Drop the import then.
    pub fn replay(&mut self, file: &str, bytes: Chunks) -> Result<(), FileError> {
        let mut input = Input::new(file, bytes);
        log::replay(self, &mut input).map_err(|cause| input.error(cause))
    }

    /// Returns the state, in which each session waits for its client for one time-out.
    ///
    /// `current_epoch` is the number in the file `currentEpoch`, or 0. The zxid of the state is at
    /// least the beginning of that epoch, which clients see before its first transaction.
    ///
    /// # Errors
    ///
    /// The last digest differs, the snapshot needs later logs, or a node lacks its ACL or has a
    /// TTL in the format of ZooKeeper 3.5.3.
    pub fn finish(self, current_epoch: u32) -> Result<(State, Report), FileError> {
        let Self {
            sessions,
            zxid,
            horizon,
            ..
        } = self;
        let error = |cause| FileError {
            file: self.snapshot.clone(),
            offset: 0,
            cause,
        };
        // Nodes keep later zxids if an operator has once reset the count. The digest then decides.
        if zxid < horizon && self.proof != Ok(Some(zxid)) {
            return Err(error(Fault::Incomplete(zxid, horizon)));
        }
        let proved_at = self.proof?;
        let mut tree = self.draft.finish();
        if tree.acls().any(<[_]>::is_empty)
            && let Some((path, _)) = tree.walk().find(|(_, node)| node.acl().is_empty())
        {
            return Err(error(Fault::Node(
                path,
                "must have an ACL that the files contain: set one with ZooKeeper",
            )));
        }
        let orphans = tree
            .ephemerals()
            .filter(|(id, _)| !sessions.contains_key(id));
        let orphans = Vec::from_iter(orphans.map(|(id, path)| (id, String::from(path))));
        for (owner, path) in &orphans {
            // Such a node is not an orphan if ZooKeeper runs with `emulate353TTLNodes`.
            if owner.0 & !TTL_BITS == CONTAINER {
                let rule = "has a TTL in the format of 3.5.3: create it again with ZooKeeper";
                return Err(error(Fault::Node(path.clone(), rule)));
            }
            tree.delete_ephemerals(*owner, zxid, &mut Vec::new());
        }
        let report = Report {
            zxid,
            logged: self.logged,
            nodes: tree.node_count(),
            sessions: sessions.len(),
            digest: tree.digest(),
            proved_at,
            torn: self.torn,
            orphans: orphans.len() as u64,
        };
        let zxid = zxid.max(Zxid(i64::from(current_epoch) << 32));
        Ok((State::imported(tree, zxid, sessions), report))
    }

    /// Compares the tree with the digest that ZooKeeper had after the transaction `zxid`.
    fn compare(&mut self, zxid: Zxid, stored: u64, input: &Input) {
        let digests = self.draft.digests();
        if digests.contains(&stored) {
            self.proof = Ok(Some(zxid));
        } else if zxid >= self.horizon && self.proof.is_ok() {
            self.proof = Err(input.error(Fault::Digest(zxid, stored, digests[0])));
        }
    }
}

impl fmt::Debug for Import {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Import")
            .field("zxid", &self.zxid)
            .finish_non_exhaustive()
    }
}
