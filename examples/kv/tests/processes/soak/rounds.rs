//! The rounds of a soak. Each has a burst of overlapping faults, a task of an operator, and a rest.
//!
//! A restart would hide a leak. So after the first quarter of the run, no fault ends the process of
//! [`SURVIVOR`]. The last sixth has no faults at all, and shows what grows under one leader.

use std::fs::{self, File};
use std::sync::Arc;
use std::time::Duration;

use synod::Admin;
use synod_core::NodeId;
use synod_core::machine::Rng;
use synod_kv::Shared;
use tokio::time::{Instant, sleep};

use super::oversight::{Oversight, POLL};
use super::run::{Bug, Result, Run, Stretch, Subject, ensure, name};
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::plan::{self, Kind, Step};
use crate::trial::{self, PATIENCE};

const SURVIVOR: NodeId = NodeId(1);

pub(super) const BURST: Duration = Duration::from_secs(3);

pub(super) const KINDS: &[Kind] = &[
    Kind::Kill,
    Kind::KillLeader,
    Kind::KillAll,
    Kind::Pause,
    Kind::PauseLeader,
    Kind::Cut,
    Kind::IsolateLeader,
    Kind::Silence,
    Kind::DeafLeader,
    Kind::MuteLeader,
    Kind::Delay,
    Kind::Trickle,
];

#[derive(Clone, Copy, Debug)]
enum Task {
    RollingRestart,
    LostDisk,
    ChangeOfMembers,
    Backup,
}

const TASKS: [Task; 4] = [
    Task::RollingRestart,
    Task::LostDisk,
    Task::ChangeOfMembers,
    Task::Backup,
];

pub(super) struct Rounds<'a> {
    run: &'a Run,
    cluster: Cluster,
    faults: Faults,
    shared: Shared,
    admin: Admin,
    rng: Rng,
    /// The node whose process must not end any more.
    spared: Option<NodeId>,
}

impl<'a> Rounds<'a> {
    pub(super) fn new(run: &'a Run, cluster: Cluster) -> Self {
        let seed = run.soak.settings.seed;
        let shared = Shared::new(Arc::clone(&run.layout.clients), seed, PATIENCE);
        Self {
            faults: Faults::new(&shared),
            admin: run.admin(),
            rng: Rng::new(seed),
            spared: None,
            run,
            cluster,
            shared,
        }
    }

    pub(super) async fn found(&mut self) -> Result {
        self.faults.heal(&mut self.cluster, &self.shared)?;
        // A repeated attempt is refused if the first has succeeded.
        _ = self.admin.init().await;
        self.whole().await
    }

    /// Plays all rounds and the calm. Then checks that each client still works.
    pub(super) async fn follow(&mut self) -> Result {
        let soak = self.run.soak;
        let since = Instant::now();
        while soak.tests_porcupine() && since.elapsed() < soak.length {
            self.burst(&[Kind::IsolateLeader, Kind::MuteLeader]).await?;
        }
        // Even the shortest run has each task once. The other planted bugs need no faults.
        let mut round = 0;
        while soak.bug.is_none() && (round < TASKS.len() || since.elapsed() < soak.length * 5 / 6) {
            if self.spared.is_none() && since.elapsed() > soak.length / 4 {
                self.spared = Some(SURVIVOR);
                self.begin_stretch("node 1 keeps running", &[2, 3]);
            }
            self.burst(KINDS).await?;
            let task = TASKS[round % TASKS.len()];
            self.perform(task)
                .await
                .map_err(|why| format!("{task:?}: {why}"))?;
            let next = Instant::now() + soak.rest();
            self.all_work().await?;
            self.wait(next - Instant::now()).await?;
            // A node that has not reached a peer through the proxy may have dialled it directly.
            let proxies = self.cluster.proxies.as_ref().unwrap();
            self.run.count(
                "rounds with a link beside the proxies",
                (!proxies.link_all()).into(),
            );
            round += 1;
        }
        self.begin_stretch("no faults", &[]);
        self.wait(if soak.bug.is_some() {
            soak.length
        } else {
            soak.length / 6
        })
        .await?;
        if self.run.has(Bug::Leak) {
            return Ok(());
        }
        self.all_work().await?;
        self.compare().await
    }

    pub(super) fn stop(mut self) -> Result {
        self.faults.conclude(&self.cluster);
        for name in [
            "connections cut",
            "chunks held back",
            "chunks delayed",
            "pieces trickled",
        ] {
            self.run
                .count(name, self.faults.counts.get(name).copied().unwrap_or(0));
        }
        fs::write(
            self.run.layout.dir.join("faults.txt"),
            self.faults.done.join("\n"),
        )?;
        Ok(self.cluster.stop()?)
    }

