//! What a node tells its operator about the members.

use std::time::Duration;

use synod_core::NodeId;

use super::gossip::Gossip;
use super::predecessors::stranger;
use super::{Contacts, Report, View};
use crate::cause::Cause;

/// How long a node may lack an address before it says so. Its peers usually send it at once.
const ADDRESS_DELAY: Duration = Duration::from_secs(3);

/// The facts that a node has reported.
#[derive(Default)]
pub(super) struct Reports {
    conditions: Vec<Report>,
    view: View,
    is_superseded: bool,
    /// The age of the process when it began to lack an address.
    lacks_since: Option<Duration>,
}

impl Reports {
    /// Takes the conditions that hold now, and returns those that have begun.
    pub(super) fn begun(&mut self, mut conditions: Vec<Report>) -> Vec<Report> {
        let earlier = std::mem::replace(&mut self.conditions, conditions.clone());
        conditions.retain(|it| !earlier.contains(it));
        conditions
    }

    /// Returns the conditions that the contacts of a running node show.
    pub(super) fn conditions(
        &mut self,
        contacts: &Contacts,
        gossip: &Gossip,
        age: Duration,
    ) -> Vec<Report> {
        let mut all = Vec::from_iter(self.change_of_members(contacts));
        if contacts.is_outside() {
            all.push(Report::Warning(Cause::Outside));
        }

        let is_superseded = contacts.lineage.survivor.is_some();
        if std::mem::replace(&mut self.is_superseded, is_superseded) && !is_superseded {
            all.push(Report::Notice(
                "is no longer superseded, and serves clients again".into(),
            ));
        }

        all.extend(second_processes(contacts).map(Report::Warning));

        for (at, other) in gossip.answers() {
            // The log learns of another key only on a link, which the other cluster may not accept.
            if contacts
                .own()
                .key
                .zip(other.key)
                .is_some_and(|(ours, theirs)| ours != theirs)
            {
                all.extend(stranger(contacts, at, other).map(Report::Warning));
            } else if let Some(unknown) = other.unknown_field {
                let text = format!("ignores what {at} announces: {unknown}. Upgrade this node");
                all.push(Report::Warning(Cause::Other(text)));
            }
        }

        let missing = contacts.missing();
        if missing.is_empty() {
            self.lacks_since = None;
        } else if age >= *self.lacks_since.get_or_insert(age) + ADDRESS_DELAY {
            all.extend(missing.into_iter().map(Report::MissingAddress));
        }
        all
    }

    fn change_of_members(&mut self, contacts: &Contacts) -> Option<Report> {
        let view = &contacts.own().view;
        if view.has_members_of(&self.view) {
            return None;
        }

        let removed = Vec::from_iter(self.view.members().filter(|it| !view.has(*it)));
        self.view = view.clone();
        Some(Report::Members {
            voters: view.voters.clone(),
            learners: view.learners.clone(),
            removed,
        })
    }
}

/// Returns the warning about a peer whose link brings nothing.
pub(super) fn unheard(peer: NodeId, contacts: &Contacts) -> Report {
    Report::Warning(Cause::Other(format!(
        "hears nothing from {} on an open connection: that node hangs, or the network drops packets",
        contacts.label(peer)
    )))
}

/// Returns the other processes with the name of this voter. Only the voter itself is sure that it
/// runs: its peers count it as running for some seconds after its end.
fn second_processes(contacts: &Contacts) -> impl Iterator<Item = Cause> {
    let (own, voters) = (&contacts.own().own, &contacts.own().view.voters);
    let mut others = contacts.roster();
    others.retain(|it| it.is_running && it.name == own.name && !voters.contains(&it.node));
    let others = others.into_iter().filter(|_| voters.contains(&own.node));
    others.filter_map(|other| {
        Some(Cause::SameName {
            name: other.name?,
            member: own.address.clone(),
            other: other.address,
        })
    })
}
