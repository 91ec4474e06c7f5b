//! The members of the log, which follow the list of servers.
//!
//! A server is a named node of `synod`, and its name is the key of its line. Each empty directory
//! is a new node under that name, so an emptied disk never votes as its former self. `synod`
//! replaces such a node. This module handles lines that were added, removed or changed.
//!
//! The list is that of the leader's `zoo.cfg`, which the leader copies to `/zookeeper/config`. With
//! `reconfigEnabled` it is that of `/zookeeper/config`, once this ensemble has written it.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod::core::{Change, Decode as _, Status};
use synod::node::Handle;
use synod::node::stream::{Refusal, TransportEvent};
use synod::wording::{Labels, name_nodes, names};
use synod::{Event, NodeId, Role, RosterEntry, Server};
use synod_monitor::Task;
use synod_quorum::{Membership, RaftQuorums};
use synod_time::Clock as _;
use synod_zookeeper::MemberList;

use crate::config::{Address, Config};
use crate::list::{self, List, groups, name};
use crate::shared::Shared;

/// The time between two comparisons of the members with the list.
pub(crate) const INTERVAL: Duration = Duration::from_millis(200);

/// The time for one attempt to change the voters, or for a peer to call again.
const ATTEMPT: Duration = Duration::from_secs(5);

/// The members and the list at one moment, as this server knows them.
pub(crate) struct Survey {
    status: Status,
    /// The configuration at the last applied entry.
    applied: Option<Membership>,
    roster: Vec<RosterEntry>,
    /// The key of the cluster. An import, a restore and a recovery each begin a new one.
    pub(crate) ensemble: u64,
    /// The content of `/zookeeper/config`.
    pub(crate) stored: MemberList,
    /// The list that the members must follow.
    pub(crate) list: List,
    /// Whether `list` is the stored one, and `zoo.cfg` does not count.
    is_dynamic: bool,
    found: Vec<Difference>,
}

impl Survey {
    /// Returns `None` if the node has stopped, or does not know its cluster yet.
    pub(crate) async fn take(shared: &Shared, server: &Server) -> Option<Self> {
        let config = &shared.config;
        let stored = shared.stored_list();
        let report = server.node().report().await.ok()?;
        let ensemble = report.cluster?.0;
        let applied = report.configuration.map(Membership::decode_all);
        let is_own = config.allows_reconfig && stored.ensemble == ensemble;
        let dynamic = list::parse(&stored.lines).ok();
        let dynamic = dynamic.filter(|it| is_own && !it.is_empty() && !config.members.is_empty());
        let mut survey = Self {
            status: report.status,
            applied: applied.and_then(Result::ok),
            roster: server.roster(),
            ensemble,
            stored,
            is_dynamic: dynamic.is_some(),
            list: dynamic.unwrap_or_else(|| config.members.clone()),
            found: Vec::new(),
        };
        survey.found = differences(&survey);
        Some(survey)
    }

    /// Returns whether a node runs under this `myid` on the host of `peer`, as a member or not. A
    /// server that a new line moves to another host will be stopped, so it does not count.
    pub(crate) fn is_running_at(&self, id: NodeId, peer: &Address, config: &Config) -> bool {
        let is_in = |list: &List| list.get(&id).map(|it| it.peer.host == peer.host);
        let is_there = |announced: Address| {
            if announced.is_wildcard() {
                is_in(&self.list).unwrap_or(true)
            } else {
                // Two files may have different names for one host.
                announced.host == peer.host || is_in(&config.members).unwrap_or(false)
            }
        };
        // An empty namesake on the new host gets no data while the voter runs.
        let name = name(id);
        let voter = self.voter(&name);
        let mut nodes = self
            .nodes_of(&name)
            .filter(|it| voter.is_none_or(|voter| voter == it.node));
        nodes.any(|node| node.is_running && Address::parse(&node.address).is_some_and(is_there))
    }

