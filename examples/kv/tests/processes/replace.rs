//! Trials in which an operator replaces all three machines of a cluster under load.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use libtest_mimic::{Failed, Trial};
use synod_core::NodeId;
use synod_kv::{Addresses, Shared, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Layout};
use crate::trial::{self, PATIENCE, PEACE, Settings, TICK};
use crate::{load, machine};

const NAME: &str = "all_machines_are_replaced_under_load";

/// The number of writes that must be acknowledged between two steps.
const WRITES: u64 = 200;

pub(crate) fn trials(settings: Settings) -> [Trial; 3] {
    ["raft", "multi-paxos", "zab"].map(|protocol| {
        let name = format!("{NAME}_on_{}", protocol.replace('-', "_"));
        Trial::test(name, move || {
            run(Settings {
                protocol,
                ..settings
            })
        })
    })
}

fn run(settings: Settings) -> Result<(), Failed> {
    let dir = tempfile::Builder::new()
        .prefix(NAME)
        .tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let outcome = runtime.block_on(async {
        tokio::select! {
            done = replace_all(settings, dir.path()) => Some(done),
            () = trial::interrupted() => None,
        }
    });
    runtime.shutdown_background();
    let outcome = outcome.ok_or("interrupted")?;
    outcome.map_err(|why| format!("{why}\nkept: {}", dir.keep().display()).into())
}

async fn replace_all(settings: Settings, dir: &Path) -> Result<(), String> {
    let mut operator = Operator::found(settings, dir)?;
    let shared = Arc::clone(&operator.shared);
    let nodes = shared.cluster.keys();
    let _watchers: JoinSet<()> = nodes
        .map(|node| watch(Arc::clone(&shared), *node))
        .collect();
    operator.leader().await?;
    let mut clients = load::start(&shared, settings.seed, false);
    operator.wait_for_writes().await?;
    let began = shared.recorder.elapsed();
    operator.replace_founders().await?;
    let pause = shared
        .recorder
        .longest_pause(began, shared.recorder.elapsed());
    operator.demote_and_promote().await?;
    operator.restart_all().await?;

    let found = trial::peace(&mut operator.cluster, &shared, &mut clients).await?;
    let wrong = trial::violations(&shared, &found).await?;
    if !wrong.is_empty() {
        trial::keep_history(dir, &shared)?;
        return Err(wrong.join("\n"));
    }
    machine::print_line(&format!(
        "{NAME}: {}, {} writes acknowledged\n  longest time without one during the replacements: \
         {} ms\n  nothing lost, exactly once, linearizable, all nodes agree",
        settings.protocol,
        shared.recorder.tally().acknowledged,
        pause.unwrap_or_default().as_millis()
    ));
    operator.cluster.stop()
}

/// The operator of the founders 1 to 3 and their replacements 4 to 6.
struct Operator {
    cluster: Cluster,
    shared: Arc<Shared>,
    /// The addresses of all six nodes for their peers.
    addresses: Addresses,
    /// The members, each with the `--peers` of its first start.
    members: BTreeMap<NodeId, Addresses>,
}

impl Operator {
    fn found(settings: Settings, dir: &Path) -> Result<Self, String> {
        let mut layout = Layout::loopback(dir, 6)?;
        layout.protocol = settings.protocol;
        let founders: Addresses = layout.peers.clone().into_iter().take(3).collect();
        let shared = Shared::new(Arc::clone(&layout.clients), settings.seed, PATIENCE);
        let mut operator = Self {
            shared: Arc::new(shared),
            addresses: layout.peers.clone(),
            members: founders.keys().map(|id| (*id, founders.clone())).collect(),
            cluster: Cluster::new(layout, None),
        };
        for node in founders.keys() {
            operator.start(*node)?;
        }
        Ok(operator)
    }

    /// Replaces a dead follower, then the leader, then the remaining founder.
    async fn replace_founders(&mut self) -> Result<(), String> {
        let leader = self.leader().await?;
        let [dead, last] = [0, 1].map(|k| NodeId((leader.0 + k) % 3 + 1));
        self.cluster.kill(dead)?;
        self.replace(dead, NodeId(4)).await?;
        self.replace(leader, NodeId(5)).await?;
        self.replace(last, NodeId(6)).await
    }

