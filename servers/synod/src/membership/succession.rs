//! The steps by which nodes that have returned empty take over from their former selves.

use std::collections::BTreeMap;

use synod_core::{LogIndex, NodeId, Role, Status};

use super::gossip::Gossip;
use super::interface::planted;
use super::{Contacts, Reply, Report, Setup, Step, View, Volume};
use crate::cause::Cause;
use crate::status::RosterEntry;

/// The changes of the members that a node makes by itself.
#[derive(Default)]
pub(super) struct Succession {
    /// The latest state of the log.
    pub(super) status: Option<Box<Status>>,
    replaces_lost: bool,
    /// The names that become voters of the cluster which this node has recovered or restored.
    regrow: Option<Vec<String>>,
    is_restore: bool,
    /// The weights of those voters, except those of 1.
    weights: BTreeMap<String, u32>,
    is_under_way: bool,
    attempts: usize,
}

impl Succession {
    pub(super) fn new(setup: &Setup, volume: &Volume) -> Self {
        let mut new = Self {
            replaces_lost: setup.replaces_lost,
            regrow: volume.regrow.clone(),
            is_restore: volume.is_restoring,
            ..Self::default()
        };
        // A restore begins a cluster, so its voters are those of a founding.
        if new.is_restore {
            let others = setup.founders.iter().filter(|it| **it != setup.name);
            new.regrow = Some(others.cloned().collect());
            new.weights.clone_from(&setup.weights);
        }
        new
    }

    /// Returns the names that have yet to become voters, if this restored node is the only one.
    pub(super) fn awaited(&self, contacts: &Contacts) -> Option<&[String]> {
        let is_alone = self.is_restore && contacts.own().view.voters.len() <= 1;
        self.regrow.as_deref().filter(|_| is_alone)
    }

    /// Returns why a restored node must not start its log. The other founders must answer. Each
    /// listed node that answers must be empty or have joined this one, because one with other data
    /// may have acknowledged writes that the backup lacks.
    pub(super) fn obstacle(&self, contacts: &Contacts, gossip: &Gossip) -> Option<Cause> {
        let (own, founders) = (contacts.own(), self.awaited(contacts)?);
        let rule = "is restored, and serves when all other founders are present and empty";
        let obstacle = |(name, address): (&String, &String)| {
            let answer = match gossip.reply(address) {
                Some(Reply::Announcement(answer)) => answer,
                Some(_) if !founders.contains(name) => return None,
                Some(_) | None => {
                    let why = format!("{rule}: {name} at {address} does not answer");
                    return Some(Cause::Awaits(why));
                }
            };
            let why = if answer.own.name.as_ref() != Some(name) {
                format!("{address} is another node than {name}")
            } else if answer.is_waiting() || answer.key == own.key || answer.view.has(own.own.node)
            {
                return None;
            } else {
                format!(
                    "{name} has other data. If that has writes to keep, empty this node. Otherwise \
                     restore only one node, and move the directories of the others aside"
                )
            };
            Some(Cause::Other(format!("{rule}: {why}")))
        };
        let others =
            (contacts.listed.iter()).filter(|(name, _)| own.own.name.as_ref() != Some(name));
        // A mistake matters more than a node that is down.
        (others.filter_map(obstacle)).min_by_key(|it| matches!(it, Cause::Awaits(_)))
    }