    /// Returns whether each listed participant votes.
    pub(crate) fn has_all_voters(&self) -> bool {
        self.listed_voters() == list::participants(&self.list).count()
    }

    /// Returns whether the leader still has to add a server, or to give or take a vote.
    pub(crate) fn is_changing(&self) -> bool {
        self.next_step()
            .is_some_and(|it| !matches!(it, Step::Remove(_)))
    }

    /// Returns whether the members follow the list, and no later leader can undo that.
    pub(crate) async fn has_settled(&self, shared: &Shared, server: &Server) -> bool {
        !self.is_changing() && self.has_listed_quorum() && self.confirm(shared, server).await
    }

    /// Waits briefly until the voters of this survey are committed, and then records them.
    /// A status shows new voters once they are proposed, while the old ones are still needed.
    async fn confirm(&self, shared: &Shared, server: &Server) -> bool {
        let Status { last, voters, .. } = &self.status;
        let is_committed = |now: &Status| now.committed >= *last && now.voters == *voters;
        let waited = server.node().wait_for_status(is_committed, INTERVAL).await;
        if waited.is_ok() {
            shared.committed_voters.send_replace(voters.clone());
        }
        waited.is_ok()
    }

    /// Votes are given before they are taken, and running servers lose theirs last. So each step
    /// leaves the voters as many running servers as it can. The leader is the very last.
    fn next_step(&self) -> Option<Step> {
        let runs = |id| self.roster.iter().any(|it| it.node == id && it.is_running);
        let steps = self.found.iter().filter_map(|it| it.step);
        steps.min_by_key(|step| match *step {
            Step::Add(_) => 0,
            Step::Promote(_) => 1,
            Step::Demote(node) if node == self.status.node => 4,
            Step::Demote(node) if runs(node) => 3,
            Step::Demote(_) => 2,
            Step::Reweigh => 5,
            Step::Remove(_) => 6,
        })
    }

    /// Returns the step that this node should take now.
    fn own_step(&self) -> Option<Step> {
        let leads = self.status.role == Role::Leader;
        self.next_step().filter(|step| match step {
            _ if !leads => false,
            _ if !self.is_dynamic => self.is_plausible(),
            // If the joiners have died, the earlier voters stay, so that a reconfig can list them.
            Step::Demote(_) | Step::Reweigh | Step::Remove(_) => self.has_listed_quorum(),
            Step::Add(_) | Step::Promote(_) => true,
        })
    }

    /// A file that lacks most of the voters is more likely a mistake than a plan.
    fn is_plausible(&self) -> bool {
        self.list.is_empty() || 2 * self.listed_voters() >= self.status.voters.len()
    }

    /// Returns the differences, for the log.
    fn describe(&self) -> String {
        let mut texts = Vec::from_iter(self.found.iter().map(|it| it.text.as_str()));
        if !self.is_dynamic && !self.is_plausible() {
            texts.push("the list is ignored, because it must keep half of the voters in one step");
        }
        texts.join("; ")
    }

    /// Returns whether a node outside this ensemble calls another node at this address. The members
    /// do that too after the loss of a disk, until they have removed its node.
    fn is_mistaken_by_non_member(&self, shared: &Shared) -> bool {
        let mut members = self.status.voters.iter().chain(&self.status.learners);
        let last = *shared.mistaken_by.borrow();
        last.is_some_and(|(peer, at)| shared.now() < at + ATTEMPT && members.all(|it| *it != peer))
    }

    fn has_listed_quorum(&self) -> bool {
        self.list.is_empty() || groups::is_quorum(&self.list, |id| self.voter(&name(*id)).is_some())
    }

