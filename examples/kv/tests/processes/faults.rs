//! The execution of the planned faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::ExitStatus;
use std::sync::atomic::Ordering;
use std::time::Duration;

use synod_core::NodeId;
use synod_core::machine::mix;
use synod_kv::Shared;
use synod_testkit::process::was_killed;

use crate::cluster::Cluster;
use crate::network;
use crate::plan::{Kind, Step};
use crate::proxy::Mode;
use crate::syncs::Quiet;

/// The longest delay of a chunk by a proxy.
const LATE: Duration = Duration::from_millis(60);

/// The duration of a failing sync of the only node.
const FAILS_AFTER: Duration = Duration::from_millis(300);

/// The most time until a node with few writes detects a full disk.
const FULL_FOR: Duration = Duration::from_secs(15);

/// The texts about disks in the logs of nodes.
const FULL: &str = "no space left while writing";
const FAILED: &str = "Input/output error";

/// Turns a fault of a link on or off.
type Switch = fn(&mut Mode, bool);

const CUT: Switch = |mode, is_on| mode.cut = is_on;
const SILENT: Switch = |mode, is_on| mode.silent = is_on;

/// The end of a fault.
enum Undo {
    Nothing,
    Restart(Vec<NodeId>),
    Resume(NodeId),
    /// Restores links of proxies.
    Mode(Vec<(NodeId, NodeId)>, Switch),
    /// Restores links of proxies after all nodes were killed.
    Forget(Vec<(NodeId, NodeId)>),
    /// Removes packet filters of nodes.
    Filter(Vec<NodeId>),
    Disk(NodeId),
    /// Starts a node again without a tracer, after it has ended by itself.
    Traced(NodeId),
}

