//! The background work of a running server on its members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::OptionFuture;
use synod_core::{Change, Clock as _, NodeId, Role};
use synod_monitor::Task;

use super::builder::Settings;
use super::event::{Event, Observer};
use super::gossip::{Gossip, news};
use super::inquiries::Members;
use super::{comparison, directory, duties};
use crate::endpoint::{Endpoint, Unready};
use crate::files::DataDirectory;
use crate::membership::{Contacts, Succession, View, next_succession, running};
use crate::recovery_order::Step;
use crate::runtime::lock;
use crate::wire::ATTEMPT;

/// The time between two looks at the members in the log.
const TICK: Duration = Duration::from_millis(100);

/// How long a node may lack an address before it says so. Its peers usually send the address at once.
const ADDRESS_DELAY: Duration = Duration::from_secs(3);

/// The data directory, and the guard that keeps the server from counting as stopped.
type Directory = Arc<(DataDirectory, Arc<oneshot::Sender<()>>)>;

/// Does all of this work until the node ends. `in_use` is kept while the directory may be written, also after this
/// future is dropped.
pub(super) fn run(
    gossip: Gossip,
    endpoint: Arc<Endpoint>,
    settings: &Settings,
    in_use: Arc<oneshot::Sender<()>>,
) -> impl Future<Output = ()> + use<> {
    let (directory, observer) = (
        Arc::new((settings.data.clone(), in_use)),
        settings.observer(),
    );
    let is_automatic = settings.name.as_ref().map(|_| settings.replaces_lost);
    let (options, links) = (settings.engine.clone(), Arc::clone(&gossip.links));
    async move {
        let members = Members {
            endpoint: &endpoint,
            links: &*links,
        };
        let replace =
            is_automatic.map(|is_automatic| replace_lost(&endpoint, is_automatic, &observer));
        let mut why = Unready::Unconfirmed;
        futures::join!(
            regrow(&endpoint, Arc::clone(&directory), &observer),
            follow_members(gossip, &endpoint, directory, &observer),
            endpoint.operations.readiness.catch_up(&mut why),
            OptionFuture::from(replace),
            leave_full_disk(&endpoint),
            duties::run(&endpoint, &observer),
            comparison::run(members, &options, &observer),
        );
    }
}

/// Keeps the contacts, the links and the file `members` in line with the cluster, until the node ends.
async fn follow_members(
    mut gossip: Gossip,
    endpoint: &Endpoint,
    directory: Directory,
    observer: &Observer,
) {
    let (runtime, task) = (
        &endpoint.runtime,
        Task::start("members_file", endpoint.node.node().0),
    );
    let path = directory.0.clone();
    let stored = runtime.unblock(move || directory::read_card(&path)).await;
    let (mut stored, mut announcer) = (news(&stored.unwrap_or_default()), Announcer::default());
    while let Ok(report) = endpoint.node.report().await {
        let (card, events) = {
            let mut contacts = lock(&gossip.contacts);
            contacts.observe(&report);
            (contacts.card(), announcer.events(&contacts, report.uptime))
        };
        events.iter().for_each(&**observer);
        gossip.connect();
        endpoint.gate.confirm_time();
        let store = async {
            if stored != news(&card) {
                let (directory, copy) = (Arc::clone(&directory), card.clone());
                let outcome = runtime
                    .unblock(move || directory::store_card(&directory.0, &copy))
                    .await;
                task.attempted(runtime.now(), &outcome);
                if outcome.is_ok() {
                    stored = news(&card);
                }
            }
        };
        futures::join!(store, gossip.exchange(TICK));
    }
}

/// The facts about the members that a node has reported.
#[derive(Default)]
struct Announcer {
    view: View,
    /// The names of these members, which the contacts forget at a removal.
    labels: BTreeMap<NodeId, String>,
    was_outside: bool,
    emptied: BTreeSet<NodeId>,
    /// The members without an address, with the uptime at which that is reported.
    missing: Vec<(NodeId, Option<Duration>)>,
}

impl Announcer {
    fn events(&mut self, contacts: &Contacts, uptime: Duration) -> Vec<Event> {
        let (view, mut events) = (&contacts.own().view, Vec::new());
        if !view.has_members_of(&self.view) {
            let labels =
                BTreeMap::from_iter(view.members().map(|node| (node, contacts.label(node))));
            let list =
                |nodes: &[NodeId]| Vec::from_iter(nodes.iter().map(|node| labels[node].clone()));
            self.labels.retain(|node, _| !view.has(*node));
            let removed = Vec::from_iter(self.labels.values().cloned());
            let parts = [
                ("voters", list(&view.voters)),
                ("learners", list(&view.learners)),
                ("removed", removed),
            ];
            let parts = parts.iter().filter(|(_, nodes)| !nodes.is_empty());
            let parts =
                Vec::from_iter(parts.map(|(what, nodes)| format!("{what}: {}", nodes.join(", "))));
            events.push(Event::Notice(format!(
                "knows these members; {}",
                parts.join("; ")
            )));
            (self.view, self.labels) = (view.clone(), labels);
        }
        if contacts.is_outside() && !self.was_outside {
            let text = "is not a member, and answers no queries: it was removed, or is not added yet. Add it, or stop it";
            events.push(Event::Warning(text.into()));
        }
        self.was_outside = contacts.is_outside();
        // The log reports this, too, unless the peer stops before it has introduced itself.
        for node in contacts
            .emptied()
            .iter()
            .filter(|node| self.emptied.insert(**node))
        {
            let cause = "it has lost its disk, or a new cluster has a wrong address";
            events.push(Event::Warning(format!(
                "{node} came back with storage that is empty instead of its own: {cause}"
            )));
        }
        let earlier = std::mem::take(&mut self.missing);
        for node in contacts.missing() {
            let known = earlier.iter().find(|(other, _)| *other == node);
            let mut due = known.map_or(Some(uptime + ADDRESS_DELAY), |(_, due)| *due);
            events.extend(
                due.take_if(|due| *due <= uptime)
                    .map(|_| Event::MissingAddress(node)),
            );
            self.missing.push((node, due));
        }
        events
    }
}