    /// Returns the quorums that `voters` should have. The groups count only if these are a quorum
    /// of the list, or the first joiner of a new list would decide alone.
    fn quorums_of(&self, voters: &[NodeId]) -> Option<RaftQuorums> {
        let node = |id| self.node_among(&name(id), voters);
        if groups::are_in(&self.list) && groups::is_quorum(&self.list, |id| node(*id).is_some()) {
            let quorum = groups::quorum(&self.list, node)?.over(voters.iter().copied());
            return RaftQuorums::same(&quorum.ok()?).ok();
        }
        RaftQuorums::majority(voters.iter().copied()).ok()
    }

    /// Returns whether the applied voters have other groups or weights than the list gives them.
    fn has_other_quorums(&self) -> bool {
        let applied = self.applied.as_ref();
        applied.is_some_and(|it| it.phases() != self.quorums_of(it.voters()).as_ref())
    }

    /// Returns the number of listed participants that vote.
    fn listed_voters(&self) -> usize {
        let listed = list::participants(&self.list);
        listed.filter_map(|id| self.voter(&name(id))).count()
    }

    fn voter(&self, name: &str) -> Option<NodeId> {
        self.node_among(name, &self.status.voters)
    }

    fn node_among(&self, name: &str, among: &[NodeId]) -> Option<NodeId> {
        let mut nodes = self.nodes_of(name).map(|it| it.node);
        nodes.find(|node| among.contains(node))
    }

    fn nodes_of(&self, name: &str) -> impl Iterator<Item = &RosterEntry> {
        let nodes = self.roster.iter();
        nodes.filter(move |node| node.name.as_deref() == Some(name))
    }

    /// Proposes the content that `/zookeeper/config` should have. Any server replaces the list of
    /// another ensemble, and only the leader one of this ensemble.
    fn publish(&self, shared: &Shared) {
        let stored = list::parse(&self.stored.lines).ok();
        let stored = stored.filter(|_| self.stored.ensemble == self.ensemble);
        let stored = stored.unwrap_or_default();
        let is_author = stored.is_empty() || self.status.role == Role::Leader;
        let mut list = if is_author { &self.list } else { &stored }.clone();
        // A file may have `0.0.0.0` for its own server, and Curator dials the hosts in the list.
        for (id, member) in list.iter_mut().filter(|(_, it)| it.peer.is_wildcard()) {
            let known = [stored.get(id), shared.config.members.get(id)].into_iter();
            if let Some(other) = known.flatten().find(|it| !it.peer.is_wildcard()) {
                member.peer.host.clone_from(&other.peer.host);
            }
        }
        let lines = list::lines(&list);
        let stays_empty = lines.is_empty() && self.stored.lines.is_empty();
        if self.is_plausible() && !stays_empty {
            shared.input(|it, _| it.publish_members(&lines, self.ensemble, self.stored.version));
        }
    }
}

/// Reports each difference between the members and the list. The leader also removes them.
pub(crate) async fn follow_list(shared: &Shared, server: &Server) -> ! {
    let task = Task::start("keeper_members", shared.config.id.0);
    loop {
        shared.sleep(INTERVAL).await;
        let Some(survey) = Survey::take(shared, server).await else {
            continue;
        };
        if shared.is_serving() {
            survey.publish(shared);
        }
        let is_known = survey.status.voters == *shared.committed_voters.borrow();
        let is_committed = is_known || survey.confirm(shared, server).await;
        // A new leader may not have applied the latest list yet.
        let outcome = if survey.own_step().is_some()
            && server.ready(ATTEMPT).await.is_ok()
            && let Some(survey) = Survey::take(shared, server).await
            && let Some(step) = survey.own_step()
        {
            let taken = step.take(server.node(), &survey).await;
            taken.map_err(|why| name_nodes(&why.to_string(), &Labels::of(names(&server.roster()))))
        } else if !survey.found.is_empty() {
            Err(survey.describe())
        } else if shared.is_serving() && survey.is_mistaken_by_non_member(shared) {
            Err("others call an earlier server at this address: two ensembles may run".into())
        } else if !is_committed && shared.is_serving() {
            Err("the voters are not committed yet".into())
        } else {
            Ok(())
        };
        task.attempted(shared.now(), &outcome);
        shared.has_list_failed.store(outcome.is_err(), Relaxed);
    }
}