    async fn burst(&mut self, kinds: &[Kind]) -> Result {
        let plan = plan::draw(self.rng.next_u64(), kinds, BURST, 40);
        let mut coming = plan.iter().peekable();
        let since = Instant::now();
        let mut end = BURST;
        while since.elapsed() < end {
            self.faults
                .end(since.elapsed(), &mut self.cluster, &self.shared)?;
            self.wait(Duration::from_millis(20)).await?;
            let Some(step) = coming.next_if(|step| step.from <= since.elapsed()) else {
                continue;
            };
            let mut among = self.cluster.running();
            if step.kind.is_for_leader() {
                let leader = self.leader().await;
                among.retain(|node| Some(*node) == leader);
            }
            match step.kind {
                Kind::KillAll if self.spared.is_some() => continue,
                Kind::Kill | Kind::KillLeader => among.retain(|node| Some(*node) != self.spared),
                _ => {}
            }
            if let Some(node) = step.pick(1, &among) {
                // The search for the leader must not shorten the fault.
                let until = since.elapsed() + step.until.saturating_sub(step.from);
                end = end.max(until);
                self.faults.begin_on(
                    node,
                    &Step { until, ..*step },
                    &mut self.cluster,
                    &self.shared,
                )?;
                self.run.mark(step.kind);
            }
        }
        self.faults.heal(&mut self.cluster, &self.shared)?;
        self.whole().await
    }

    async fn perform(&mut self, task: Task) -> Result {
        let mut nodes = self.run.layout.nodes();
        nodes.retain(|node| Some(*node) != self.spared);
        let first = usize::try_from(self.rng.below(nodes.len() as u64))?;
        nodes.rotate_left(first);
        let node = nodes[0];
        self.run.mark(task);
        self.faults.done.push(format!(
            "{:?}: {task:?} of {node}",
            self.run.start.elapsed()
        ));
        match task {
            Task::RollingRestart => {
                for node in nodes {
                    self.restart(node).await?;
                }
            }
            Task::LostDisk => {
                self.cluster.kill(node);
                fs::remove_dir_all(self.run.layout.data(node))?;
                self.cluster.start(node);
            }
            // Keeper takes its members from the configuration of its leader.
            Task::ChangeOfMembers if self.run.soak.subject == Subject::Keeper => {
                self.cluster
                    .layout
                    .configure(node, &format!("--observer={}", nodes[1].0));
                self.restart(node).await?;
                self.until(async |rounds| {
                    rounds
                        .admin
                        .transfer(rounds.admin.find(&name(node)).await?)
                        .await?;
                    ensure!(
                        rounds.admin.members().await?.voters.len() == 2,
                        "the observer votes"
                    );
                    Ok(())
                })
                .await?;
                self.cluster.layout.options.clear();
                self.restart(node).await?;
            }
            Task::ChangeOfMembers => {
                self.admin.remove_named(&name(node)).await?;
                self.wait(self.run.soak.rest() / 5).await?;
                self.admin.add_named(&name(node)).await?;
            }
            Task::Backup => {
                let file = self.run.layout.dir.join("backup");
                self.until(async |rounds| Ok(rounds.admin.backup(&file).await?))
                    .await?;
                synod_node::backup::verify(File::open(&file)?)?;
                fs::remove_file(file)?;
                self.compare().await?;
            }
        }
        self.whole().await
    }

    async fn restart(&mut self, node: NodeId) -> Result {
        self.cluster.terminate(node).await?;
        self.cluster.start(node);
        self.until(async |rounds| {
            let (admin, id) = rounds.ask(node).await?;
            Ok(admin.ready(id.0).await?)
        })
        .await
    }

    fn begin_stretch(&self, name: &'static str, except: &'static [u64]) {
        let start = self.run.now();
        self.run.record.borrow_mut().stretches.push(Stretch {
            name,
            start,
            except,
        });
    }
}

impl Oversight for Rounds<'_> {
    fn run(&self) -> &Run {
        self.run
    }

    fn admin(&self) -> &Admin {
        &self.admin
    }

    fn running(&self) -> Vec<NodeId> {
        self.cluster.running()
    }

    async fn wait(&mut self, time: Duration) -> Result {
        let since = Instant::now();
        while since.elapsed() < time {
            trial::alive(&mut self.cluster)?;
            let nodes = self.run.layout.nodes().into_iter();
            let processes = nodes.filter_map(|node| Some((node, self.cluster.process_id(node)?)));
            self.run.processes.replace(processes.collect());
            sleep(time.min(POLL)).await;
        }
        Ok(())
    }
}
