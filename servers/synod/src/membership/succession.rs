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

/// Returns the names of the voters that empty nodes have succeeded, or else a node that may have other data.
/// The `survivor` may be a voter, or the learner that succeeds one.
pub(crate) fn emptied_voters(
    members: &View,
    roster: &[RosterEntry],
    survivor: NodeId,
    is_empty: impl Fn(NodeId) -> bool,
) -> Result<Vec<String>, NodeId> {
    let mut names = Vec::new();
    for &voter in members.voters.iter().filter(|voter| **voter != survivor) {
        let lost = roster
            .iter()
            .find(|entry| entry.node == voter && !entry.is_running);
        let name = lost.and_then(|lost| lost.name.clone()).ok_or(voter)?;
        match running(roster, &name).ok_or(voter)? {
            new if new == survivor => {}
            new if is_empty(new) => names.push(name),
            new => return Err(new),
        }
    }
    // A learner may have entries that the survivor lacks.
    let mut running = roster
        .iter()
        .filter(|entry| entry.is_running)
        .map(|entry| entry.node);
    let learner = running
        .find(|node| members.learners.contains(node) && *node != survivor && !is_empty(*node));
    learner.map_or(Ok(names), Err)
}

/// Returns a running node with this name.
pub(crate) fn running(roster: &[RosterEntry], name: &str) -> Option<NodeId> {
    let found = roster
        .iter()
        .find(|entry| entry.is_running && entry.name.as_deref() == Some(name));
    found.map(|entry| entry.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_passes_over_no_node_with_data() {
        let entry = |(id, name, is_running): (u64, &str, bool)| RosterEntry {
            node: NodeId(id),
            name: Some(name.into()),
            is_running,
            ..RosterEntry::default()
        };
        let members = View {
            voters: vec![NodeId(1), NodeId(2)],
            learners: vec![NodeId(3)],
            ..View::default()
        };
        let emptied = |learner_runs, empty: u64| {
            let roster = [
                (1, "a", true),
                (2, "b", false),
                (3, "c", learner_runs),
                (4, "b", true),
            ]
            .map(entry);
            emptied_voters(&members, &roster, NodeId(1), |node| node.0 == empty)
        };
        assert_eq!(emptied(false, 4), Ok(vec!["b".into()]));
        assert_eq!(emptied(true, 4), Err(NodeId(3)));
        assert_eq!(emptied(false, 0), Err(NodeId(4)));
    }
}
