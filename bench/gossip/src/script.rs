//! The scenarios that one cluster goes through, in order.

use std::time::Duration;

use synod_bench::{Bench, Metric, Recorder};
use synod_core::Instant;

use crate::cluster::{Cluster, Counts};
use crate::node::Create;
use crate::replay::Recording;

/// The number of nodes that join and crash, one after the other.
const TRIALS: usize = 9;

/// The longest wait for a change to reach all nodes.
const LIMIT: Duration = Duration::from_secs(60);

const SEED: u64 = 1;

/// The tables of the behaviour in virtual time.
pub(crate) struct Tables<'a> {
    times: Recorder<'a>,
    traffic: Recorder<'a>,
    errors: Recorder<'a>,
}

impl<'a> Tables<'a> {
    pub(crate) fn new(bench: &'a Bench) -> Self {
        let times = bench.table("times", "The simulated time until nodes know of a change");
        Self {
            times: times.note("A wait ends after 60 s, or 600 s in a cold start, and counts so."),
            traffic: bench.table("traffic", "The payload of UDP that one node sends"),
            errors: bench.table("errors", "Reports that a member is down, and gaps in views"),
        }
    }
}

struct Script<'a> {
    cluster: Cluster,
    size: usize,
    tables: &'a Tables<'a>,
    subject: &'a str,
    scenario: &'static str,
    scenario_start: Instant,
}

pub(crate) fn run(tables: &Tables<'_>, subject: &str, create: Create, size: usize) -> Recording {
    let mut script = Script {
        cluster: Cluster::new(create, size, SEED),
        size,
        tables,
        subject,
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
    script.cluster.recording
}

impl Script<'_> {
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
        self.time("start, 99 % known", most);
        let rest = self.converge(10 * LIMIT);
        self.time("start, all known", most + rest);
        let sent = self.cluster.counts.bytes as f64 / size as f64;
        self.figure(&self.tables.traffic, "kB in all", sent / 1e3);
        self.settle();
    }

    fn idle(&mut self) {
        self.begin("idle");
        self.cluster.run(Duration::from_secs(300));
        self.traffic();
    }

    fn joins_and_crashes(&mut self) {
        self.begin("join and crash");
        let size = self.size;
        for _ in 0..TRIALS {
            let node = self.cluster.start();
            self.watch([
                ("all know a new node", &|it| it.known_by(node) == size),
                ("a new node knows all", &|it| it.members(node) == size),
            ]);
            let unknown = size.saturating_sub(self.cluster.members(node));
            self.error("unknown to a new node", unknown as u64);

            let known_by = self.cluster.known_by(node);
            self.cluster.crash(node);
            self.watch([
                ("one reports a crash", &|it| it.known_by(node) < known_by),
                ("all report a crash", &|it| it.known_by(node) == 0),
            ]);
        }
    }

    fn loss(&mut self, name: &'static str, percent: u32) {
        self.begin(name);
        self.cluster.lose(percent);
        self.cluster.run(Duration::from_secs(20));
        self.cluster.lose(0);
        self.traffic();
        self.settle();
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
        self.time(&format!("after {name}"), healed);
        self.settle();
        self.error("reports of paused nodes", self.cluster.counts.paused_down);
    }

    fn begin(&mut self, scenario: &'static str) {
        self.scenario = scenario;
        self.scenario_start = self.cluster.now();
        self.cluster.counts = Counts::default();
        let case = self.case(scenario);
        self.cluster.recording.begin_phase(Some(case));
    }

    /// Lets the rumours of a scenario die down before the next begins.
    fn settle(&mut self) {
        self.cluster.recording.begin_phase(None);
        self.cluster.run(LIMIT);
        self.error("false reports", self.cluster.counts.healthy_down);
        let missing = missing_pairs(&self.cluster, self.size);
        self.error("pairs missing a minute later", missing as u64);
    }

    fn converge(&mut self, limit: Duration) -> Duration {
        let size = self.size;
        self.cluster
            .run_until(limit, |cluster| missing_pairs(cluster, size) == 0)
    }

    fn traffic(&self) {
        let span = self.cluster.now().since(self.scenario_start);
        let node_seconds = span.as_secs_f64() * self.size as f64;
        let bytes = self.cluster.counts.bytes as f64 / node_seconds;
        let packets = self.cluster.counts.packets as f64 / node_seconds;
        self.figure(&self.tables.traffic, "bytes/s", bytes);
        self.figure(&self.tables.traffic, "packets/s", packets);
    }

    /// Runs for [`LIMIT`], and records the time after which each condition first held.
    fn watch(&mut self, conditions: [(&str, Condition<'_>); 2]) {
        let start = self.cluster.now();
        let mut times = [LIMIT; 2];
        while self.cluster.now().since(start) < LIMIT {
            self.cluster.run(Duration::from_millis(10));
            for (time, (_, holds)) in times.iter_mut().zip(conditions) {
                if holds(&self.cluster) {
                    *time = self.cluster.now().since(start).min(*time);
                }
            }
        }
        for (time, (event, _)) in times.into_iter().zip(conditions) {
            self.time(event, time);
        }
    }

    fn time(&self, event: &str, time: Duration) {
        let case = self.case(event);
        let figure = (Metric::lower("s"), time.as_secs_f64());
        self.tables.times.record(case, self.subject, [figure]);
    }

    fn error(&self, metric: &'static str, count: u64) {
        self.figure(&self.tables.errors, metric, count as f64);
    }

    fn figure(&self, table: &Recorder<'_>, metric: &'static str, value: f64) {
        let case = self.case(self.scenario);
        table.record(case, self.subject, [(Metric::lower(metric), value)]);
    }

    fn case(&self, name: &str) -> String {
        format!("{} nodes, {name}", self.size)
    }
}

type Condition<'a> = &'a dyn Fn(&Cluster) -> bool;

/// Returns the number of ordered pairs of the first `size` nodes in which one lacks the other.
fn missing_pairs(cluster: &Cluster, size: usize) -> usize {
    (0..size)
        .map(|node| (size - 1).saturating_sub(cluster.known_by(node)))
        .sum()
}
