//! What the members have in common: a version, commands, and the time.

use std::collections::BTreeSet;
use std::fmt::Display;

use synod_core::{Instant, NodeId};

use super::Contacts;
use crate::release::{Build, Release};

impl Contacts {
    /// Returns the lowest version of all members, or 0 if one does not run, and that of the members whose release is known.
    pub(crate) fn versions(&self) -> (u32, u32) {
        let members = self.members();
        let known = members.iter().filter_map(|node| self.release(*node));
        let known = known.fold(self.announcement.own.release.version, |least, it| {
            least.min(it.version)
        });
        let is_complete =
            !self.announcement.view.voters.is_empty() && self.earlier_than(known).is_empty();
        (if is_complete { known } else { 0 }, known)
    }

    /// Returns the labels of the members that are not known to run a version.
    pub(crate) fn earlier_than(&self, version: u32) -> Vec<String> {
        let mut members = self.members();
        members.retain(|node| self.current.get(node).is_none_or(|it| it.version < version));
        self.sorted_labels(members)
    }

    /// Returns the members that are not known to run the build of this node, with their builds.
    /// Every command asks whether there is one, so this does not allocate for equal builds.
    pub(crate) fn other_builds(&self) -> impl Iterator<Item = (NodeId, Option<Build>)> {
        let (own, view) = (&self.announcement.own, &self.announcement.view);
        let only_in_log = self.in_log.members().filter(|node| !view.has(*node));
        let others = view
            .members()
            .chain(only_in_log)
            .filter(|it| *it != own.node);
        others.filter_map(|node| {
            // A member with a link and without a new announcement may have restarted with any
            // release.
            let earlier = || self.release(node).filter(|_| !self.linked.contains(&node));
            let build = self.current.get(&node).or_else(earlier).map(|it| it.build);
            (build != Some(own.release.build)).then(|| (node, build.flatten()))
        })
    }

    /// Returns the label of a member whose commands are known, and lack this one.
    pub(crate) fn without_command(&self, name: &str) -> Option<String> {
        let lacks =
            |commands: &[String]| !commands.is_empty() && !commands.iter().any(|it| it == name);
        let mut members = self
            .announcement
            .view
            .members()
            .chain(self.in_log.members());
        let member = members.find(|it| self.release(*it).is_some_and(|it| lacks(&it.variants)))?;
        Some(self.label(member))
    }

    pub(crate) fn read_clock(&mut self, node: NodeId, unix_ms: u64, now: Instant) {
        #[cfg(test)]
        let unix_ms = reading(&self.label(node), unix_ms);
        self.clocks.insert(node, (unix_ms, now));
    }

    /// Returns the latest time that the clocks of a majority of the voters have reached, in ms since
    /// the Unix epoch.
    pub(crate) fn agreed_time(&self, now: Instant) -> Option<u64> {
        let mut times = Vec::from_iter(voter_clocks(self, now).map(|(_, time)| time));
        times.sort_unstable();
        times
            .into_iter()
            .nth_back(self.announcement.view.voters.len() / 2)
    }

    /// Ids are random, so a list in their order would look shuffled.
    fn sorted_labels(&self, nodes: BTreeSet<NodeId>) -> Vec<String> {
        let mut labels = Vec::from_iter(nodes.into_iter().map(|node| self.label(node)));
        labels.sort();
        labels
    }

    fn release(&self, node: NodeId) -> Option<&Release> {
        let contact = self.others.get(&node).filter(|it| it.edition > 0);
        self.current
            .get(&node)
            .or_else(|| contact.map(|contact| &contact.release))
    }
}

/// Returns the labels of the members that are not known to have a capability, if there are any.
/// A member that is down counts as it has last run.
pub(crate) fn without_capability(of: &Contacts, capability: impl Display) -> Option<Vec<String>> {
    let mut members = of.members();
    members.retain(|node| !has_capability(of, *node, &capability));
    let is_unanimous = members.is_empty() && !of.announcement.view.voters.is_empty();
    (!is_unanimous).then(|| of.sorted_labels(members))
}

/// Returns whether a member has last announced a release without a capability.
pub(crate) fn is_known_without(of: &Contacts, capability: &str) -> bool {
    let mut releases = of.members().into_iter().filter_map(|node| of.release(node));
    releases.any(|it| !it.has_capability(capability))
}

/// Returns the voters whose clocks are known, each with its time.
pub(crate) fn voter_clocks(of: &Contacts, now: Instant) -> impl Iterator<Item = (NodeId, u64)> {
    of.announcement.view.voters.iter().filter_map(move |voter| {
        let (unix_ms, at) = of.clocks.get(voter)?;
        Some((
            *voter,
            unix_ms.saturating_add(now.since(*at).as_millis() as u64),
        ))
    })
}

/// Returns whether all members have last announced the version of this node.
pub(crate) fn has_one_version(of: &Contacts) -> bool {
    let own = Some(of.announcement.own.release.version);
    (of.members().into_iter()).all(|node| of.release(node).map(|it| it.version) == own)
}

fn has_capability(of: &Contacts, node: NodeId, capability: impl Display) -> bool {
    // A member with a link and without a new announcement may have restarted with any release.
    let is_known = of.current.contains_key(&node) || !of.linked.contains(&node);
    is_known
        && of
            .release(node)
            .is_some_and(|it| it.has_capability(capability))
}

#[cfg(test)]
thread_local! {
    /// The ms by which the announced clocks of some nodes are ahead of the time of a test.
    pub(crate) static AHEAD: std::cell::RefCell<Vec<(&'static str, i64)>> = const { std::cell::RefCell::new(Vec::new()) };
}

/// Returns what the clock of a node shows at the time `unix_ms`.
#[cfg(test)]
fn reading(label: &str, unix_ms: u64) -> u64 {
    let found = AHEAD.with_borrow(|all| all.iter().copied().find(|it| label.contains(it.0)));
    unix_ms.saturating_add_signed(found.map_or(0, |(_, ms)| ms))
}
