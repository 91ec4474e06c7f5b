//! The names of nodes, instead of their random ids.

use synod::{NodeId, Roster, RosterEntry};

/// The lowest random id. A text has other small numbers than ids.
const FIRST_RANDOM: u64 = 100_000_000;

/// The roster of a cluster. Servers of earlier releases have none.
#[derive(Clone, Default, Debug)]
pub(crate) struct Names(pub(crate) Option<Roster>);

impl Names {
    pub(crate) fn entries(&self) -> impl Iterator<Item = &RosterEntry> {
        self.0.iter().flat_map(|roster| &roster.entries)
    }

    pub(crate) fn entry(&self, node: NodeId) -> Option<&RosterEntry> {
        self.entries().find(|entry| entry.node == node)
    }

    pub(crate) fn name(&self, node: NodeId) -> Option<&str> {
        self.entry(node)?.name.as_deref()
    }

    /// Returns the other nodes with the name of `node`: its former or later selves.
    pub(crate) fn namesakes(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let name = self.name(node);
        let is_namesake = move |entry: &&RosterEntry| {
            entry.node != node && name.is_some() && entry.name.as_deref() == name
        };
        self.entries().filter(is_namesake).map(|entry| entry.node)
    }

    /// Returns one word for a node: its name, its number, or both if it shares its name.
    pub(crate) fn label(&self, node: NodeId) -> String {
        let name = self
            .name(node)
            .map(|name| name.escape_default().to_string().replace(' ', "_"));
        match (name, self.namesakes(node).next()) {
            (None, _) => node.0.to_string(),
            (Some(name), None) => name,
            (Some(name), Some(_)) => format!("{name}({})", node.0),
        }
    }

    /// Puts labels in the place of the ids in a message. Servers write an id as `123` or `n123`.
    pub(crate) fn insert(&self, message: &str) -> String {
        let is_gap = |c: char| !c.is_ascii_alphanumeric();
        let replace = |piece: &str| {
            let word = piece.trim_end_matches(is_gap);
            let id = word.strip_prefix('n').unwrap_or(word).parse().map(NodeId);
            match id {
                Ok(node) if node.0 >= FIRST_RANDOM && self.name(node).is_some() => {
                    self.label(node) + &piece[word.len()..]
                }
                Ok(_) | Err(_) => piece.into(),
            }
        };
        message.split_inclusive(is_gap).map(replace).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_become_names_that_are_one_printable_word() {
        let mut roster = Roster::default();
        for (id, name) in [
            (111_111_111, "a"),
            (222_222_222, "a"),
            (333_333_333, "b \x1b"),
            (4, "c"),
        ] {
            let mut entry = RosterEntry::default();
            entry.node = NodeId(id);
            entry.name = Some(name.into());
            roster.entries.push(entry);
        }
        assert_eq!(
            Names(Some(roster)).insert("n111111111, node 333333333: 4 of 3333333330 é"),
            r"a(111111111), node b_\u{1b}: 4 of 3333333330 é"
        );
    }
}
