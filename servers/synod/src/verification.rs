//! The result of a comparison of the replicas, and the reaction to a difference.

use std::collections::BTreeMap;

use synod_core::machine::labels::Labels;
use synod_core::{LogIndex, NodeId};

use crate::failure::SPARED;

/// The reaction of a node whose state differs from that of a majority of the voters. Without such
/// a majority, the state of the leader serves, and this is the reaction of the other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub enum Divergence {
    /// The node reports the difference, as all nodes do, and keeps answering from its wrong state.
    Report,
    /// The node also answers no client, is not ready and hands over the leadership, until a later
    /// comparison finds that it agrees again. It keeps voting, and the clients in its process go
    /// through another node. After a release with a higher `VERSION`, it copies the state that
    /// serves, once.
    #[default]
    Isolate,
    /// The node isolates itself, and replaces its state by that of a node in the majority. With a
    /// typed state, that node must run the same executable.
    Repair,
}

/// The reason why a digest that differs is left out of a comparison.
pub(crate) const OTHER_ROWS: &str =
    "its rows may have another form until the version of the cluster rises";

/// A comparison of the states that the members had at one entry.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Verification {
    /// The entry.
    pub index: LogIndex,
    /// The entry of the last earlier comparison without a difference, if one is known that
    /// covers these nodes.
    pub agreed: Option<LogIndex>,
    /// The nodes that were compared, with the hashes of their states.
    pub digests: Vec<(NodeId, u64)>,
    /// The other members, with the reasons. They do not count as a difference.
    pub not_compared: Vec<(NodeId, String)>,
    /// The nodes with the digest on which a majority of the voters agree, if there is one.
    pub majority: Vec<NodeId>,
}

impl Verification {
    pub(crate) fn new(
        index: LogIndex,
        voters: &[NodeId],
        outcomes: Vec<(NodeId, Result<u64, String>)>,
    ) -> Self {
        let mut new = Self::default();
        for (node, outcome) in outcomes {
            match outcome {
                Ok(digest) => new.digests.push((node, digest)),
                Err(why) => new.not_compared.push((node, why)),
            }
        }
        let is_majority = |side: &Vec<NodeId>| {
            2 * side.iter().filter(|node| voters.contains(node)).count() > voters.len()
        };
        let majority = new.sides().into_values().find(is_majority);
        new.majority = majority.unwrap_or_default();
        Self { index, ..new }
    }

    /// Returns whether the nodes that were compared have different states.
    #[must_use]
    pub fn has_difference(&self) -> bool {
        self.sides().len() > 1
    }

    pub(crate) fn has_excused_difference(&self) -> bool {
        self.not_compared.iter().any(|(_, why)| why == OTHER_ROWS)
    }

    /// Returns the nodes that differ from the majority, and none if there is no majority.
    #[must_use]
    pub fn minority(&self) -> Vec<NodeId> {
        let differs = |node: &NodeId| !self.majority.is_empty() && !self.majority.contains(node);
        self.compared().filter(differs).collect()
    }

    pub(crate) fn compared(&self) -> impl Iterator<Item = NodeId> {
        self.digests.iter().map(|(node, _)| *node)
    }

    pub(crate) fn digest_of(&self, node: NodeId) -> Option<u64> {
        let found = self.digests.iter().find(|(it, _)| *it == node);
        found.map(|(_, digest)| *digest)
    }

    /// Returns the digest of the state that serves: that of the majority, or else the one that all
    /// compared nodes but the `suspects` have.
    pub(crate) fn serving(&self, suspects: &[NodeId]) -> Option<u64> {
        if let Some(node) = self.majority.first() {
            return self.digest_of(*node);
        }
        let mut others = self.digests.iter().filter(|it| !suspects.contains(&it.0));
        let (_, first) = others.next()?;
        others.all(|(_, it)| it == first).then_some(*first)
    }

    /// Returns the member that was left out on purpose.
    pub(crate) fn spared(&self) -> Option<NodeId> {
        let found = self.not_compared.iter().find(|(_, why)| why == SPARED);
        found.map(|(node, _)| *node)
    }

    fn sides(&self) -> BTreeMap<u64, Vec<NodeId>> {
        let mut sides = BTreeMap::<_, Vec<_>>::new();
        for (node, digest) in &self.digests {
            sides.entry(*digest).or_default().push(*node);
        }
        sides
    }

    /// Returns the text with the names of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_labels(&self, labels: &Labels) -> String {
        let label = |node: &NodeId| format!("node {}", labels.word(*node));
        let finding = match self.digests.len() {
            _ if self.has_excused_difference() => "the replicas may differ",
            0 | 1 => "fewer than two replicas were compared",
            _ if self.has_difference() => "the replicas differ",
            _ => "the replicas agree",
        };
        let mut text = format!("{finding} at entry {}", self.index.0);
        if let Some(agreed) = self.agreed.filter(|_| self.has_difference()) {
            text += &format!(", and last agreed at entry {}", agreed.0);
        }
        for (digest, nodes) in self.sides() {
            let names = Vec::from_iter(nodes.iter().map(label));
            text += &format!("; digest {digest:016x} on {}", names.join(", "));
            if self.minority().contains(&nodes[0]) {
                text += " (minority)";
            }
        }
        for (node, why) in &self.not_compared {
            // The text of another node may be printed to a terminal.
            let why = why.replace(char::is_control, " ");
            text += &format!("; {} was not compared: {why}", label(node));
        }
        text
    }
}

synod_core::display_with_ids!(Verification);

synod_core::codec! {
    struct Verification { index, agreed, digests, not_compared, majority };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the nodes from 1 on, of which the first three vote. The digest 0 is a failure.
    fn compare(digests: &[u64]) -> Verification {
        let outcome = |digest: &u64| match digest {
            0 => Err("a\nb".into()),
            _ => Ok(*digest),
        };
        let outcomes = (1..).map(NodeId).zip(digests.iter().map(outcome));
        Verification::new(LogIndex(9), &[1, 2, 3].map(NodeId), outcomes.collect())
    }

    #[test]
    fn only_a_majority_of_all_voters_makes_a_minority() {
        for (digests, differs, minority) in [
            (&[7, 7, 7][..], false, &[][..]),
            (&[7, 7, 0], false, &[]),
            (&[7, 8, 7], true, &[NodeId(2)]),
            (&[7, 8, 9], true, &[]),
            (&[7, 8, 0], true, &[]),
            (&[7, 8, 0, 7, 7], true, &[]),
            (&[7, 7, 0, 8], true, &[NodeId(4)]),
        ] {
            let found = compare(digests);
            assert_eq!(found.has_difference(), differs, "{found}");
            assert_eq!(found.minority(), minority, "{found}");
        }
    }

    #[test]
    fn the_text_has_both_entries_and_all_members() {
        let mut found = compare(&[7, 7, 0, 8]);
        found.agreed = Some(LogIndex(5));
        assert_eq!(
            found.to_string(),
            "the replicas differ at entry 9, and last agreed at entry 5; \
             digest 0000000000000007 on node 1, node 2; \
             digest 0000000000000008 on node 4 (minority); node 3 was not compared: a b"
        );
    }
}