/// Returns the receiver of the node's events. It notes calls for another node.
pub(crate) fn observer(shared: &Shared) -> impl Fn(&Event) + use<> {
    let (mistaken_by, clock) = (shared.mistaken_by.clone(), shared.clock);
    move |event| {
        if let Event::Transport(TransportEvent::Refused { peer, why, .. }) = event
            && matches!(why, Refusal::Recipient { .. })
        {
            mistaken_by.send_replace(Some((*peer, clock.now())));
        }
    }
}

/// Proposes the list before the first request of a client, so that no client reads a foreign one.
pub(crate) async fn publish_list(shared: &Shared, server: &Server) {
    if let Some(survey) = Survey::take(shared, server).await {
        let stored = list::lines(&shared.members());
        if survey.stored.ensemble != survey.ensemble && stored != list::lines(&survey.list) {
            let what = "replaces the list of an earlier ensemble by that of zoo.cfg";
            tracing::warn!(stored, "{what}");
        }
        survey.publish(shared);
    }
}

/// Makes this server the survivor of a recovery when its operator creates the file `recover`. The
/// file counts once, so that a forgotten one cannot discard writes later.
pub(crate) async fn recover_on_request(shared: &Shared, server: &Server) -> ! {
    let request = shared.config.data_dir.join("recover");
    loop {
        shared.sleep(INTERVAL).await;
        if std::fs::remove_file(&request).is_err() {
            continue;
        }
        // After a start, the emptied servers take a moment to call.
        let deadline = shared.now() + ATTEMPT;
        while let Err(why) = server.recover().await {
            if shared.now() >= deadline {
                let why = match why {
                    synod::AdminError::Refused { why, .. } => why,
                    other => other.to_string(),
                };
                tracing::error!("does not recover the ensemble: {why}");
                break;
            }
            shared.sleep(INTERVAL).await;
        }
    }
}

/// Returns whether most of the founders in `zoo.cfg` vote in the cluster of this node, or the file
/// does not count. Otherwise they may be another cluster, as when two servers with their own data
/// get a common list. Each of the two may outweigh the other in its own file.
pub(crate) async fn is_listed_ensemble(shared: &Shared, server: &Server) -> bool {
    let founders = shared.config.founders();
    Survey::take(shared, server).await.is_some_and(|it| {
        let voters = founders.iter().filter_map(|id| it.voter(&name(*id)));
        it.is_dynamic || founders.is_empty() || 2 * voters.count() > founders.len()
    })
}

/// A difference between the list and the members.
struct Difference {
    text: String,
    /// The next step of the leader, unless the server must first be started or stopped.
    step: Option<Step>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Add(NodeId),
    Promote(NodeId),
    Demote(NodeId),
    /// Gives the present voters the groups and weights of the list.
    Reweigh,
    Remove(NodeId),
}

/// The place of a server, in the list or in the log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Seat {
    Participant,
    Observer,
    Absent,
}

