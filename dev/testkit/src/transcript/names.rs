//! The names of nodes, and other words that all transcripts have.

use synod_core::NodeId;

use crate::cluster::Id;

/// Names in the order of their first use. The first one has the number 1.
#[derive(Clone, Default)]
pub struct Names(Vec<String>);

impl Names {
    /// Creates the names of the nodes from 1 on. There must be at least one.
    pub fn of_nodes(names: &[&str]) -> Result<Self, String> {
        if names.is_empty() {
            return Err("which nodes?".into());
        }
        if let Some(at) = (0..names.len()).find(|at| names[..*at].contains(&names[*at])) {
            return Err(format!("two nodes have the name {}", names[at]));
        }
        Ok(Self(names.iter().map(ToString::to_string).collect()))
    }

    /// Returns the number of a name, which it adds if it is new.
    pub fn add(&mut self, name: &str) -> u64 {
        if let Ok(id) = self.node(name) {
            return id.0;
        }
        self.0.push(name.into());
        self.0.len() as u64
    }

    /// Returns all nodes.
    pub fn ids(&self) -> Vec<NodeId> {
        (1..=self.0.len() as u64).map(NodeId).collect()
    }

    /// Returns the node with this name.
    pub fn node(&self, name: &str) -> Result<NodeId, String> {
        let found = self.0.iter().position(|known| known == name);
        let index = found.ok_or_else(|| format!("{name} is not a node"))?;
        Ok(NodeId(index as u64 + 1))
    }

    /// Returns the nodes with these names. There must be at least one.
    pub fn nodes(&self, names: &[&str]) -> Result<Vec<NodeId>, String> {
        if names.is_empty() {
            return Err("which nodes?".into());
        }
        names.iter().map(|name| self.node(name)).collect()
    }

    /// Checks a claim about one or more nodes. `found` returns the true end of the claim.
    pub fn expect(
        &self,
        words: &[&str],
        found: impl Fn(NodeId, &[&str]) -> Result<String, String>,
    ) -> Result<(), String> {
        let nodes = Vec::from_iter(words.iter().map_while(|word| self.node(word).ok()));
        let claim = &words[nodes.len()..];
        if claim.is_empty() {
            return Err("a claim names nodes, and then their state".into());
        }
        if nodes.is_empty() {
            return Err(format!("{} is not a node", claim[0]));
        }
        for id in nodes {
            let found = found(id, claim)?;
            if found != claim[1..].join(" ") {
                let (name, claim) = (self.of(id), claim.join(" "));
                return Err(format!("{name}: expected {claim}, found {found}"));
            }
        }
        Ok(())
    }

    /// Returns the name of a node, or of a number.
    pub fn of(&self, id: impl Id) -> &str {
        &self.0[usize::try_from(id.node().0).unwrap() - 1]
    }

    /// Returns the names of nodes in a row, or `nobody`.
    pub fn list(&self, ids: &[NodeId]) -> String {
        if ids.is_empty() {
            return "nobody".into();
        }
        Vec::from_iter(ids.iter().map(|id| self.of(*id))).join(" ")
    }
}

/// Describes an unknown word after the nodes of a claim.
pub fn no_claim(word: &str) -> String {
    format!("{word} is not a node, and does not begin a claim")
}

/// Parses a number.
pub fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("{word} is not a number"))
}

/// Returns words in a row, or `nothing`.
pub fn or_nothing(words: impl IntoIterator<Item = String>) -> String {
    let words = Vec::from_iter(words);
    if words.is_empty() {
        return "nothing".into();
    }
    words.join(" ")
}
