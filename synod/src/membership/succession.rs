//! The steps by which a node that has returned empty takes over from its former self.

use synod_core::NodeId;

use super::View;
use crate::status::RosterEntry;

/// A step of the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Succession {
    /// Adds the new node as a learner.
    Admit(NodeId),
    /// Removes a former self that does not vote.
    Dismiss(NodeId),
    /// Exchanges a former self that votes for the new node.
    Replace { former: NodeId, new: NodeId },
}

/// Returns the next step for each member that does not run while another node with its name does.
pub(crate) fn next_succession(members: &View, roster: &[RosterEntry]) -> Vec<Succession> {
    let lost = roster
        .iter()
        .filter(|entry| members.has(entry.node) && !entry.is_running && entry.name.is_some());
    let steps = lost.filter_map(|former| {
        let namesakes = roster
            .iter()
            .filter(|entry| entry.is_running && entry.name == former.name);
        let new = namesakes.max_by_key(|entry| members.has(entry.node))?.node;
        let former = former.node;
        Some(if !members.has(new) {
            Succession::Admit(new)
        } else if members.learners.contains(&former) {
            Succession::Dismiss(former)
        } else {
            Succession::Replace { former, new }
        })
    });
    steps.collect()
}

/// Returns the names of the voters that do not run while a node with their name waits to be added.
pub(crate) fn emptied_voters(members: &View, roster: &[RosterEntry]) -> Vec<String> {
    let lost = roster
        .iter()
        .filter(|entry| members.voters.contains(&entry.node) && !entry.is_running);
    let names = lost.filter_map(|entry| entry.name.clone());
    names
        .filter(|name| running(roster, name).is_some_and(|new| !members.voters.contains(&new)))
        .collect()
}

/// Returns a running node with this name.
pub(crate) fn running(roster: &[RosterEntry], name: &str) -> Option<NodeId> {
    let found = roster
        .iter()
        .find(|entry| entry.is_running && entry.name.as_deref() == Some(name));
    found.map(|entry| entry.node)
}