    async fn replace(&mut self, old: NodeId, new: NodeId) -> Result<(), String> {
        let mut peers = self.addresses.clone();
        peers.retain(|node, _| *node == new || self.members.contains_key(node));
        self.members.insert(new, peers);
        self.cluster
            .layout
            .options
            .insert(new, vec!["--join".into()]);
        self.start(new)?;
        let command = format!(
            "members replace {} {}={}",
            old.0, new.0, self.addresses[&new]
        );
        self.command(&command).await?;
        self.cluster.kill(old)?;
        self.members.remove(&old);
        self.shared.retired.lock().unwrap().insert(old);
        // The command is idempotent.
        self.command(&command).await?;
        self.check_members(3, 0).await
    }

    /// Demotes the leader, promotes it, and makes it the leader again.
    async fn demote_and_promote(&mut self) -> Result<(), String> {
        let id = self.leader().await?.0;
        self.command(&format!("members demote {id}")).await?;
        self.check_members(2, 1).await?;
        self.command(&format!("members promote {id}")).await?;
        let is_zab = self.cluster.layout.protocol == "zab";
        match self.command(&format!("transfer {id}")).await {
            Err(why) if is_zab && why.contains("is not supported") => {}
            other => drop(other?),
        }
        self.check_members(3, 0).await
    }

    /// Restarts the members with their first `--peers`, which lack the later members. The last one
    /// gets the present list instead, and no `--join`.
    async fn restart_all(&mut self) -> Result<(), String> {
        let present = self.addresses.clone().split_off(&NodeId(4));
        self.members.insert(NodeId(6), present.clone());
        self.cluster.layout.options.remove(&NodeId(6));
        for node in present.keys() {
            self.cluster.kill(*node)?;
        }
        for node in present.keys() {
            self.start(*node)?;
        }
        self.check_members(3, 0).await
    }

    fn start(&mut self, node: NodeId) -> Result<(), String> {
        self.cluster.layout.peers.clone_from(&self.members[&node]);
        let started = self.cluster.start(node, &[]);
        self.cluster.layout.peers.clone_from(&self.addresses);
        started
    }

    async fn leader(&mut self) -> Result<NodeId, String> {
        trial::led(&mut self.cluster, &self.shared).await
    }

    /// Checks that the cluster accepts writes and has the expected members.
    async fn check_members(&mut self, voters: usize, learners: usize) -> Result<(), String> {
        self.wait_for_writes().await?;
        let list = self.command("members list").await?;
        let counts = ["votes", "learns"].map(|role| list.matches(role).count());
        let is_listed = |node: &NodeId| list.contains(&format!("node {}:", node.0));
        if counts == [voters, learners] && self.members.keys().all(is_listed) {
            return Ok(());
        }
        Err(format!("unexpected members:\n{list}"))
    }

    async fn wait_for_writes(&mut self) -> Result<(), String> {
        let acknowledged = || self.shared.recorder.tally().acknowledged;
        let (goal, since) = (acknowledged() + WRITES, Instant::now());
        while acknowledged() < goal {
            trial::alive(&mut self.cluster)?;
            if since.elapsed() > PEACE {
                return Err(format!("fewer than {WRITES} writes within {PEACE:?}"));
            }
            sleep(TICK).await;
        }
        Ok(())
    }

    /// Runs a command of the program while the load continues, and returns its output.
    async fn command(&self, words: &str) -> Result<String, String> {
        let entry = |node: &NodeId| format!("{}={}", node.0, self.shared.cluster[node]);
        let list: Vec<String> = self.members.keys().map(entry).collect();
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod-kv"));
        command.args(words.split(' '));
        command.args(["--timeout", "30", "--cluster", &list.join(",")]);
        let output = spawn_blocking(move || command.output()).await.unwrap();
        let output = output.map_err(|error| error.to_string())?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() {
            return Ok(said);
        }
        Err(format!("{words}: {said}"))
    }
}
