//! The distinct ACLs of a tree.

use alloc::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::map::{Keyed, Map};
use super::node::{AclList, Directory};
use crate::wire::Acl;
use crate::wire::jute::Jute;

/// The lists that at least one node uses. The table counts the uses itself, because the count of an
/// `Arc` also includes clones of the tree.
#[derive(Clone, Default)]
pub(super) struct AclTable(Map<Row>);

#[derive(Clone)]
struct Row {
    blank: Arc<Directory>,
    uses: u64,
}

impl AclTable {
    /// Returns the blank directory for `entries`: the shared one if a node uses this list, and
    /// otherwise a new one, which enters the table with the first `retain`.
    pub(super) fn blank(&self, entries: &[Acl]) -> Arc<Directory> {
        let mut encoded = BytesMut::with_capacity(64);
        entries.iter().for_each(|entry| entry.put(&mut encoded));
        match self.0.get(&encoded) {
            Some(row) => Arc::clone(&row.blank),
            None => Directory::blank(Arc::new(AclList {
                entries: entries.to_vec(),
                encoded: Bytes::copy_from_slice(&encoded),
            })),
        }
    }

    pub(super) fn lists(&self) -> impl Iterator<Item = &[Acl]> {
        self.0.iter_from(&[]).map(|row| &row.blank.acl.entries[..])
    }

    /// Counts one more node with the ACL of `directory`.
    pub(super) fn retain(&mut self, directory: &Arc<Directory>) {
        if let Some(row) = self.0.get_mut(&directory.acl.encoded) {
            row.uses += 1;
            return;
        }
        let blank = if directory.is_blank() {
            Arc::clone(directory)
        } else {
            Directory::blank(Arc::clone(&directory.acl))
        };
        self.0.insert(Row { blank, uses: 1 });
    }

    /// Counts one node less with this ACL, and forgets the list after its last use.
    pub(super) fn release(&mut self, acl: &AclList) {
        let row = self.0.get_mut(&acl.encoded);
        let row = row.expect("each node has retained its list");
        row.uses -= 1;
        if row.uses == 0 {
            self.0.remove(&acl.encoded);
        }
    }
}

impl Keyed for Row {
    fn key(&self) -> &[u8] {
        &self.blank.acl.encoded
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;
    use core::net::Ipv4Addr;

    use super::*;
    use crate::wire::{Create, CreateFlags, Permissions, SessionId, Write, Zxid};
    use crate::{Caller, Transaction, Tree};

    #[test]
    fn a_list_is_freed_after_its_last_use_in_the_last_clone() {
        let caller = Caller::new(Ipv4Addr::LOCALHOST.into()).skip_acls();
        let transaction = Transaction::new(Zxid(1), 0, SessionId(1), &caller);
        let apply = |tree: &mut Tree, writes: &[Write]| {
            tree.multi(writes, &transaction, &mut Vec::new());
            tree.nodes.indexes.acls.0.len()
        };
        let acl = |permissions| alloc::vec![Acl::anyone(permissions)];
        let create = |path: &str| {
            Write::Create(Create {
                path: path.into(),
                data: None,
                acl: acl(Permissions::WRITE),
                flags: CreateFlags::PERSISTENT,
            })
        };
        let delete = Write::Delete {
            path: "/a".into(),
            version: 0,
        };
        let open = Write::SetAcl {
            path: "/b".into(),
            acl: acl(Permissions::ALL),
            version: 0,
        };

        // The built-in nodes have two lists. The first multi fails.
        let mut tree = Tree::new();
        assert_eq!(apply(&mut tree, &[create("/a"), create("/a")]), 2);
        assert_eq!(apply(&mut tree, &[create("/a"), create("/b")]), 3);
        let list = Arc::downgrade(&tree.nodes.find("/a").unwrap().directory.acl);
        let clone = tree.clone();
        assert_eq!(apply(&mut tree, &[delete]), 3);
        assert_eq!(apply(&mut tree, &[open]), 2);
        assert!(list.upgrade().is_some());
        drop(clone);
        assert!(list.upgrade().is_none());
    }
}
