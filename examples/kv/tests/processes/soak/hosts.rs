//! Three real servers on virtual time, with their faults and the work of their operator.

mod copies;
mod damage;
mod differences;
pub(super) mod room;
mod sites;
pub(super) mod views;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use synod::core::replicated_log::LogLimits;
use synod::durable::{self, Durable as _};
use synod::node::wal::WalConfig;
use synod::tables::{OnTables as _, Tables};
use synod::{Admin, Server, ServerBuilder};
use synod_core::NodeId;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use self::views::{LongView, Readers};
use super::database::Database;
use super::node::configured;
use super::oversight::{Oversight, POLL};
use super::rounds::{BURST, KINDS};
use super::run::{Result, Run, Subject, ensure};
use super::state::{OnDisk, Register, State};
use crate::cables::{Cables, Fault};
use crate::plan::{self, Kind, Step};
use crate::trial::PATIENCE;

/// The file with the log lines of all nodes, and the faults.
pub(super) const LOG: &str = "nodes.log";

/// A linearizable read in the process of a node.
type Read = Arc<dyn Fn(String) -> BoxFuture<'static, Option<Register>> + Send + Sync>;

/// Those reads, for each server that runs.
pub(super) type Direct = Arc<Mutex<BTreeMap<u64, Read>>>;

#[derive(Clone, Copy, Debug)]
enum Task {
    Restart,
    LostDisk,
    LostDatabase,
    ChangeOfMembers,
    Comparison,
    DamagedLogs,
    Difference,
    LeaderOnCopy,
}

pub(super) struct Hosts<'a> {
    run: &'a Run,
    cables: &'a Cables,
    admin: Admin,
    /// Whether the logs are in real directories, which restores need and power cuts spare.
    has_files: bool,
    /// Whether the nodes start with a limit for those directories.
    has_small_disks: bool,
    log: Arc<File>,
    servers: BTreeMap<u64, Running>,
    databases: BTreeMap<u64, Database>,
    pub(super) direct: Direct,
    readers: Readers,
    views: Vec<LongView>,
    /// The hosts 4 to 6 run second processes under the names of 1 to 3. These are their peers.
    second_list: [u64; 3],
    /// Those of them that run on data from before a recovery.
    old_site: Vec<u64>,
    /// The number of isolations in the log that a difference has caused.
    explained_alarms: usize,
}

struct Running {
    task: JoinHandle<durable::Result<()>>,
    /// Its drop shuts the server down.
    stop: oneshot::Sender<()>,
}

impl<'a> Hosts<'a> {
    pub(super) async fn found(run: &'a Run, has_files: bool) -> Result<Self> {
        let mut hosts = Self {
            run,
            cables: run.cables.as_ref().unwrap(),
            admin: run.admin(),
            has_files,
            has_small_disks: false,
            log: File::create(run.layout.dir.join(LOG))?.into(),
            servers: BTreeMap::new(),
            databases: BTreeMap::new(),
            direct: Direct::default(),
            readers: Readers::default(),
            views: Vec::new(),
            second_list: [4, 5, 6],
            old_site: Vec::new(),
            explained_alarms: 0,
        };
        hosts.start_all().await?;
        hosts.until(async |it| Ok(it.admin.init().await?)).await?;
        hosts.whole().await?;
        Ok(hosts)
    }

    /// Plays a burst of overlapping faults and a task, and waits until each client works again.
    pub(super) async fn round(&mut self) -> Result {
        let losses = self.losses()?;
        self.open_views().await;
        self.burst(KINDS).await?;
        self.wait(POLL).await?;
        ensure!(
            self.losses()? == losses,
            "a crash has left a database behind its marker"
        );
        self.whole().await?;
        self.check_alarms()?;
        self.check_views()?;

        let tasks = [
            Task::Restart,
            Task::LostDisk,
            Task::LostDatabase,
            Task::ChangeOfMembers,
            Task::Comparison,
            Task::DamagedLogs,
            Task::Difference,
            Task::LeaderOnCopy,
        ];
        let task = tasks[usize::try_from(self.run.below(tasks.len() as u64))?];
        let node = 1 + self.run.below(3);
        self.mark(task, node);
        (self.perform(task, node).await).map_err(|why| format!("{task:?} of {node}: {why}"))?;
        self.all_work().await?;
        self.check_views()
    }

    pub(super) async fn back_up(&mut self) -> Result {
        let file = self.run.layout.dir.join("backup");
        self.until(async |it| Ok(it.admin.backup(&file).await?))
            .await
            .map(drop)
    }

    /// Loses all disks, and restores the backup.
    pub(super) async fn restore(&mut self) -> Result {
        self.mark(format_args!("Restore"), 0);
        (1..=3).for_each(|node| self.crash(node));
        for node in 1..=3 {
            self.lose_disk(node).await;
        }
        let file = self.run.layout.dir.join("backup");
        self.builder(1).restore(file).await?;
        self.start_all().await?;
        self.admin = self.run.admin();
        self.whole().await
    }

