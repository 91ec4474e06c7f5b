//! ZooKeeper's snapshots and logs. The tests write both formats themselves, field by field.

mod counters;
mod damage;
mod fuzzy;
mod sessions;
mod stories;

use std::net::Ipv4Addr;

use bytes::Bytes;
use synod_core::Chunks;
use synod_zookeeper::files::{FileError, Import, Report, export};
use synod_zookeeper::wire::{Acl, Permissions, Read, Response, Zxid};
use synod_zookeeper::{Caller, State, Tree};

const SESSION: i64 = 0x0100_0000_0000_0007;

const CONTAINER: i64 = i64::MIN;

/// Values in jute.
#[derive(Clone, Default)]
struct Out(Vec<u8>);

impl Out {
    fn raw(mut self, bytes: impl AsRef<[u8]>) -> Self {
        self.0.extend_from_slice(bytes.as_ref());
        self
    }

    fn int(self, number: i32) -> Self {
        self.raw(number.to_be_bytes())
    }

    fn long(self, number: i64) -> Self {
        self.raw(number.to_be_bytes())
    }

    fn text(self, bytes: impl AsRef<[u8]>) -> Self {
        self.int(bytes.as_ref().len() as i32).raw(bytes)
    }

    fn acl(self, acl: &[Acl]) -> Self {
        acl.iter().fold(self.int(acl.len() as i32), |out, entry| {
            out.int(entry.permissions.0)
                .text(&entry.id.scheme)
                .text(&entry.id.id)
        })
    }

    fn seal(self) -> Self {
        let checksum = adler2::adler32_slice(&self.0);
        self.long(checksum.into()).text("/")
    }

    /// Appends the digest of a transaction.
    fn digest(self, digest: u64) -> Self {
        self.int(2).long(digest.cast_signed())
    }

    /// Appends the part of a snapshot that proves its tree at `zxid`.
    fn proved(self, zxid: i64, digest: u64) -> Self {
        self.long(zxid).digest(digest).seal()
    }
}

fn out() -> Out {
    Out::default()
}

/// A node of a snapshot. Each time is 1,000 times its zxid.
#[derive(Clone, Default)]
struct Node {
    data: Vec<u8>,
    /// A key of the snapshot's table, or `None` for the ACL that allows everything.
    acl: Option<i64>,
    czxid: i64,
    mzxid: i64,
    pzxid: i64,
    version: i32,
    creates: i32,
    aversion: i32,
    owner: i64,
}

impl Node {
    fn at(zxid: i64) -> Self {
        Self {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ..Self::default()
        }
    }

    fn owned_by(owner: i64) -> Self {
        Self {
            owner,
            ..Self::default()
        }
    }

    fn put(&self, path: &str, out: Out) -> Out {
        let out = out.text(path).text(&self.data).long(self.acl.unwrap_or(-1));
        let out = out.long(self.czxid).long(self.mzxid);
        let out = out.long(self.czxid * 1000).long(self.mzxid * 1000);
        let out = out.int(self.version).int(self.creates).int(self.aversion);
        out.long(self.owner).long(self.pzxid)
    }

    fn digest(&self, path: &str) -> u64 {
        let out = out().raw(path).raw(&self.data);
        let out = out.long(self.czxid).long(self.mzxid).long(self.pzxid);
        let out = out.long(self.czxid * 1000).long(self.mzxid * 1000);
        let out = out.int(self.version).int(self.creates).int(self.aversion);
        crc32fast::hash(&out.long(self.owner).0).into()
    }
}

/// Returns the digest of a tree that has these nodes, and the built-in ones unchanged.
fn digest_with(nodes: &[(&str, Node)]) -> u64 {
    let parts = nodes.iter().map(|(path, node)| node.digest(path));
    Tree::new().digest() + parts.sum::<u64>()
}

/// Returns a snapshot up to its first seal, where those of 3.5 end. Sessions have 6 seconds.
fn snapshot(sessions: &[i64], acls: &[(i64, Vec<Acl>)], nodes: &[(&str, Node)]) -> Out {
    let mut out = out().raw("ZKSN").int(2).long(-1).int(sessions.len() as i32);
    for session in sessions {
        out = out.long(*session).int(6000);
    }
    out = out.int(acls.len() as i32);
    for (key, acl) in acls {
        out = out.long(*key).acl(acl);
    }
    for (path, node) in nodes {
        out = node.put(path, out);
    }
    out.text("/").seal()
}

fn empty_snapshot() -> Out {
    snapshot(&[], &[], &[("", Node::default())])
}

fn record(zxid: i64, kind: i32, fields: Out) -> Vec<u8> {
    record_of(SESSION, zxid, kind, fields)
}

fn record_of(session: i64, zxid: i64, kind: i32, fields: Out) -> Vec<u8> {
    let header = out().long(session).int(1).long(zxid).long(zxid * 1000);
    let body = header.int(kind).raw(fields.0).0;
    let checksum = adler2::adler32_slice(&body);
    out().long(checksum.into()).text(body).raw("B").0
}

/// Returns the record of the create of a persistent node. Its parent's count stays.
fn create(zxid: i64, path: &str) -> Vec<u8> {
    record(zxid, 1, create_fields(path))
}

fn create_fields(path: &str) -> Out {
    open_node(path).raw([0]).int(0)
}

/// Returns the fields with which each kind of create begins.
fn open_node(path: &str) -> Out {
    out().text(path).text("").acl(&open())
}

fn open() -> Vec<Acl> {
    vec![Acl::anyone(Permissions::ALL)]
}

/// Returns a log with its padding.
fn log(records: &[Vec<u8>]) -> Vec<u8> {
    let header = out().raw("ZKLG").int(2).long(0);
    header.raw(records.concat()).raw([0; 300]).0
}

/// Returns chunks whose borders fall into all kinds of fields.
fn chunks(bytes: &[u8]) -> Chunks {
    let chunks = bytes.chunks(37).map(|it| Ok(Bytes::copy_from_slice(it)));
    Chunks::new(Vec::from_iter(chunks).into_iter())
}

fn import(zxid: i64, snapshot: &Out, logs: &[Vec<u8>]) -> Result<(State, Report), FileError> {
    let mut import = Import::from_snapshot("snapshot", Zxid(zxid), chunks(&snapshot.0))?;
    for (number, log) in logs.iter().enumerate() {
        import.replay(&format!("log{number}"), chunks(log))?;
    }
    import.finish(0)
}

/// Imports these logs after an empty snapshot.
fn replay(logs: &[Vec<u8>]) -> Result<(State, Report), FileError> {
    import(0, &empty_snapshot(), logs)
}

fn refusal(zxid: i64, snapshot: &Out, logs: &[Vec<u8>]) -> String {
    import(zxid, snapshot, logs).unwrap_err().to_string()
}

fn exported(state: &State) -> Out {
    out().raw(export(state).collect_bytes().unwrap())
}

fn data(tree: &Tree, path: &str) -> Option<Bytes> {
    let caller = Caller::new(Ipv4Addr::LOCALHOST.into()).skip_acls();
    let path = path.into();
    match tree.read(&Read::GetData { path, watch: false }, &caller) {
        Ok(Response::GetData { data, .. }) => data,
        other => panic!("{other:?}"),
    }
}
