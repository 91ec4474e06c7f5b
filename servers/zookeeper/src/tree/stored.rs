//! Nodes as ZooKeeper stores them, and its digest of them.

use bytes::{Bytes, BytesMut};
use synod_core::DecodeError;

use super::node::{History, Node};
use super::path;
use super::record::{Fields, Kind, Record};
use crate::wire::jute::{Jute, records};
use crate::wire::{SessionId, Zxid};

/// The owner of a container.
pub(crate) const CONTAINER: i64 = i64::MIN;

/// The owner of a TTL node, without the TTL.
pub(crate) const TTL: i64 = 0xff << 56;

/// The bits of an owner that hold a TTL.
pub(crate) const TTL_BITS: i64 = (1 << 40) - 1;

records! {
    /// The metadata of a node in ZooKeeper's snapshots.
    #[derive(Clone, Copy, Default)]
    pub(crate) struct Metadata {
        pub(crate) czxid: Zxid,
        pub(crate) mzxid: Zxid,
        pub(crate) ctime: i64,
        pub(crate) mtime: i64,
        pub(crate) version: i32,
        /// The number of children that were ever created.
        pub(crate) creates: i32,
        pub(crate) aversion: i32,
        /// 0, a session, [`CONTAINER`], or [`TTL`] plus milliseconds.
        pub(crate) owner: i64,
        pub(crate) pzxid: Zxid,
    }
}

impl Metadata {
    pub(crate) fn of(node: &Node) -> Self {
        let fields = node.record.fields();
        Self {
            czxid: fields.czxid,
            mzxid: fields.mzxid,
            ctime: fields.ctime,
            mtime: fields.mtime,
            version: fields.version,
            creates: node.directory.history.creates as i32,
            aversion: fields.aversion,
            owner: match fields.kind {
                Kind::Persistent => 0,
                Kind::Ephemeral(session) => session.0,
                Kind::Container => CONTAINER,
                Kind::Ttl { ttl_ms } => TTL | ttl_ms,
            },
            pzxid: node.stat().pzxid,
        }
    }

    /// Returns the record of a node. The ids of sessions of server 255 can look like a TTL, so the
    /// caller says whether the owner is known to be a session.
    pub(super) fn record(&self, path: &str, data: Option<&[u8]>, is_session: bool) -> Record {
        let kind = match self.owner {
            0 => Kind::Persistent,
            CONTAINER => Kind::Container,
            owner if !is_session && owner & !TTL_BITS == TTL => Kind::Ttl {
                ttl_ms: owner & TTL_BITS,
            },
            owner => Kind::Ephemeral(SessionId(owner)),
        };
        Record::new(&Fields {
            name: path::name(path).as_bytes(),
            kind,
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            aversion: self.aversion,
            data,
        })
    }

    pub(super) fn history(&self) -> History {
        if self.creates == 0 && self.pzxid == self.czxid {
            return History::default();
        }
        History {
            creates: self.creates.cast_unsigned().into(),
            pzxid: self.pzxid,
        }
    }
}

/// Returns the part of a node in the digest, which is the sum of all parts.
pub(super) fn digest(path: &str, node: &Node) -> u64 {
    if path::is_internal(path) {
        return 0;
    }
    let it = Metadata::of(node);
    let mut crc = crc32fast::Hasher::new();
    crc.update(if path == "/" { b"" } else { path.as_bytes() });
    crc.update(node.data());
    let longs = [it.czxid.0, it.mzxid.0, it.pzxid.0, it.ctime, it.mtime];
    let ints = [it.version, it.creates, it.aversion];
    crc.update(longs.map(i64::to_be_bytes).as_flattened());
    crc.update(ints.map(i32::to_be_bytes).as_flattened());
    crc.update(&it.owner.to_be_bytes());
    crc.finalize().into()
}
