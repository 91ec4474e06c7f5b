//! The names of nodes, instead of their random ids.

use synod::wording::{Labels, name_nodes, names};
use synod::{NodeId, NodeStatus, Roster, RosterEntry};

use crate::text::{list, printable};

/// The roster of a cluster. It is absent if no server has answered.
#[derive(Clone, Default, Debug)]
pub(crate) struct Names {
    pub(crate) roster: Option<Roster>,
    pub(crate) labels: Labels,
}

/// A running node that needs a command of the operator before it votes.
pub(crate) struct Waiting {
    pub(crate) node: NodeId,
    pub(crate) advice: String,
}

impl Names {
    pub(crate) fn new(roster: Option<Roster>) -> Self {
        let labels = Labels::of(names(roster.iter().flat_map(|it| &it.entries)));
        Self { roster, labels }
    }

    fn entries(&self) -> impl Iterator<Item = &RosterEntry> {
        self.roster.iter().flat_map(|roster| &roster.entries)
    }

    pub(crate) fn entry(&self, node: NodeId) -> Option<&RosterEntry> {
        self.entries().find(|entry| entry.node == node)
    }

    pub(crate) fn name(&self, node: NodeId) -> Option<&str> {
        self.labels.name(node)
    }

    /// Returns whether these are servers of `synod-keeper`, whose leader undoes `members`.
    fn is_keeper(&self) -> bool {
        let cluster = self
            .roster
            .as_ref()
            .and_then(|it| it.cluster_name.as_deref());
        let is_server = |it: &RosterEntry| it.name.iter().all(|it| it.starts_with("server."));
        cluster.is_some_and(|it| it.starts_with("zookeeper-")) && self.entries().all(is_server)
    }

    /// Returns the other nodes with the name of `node`: its former or later selves.
    fn namesakes(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let name = self.name(node);
        let is_namesake = move |entry: &&RosterEntry| {
            entry.node != node && name.is_some() && entry.name.as_deref() == name
        };
        self.entries().filter(is_namesake).map(|entry| entry.node)
    }

    /// Returns one word for a node: its name, its number, or both if it shares its name.
    pub(crate) fn label(&self, node: NodeId) -> String {
        self.labels.word(node)
    }

    /// Orders nodes by their names, so that `a-9` precedes `a-10`, and then by their ids.
    pub(crate) fn sorted(&self, nodes: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        let mut nodes = Vec::from_iter(nodes);
        nodes.sort_by_key(|node| (self.name(*node).map(|name| (name.len(), name)), *node));
        nodes
    }

    /// Returns the running nodes that are not members, or that have a former self among the voters.
    pub(crate) fn waiting(&self, view: &NodeStatus, program: &str) -> Vec<Waiting> {
        let running = self.entries().filter(|entry| entry.is_running);
        let non_voters = running
            .map(|entry| entry.node)
            .filter(|node| !view.voters.contains(node));
        let mut advises_recovery = !view.is_leader();
        let advise = |node: NodeId| {
            let label = self.label(node);
            let word = self
                .name(node)
                .map_or_else(|| node.0.to_string(), String::from);
            let voter = self.namesakes(node).find(|it| view.voters.contains(it));
            let is_learner = view.learners.contains(&node);
            let precedes =
                |it: &NodeId| view.voters.contains(it) || !is_learner && view.learners.contains(it);
            let members = self.namesakes(node).filter(precedes);
            let running = members
                .filter_map(|it| self.entry(it))
                .find(|it| it.is_running);
            let advice = if let Some(member) = running {
                let what = if self.is_keeper() { "myid" } else { "name" };
                format!(
                    "two processes have the name {word}: the member at {}, and another one at {}; \
                     correct the {what} of the latter",
                    printable(&member.address),
                    printable(&self.entry(node)?.address)
                )
            } else if voter.is_none() && is_learner {
                return None;
            } else if self.is_keeper() {
                let advice = voter.map_or(
                    "is not a member: the leader adds it if the servers list it; if it was removed, stop it",
                    |_| "has returned with another disk; see \"A lost disk\" in the manual",
                );
                format!("node {label} {advice}")
            } else if let Some(NodeId(voter)) = voter {
                let replace = format!(
                    "if that of node {voter} is lost, run `{program} members replace {word}`"
                );
                let recover = format!("; without a leader, see `{program} members recover --help`");
                // A recovery concerns the whole cluster, so only the first node has that advice.
                let rest = if advises_recovery { &*recover } else { "" };
                advises_recovery = false;
                format!("node {label} has returned with another volume: {replace}{rest}")
            } else {
                // A removed node looks the same as a new one.
                let add = format!("run `{program} members add {word}`");
                format!(
                    "node {label} is not a member: if it is new, {add}; if it was removed, stop it"
                )
            };
            Some(Waiting { node, advice })
        };
        self.sorted(non_voters)
            .into_iter()
            .filter_map(advise)
            .collect()
    }

    /// Returns the labels of these nodes in the order of their names, with commas.
    pub(crate) fn list(&self, nodes: &[NodeId]) -> String {
        list(&self.sorted(nodes.iter().copied()), &self.labels)
    }

    /// Returns a text that a server has sent, or that an error holds, with names.
    pub(crate) fn in_received(&self, text: &str) -> String {
        name_nodes(text, &self.labels)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_to_recover_stands_once() {
        let mut roster = Roster::default();
        for (id, name) in (1..).zip(["a", "b", "c", "b", "c"]) {
            let mut entry = RosterEntry::default();
            entry.node = NodeId(id);
            entry.name = Some(name.into());
            entry.is_running = !matches!(id, 2 | 3);
            roster.entries.push(entry);
        }
        let names = Names::new(Some(roster));
        let mut view = NodeStatus::default();
        view.node = NodeId(1);
        view.voters = [1, 2, 3].map(NodeId).into();
        let count = |view: &NodeStatus, words: &str| {
            let waiting = names.waiting(view, "synod-ctl");
            waiting
                .iter()
                .filter(|it| it.advice.contains(words))
                .count()
        };
        assert_eq!(count(&view, "members replace"), 2);
        assert_eq!(count(&view, "members recover"), 1);

        view.role = "leader".into();
        view.leader = Some(view.node);
        assert_eq!(count(&view, "members recover"), 0);
    }
}