    /// Returns the step to attempt now, and adds the unfinished changes to `conditions`.
    /// `is_stored` says whether the file `members` is up to date.
    pub(super) fn next_step(
        &mut self,
        contacts: &Contacts,
        is_stored: bool,
        conditions: &mut Vec<Report>,
    ) -> Option<Step> {
        // A superseded cluster would serve again if it replaced the survivor.
        let status = (self.status.as_ref()).filter(|_| contacts.lineage.survivor.is_none())?;
        let mut steps = Vec::new();
        if let Some(names) = &self.regrow {
            let done = if self.is_restore {
                "restored"
            } else {
                "recovered"
            };
            let mut text = format!("has {done} the cluster, and is its only voter");
            if !names.is_empty() {
                text += &format!(" until these nodes have caught up: {}", names.join(", "));
            }
            let is_expected = self.is_restore && names.is_empty();
            conditions.extend((!is_expected).then_some(Report::Warning(Cause::Other(text))));
            // Until the file has the lineage, only the order shows that there was a recovery.
            let step = regrow(status, names, &self.weights, &contacts.roster());
            steps.extend(step.filter(|it| is_stored || *it != Step::EndRecovery));
        }
        if status.role == Role::Leader {
            steps.extend(self.replacements(&View::of(status), contacts, conditions));
            let stray = forgotten_learner(status, contacts, conditions);
            steps.extend(stray.filter(|_| self.replaces_lost).map(Step::Dismiss));
        }
        if self.is_under_way || steps.is_empty() {
            return None;
        }

        // The steps take turns, or a learner that cannot catch up would block the others.
        self.attempts += 1;
        self.is_under_way = true;
        let step = steps.swap_remove(self.attempts % steps.len());
        self.regrow.take_if(|_| step == Step::EndRecovery);
        Some(step)
    }

    /// Returns the emptied nodes of a recovery, if all of them run. A nominee is not ready until it
    /// votes, and a supervisor may start the next node only when the previous one is ready.
    pub(super) fn nominees(&self, contacts: &Contacts) -> Option<Vec<NodeId>> {
        let (names, roster) = (self.regrow.as_ref()?, contacts.roster());
        names.iter().map(|name| running(&roster, name)).collect()
    }

    pub(super) const fn end_step(&mut self) {
        self.is_under_way = false;
    }

    /// Returns a step for each member that does not run while another node with its name does.
    fn replacements(
        &self,
        members: &View,
        contacts: &Contacts,
        conditions: &mut Vec<Report>,
    ) -> Vec<Step> {
        let (running, mut lost): (Vec<_>, _) =
            contacts.roster().into_iter().partition(|it| it.is_running);
        lost.retain(|it| members.has(it.node) && it.name.is_some());
        // A node that has lost its vote runs on an old disk, and its replacement may only be down.
        let is_replaced = |node| {
            contacts.have_voted.contains(&node)
                && !members.voters.contains(&node)
                && !planted!(contacts, TrustsOldVolume)
        };
        let steps = lost.iter().filter_map(|lost| {
            let namesakes = running.iter().filter(|it| it.name == lost.name);
            let preference = |it: &&RosterEntry| (!is_replaced(it.node), members.has(it.node));
            let new = namesakes.max_by_key(preference)?.node;
            let former = lost.node;
            if is_replaced(new) && members.voters.contains(&former) {
                conditions.push(Report::Warning(Cause::OldVolume {
                    old: new,
                    voter: former,
                }));
                return None;
            }
            // A learner counts in no quorum, so adding or removing one needs no `replaces_lost`.
            if !members.has(new) {
                return Some(Step::Admit(new));
            }
            if members.learners.contains(&former) {
                return Some(Step::Dismiss(former));
            }

            let step = match (self.replaces_lost, members.voters.contains(&new)) {
                (false, _) => None,
                (true, false) => Some(Step::Replace { former, new }),
                // Only an operator lowers the number of voters: `new` may be another voter that was
                // started under a wrong name.
                (true, true) => return None,
            };
            conditions.push(Report::Warning(Cause::Succeeds {
                new,
                former,
                is_automatic: self.replaces_lost,
            }));
            step
        });
        steps.collect()
    }
}

/// Returns a learner that is down, and of which no voter has a contact. It has ended before its
/// admission was committed, and without its name no other node can succeed it.
fn forgotten_learner(
    status: &Status,
    contacts: &Contacts,
    conditions: &[Report],
) -> Option<NodeId> {
    let has_answered = |it: &NodeId| *it == status.node || contacts.pinned.contains(it);
    let learners = status.learners.iter().copied();
    let mut down =
        learners.filter(|it| !contacts.is_running(*it) && contacts.contact(*it).is_none());
    down.find(|it| conditions.contains(&Report::MissingAddress(*it)))
        .filter(|_| status.voters.iter().all(has_answered))
}

