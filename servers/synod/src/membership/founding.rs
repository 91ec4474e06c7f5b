//! The decision of a node with an empty directory: to found a cluster, to join one, or to wait.
//!
//! Every empty directory is a new node with a random id, so no node can vote as its former self. What remains is to
//! found no cluster beside one that has data:
//!
//! 1. A node founds only after two successive surveys in which all listed nodes wait, with the same list and the same
//!    ids. Between the two surveys all volumes were then empty at once. One survey proves less: a node may found with
//!    a third one after its answer, and the third one may be emptied before its own.
//! 2. The *founders* are the ids in these surveys. A waiting node that finds its id among the founders of a peer adopts them.
//! 3. Nodes with different founders never exchange addresses, so they never have a link. That happens if a volume is
//!    emptied during the founding. At most one of the two sets has a majority, because a node adopts only one.
//! 4. Of nodes that wait for an operator, only the one with the command counts surveys, and only
//!    those after the command. The command is neither stored nor passed on, so it cannot found a
//!    later cluster.

use std::collections::{BTreeMap, BTreeSet};

use synod_core::NodeId;

use super::Announcement;
use super::announcement::is_unspecified;
use crate::addresses::Names;
use crate::cause::Cause;

/// The surveys of a waiting node.
#[derive(Clone, Default)]
pub(crate) struct Founding {
    /// The ids in the last survey, if all listed nodes waited.
    candidates: Option<Vec<NodeId>>,
    /// The key of the cluster and the id with which each name has last answered as a voter.
    voters: BTreeMap<Option<String>, (u64, NodeId)>,
    /// Whether an operator's command to found waits for its answer.
    is_ordered: bool,
}

/// The result of a survey.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Arrival {
    /// The node starts as one of these first voters.
    Found(Vec<NodeId>),
    /// The node starts without voters, in a cluster that has added it and had these founders.
    Join(Vec<NodeId>),
    /// All listed nodes are empty, but one has not offered its id yet.
    Listen,
    /// The next survey may found the cluster.
    Confirm,
    /// The node waits, for this reason.
    Wait(Cause),
}

impl Founding {
    /// Begins or ends an operator's command. No earlier survey counts for it.
    pub(super) fn set_ordered(&mut self, is_ordered: bool) {
        self.is_ordered = is_ordered;
        self.candidates = None;
    }

    /// Forgets the clusters that have only called this node, if another answers at a listed address.
    /// A waiting node asks each caller, and that may be a drill. Earlier answers do not count,
    /// because the listed nodes may be lost, and the caller their successor.
    pub(super) fn keep_listed_clusters(
        &mut self,
        listed: &Names,
        answers: &mut BTreeMap<String, Announcement>,
    ) {
        let at_listed = listed.values().filter_map(|at| answers.get(at));
        let members = at_listed.filter(|it| it.view.has(it.own.node));
        let keys = Vec::from_iter(members.filter_map(|it| it.key));
        if keys.is_empty() {
            return;
        }

        self.voters.retain(|_, (key, _)| keys.contains(key));
        answers.retain(|at, answer| {
            answer.is_waiting()
                || answer.key.is_some_and(|it| keys.contains(&it))
                || listed.values().any(|it| it == at)
        });
    }

    /// Decides from the answers of one survey by address. After `Confirm`, the next survey must
    /// have only answers to later inquiries.
    pub(crate) fn decide(
        &mut self,
        own: &Announcement,
        listed: &Names,
        answers: &BTreeMap<String, Announcement>,
    ) -> Arrival {
        let (node, earlier) = (own.own.node, self.candidates.take());
        for (address, answer) in answers {
            if let Some(unknown) = answer.unknown_field {
                let why =
                    format!("is empty, and cannot follow {address}: {unknown}. Upgrade this node");
                return Arrival::Wait(Cause::Other(why));
            }
        }
        let started = || {
            answers
                .values()
                .filter(|announcement| !announcement.is_waiting())
        };
        if let Some(announcement) =
            started().find(|announcement| announcement.founders.contains(&node))
        {
            return Arrival::Found(announcement.founders.clone());
        }
        // Each of two clusters may add this node, which would give either of them a majority.
        if self.has_met_two_clusters(answers) {
            return Arrival::Wait("is empty, and its peers belong to different clusters".into());
        }
        if let Some(caller) = started().find(|it| may_be_drill(it, listed, answers)) {
            return Arrival::Wait(Cause::Other(format!(
                "is empty, and does not join the cluster that calls from {}, because that was \
                 recovered at an unlisted address, as a drill is. If it is the right cluster, put \
                 the present addresses of its members into the list of this node",
                caller.own.address
            )));
        }
        if let Some(announcement) = started().find(|announcement| announcement.view.has(node)) {
            return Arrival::Join(announcement.founders.clone());
        }
        // A cluster exists, so this node must not found a second one.
        if started().next().is_some() {
            return Arrival::Wait(waiting_to_be_added(own, started()));
        }
        if own.waits_with.only_joins {
            return Arrival::Wait(Cause::ToldToJoin);
        }
        // The cluster may have grown beyond the list, and its other nodes may reach only some of the
        // listed ones.
        if own.is_listed_founder() && answers.values().chain([own]).any(|it| it.sees_cluster) {
            let text =
                "is empty, and a peer has a cluster: it looks for that among the listed nodes";
            // An operator's command must fail, and not wait until that peer falls silent.
            let cause = if self.is_ordered {
                Cause::Other
            } else {
                Cause::Awaits
            };
            return Arrival::Wait(cause(text.into()));
        }
        match all_waiting(own, listed, answers) {
            Ok(_) if own.waits_for_init() && !self.is_ordered => {
                Arrival::Wait(Cause::Other(synod_node::init::awaits("`synod-ctl init`")))
            }
            Ok(_)
                if answers
                    .values()
                    .chain([own])
                    .any(|announcement| !announcement.may_found) =>
            {
                Arrival::Listen
            }
            Ok(candidates) if earlier.as_ref() == Some(&candidates) => Arrival::Found(candidates),
            Ok(candidates) => {
                self.candidates = Some(candidates);
                Arrival::Confirm
            }
            Err(why) => Arrival::Wait(why),
        }
    }