/// The reasons for which a node may end by itself, with the text that its log must have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Killed,
    Says(&'static str),
    SaysAlone(&'static str),
}

/// The faults under way, and the counters of all faults.
pub(crate) struct Faults {
    open: Vec<(Duration, Undo)>,
    expected: BTreeMap<NodeId, Expected>,
    pub(crate) counts: BTreeMap<String, u64>,
    /// The log of all faults with their times.
    pub(crate) done: Vec<String>,
    pub(crate) quiet: Quiet,
}

impl Faults {
    pub(crate) fn new(shared: &Shared) -> Self {
        Self {
            quiet: Quiet::new(shared),
            open: Vec::new(),
            expected: BTreeMap::new(),
            counts: BTreeMap::new(),
            done: Vec::new(),
        }
    }

    fn count(&mut self, kind: Kind) {
        *self.counts.entry("faults".into()).or_default() += 1;
        *self.counts.entry(format!("{kind:?}")).or_default() += 1;
    }

    fn tell(&mut self, shared: &Shared, what: String) {
        let now = shared.recorder.elapsed();
        self.done.push(format!("{now:?}: {what}"));
    }

    /// Kills a node with SIGKILL. If it has ended by itself just before, checks that it was allowed
    /// to.
    fn kill(&mut self, node: NodeId, cluster: &mut Cluster, shared: &Shared) -> Result<(), String> {
        match cluster.kill(node) {
            Some(status) if status.code().is_some() => self.ended(node, status, cluster, shared),
            Some(_) | None => Ok(()),
        }
    }

    fn has_full_disk(&self) -> bool {
        let mut open = self.open.iter();
        open.any(|(_, undo)| matches!(undo, Undo::Disk(_)))
    }

    /// Starts a fault, if there is a suitable node.
    pub(crate) fn begin(
        &mut self,
        step: &Step,
        cluster: &mut Cluster,
        shared: &Shared,
    ) -> Result<(), String> {
        let up = cluster.running();
        let leader = shared.views.leads().map(|(leader, _)| leader);
        let leader = leader.filter(|leader| up.contains(leader));
        let node = match step.kind {
            kind if kind.is_for_leader() => leader,
            // There is little traffic between followers, so only the links of the leader are
            // delayed.
            Kind::Delay | Kind::Trickle => leader.or_else(|| step.pick(1, &up)),
            _ => step.pick(1, &up),
        };
        let Some(node) = node else {
            self.tell(shared, format!("{:?}: nobody to do it to", step.kind));
            return Ok(());
        };
        self.begin_on(node, step, cluster, shared)
    }

    /// Starts a fault on a running node.
    pub(crate) fn begin_on(
        &mut self,
        node: NodeId,
        step: &Step,
        cluster: &mut Cluster,
        shared: &Shared,
    ) -> Result<(), String> {
        let nodes = cluster.layout.nodes();
        let others: Vec<NodeId> = nodes.iter().copied().filter(|n| *n != node).collect();
        let other = step.pick(2, &others).unwrap_or(node);
        let pair = vec![(node, other), (other, node)];
        let outgoing = Vec::from_iter(others.iter().map(|other| (node, *other)));
        let incoming = Vec::from_iter(others.iter().map(|other| (*other, node)));
        let both = [&outgoing[..], &incoming].concat();
        let by_proxy = |ways: Vec<(NodeId, NodeId)>, switch: Switch| {
            let proxies = cluster.proxies.as_ref().expect("there are proxies");
            for (from, to) in &ways {
                proxies.set(*from, *to, |mode| switch(mode, true));
            }
            Undo::Mode(ways, switch)
        };
        let undo = match step.kind {
            Kind::Kill | Kind::KillLeader => {
                self.kill(node, cluster, shared)?;
                Undo::Restart(vec![node])
            }
            Kind::KillAll => {
                let up = cluster.running();
                for node in &up {
                    self.kill(*node, cluster, shared)?;
                }
                Undo::Restart(up)
            }
            Kind::Pause | Kind::PauseLeader => {
                cluster.pause(node);
                Undo::Resume(node)
            }
            Kind::Cut => by_proxy(pair, CUT),
            Kind::IsolateLeader => by_proxy(both, CUT),
            Kind::KillIsolated => {
                by_proxy(both.clone(), CUT);
                Undo::Forget(both)
            }
            Kind::Silence => by_proxy(vec![(node, other)], SILENT),
            Kind::DeafLeader => by_proxy(incoming, SILENT),
            Kind::MuteLeader => by_proxy(outgoing, SILENT),
            Kind::Delay => by_proxy(outgoing, |mode, is_on| mode.delay = is_on.then_some(LATE)),
            Kind::Trickle => by_proxy(both, |mode, is_on| mode.trickle = is_on),
            Kind::Shoot(shot) => {
                let proxies = cluster.proxies.as_ref().ok_or("there are no proxies")?;
                proxies.shoot(node, other, shot);
                Undo::Nothing
            }
            // Only one disk at a time is full: without a majority there are no writes, so no node
            // would detect it.
            Kind::FillDisk if self.has_full_disk() => return Ok(()),
            Kind::FillDisk => {
                cluster.layout.fill(node);
                let says = Expected::Says(FULL);
                self.expected.insert(node, says);
                Undo::Disk(node)
            }
            Kind::KillAtSync | Kind::FailSync | Kind::FailOnlySync => {
                let n = mix(step.draw, 3) % 20 + 1;
                let (mut what, expected) = match step.kind {
                    Kind::KillAtSync => ("signal=KILL".into(), Expected::Killed),
                    Kind::FailSync => ("error=EIO".into(), Expected::Says(FAILED)),
                    _ => ("error=EIO".to_string(), Expected::SaysAlone(FAILED)),
                };
                if step.kind == Kind::FailOnlySync {
                    what.push_str(&format!(":delay_enter={}", FAILS_AFTER.as_micros()));
                }
                self.kill(node, cluster, shared)?;
                let mut tracer = cluster.layout.tracer(node, &format!("{what}:when={n}"));
                if step.kind == Kind::FailOnlySync {
                    // The log writes with `fdatasync`. A node outlives a failed `fsync` of the file `members`.
                    tracer
                        .iter_mut()
                        .for_each(|word| *word = word.replace("=fsync,", "="));
                }
                cluster.start_under(node, &tracer);
                self.expected.insert(node, expected);
                Undo::Traced(node)
            }
            Kind::Drop => {
                network::drop_from(node, &[other])?;
                Undo::Filter(vec![node])
            }
            Kind::DropLeader => {
                network::drop_from(node, &others)?;
                for other in &others {
                    network::drop_from(*other, &[node])?;
                }
                Undo::Filter(nodes)
            }
            Kind::Lose => {
                network::lose(node, mix(step.draw, 4) % 30 + 10)?;
                Undo::Filter(vec![node])
            }
        };
        match &undo {
            // The fault is counted when it has happened.
            Undo::Nothing | Undo::Disk(_) | Undo::Traced(_) => {}
            _ => self.count(step.kind),
        }
        self.tell(shared, format!("{:?} of {node} ({other})", step.kind));
        self.open.push((step.until, undo));
        Ok(())
    }

    /// Ends the faults whose time has passed at `now`, and restarts nodes.
    pub(crate) fn end(
        &mut self,
        now: Duration,
        cluster: &mut Cluster,
        shared: &Shared,
    ) -> Result<(), String> {
        for (node, status) in cluster.ended() {
            self.ended(node, status, cluster, shared)?;
        }
        let (over, open) = self.open.drain(..).partition(|(until, undo)| match undo {
            // A log may still have space that it has filled with zeros.
            Undo::Disk(node) if cluster.runs(*node) => *until + FULL_FOR <= now,
            _ => *until <= now,
        });
        self.open = open;
        for (_, undo) in over {
            self.undo(undo, cluster, shared)?;
        }
        Ok(())
    }

    fn ended(
        &mut self,
        node: NodeId,
        status: ExitStatus,
        cluster: &Cluster,
        shared: &Shared,
    ) -> Result<(), String> {
        let said = cluster.layout.said(node);
        let last = said.lines().next_back().unwrap_or_default();
        let says = |what| status.code() == Some(1) && last.contains(what);
        let (kind, fits) = match self.expected.remove(&node) {
            Some(Expected::Killed) => (Kind::KillAtSync, was_killed(status)),
            Some(Expected::Says(FULL)) => (Kind::FillDisk, says(FULL)),
            Some(Expected::Says(what)) => (Kind::FailSync, says(what)),
            Some(Expected::SaysAlone(what)) => {
                self.be_quiet(node, cluster)?;
                (Kind::FailOnlySync, says(what))
            }
            None => (Kind::Kill, false),
        };
        if !fits {
            return Err(format!(
                "node {} has ended by itself: {status}: {last}",
                node.0
            ));
        }
        self.count(kind);
        self.tell(shared, format!("{node} has ended: {status}: {last}"));
        Ok(())
    }

    /// Checks whether a sync of the only node has failed.
    fn be_quiet(&mut self, node: NodeId, cluster: &Cluster) -> Result<(), String> {
        if let Some(since) = self.quiet.begin(&cluster.layout.trace(node))? {
            let what = format!("{since:?}: {node} asks for the sync that fails");
            self.done.push(what);
        }
        Ok(())
    }

    fn undo(&mut self, undo: Undo, cluster: &mut Cluster, shared: &Shared) -> Result<(), String> {
        match undo {
            Undo::Nothing => {}
            Undo::Restart(nodes) => {
                for node in nodes {
                    self.start(node, cluster, shared);
                }
            }
            Undo::Resume(node) => {
                cluster.resume(node);
                self.tell(shared, format!("{node} goes on"));
            }
            Undo::Mode(ways, switch) => {
                let proxies = cluster.proxies.as_ref().expect("there are proxies");
                for (from, to) in &ways {
                    proxies.set(*from, *to, |mode| switch(mode, false));
                }
                self.tell(shared, format!("as before: {ways:?}"));
            }
            Undo::Forget(ways) => {
                for node in cluster.layout.nodes() {
                    self.kill(node, cluster, shared)?;
                }
                self.undo(Undo::Mode(ways, CUT), cluster, shared)?;
                self.undo(Undo::Restart(cluster.layout.nodes()), cluster, shared)?;
            }
            Undo::Filter(nodes) => {
                for node in nodes {
                    let dropped = network::heal(node)?;
                    *self.counts.entry("packets dropped".into()).or_default() += dropped;
                }
                self.tell(shared, "no packets are dropped".into());
            }
            Undo::Disk(node) => {
                // This is done before the disk has free space again, because the node may be
                // ending.
                self.kill(node, cluster, shared)?;
                // A leader refuses commands instead of ending.
                let is_refusing = cluster.layout.said(node).contains("the disk is full");
                if self.expected.remove(&node).is_some() && is_refusing {
                    self.count(Kind::FillDisk);
                }
                fs::remove_file(cluster.layout.ballast(node)).unwrap();
                self.start(node, cluster, shared);
            }
            Undo::Traced(node) => {
                self.kill(node, cluster, shared)?;
                if let Some(Expected::SaysAlone(_)) = self.expected.remove(&node) {
                    // The node is still running: either no sync has failed yet, or the node has
                    // ignored the failure.
                    self.be_quiet(node, cluster)?;
                    self.quiet.end(shared.recorder.elapsed());
                }
                self.start(node, cluster, shared);
            }
        }
        Ok(())
    }

    fn start(&mut self, node: NodeId, cluster: &mut Cluster, shared: &Shared) {
        if cluster.is_down(node) {
            let now = shared.recorder.elapsed();
            self.quiet.end(now);
            cluster.start(node);
            self.tell(shared, format!("{node} starts"));
        }
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self, cluster: &mut Cluster, shared: &Shared) -> Result<(), String> {
        self.end(Duration::MAX, cluster, shared)?;
        if let Some(proxies) = &cluster.proxies {
            proxies.heal();
        }
        for node in cluster.layout.nodes() {
            cluster.resume(node);
            self.start(node, cluster, shared);
        }
        self.tell(shared, "all faults are over".into());
        Ok(())
    }

    /// Adds the counters of the proxies and of the logs of the nodes.
    pub(crate) fn conclude(&mut self, cluster: &Cluster) {
        let Some(proxies) = &cluster.proxies else {
            return;
        };
        let counts = &proxies.counts;
        for (shot, count) in counts.shots.lock().unwrap().iter() {
            self.counts.insert(format!("{shot:?}"), *count);
        }
        let noticed = cluster.layout.lines_with(&[
            "the peer sent nonsense",
            "does not speak this protocol",
            "spoke out of turn",
        ]);
        self.counts.insert("damage noticed".into(), noticed);
        let named = [
            ("connections cut", &counts.cut),
            ("chunks held back", &counts.held),
            ("chunks delayed", &counts.delayed),
            ("pieces trickled", &counts.trickled),
        ];
        for (name, count) in named {
            let count = count.load(Ordering::Relaxed);
            if count > 0 {
                self.counts.insert(name.into(), count);
            }
        }
    }

    /// Returns the faults that have not happened often enough.
    pub(crate) fn missing(&self, least: &[(&str, u64)]) -> Option<String> {
        let counted = |name: &str| self.counts.get(name).copied().unwrap_or(0);
        let missing = least.iter().filter(|(name, least)| counted(name) < *least);
        let missing: BTreeSet<String> = missing
            .map(|(name, least)| format!("{name} {} times, not {least}", counted(name)))
            .collect();
        let missing: Vec<String> = missing.into_iter().collect();
        (!missing.is_empty()).then(|| missing.join(", "))
    }
}

impl crate::cluster::Layout {
    /// Fills the file system of a node.
    fn fill(&self, node: NodeId) {
        use std::io::Write as _;
        // With its reserve, a node would outlast the trial.
        let reserve = fs::File::options()
            .write(true)
            .open(self.data(node).join("reserve"));
        reserve.and_then(|file| file.set_len(0)).ok();
        let mut file = fs::File::create(self.ballast(node)).unwrap();
        // Writes single pages, to fill the last free one.
        while file.write_all(&[1; 4096]).is_ok() {}
    }

    /// Returns the command that traces a node and injects `what` into its syncs.
    pub(crate) fn tracer(&self, node: NodeId, what: &str) -> Vec<String> {
        let trace = self.trace(node).display().to_string();
        let inject = format!("inject=fsync,fdatasync:{what}");
        // With `-D` the node stays a child of this process, and its tracer ends with it.
        let words = format!("strace -D -f -qq -ttt -e trace=fsync,fdatasync -e {inject} -o");
        words.split(' ').map(String::from).chain([trace]).collect()
    }
}