/// Returns the next step after a recovery or a restore. The emptied nodes become voters together,
/// because only this node has the order, and it may lose the leadership afterwards.
fn regrow(
    status: &Status,
    names: &[String],
    weights: &BTreeMap<String, u32>,
    roster: &[RosterEntry],
) -> Option<Step> {
    if names.is_empty() || status.voters.len() > 1 {
        return (names.is_empty() || status.committed == status.last).then_some(Step::EndRecovery);
    }

    let mut voters = vec![status.node];
    for new in names.iter().filter_map(|name| running(roster, name)) {
        if !View::of(status).has(new) {
            return (status.role == Role::Leader).then_some(Step::Admit(new));
        }
        let peer = status.peers.iter().find(|peer| peer.node == new);
        voters.extend(peer.filter(|it| it.matched >= status.snapshot).map(|_| new));
    }
    let weight = |voter: NodeId| {
        let name = roster.iter().find(|it| it.node == voter)?.name.as_ref()?;
        weights.get(name).copied()
    };
    let weighted = voters.iter().map(|it| (*it, weight(*it).unwrap_or(1)));
    (voters.len() > names.len()).then(|| Step::Regrow(weighted.collect()))
}

/// The reason why a node refuses the order to recover.
#[derive(Debug)]
pub(crate) struct Obstacle {
    pub(crate) why: String,
    /// Whether the survivor may not have noticed yet which nodes have stopped or returned.
    pub(crate) may_pass: bool,
}

/// Returns the names of all other voters. They must have returned empty, so that neither a
/// partition nor a second order can split the cluster, and no better log is passed over.
pub(super) fn check_recovery(
    status: &Status,
    contacts: &Contacts,
) -> Result<Vec<String>, Obstacle> {
    let (members, roster) = (View::of(status), contacts.roster());
    let refuse = |why: &str, may_pass| {
        let why = why.into();
        Err(Obstacle { why, may_pass })
    };
    if status.last == LogIndex::START {
        let why = "this node has no data to recover; if no node has any, empty all volumes, and \
                   restore a backup or found a new cluster";
        return refuse(why, false);
    }
    if contacts.is_outside() || !members.has(status.node) {
        return refuse(
            "this node is not a member, so its log may be far behind",
            false,
        );
    }
    let is_empty = |node| contacts.waiting.contains(&node);
    let has_returned = |node: NodeId| {
        let name = roster.iter().find(|it| it.node == node).map(|it| &it.name);
        let mut namesakes = roster.iter().filter(|it| Some(&it.name) == name);
        namesakes.any(|it| it.name.is_some() && is_empty(it.node))
    };
    // A learner still names a leader that is gone, so other nodes are judged by the roster.
    if status.role == Role::Leader {
        let lost = members.voters.iter().filter(|it| has_returned(**it));
        let steps_down = 2 * lost.count() >= members.voters.len();
        return refuse(
            "this node leads, so the cluster needs no recovery",
            steps_down,
        );
    }
    let node = match emptied_voters(&members, &roster, status.node, is_empty) {
        Ok(names) => return Ok(names),
        Err(node) => node,
    };

    let advice = if has_returned(node) {
        "it has returned empty, but its former process has just answered. Stop that, if it still runs"
    } else {
        "start it with an empty directory, unless it has later data to recover from"
    };
    let rule = "a recovery needs all other voters to have returned empty under their names, and no other learner with data";
    let fact = if has_returned(node) || contacts.is_running(node) {
        "is in the way"
    } else {
        "does not answer"
    };
    let why = format!("{rule}; {} {fact}: {advice}", contacts.label(node));
    refuse(&why, has_returned(node) || !contacts.is_running(node))
}

/// Returns the names of the voters that empty nodes have succeeded, or else a node that may have other data.
/// The `survivor` may be a voter, or the learner that succeeds one.
fn emptied_voters(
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
            // A joint configuration may have two voters with one name.
            new if new == survivor || names.contains(&name) => {}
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
fn running(roster: &[RosterEntry], name: &str) -> Option<NodeId> {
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
