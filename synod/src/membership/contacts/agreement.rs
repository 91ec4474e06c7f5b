//! What the members have in common: a version, commands, and the time.

use synod_core::{Instant, NodeId};

use super::{Contacts, Release};

impl Contacts {
    /// Returns the lowest version of all members, and that of the members whose release is known.
    pub(crate) fn versions(&self) -> (u32, u32) {
        // The contact of a silent peer may be from before its downgrade.
        if self.has_silent_peer {
            return (0, 0);
        }
        let versions = self.members().into_iter();
        let versions = Vec::from_iter(versions.map(|node| Some(self.release(node)?.version)));
        let own = self.card.own.release.version;
        let known = versions
            .iter()
            .flatten()
            .fold(own, |least, it| least.min(*it));
        let is_complete = !self.card.view.voters.is_empty() && !versions.contains(&None);
        (if is_complete { known } else { 0 }, known)
    }

    /// Returns the labels of the members that are not known to have a version.
    pub(crate) fn earlier_than(&self, version: u32) -> Vec<String> {
        let mut members = self.members();
        members.retain(|node| self.release(*node).is_none_or(|it| it.version < version));
        members.into_iter().map(|node| self.label(node)).collect()
    }

    /// Returns the label of a member whose commands are known, and lack this one.
    pub(crate) fn without_command(&self, name: &str) -> Option<String> {
        let lacks =
            |commands: &[String]| !commands.is_empty() && !commands.iter().any(|it| it == name);
        let others = self.others.values();
        let mut lacking = others.filter(|other| lacks(&other.release.commands));
        let member = lacking.find(|it| self.card.view.has(it.node) || self.in_log.has(it.node))?;
        Some(self.label(member.node))
    }

    pub(crate) fn read_clock(&mut self, node: NodeId, unix_ms: u64, now: Instant) {
        self.clocks.insert(node, (unix_ms, now));
    }

    /// Returns the latest time that the clocks of a majority of the voters have reached, in ms since the Unix epoch.
    pub(crate) fn agreed_time(&self, now: Instant) -> Option<u64> {
        let voters = &self.card.view.voters;
        let clocks = voters.iter().filter_map(|voter| self.clocks.get(voter));
        let present = |(unix_ms, at): &(u64, Instant)| {
            unix_ms.saturating_add(now.since(*at).as_millis() as u64)
        };
        let mut times = Vec::from_iter(clocks.map(present));
        times.sort_unstable();
        times.into_iter().nth_back(voters.len() / 2)
    }

    fn release(&self, node: NodeId) -> Option<&Release> {
        let contact = self.others.get(&node).filter(|it| it.edition > 0);
        contact.map(|contact| &contact.release)
    }
}
