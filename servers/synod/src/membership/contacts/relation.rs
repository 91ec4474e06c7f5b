//! Whose announcements a node believes.

use super::{Announcement, Contacts, Source};

/// The relation of an announcement's sender to this node.
#[derive(Debug)]
pub(super) enum Relation {
    /// It belongs to the same cluster, so all of its announcement counts.
    Kin,
    /// It is a named node that wants to belong to the cluster, so its own contact counts.
    Newcomer,
    Stranger,
}

impl Contacts {
    /// Returns the relation in the first row that matches. An empty cell matches everything.
    ///
    /// | keys   | waits  | founders | follows | source | lineage | name | relation     |
    /// |--------|--------|----------|---------|--------|---------|------|--------------|
    /// | same   |        |          |         |        |         |      | Kin          |
    /// | differ |        |          |         |        |         |      | Stranger     |
    /// |        | sender |          |         |        |         |      | Newcomer     |
    /// |        | self   |          |         |        |         |      | Kin          |
    /// |        |        | differ   |         |        |         |      | Stranger     |
    /// | none   |        | same     |         |        |         |      | Kin          |
    /// | self   |        | same     |         |        |         |      | Newcomer     |
    /// | sender |        |          | another |        |         |      | Stranger     |
    /// | sender |        | same     |         |        |         |      | Kin, follows |
    /// | sender |        |          |         | answer |         |      | Kin, follows |
    /// | sender |        |          | none    |        | yes     |      | Stranger     |
    /// |        |        |          |         |        |         | yes  | Newcomer     |
    /// |        |        |          |         |        |         |      | Stranger     |
    ///
    /// `keys` and `founders` compare the values of both nodes, or name the only node that has one.
    /// `lineage` and `name` describe the sender. A node without a key *follows* the first cluster
    /// that it accepts: it records that key as `trusted`.
    pub(super) fn relation(&mut self, announcement: &Announcement, source: Source) -> Relation {
        let kin_if = |is_kin| {
            if is_kin {
                Relation::Kin
            } else {
                Relation::Stranger
            }
        };
        let have_founders =
            !self.announcement.founders.is_empty() && !announcement.founders.is_empty();
        let (trusted, is_recovered) = (self.trusted, announcement.lineage.is_some());
        let may_be_drill = |key| trusted.map_or(is_recovered, |it| it != key);
        match (self.announcement.key, announcement.key) {
            (Some(ours), Some(theirs)) => kin_if(ours == theirs),
            _ if announcement.is_waiting() => Relation::Newcomer,
            _ if self.announcement.is_waiting() => Relation::Kin,
            _ if have_founders && self.announcement.founders != announcement.founders => {
                Relation::Stranger
            }
            (None, None) if have_founders => Relation::Kin,
            // It may have its members from another cluster that has called it, such as a drill.
            (Some(_), None) if have_founders => Relation::Newcomer,
            // A new node needs the address of the leader before it can receive the key. It follows
            // one cluster, because a drill has the ids and perhaps the founders of another.
            (None, Some(theirs)) if have_founders || source == Source::Answer => {
                kin_if(*self.trusted.get_or_insert(theirs) == theirs)
            }
            // The address of a drill would displace that of the member whose volume it has copied.
            (None, Some(theirs)) if may_be_drill(theirs) => Relation::Stranger,
            _ if announcement.own.name.is_some() => Relation::Newcomer,
            // A node without a name and a key may have the id of a member and belong elsewhere.
            _ => Relation::Stranger,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use synod_core::NodeId;

    use super::*;
    use crate::membership::announcement::FoundingTerms;
    use crate::membership::lineage::Lineage;

    /// Returns the rows of the table in the documentation of `relation`.
    fn table() -> Vec<Vec<&'static str>> {
        let lines = include_str!("relation.rs").lines();
        let rows = lines.filter_map(|it| it.trim().strip_prefix("/// |")?.strip_suffix('|'));
        let cells = |row: &'static str| row.split('|').map(str::trim).collect();
        rows.skip(2).map(cells).collect()
    }

    /// Returns an announcement for each combination of the fields that `relation` reads.
    fn announcements() -> Vec<Announcement> {
        let combination = |number: u64| {
            let value = |digit: u64| Some(digit % 3).filter(|it| *it > 0);
            let mut it = Announcement::default();
            if number & 1 != 0 {
                it.waits_with = FoundingTerms {
                    only_joins: true,
                    ..FoundingTerms::default()
                };
            }
            it.lineage = (number & 2 != 0).then(Lineage::default);
            it.own.name = (number & 4 != 0).then(|| "a".into());
            it.key = value(number / 8);
            it.founders.extend(value(number / 24).map(NodeId));
            it
        };
        (0..72).map(combination).collect()
    }

    fn compare<T: PartialEq + Copy>(own: Option<T>, sender: Option<T>) -> &'static str {
        match (own, sender) {
            (None, None) => "none",
            (Some(_), None) => "self",
            (None, Some(_)) => "sender",
            _ if own == sender => "same",
            _ => "differ",
        }
    }

    /// Returns the value of each column of the table.
    fn facts(contacts: &Contacts, sender: &Announcement, source: Source) -> [&'static str; 7] {
        let own = contacts.own();
        let waits = match (own.is_waiting(), sender.is_waiting()) {
            (_, true) => "sender",
            (true, false) => "self",
            (false, false) => "none",
        };
        let follows = match contacts.trusted {
            None => "none",
            key if key == sender.key => "sender",
            Some(_) => "another",
        };
        let source = match source {
            Source::Answer => "answer",
            Source::Call => "call",
        };
        let yes_if = |holds| if holds { "yes" } else { "no" };
        [
            compare(own.key, sender.key),
            waits,
            compare(own.founders.first(), sender.founders.first()),
            follows,
            source,
            yes_if(sender.lineage.is_some()),
            yes_if(sender.own.name.is_some()),
        ]
    }

    #[test]
    fn every_case_has_the_relation_in_the_table_and_every_row_has_a_case() {
        let table = table();
        let all = announcements();
        let mut used = BTreeSet::new();
        let mut check = |own: &Announcement, sender: &Announcement, trusted, source| {
            let mut contacts = Contacts {
                announcement: own.clone(),
                trusted,
                ..Contacts::default()
            };
            let facts = facts(&contacts, sender, source);
            let matches = |row: &Vec<&str>| {
                let mut cells = row.iter().zip(facts);
                cells.all(|(cell, fact)| cell.is_empty() || *cell == fact)
            };
            let row = table.iter().position(matches).unwrap();
            used.insert(row);

            let expected = match table[row][facts.len()] {
                "Kin, follows" => ("Kin", sender.key),
                relation => (relation, trusted),
            };
            let relation = format!("{:?}", contacts.relation(sender, source));
            assert_eq!((&*relation, contacts.trusted), expected, "{facts:?}");
        };
        for own in &all {
            for sender in &all {
                for trusted in [None, Some(1), Some(2)] {
                    check(own, sender, trusted, Source::Answer);
                    check(own, sender, trusted, Source::Call);
                }
            }
        }
        assert_eq!(used.len(), table.len());
    }
}
