//! The scenarios that one cluster goes through, in order.

use std::time::Duration;

use synod_core::Instant;

use crate::cluster::{Cluster, Counts};
use crate::node::Create;
use crate::replay::Recording;

/// The number of nodes that join and crash, one after the other.
const TRIALS: usize = 9;

/// The longest wait for a change to reach all nodes.
const LIMIT: Duration = Duration::from_secs(60);

/// The figures of one cluster, each with its name.
pub(crate) type Rows = Vec<(String, String)>;

struct Script {
    cluster: Cluster,
    size: usize,
    rows: Rows,
    scenario: &'static str,
    scenario_start: Instant,
}

pub(crate) fn run(create: Create, size: usize, seed: u64) -> (Rows, Recording) {
    let mut script = Script {
        cluster: Cluster::new(create, size, seed),
        size,
        rows: Rows::new(),
        scenario: "",
        scenario_start: Instant::START,
    };
    script.cold_start();
    script.idle();
    script.joins_and_crashes();
    script.loss("5 % loss", 5);
    script.loss("20 % loss", 20);
    script.pauses("pauses of 5 s", Duration::from_secs(5));
    script.pauses("pauses of 20 s", Duration::from_secs(20));
    (script.rows, script.cluster.recording)
}

impl Script {
    /// Starts all nodes within one second.
    fn cold_start(&mut self) {
        self.begin("cold start");
        let size = self.size;
        for _ in 0..size {
            self.cluster.start();
            self.cluster.run(Duration::from_secs(1) / size as u32);
        }
        let most = |cluster: &Cluster| missing_pairs(cluster, size) * 100 <= size * (size - 1);
        let most = self.cluster.run_until(10 * LIMIT, most);
        self.row(
            "99 % of all pairs known, s after the last start",
            seconds(most),
        );
        let rest = self.converge(10 * LIMIT);
        let all = most.zip(rest).map(|(most, rest)| most + rest);
        self.row("all pairs known, s", seconds(all));
        self.row(
            "kB sent by a node",
            self.cluster.counts.bytes / size as u64 / 1_000,
        );
        self.settle();
    }

    fn idle(&mut self) {
        self.begin("idle");
        self.cluster.run(Duration::from_secs(300));
        self.traffic();
    }

    fn joins_and_crashes(&mut self) {
        self.begin("one node joins and crashes");
        let size = self.size;
        let mut known = Vec::new();
        let mut knows = Vec::new();
        let mut members = Vec::new();
        let mut first_down = Vec::new();
        let mut all_down = Vec::new();
        for _ in 0..TRIALS {
            let cluster = &mut self.cluster;
            let node = cluster.start();
            let is_known = |cluster: &Cluster| cluster.known_by(node) == size;
            let knows_all = |cluster: &Cluster| cluster.members(node) == size;
            let times = first_times(cluster, [&is_known, &knows_all]);
            known.push(times[0]);
            knows.push(times[1]);
            members.push(cluster.members(node));

            let known_by = cluster.known_by(node);
            cluster.crash(node);
            let one_reports = |cluster: &Cluster| cluster.known_by(node) < known_by;
            let all_report = |cluster: &Cluster| cluster.known_by(node) == 0;
            let times = first_times(cluster, [&one_reports, &all_report]);
            first_down.push(times[0]);
            all_down.push(times[1]);
        }
        members.sort_unstable();
        self.row("all know the new node, s", median_and_worst(known));
        self.row("the new node knows all, s", median_and_worst(knows));
        self.row("members that it knows after 60 s", members[TRIALS / 2]);
        self.row(
            "the first reports the crash, s",
            median_and_worst(first_down),
        );
        self.row("all have reported the crash, s", median_and_worst(all_down));
    }

    fn loss(&mut self, name: &'static str, percent: u32) {
        self.begin(name);
        self.cluster.lose(percent);
        self.cluster.run(Duration::from_secs(20));
        self.cluster.lose(0);
        self.traffic();
        self.settle();
        self.row("false reports", self.cluster.counts.healthy_down);
    }

    /// Pauses 3 % of the nodes again and again, for 40 s. Between its pauses a node runs for
    /// half a millisecond: long enough to send a probe, and mostly too short to get the answer.
    fn pauses(&mut self, name: &'static str, pause: Duration) {
        self.begin(name);
        let victims = self.size - (self.size * 3).div_ceil(100)..self.size;
        for _ in 0..40 / pause.as_secs() {
            victims.clone().for_each(|node| self.cluster.pause(node));
            self.cluster.run(pause);
            victims.clone().for_each(|node| self.cluster.resume(node));
            self.cluster.run(Duration::from_micros(500));
        }
        self.traffic();
        let healed = self.converge(LIMIT);
        self.row("all pairs known again, s", seconds(healed));
        self.settle();
        self.row(
            "false reports of healthy nodes",
            self.cluster.counts.healthy_down,
        );
        self.row("reports of paused nodes", self.cluster.counts.paused_down);
    }

    fn begin(&mut self, scenario: &'static str) {
        self.scenario = scenario;
        self.scenario_start = self.cluster.now();
        self.cluster.counts = Counts::default();
        self.cluster.recording.begin_phase(Some(scenario));
    }

    /// Lets the rumours of a scenario die down before the next begins.
    fn settle(&mut self) {
        self.cluster.recording.begin_phase(None);
        self.cluster.run(LIMIT);
        self.row(
            "pairs missing a minute later",
            missing_pairs(&self.cluster, self.size),
        );
    }

    fn converge(&mut self, limit: Duration) -> Option<Duration> {
        let size = self.size;
        self.cluster
            .run_until(limit, |cluster| missing_pairs(cluster, size) == 0)
    }

    fn traffic(&mut self) {
        let span = self.cluster.now().since(self.scenario_start);
        let node_seconds = span.as_secs_f64() * self.size as f64;
        let bytes = self.cluster.counts.bytes as f64 / node_seconds;
        let packets = self.cluster.counts.packets as f64 / node_seconds;
        self.row(
            "bytes (packets) per node and second",
            format!("{bytes:.0} ({packets:.1})"),
        );
    }

    fn row(&mut self, name: &str, value: impl ToString) {
        let name = format!("{}: {name}", self.scenario);
        let value = value.to_string();
        eprintln!("{name}: {value}");
        self.rows.push((name, value));
    }
}

/// Returns the number of ordered pairs of the first `size` nodes in which one lacks the other.
fn missing_pairs(cluster: &Cluster, size: usize) -> usize {
    (0..size)
        .map(|node| (size - 1).saturating_sub(cluster.known_by(node)))
        .sum()
}

/// Runs for [`LIMIT`], and returns the time after which each condition first held.
fn first_times(
    cluster: &mut Cluster,
    conditions: [&dyn Fn(&Cluster) -> bool; 2],
) -> [Option<Duration>; 2] {
    let start = cluster.now();
    let mut times = [None; 2];
    while cluster.now().since(start) < LIMIT {
        cluster.run(Duration::from_millis(10));
        for (time, holds) in times.iter_mut().zip(conditions) {
            if time.is_none() && holds(cluster) {
                *time = Some(cluster.now().since(start));
            }
        }
    }
    times
}

fn median_and_worst(mut times: Vec<Option<Duration>>) -> String {
    times.sort_by_key(|time| time.unwrap_or(Duration::MAX));
    format!(
        "{} ({})",
        seconds(times[TRIALS / 2]),
        seconds(times[TRIALS - 1])
    )
}

fn seconds(time: Option<Duration>) -> String {
    time.map_or_else(
        || "over the limit".into(),
        |time| format!("{:.2}", time.as_secs_f64()),
    )
}