    /// Records the answers, and returns whether two voters have different keys, or one id as copies
    /// of a directory do. A voter that no longer answers still counts.
    fn has_met_two_clusters(&mut self, answers: &BTreeMap<String, Announcement>) -> bool {
        // Two clusters may have the same names.
        let mut keys = BTreeSet::new();
        for Announcement { own, key, view, .. } in answers.values() {
            let key = key.filter(|_| view.voters.contains(&own.node));
            keys.extend(key);
            match key {
                Some(key) => self.voters.insert(own.name.clone(), (key, own.node)),
                None => self.voters.remove(&own.name),
            };
        }
        keys.extend(self.voters.values().map(|(key, _)| key));
        let ids = BTreeSet::from_iter(self.voters.values().map(|(_, id)| id));
        keys.len() > 1 || ids.len() < self.voters.len()
    }
}

/// Returns whether a node belongs to a recovered cluster that answers at no listed address, and
/// whose survivor had no listed address either.
fn may_be_drill(
    node: &Announcement,
    listed: &Names,
    answers: &BTreeMap<String, Announcement>,
) -> bool {
    let Some(origin) = node.lineage.as_ref().and_then(|it| it.latest_address()) else {
        return false;
    };
    let leads_there = |at: &String| {
        at == origin && !is_unspecified(at) || answers.get(at).is_some_and(|it| it.key == node.key)
    };
    !listed.values().any(leads_there)
}

/// Returns the ids of all listed nodes, or the first obstacle.
fn all_waiting(
    own: &Announcement,
    listed: &Names,
    answers: &BTreeMap<String, Announcement>,
) -> Result<Vec<NodeId>, Cause> {
    let rule = match own.waits_for_init() {
        true => "is empty, and `synod-ctl init` needs all founders present and empty",
        false => "is empty, and founds a cluster when all listed nodes are present and empty",
    };
    let mistake = |why: &str| Err(Cause::Other(format!("{rule}: {why}")));
    let founders = &own.waits_with.founders;
    if !own.is_listed_founder() {
        return mistake("this node is not among the founders");
    }
    let mut candidates = vec![own.own.node];
    for (name, address) in listed
        .iter()
        .filter(|(name, _)| own.own.name.as_ref() != Some(name) && founders.contains(name))
    {
        let announcement = answers
            .get(address)
            .ok_or_else(|| Cause::Awaits(format!("{rule}: {name} at {address} does not answer")))?;
        if announcement.own.name.as_ref() != Some(name) {
            return mistake(&format!("{address} is another node than {name}"));
        }
        if announcement.waits_with.only_joins {
            return mistake(&format!("{name} is told to join"));
        }
        if announcement.waits_for_init() != own.waits_for_init() {
            return mistake(&format!(
                "only one of {name} and this node is set to wait for `init`"
            ));
        }
        if announcement.waits_with.weights != own.waits_with.weights {
            return mistake(&format!("{name} has other weights than this node"));
        }
        // With the lists a, b, c and a to e, both a, b and c, d, e would be majorities.
        if announcement.waits_with != own.waits_with {
            return mistake(&format!("{name} has other names in its list"));
        }
        candidates.push(announcement.own.node);
    }
    candidates.sort_unstable();
    Ok(candidates)
}

fn waiting_to_be_added<'a>(
    own: &Announcement,
    started: impl Iterator<Item = &'a Announcement> + Clone,
) -> Cause {
    let is_namesake = |it: &&Announcement| it.own.name == own.own.name && it.view.has(it.own.node);
    if let Some(member) = started.clone().find(is_namesake) {
        return Cause::SameName {
            name: own.own.name.clone().unwrap_or_default(),
            member: member.own.address.clone(),
            other: own.own.address.clone(),
        };
    }
    // Such a node announces itself as a voter before it starts its log.
    let is_restored = |it: &&Announcement| {
        it.past.is_some_and(|it| it.is_restored)
            && it.view.voters == [it.own.node]
            && !it.has_met_member()
    };
    if let Some(peer) = started.clone().find(is_restored) {
        return Cause::Awaits(format!(
            "is empty, and the node at {} is restored: that node adds the other founders once all \
             of them run. Any other node needs `synod-ctl members add`",
            peer.own.address
        ));
    }
    let mut members = started.flat_map(|announcement| &announcement.others);
    if members.any(|member| member.name == own.own.name && member.node != own.own.node) {
        Cause::NameTaken
    } else {
        Cause::NotAdded(own.own.name.clone().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests;