    async fn burst(&mut self, kinds: &[Kind]) -> Result {
        let plan = plan::draw(self.run.below(u64::MAX), kinds, BURST, 40);
        let mut ends = BTreeMap::<_, (Step, u64)>::new();
        let mut coming = plan.into_iter().peekable();
        // Some outages outlast sessions' attempts, pings and the leases of locks.
        let stretch = if self.run.below(8) == 0 { 5 } else { 1 };
        let since = Instant::now();
        while coming.peek().is_some() || !ends.is_empty() {
            self.wait(Duration::from_millis(1 + self.run.below(40)))
                .await?;
            if let Some(end) = ends
                .first_entry()
                .filter(|it| *it.key() <= (Instant::now(), 0))
            {
                let (step, node) = end.remove();
                self.disturb(&step, node, false).await?;
            }
            if let Some(step) = coming.next_if(|it| it.from * stretch <= since.elapsed()) {
                let node = match step.kind.is_for_leader() {
                    true => self.leader().await,
                    false => step.pick(1, &self.running()),
                };
                let Some(NodeId(node)) = node else { continue };
                self.check_views()?;
                self.mark(step.kind, node);
                self.disturb(&step, node, true).await?;
                let end = Instant::now() + step.until.saturating_sub(step.from) * stretch;
                ends.insert((end, step.draw), (step, node));
            }
        }
        Ok(())
    }

    /// Begins or ends a fault. A paused node is silent to all hosts, but its timers go on.
    async fn disturb(&mut self, step: &Step, node: u64, begins: bool) -> Result {
        let cables = self.cables;
        let other = (node + 1 + step.draw % 3) % 4;
        let delay = Fault::Delay(Duration::from_millis(20 + step.draw % 200));
        let [cut, silence, delay] =
            [Fault::Cut, Fault::Silence, delay].map(|it| begins.then_some(it));
        match step.kind {
            Kind::Kill | Kind::KillLeader | Kind::KillAll if !begins => self.start_all().await?,
            Kind::Kill | Kind::KillLeader => self.crash(node),
            Kind::KillAll => (1..=3).for_each(|it| self.crash(it)),
            Kind::Pause | Kind::PauseLeader => cables.surround(node, 0..=3, silence),
            Kind::Cut => cables.surround(node, [other], cut),
            Kind::IsolateLeader => cables.surround(node, 1..=3, cut),
            Kind::Silence => cables.set(node, other, silence),
            Kind::DeafLeader => (1..=3).for_each(|it| cables.set(it, node, silence)),
            Kind::MuteLeader => (1..=3).for_each(|it| cables.set(node, it, silence)),
            Kind::Delay => (1..=3).for_each(|it| cables.set(node, it, delay)),
            Kind::Trickle => cables.surround(node, 0..=3, delay),
            other => unreachable!("a soak has no {other:?}"),
        }
        Ok(())
    }

    async fn perform(&mut self, task: Task, node: u64) -> Result {
        match task {
            Task::Restart => self.stop(node).await?,
            Task::LostDisk => self.lose_disk(node).await,
            Task::LostDatabase => self.lose_database(node).await,
            Task::ChangeOfMembers => {
                self.admin.remove_named(&format!("node-{node}")).await?;
                self.run.pause(1000).await;
                self.admin.add_named(&format!("node-{node}")).await?;
            }
            Task::Comparison => self.compare().await?,
            Task::DamagedLogs => self.damage_logs(node).await?,
            Task::Difference => self.differ().await?,
            Task::LeaderOnCopy => self.put_leader_on_copy().await?,
        }
        self.start_all().await?;
        self.whole().await
    }

    async fn start_all(&mut self) -> Result {
        self.await_threads().await;
        for node in 1..=3 {
            if !self.servers.contains_key(&node) {
                self.start(node)?;
            }
        }
        Ok(())
    }

    fn start(&mut self, node: u64) -> Result {
        let builder = self.builder(node);
        let (stop, stopped) = oneshot::channel();
        let place = (Arc::clone(&self.direct), node, stopped);
        let task = match self.run.soak.subject {
            Subject::Memory => {
                let read = |server: Arc<Server<State>>, key: String| async move {
                    server
                        .client()
                        .with_timeout(PATIENCE)
                        .query(&key)
                        .await
                        .ok()
                };
                tokio::spawn(async move {
                    serve(builder.start(State::default()).await?.into(), read, place).await
                })
            }
            Subject::Tables => {
                let tables = Tables::<OnDisk>::open(self.path(node, "tables"))?;
                let reader = tables.reader();
                let (readers, for_views) = (Arc::clone(&self.readers), reader.clone());
                let read = move |server: Arc<Server<Tables<OnDisk>>>, key| {
                    let reader = reader.clone();
                    async move {
                        Some(
                            OnDisk::query(&reader.view(&server, PATIENCE).await.ok()?, &key)
                                .unwrap(),
                        )
                    }
                };
                tokio::spawn(async move {
                    let server = Arc::new(builder.start_durable(tables).await?);
                    (readers.lock().unwrap()).insert(node, (for_views, Arc::clone(&server)));
                    serve(server, read, place).await
                })
            }
            Subject::Database => {
                let database = self.databases.entry(node).or_default().clone();
                let reader = database.clone();
                let read = move |server: Arc<Server<Database>>, key| {
                    let reader = reader.clone();
                    async move {
                        server
                            .ready(PATIENCE)
                            .await
                            .ok()
                            .map(|()| reader.query(&key).unwrap())
                    }
                };
                tokio::spawn(async {
                    serve(builder.start_durable(database).await?.into(), read, place).await
                })
            }
            Subject::Keeper => unreachable!("its clients need sockets"),
        };
        self.servers.insert(node, Running { task, stop });
        Ok(())
    }

