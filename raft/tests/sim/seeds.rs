//! Runs fresh seeds, and seeds that have found a bug earlier.

use synod_sim::{Campaign, Kv, Plan, Simulation};

use crate::cluster::Cluster;
use crate::options::strain_leases;

/// The default base of fresh seeds.
const BASE: &str = "synod";
/// The rare events that the seeds must reach, per thousand seeds. The test checks them from
/// `SYNOD_SEEDS=500` on, since a hundred seeds prove nothing about rare events.
const MARKS: &[(&str, u64)] = &[
    ("amnesiacs refused", 15),
    ("answers too late", 2_000),
    ("bursts", 2_000),
    ("clock jumps", 2_000),
    ("compactions", 5_000),
    ("crashes", 5_000),
    ("crashes in recovery", 1_000),
    ("disk stalls", 500),
    ("disks damaged", 10),
    ("disks lost", 20),
    ("elections won", 2_000),
    ("full disks", 2_000),
    ("learners changed", 50),
    ("links broken", 1_000),
    ("links closed for damage", 300),
    ("loads", 20_000),
    ("loads of what is gone", 100),
    ("messages damaged", 300),
    ("messages doubled", 20_000),
    ("operations given up", 1_000),
    ("partitions", 5_000),
    ("pauses", 1_000),
    ("proposals displaced", 200),
    ("raft: logs truncated", 200),
    ("raft: snapshots installed", 200),
    ("requests refused later", 5_000),
    ("requests rejected as too many", 5_000),
    ("restarts with a snapshot", 1_000),
    ("retries committed late", 2),
    ("retries committed twice", 5_000),
    ("slow disks", 1_000),
    ("slow links", 1_000),
    ("snapshots restored", 1_000),
    ("starts refused", 10),
    ("tickets unknown", 2_000),
    ("torn writes", 50),
    ("transfers asked", 300),
    ("voters changed", 100),
    ("writes failed", 50),
    ("writes kept without word", 30),
    ("writes without room", 200),
];

/// Returns the base of fresh seeds. Continuous integration sets it to the hash of the commit.
pub(crate) fn base() -> String {
    std::env::var("SYNOD_SEED_BASE").unwrap_or_else(|_| BASE.into())
}

fn kept() -> impl Iterator<Item = u64> {
    let lines = include_str!("seeds.txt").lines();
    let lines = lines.filter_map(|line| line.split('#').next());
    lines.filter_map(|line| line.trim().parse().ok())
}

#[test]
fn no_seed_breaks_raft() {
    let fresh = Campaign::from_env(BASE, 100);
    let campaign = match std::env::var("SYNOD_SEED") {
        Ok(_) => fresh,
        Err(_) => fresh.keep(kept()),
    };
    let command = "SYNOD_SEED={seed} cargo test -p synod-raft --test sim -- --nocapture";
    let summary = campaign
        .replay_with(command)
        .run(&Simulation::new(Cluster::default(), Kv));
    println!("{summary}");
    assert!(summary.failure.is_none(), "a seed broke raft, see above");
    if summary.seeds >= 500 {
        let missed = summary.missed(MARKS);
        assert!(missed.is_empty(), "the simulator is blind: {missed:#?}");
    }
}

/// Returns a campaign of seeds in which the voters change.
pub(crate) fn changing_voters(base: &str, seeds: usize) -> Campaign {
    let all = Campaign::new(base, 0);
    let changes = |seed: &u64| Plan::draw(*seed, &Cluster::default(), |_| true).voters_change;
    all.clone()
        .keep((0..).map(|k| all.seed(k)).filter(changes).take(seeds))
}

#[test]
fn no_change_of_the_voters_breaks_raft() {
    let seeds = std::env::var("SYNOD_SEEDS")
        .ok()
        .and_then(|seeds| seeds.parse().ok());
    let summary = changing_voters(&format!("{} voters", base()), seeds.unwrap_or(50))
        .replay_with("SYNOD_SEED={seed} cargo test -p synod-raft --test sim no_seed -- --nocapture")
        .run(&Simulation::new(Cluster::default(), Kv));
    println!("{summary}");
    assert!(summary.failure.is_none(), "a seed broke raft, see above");
    assert!(summary.marks.get("voters changed") > 0);
}

#[test]
fn lost_disks_are_replaced_while_the_voters_change() {
    let cluster = Cluster {
        focus: Some(Plan::lose_disks_while_voters_change),
        ..Cluster::default()
    };
    Campaign::from_env(BASE, 60)
        .replay_with("SYNOD_SEED={seed} cargo test -p synod-raft --test sim lost_disks")
        .run(&Simulation::new(cluster, Kv))
        .assert_reached(&[
            "disks lost during a change of the voters",
            "lost voters replaced",
        ]);
}

/// Half of the seeds change the voters and lose disks, a quarter strains leases, and a quarter keeps its plan.
#[test]
fn no_option_breaks_raft() {
    let focus = |plan: &mut Plan| match plan.seed >> 8 & 3 {
        0 => {}
        1 => strain_leases(plan),
        _ => plan.lose_disks_while_voters_change(),
    };
    let cluster = Cluster {
        has_options: true,
        focus: Some(focus),
        ..Cluster::default()
    };
    Campaign::from_env(BASE, 120)
        .replay_with("SYNOD_SEED={seed} cargo test -p synod-raft --test sim no_option")
        .run(&Simulation::new(cluster, Kv))
        .assert_reached(&[
            "bounded reads answered",
            "lost voters replaced",
            "entries delivered before their write",
            "raft: snapshots delegated",
            "raft: witnesses that follow",
        ]);
}

#[test]
fn quiescent_clusters_survive_faults() {
    let focus = |plan: &mut Plan| {
        plan.work.clients = 2;
        plan.think = synod_sim::DurationRange::millis(300, 4_000);
    };
    let cluster = Cluster {
        has_options: true,
        quiesces: true,
        focus: Some(focus),
        ..Cluster::default()
    };
    Campaign::from_env(BASE, 120)
        .replay_with("SYNOD_SEED={seed} cargo test -p synod-raft --test sim quiescent")
        .run(&Simulation::new(cluster, Kv))
        .assert_reached(&["raft: quiescent leaders"]);
}