fn differences(survey: &Survey) -> Vec<Difference> {
    let Survey { status, list, .. } = survey;
    let mut found = Vec::new();
    // A node that has not received the members yet has nothing to compare.
    if list.is_empty() || status.voters.is_empty() {
        return found;
    }
    for node in &survey.roster {
        let Some(own) = node.name.as_deref() else {
            continue;
        };
        let listed = match list.iter().find(|(id, _)| name(**id) == own) {
            Some((_, member)) if member.is_observer => Seat::Observer,
            Some(_) => Seat::Participant,
            None => Seat::Absent,
        };
        let actual = if status.voters.contains(&node.node) {
            Seat::Participant
        } else if status.learners.contains(&node.node) {
            Seat::Observer
        } else {
            Seat::Absent
        };
        let loses_vote = survey.is_dynamic && actual == Seat::Participant && listed != actual;
        let successor = survey.node_among(own, &status.learners);
        let is_lost = actual == Seat::Participant && !node.is_running && successor.is_some();
        // The exchange by `synod` knows no weights. The successor is promoted after this step.
        let difference = if loses_vote || is_lost && groups::are_in(list) {
            let how = "votes, and has lost its disk or is not listed as a participant";
            Some((how, Some(Step::Demote(node.node))))
        } else if [listed, actual] == [Seat::Absent; 2] && node.is_running && !survey.is_dynamic {
            // A StatefulSet gives the old servers the new list only after the new ones serve.
            Some(("runs and is not listed", Some(Step::Add(node.node))))
        } else {
            // Of two nodes with one name, one is replacing the other.
            compare(node, listed, actual).filter(|_| survey.nodes_of(own).count() == 1)
        };
        found.extend(difference.map(|(how, step)| Difference {
            text: format!("{own} {how}"),
            step,
        }));
    }
    let names = list::participants(list).map(name);
    let missing = names.filter(|name| survey.nodes_of(name).next().is_none());
    found.extend(missing.map(|name| Difference {
        text: format!("{name} is listed and not a member: it is down, or has other data"),
        step: None,
    }));
    found.extend(survey.has_other_quorums().then(|| Difference {
        text: "the voters have other groups or weights than the list".into(),
        step: Some(Step::Reweigh),
    }));
    found
}

/// Only a running server gains a seat, and only a stopped one is removed. So a leader with an
/// outdated list leaves new servers alone during a rolling restart.
fn compare(node: &RosterEntry, listed: Seat, actual: Seat) -> Option<(&'static str, Option<Step>)> {
    use Seat::{Absent, Observer, Participant};
    let if_running = |step: fn(NodeId) -> Step| node.is_running.then(|| step(node.node));
    Some(match (listed, actual) {
        (Participant, Participant) | (Observer, Observer) => return None,
        (Absent, _) if node.is_running => ("runs and is not listed: list it, or stop it", None),
        (Absent, Absent) => return None,
        (Absent, Participant) => ("votes and is not listed", Some(Step::Demote(node.node))),
        (Absent, Observer) => ("observes and is not listed", Some(Step::Remove(node.node))),
        (Participant | Observer, Absent) => ("is listed and not a member", if_running(Step::Add)),
        (Participant, Observer) => ("is listed and does not vote", if_running(Step::Promote)),
        (Observer, Participant) => (
            "votes and is listed as an observer",
            Some(Step::Demote(node.node)),
        ),
    })
}

impl Step {
    async fn take(self, node: &Handle, survey: &Survey) -> Result<(), Box<dyn std::error::Error>> {
        let is_majority = !groups::are_in(&survey.list) && !survey.has_other_quorums();
        let voters = survey.status.voters.iter().copied();
        let weigh = |voters: Vec<NodeId>| {
            let quorums = survey.quorums_of(&voters).ok_or("needs 1 to 64 voters");
            quorums.map(|it| Change::Quorums(it.encode()))
        };
        let change = match self {
            Self::Add(new) => Change::AddLearner(new),
            Self::Promote(new) if is_majority => return Ok(node.promote(new, ATTEMPT).await?),
            Self::Demote(old) if is_majority => return Ok(node.demote(old, ATTEMPT).await?),
            // The protocol refuses these until a quorum of the new voters has caught up.
            Self::Promote(new) => weigh(voters.chain([new]).collect())?,
            Self::Demote(old) => weigh(voters.filter(|it| *it != old).collect())?,
            Self::Reweigh => weigh(voters.collect())?,
            Self::Remove(old) => Change::RemoveLearner(old),
        };
        node.reconfigure_if(&survey.status, change).await?;
        Ok(())
    }
}