    /// Returns a node that takes many snapshots, and retains few entries.
    fn builder(&self, node: u64) -> ServerBuilder {
        let soak = self.run.soak;
        let limits = LogLimits {
            retained_entries: 100,
            ..LogLimits::default()
        };
        let (log, start) = (Arc::clone(&self.log), self.run.start);
        let builder = configured(self.placed(node), soak.settings.protocol, soak.has_leases())
            .keep_feed(512 << 10)
            .witness((node - 1) % 3 >= soak.replicas)
            .node(|it| it.snapshot_every_entries(500))
            .on_log(move |line| writeln!(&*log, "{:?} {node}: {line}", start.elapsed()).unwrap());
        let builder = match soak.settings.protocol {
            "raft" => builder.raft(|it| it.limits(limits)),
            "zab" => builder.zab(|it| it.limits(limits)),
            _ => builder.paxos(|it| it.limits(limits)),
        };
        let small = WalConfig::builder().limit_bytes(room::LIMIT_BYTES).build();
        match self.has_files {
            true if self.has_small_disks => {
                builder.data(self.path(node, "log")).wal(small.unwrap())
            }
            true => builder.data(self.path(node, "log")),
            false => builder,
        }
    }

    async fn stop(&mut self, node: u64) -> Result {
        self.views.retain(|it| it.node != node);
        let Running { task, stop } = self.servers.remove(&node).unwrap();
        drop(stop);
        Ok(task.await?.map_err(|it| it.to_string())?)
    }

    fn crash(&mut self, node: u64) {
        self.views.retain(|it| it.node != node);
        // A sync of the old database must not delay the next fault.
        drop(self.cables.cluster.crash(node));
        self.servers.remove(&node).inspect(|it| it.task.abort());
        self.databases
            .entry(node)
            .and_modify(|it| *it = it.crashed());
    }

    async fn lose_database(&mut self, node: u64) {
        self.crash(node);
        self.await_threads().await;
        self.databases.remove(&node);
        _ = fs::remove_dir_all(self.path(node, "tables"));
    }

    async fn lose_disk(&mut self, node: u64) {
        self.lose_database(node).await;
        self.cables.cluster.wipe(node);
        _ = fs::remove_dir_all(self.path(node, "log"));
    }

    /// Lets the threads of a crashed server finish their jobs, and close their files.
    async fn await_threads(&self) {
        sleep(Duration::from_millis(50)).await;
    }

    /// Returns how often a node has found its database behind its marker.
    fn losses(&self) -> Result<usize> {
        let log = fs::read_to_string(self.run.layout.dir.join(LOG))?;
        Ok(log.matches("until it has the state of a peer").count())
    }

    fn path(&self, node: u64, name: &str) -> PathBuf {
        self.run.layout.data(NodeId(node)).join(name)
    }

    fn mark(&self, fault: impl std::fmt::Debug, node: u64) {
        writeln!(
            &*self.log,
            "{:?} === {fault:?} of {node}",
            self.run.start.elapsed()
        )
        .unwrap();
        self.run.mark(fault);
    }
}

impl Oversight for Hosts<'_> {
    fn run(&self) -> &Run {
        self.run
    }

    fn admin(&self) -> &Admin {
        &self.admin
    }

    fn running(&self) -> Vec<NodeId> {
        self.servers.range(..=3).map(|it| NodeId(*it.0)).collect()
    }

    async fn wait(&mut self, time: Duration) -> Result {
        sleep(time).await;
        for (node, Running { task, .. }) in &mut self.servers {
            ensure!(
                !task.is_finished(),
                "node {node} has ended: {:?}",
                task.await
            );
        }
        Ok(())
    }
}

/// Offers the direct reads of a server until it ends.
async fn serve<S: 'static, F: Future<Output = Option<Register>> + Send + 'static>(
    server: Arc<Server<S>>,
    read: impl Fn(Arc<Server<S>>, String) -> F + Send + Sync + 'static,
    (direct, node, stop): (Direct, u64, oneshot::Receiver<()>),
) -> durable::Result<()> {
    let own = Arc::clone(&server);
    let read = move |key| read(Arc::clone(&own), key).boxed();
    direct.lock().unwrap().insert(node, Arc::new(read));
    tokio::select! {
        biased;
        ended = server.stopped() => Ok(ended?),
        _ = stop => Ok(server.shutdown().await?),
    }
}
