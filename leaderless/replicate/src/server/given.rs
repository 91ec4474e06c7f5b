//! The members that the application has given, and the stored addresses that a node uses with them.
//!
//! A stored list never changes, and reaches the empty nodes that join a copy. So a node cannot
//! delete the addresses of the original. It applies [the rule](synod_node::relocation) to each
//! layout instead, whenever it reads one.

use alloc::vec::Vec;

use synod_node::relocation::is_relocated;

use super::members::{Members, stored_addresses};
use crate::{layout::Layout, machine::Status};

/// The lists of the builder and of later calls.
#[derive(Clone, Debug)]
pub(super) struct Given {
    pub(super) latest: Members,
    /// The first list with addresses, which tells where this process runs. A later one may replace
    /// all members, and the node must still reach the former ones, or still avoid them.
    first: Members,
}

impl Given {
    pub(super) fn new(members: Members) -> Self {
        Self {
            first: members.clone(),
            latest: members,
        }
    }

    pub(super) fn replace(&mut self, members: Members) {
        if self.first.addresses.is_empty() {
            self.first = members.clone();
        }
        self.latest = members;
    }

    /// Returns the members of a stored layout. The given addresses come first, since they may be
    /// newer, or hold only on this node.
    pub(super) fn members_of(&self, layout: &Layout) -> Members {
        let mut addresses = self.latest.addresses.clone();
        addresses.retain(|id, _| layout.lists(*id));
        let mut names = self.latest.names.clone();
        let is_relocated = self.is_relocated(layout);
        for (name, address) in stored_addresses(layout) {
            let id = Members::id(name);
            names.0.insert(id, name.into());
            if !is_relocated {
                addresses.entry(id).or_insert(address);
            }
        }
        Members::new(addresses, names, layout.clone())
    }

    /// Returns the nodes that a node dials, with the names of all that it may mention.
    pub(super) fn book(&self, status: &Status) -> Members {
        let mut book = self.latest.clone();
        if status.list > 0 && !status.is_asking {
            book.addresses.clear();
        }
        for layout in status.moving_from.iter().chain(&status.layout) {
            let stored = self.members_of(layout);
            book.names.0.extend(stored.names.0);
            book.addresses.extend(stored.addresses);
        }
        book
    }

    /// Returns whether the rule leaves a member without an address.
    pub(super) fn forgets_member(&self, status: &Status) -> bool {
        let is_unlisted = |id| !self.latest.addresses.contains_key(id);
        let mut layouts = status.moving_from.iter().chain(&status.layout);
        layouts.any(|it| it.members().iter().any(is_unlisted) && self.is_relocated(it))
    }

    /// A list that names no node of the layout shows nothing. That is the case on both sides of a
    /// change which replaces all members.
    fn is_relocated(&self, layout: &Layout) -> bool {
        let listed = Vec::from_iter(self.first.addresses.values().cloned());
        let known = Vec::from_iter(stored_addresses(layout).map(|(_, address)| address));
        self.first.addresses.keys().any(|id| layout.lists(*id))
            && is_relocated(&listed, None, &Vec::from_iter(&known))
    }
}