/// While this named node leads, lets nodes that have returned empty take over from their former selves.
async fn replace_lost(endpoint: &Endpoint, is_automatic: bool, observer: &Observer) {
    let (node, contacts) = (&endpoint.node, &endpoint.operations.contacts);
    let task = Task::start("replacement", node.node().0);
    let mut announced = Vec::new();
    while let Ok(status) = node.status().await {
        let mut steps = next_succession(&View::of(&status), &lock(contacts).roster());
        steps.retain(|_| status.role == Role::Leader);
        for step in &steps {
            let outcome = match *step {
                Succession::Admit(new) => change(endpoint, Change::AddLearner(new)).await,
                Succession::Dismiss(former) => {
                    change(endpoint, Change::RemoveLearner(former)).await
                }
                Succession::Replace { former, new } => {
                    if !announced.contains(step) {
                        let new = lock(contacts).label(new);
                        let how = if is_automatic {
                            "when it has caught up"
                        } else {
                            "at `synod-ctl members replace`"
                        };
                        observer(&Event::Warning(format!(
                            "{new} has lost its volume and is a learner: it replaces node {} {how}",
                            former.0
                        )));
                    }
                    if !is_automatic {
                        continue;
                    }
                    if status.voters.contains(&new) {
                        // An operator has promoted the new node.
                        task.attempted(endpoint.runtime.now(), &node.demote(former, ATTEMPT).await);
                        continue;
                    }
                    node.replace_voter(former, new, ATTEMPT)
                        .await
                        .map_err(|error| error.to_string())
                }
            };
            task.attempted(endpoint.runtime.now(), &outcome);
        }
        announced = steps;
        endpoint.runtime.sleep(TICK).await;
    }
}

/// Hands over when this node has led on a full disk for a while, because other voters may have room. The pause keeps
/// the leadership from circling quickly if none has.
async fn leave_full_disk(endpoint: &Endpoint) {
    let (node, mut full_seconds) = (&endpoint.node, 0_u64);
    while endpoint.outcome.get().is_none() {
        let is_full = node.metrics().disk_full == 1;
        full_seconds = if is_full { full_seconds + 1 } else { 0 };
        if full_seconds % 60 == 5 && node.leader() == Some(node.node()) {
            // Without a successor, the node keeps refusing commands and has reported why.
            node.step_down(ATTEMPT).await.ok();
        }
        endpoint.runtime.sleep(Duration::from_secs(1)).await;
    }
}

/// Makes the emptied nodes voters of a cluster that this node has recovered. They become voters together, because only
/// this node has the order, and it may lose the leadership afterwards.
async fn regrow(endpoint: &Endpoint, directory: Directory, observer: &Observer) {
    let (node, runtime, path) = (&endpoint.node, &endpoint.runtime, directory.0.clone());
    let Some(order) = runtime.unblock(move || Step::Regrow.order(&path)).await else {
        return;
    };
    let names = order.emptied.join(", ");
    observer(&Event::Warning(format!(
        "has recovered the cluster, and is its only voter until these nodes have caught up: {names}"
    )));
    let task = Task::start("recovery", node.node().0);
    while let Ok(status) = node.status().await {
        if order.emptied.is_empty() || status.voters.len() > 1 && status.committed == status.last {
            let finished = runtime
                .unblock(move || Step::Regrow.finish(&directory.0))
                .await;
            task.attempted(runtime.now(), &finished);
            return task.finished();
        }
        let roster = lock(&endpoint.operations.contacts).roster();
        let emptied = Vec::from_iter(
            order
                .emptied
                .iter()
                .filter_map(|name| running(&roster, name)),
        );
        let holds_data = |new: &NodeId| {
            status
                .peers
                .iter()
                .any(|peer| peer.node == *new && peer.matched >= status.snapshot)
        };
        let outsider = emptied.iter().find(|new| !View::of(&status).has(**new));
        if let Some(new) = outsider.filter(|_| status.role == Role::Leader) {
            task.attempted(
                runtime.now(),
                &change(endpoint, Change::AddLearner(*new)).await,
            );
        } else if status.voters.len() == 1
            && emptied.len() == order.emptied.len()
            && emptied.iter().all(holds_data)
        {
            let voters = [&emptied[..], &[status.node]].concat();
            task.attempted(
                runtime.now(),
                &change(endpoint, Change::Voters(voters)).await,
            );
        }
        runtime.sleep(TICK).await;
    }
}

async fn change(endpoint: &Endpoint, change: Change) -> Result<(), String> {
    let outcome = endpoint.node.reconfigure(change).await;
    outcome.map(drop).map_err(|error| error.to_string())
}
