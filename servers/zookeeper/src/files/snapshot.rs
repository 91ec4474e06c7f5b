//! ZooKeeper's snapshots.
//!
//! ```text
//! header, sessions, ACLs, nodes with parents first, "/", seal
//! zxid, version, digest, seal      since 3.6, unless digests are off
//! zxid, seal                       since 3.9
//! ```
//!
//! A seal is the Adler-32 of all earlier bytes, and `"/"`.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter;

use adler2::Adler32;
use bytes::{Bytes, BytesMut};
use synod_core::{Chunks, DecodeError};

use super::input::{Input, invalid, verify};
use super::{Fault, Import, VERSION};
use crate::state::State;
use crate::tree::{CONFIG, Metadata, NewNode};
use crate::wire::jute::{Jute, records};
use crate::wire::{Acl, Permissions, SessionId, Zxid};

const MAGIC: &str = "ZKSN";

/// The string after the last node, and at the end of a seal. The path of the root is empty.
const END: &str = "/";

/// The key of the ACL that allows everything. Snapshots do not list it.
const OPEN: i64 = -1;

/// The length of the last optional part, with its seal.
const LAST_ZXID_BYTES: usize = 21;

/// The size after which a chunk of an export takes no further node.
const CHUNK_BYTES: usize = 64 << 10;

records! {
    struct SessionRow {
        id: SessionId,
        timeout_ms: i32,
    }

    struct AclRow {
        key: i64,
        entries: Vec<Acl>,
    }

    /// A node, after its path.
    struct NodeRow {
        data: Option<Bytes>,
        acl_key: i64,
        metadata: Metadata,
    }

    /// The digest after the last transaction that had ended when the last node was written.
    struct DigestRow {
        zxid: Zxid,
        version: i32,
        digest: i64,
    }

    struct Seal {
        checksum: i64,
        end: String,
    }
}

/// Returns a snapshot that ZooKeeper 3.5 to 3.9 load, with the digest. Its name may have any zxid
/// from that of the state on. The nodes are encoded when the chunks are read.
/// ZooKeeper 3.9 needs `digest.enabled=true` for it, which is the default.
///
/// Imported sessions continue in ZooKeeper. It refuses the passwords of all other sessions, so
/// their clients learn that they have expired, and their ephemeral nodes stay for one time-out.
#[must_use]
pub fn export(state: &State) -> Chunks {
    let tree = state.tree().clone();
    let zxid = state.zxid();
    let mut out = BytesMut::from(MAGIC);
    VERSION.put(&mut out);
    (-1_i64).put(&mut out);
    let sessions = state.sessions.iter().map(|(id, it)| SessionRow {
        id,
        timeout_ms: it.timeout.millis,
    });
    Vec::from_iter(sessions).put(&mut out);
    let keys = BTreeMap::from_iter(tree.acls().map(<[Acl]>::to_vec).zip(1..));
    let acls = keys.iter().map(|(entries, &key)| AclRow {
        key,
        entries: entries.clone(),
    });
    Vec::from_iter(acls).put(&mut out);

    let mut nodes = tree.walk().peekable();
    let mut sum = Adler32::new();
    Chunks::new(iter::from_fn(move || {
        nodes.peek()?;
        while let Some((path, node)) = nodes.next() {
            path.put(&mut out);
            let row = NodeRow {
                data: node.nullable_data(),
                acl_key: keys[node.acl()],
                metadata: Metadata::of(&node),
            };
            row.put(&mut out);
            if out.len() >= CHUNK_BYTES && nodes.peek().is_some() {
                sum.write_slice(&out);
                return Some(Ok(out.split().freeze()));
            }
        }
        String::from(END).put(&mut out);
        put_seal(sum, &mut out);
        let digest = tree.digest().cast_signed();
        DigestRow {
            zxid,
            version: VERSION,
            digest,
        }
        .put(&mut out);
        put_seal(sum, &mut out);
        Some(Ok(out.split().freeze()))
    }))
}

/// Appends a seal. `sum` has the bytes before `out`.
fn put_seal(mut sum: Adler32, out: &mut BytesMut) {
    sum.write_slice(out);
    let checksum = sum.checksum().into();
    Seal {
        checksum,
        end: END.into(),
    }
    .put(out);
}

pub(super) fn read(import: &mut Import, input: &mut Input) -> Result<(), Fault> {
    input.take_header(MAGIC)?;
    let sessions = input.take(Vec::<SessionRow>::take)?;
    import
        .sessions
        .extend(sessions.iter().map(|row| (row.id, row.timeout_ms)));
    read_nodes(import, input)?;
    take_seal(input)?;
    if input.peek(LAST_ZXID_BYTES + 1)?.len() > LAST_ZXID_BYTES {
        let DigestRow {
            zxid,
            version,
            digest,
        } = input.take(Jute::take)?;
        import.horizon = import.horizon.max(zxid);
        // The record of a later transaction has the same digest. The zxid 0 means none.
        if version == VERSION && zxid.0 > 0 && zxid <= import.zxid {
            import.compare(zxid, digest.cast_unsigned(), input);
        }
        take_seal(input)?;
    }
    if !input.peek(1)?.is_empty() {
        // A start of ZooKeeper takes the zxid from the name, too.
        input.take(Zxid::take)?;
        take_seal(input)?;
    }
    if !input.peek(1)?.is_empty() {
        return Err(invalid("the snapshot", "it must end with its last seal"));
    }
    Ok(())
}

fn read_nodes(import: &mut Import, input: &mut Input) -> Result<(), Fault> {
    let rows = input.take(Vec::<AclRow>::take)?.into_iter();
    let mut acls = BTreeMap::from_iter(rows.map(|row| (row.key, row.entries)));
    acls.insert(OPEN, Vec::new());
    // ZooKeeper 3.4 with `skipACL` has stored empty lists. They allow everything, too.
    for entries in acls.values_mut().filter(|entries| entries.is_empty()) {
        entries.push(Acl::anyone(Permissions::ALL));
    }
    while let Some((path, row)) = input.take(take_node)? {
        let NodeRow { metadata, .. } = row;
        let node = NewNode {
            path: if path.is_empty() { "/" } else { &path },
            data: row.data.as_deref(),
            // The table lacks a list that was first used after it was written. The transaction
            // that has set the list replaces the empty one.
            acl: acls.get(&row.acl_key).map_or(&[], Vec::as_slice),
            metadata,
            has_session: import.sessions.contains_key(&SessionId(metadata.owner)),
        };
        import
            .draft
            .load(&node)
            .map_err(|rule| Fault::Node(node.path.into(), rule))?;
        // A server sets the list of members without a transaction, under the list's own version.
        if path != CONFIG {
            let latest = metadata.czxid.max(metadata.mzxid).max(metadata.pzxid);
            import.horizon = import.horizon.max(latest);
        }
    }
    Ok(())
}

fn take_node(input: &mut Bytes) -> Result<Option<(String, NodeRow)>, DecodeError> {
    let path = String::take(input)?;
    if path == END {
        return Ok(None);
    }
    Ok(Some((path, NodeRow::take(input)?)))
}

fn take_seal(input: &mut Input) -> Result<(), Fault> {
    let computed = input.checksum();
    let seal = input.take(Seal::take)?;
    if seal.end != END {
        return Err(invalid("a seal", "it must end with a slash"));
    }
    verify(seal.checksum, computed)
}
