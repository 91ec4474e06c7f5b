//! A deterministic simulation of servers under an operator who copies, moves and loses volumes.
//!
//! The machine of a node's lifecycle and the three logs are real. Their driver, the stream
//! transport, the disks and `Admin` are models. The world of `synod-sim` does not fit, because it
//! has one disk and one process for each id.
//!
//! ```sh
//! SYNOD_SEEDS=10000 cargo test --profile long -p synod --lib simulation -- --nocapture
//! ```
//!
//! A failure is reduced to the steps that it needs. `SYNOD_SEED` repeats it, `SYNOD_TRACE` sets the
//! lines of its trace, and `SYNOD_MESSAGES=1` adds the messages of the logs.

#![cfg(all(feature = "limit", feature = "lock", feature = "test"))]

mod disk;
mod entry_tree;
mod host;
mod kernel;
mod log;
mod operator;
mod peer_address;
mod process;
mod restores;
mod rows;
mod rules;
mod run;
mod schedule;
mod seeds;
mod services;
mod world;

use synod_sim::Summary;

use log::Consensus;
use schedule::Script;

/// The events without which a campaign proves little, with their least numbers in a thousand seeds.
const RARE: &[(&str, u64)] = &[
    ("advice: members add or replace", 20),
    ("advice: recover", 20),
    ("commits with all disks slow", 20),
    ("links refused to a second process", 20),
    ("losses reported", 2),
    ("nodes removed", 10),
];

/// The same for the runs of a sick minority.
const RARE_WHEN_SICK: &[(&str, u64)] = &[("logs cut", 100), ("service of a sound quorum", 500)];

/// The same for the runs of a careless operator.
const RARE_WHEN_CARELESS: &[(&str, u64)] = &[
    ("directories deleted", 500),
    ("new clusters reported by the client", 20),
    ("old code deleted", 500),
    ("restored clusters reported by the client", 100),
];

/// The same for the runs of a troubled network.
const RARE_WHEN_TROUBLED: &[(&str, u64)] = &[
    ("all links silent", 300),
    ("look-ups failed", 300),
    ("service of a sound quorum", 500),
];

/// The same for the runs with built-in services.
const RARE_WITH_SERVICES: &[(&str, u64)] = &[
    ("fenced commands applied", 1000),
    ("former holders fenced", 1000),
];

/// The same for the runs with restores under wrong clocks.
const RARE_AFTER_RESTORES: &[(&str, u64)] = &[
    ("ids after a restore", 1000),
    ("tokens after a restore", 1000),
    ("versions after a restore", 1000),
    ("waits after a restore", 1000),
];

fn campaign(protocol: Consensus) {
    run_seeds(|seed| Script::draw(protocol, seed), RARE);
    run_seeds(|seed| Script::draw_sick(protocol, seed), RARE_WHEN_SICK);
    run_seeds(
        |seed| Script::draw_careless(protocol, seed),
        RARE_WHEN_CARELESS,
    );
}

fn run_seeds(script: impl Fn(u64) -> Script, rare: &[(&'static str, u64)]) {
    let began = std::time::Instant::now();
    let mut summary = Summary::default();
    for seed in seeds::fresh(5).chain([1, 2]) {
        // The second report of a link is optional, so half of the runs have it.
        let kernel = run::assert_passes(&Script {
            probes: seed.is_multiple_of(2),
            ..script(seed)
        });
        summary.seeds += 1;
        summary.time += kernel.now.since(synod_core::Instant::START);
        summary.events += kernel.events;
        summary.operations += kernel.operations;
        summary.marks.merge(&kernel.marks);
    }
    summary.wall = began.elapsed();
    seeds::assert_passed(&summary, rare);
}

#[test]
fn no_seed_breaks_a_rule_on_raft() {
    campaign(Consensus::Raft);
}

#[test]
fn no_seed_breaks_a_rule_on_paxos() {
    campaign(Consensus::Paxos);
}

#[test]
fn no_seed_breaks_a_rule_on_zab() {
    campaign(Consensus::Zab);
}

#[test]
fn no_seed_of_a_troubled_network_breaks_a_rule() {
    for protocol in [Consensus::Raft, Consensus::Paxos, Consensus::Zab] {
        let script = |seed| Script::draw_troubled(protocol, seed);
        run_seeds(script, RARE_WHEN_TROUBLED);
    }
}

/// The leader loses its links, and enters the election before its disk counts as hanging.
#[test]
fn a_candidate_whose_disk_begins_to_hang_withdraws() {
    let seed = 3_376_311_182_425_877_293;
    run::assert_passes(&Script::draw_troubled(Consensus::Zab, seed));
}

/// Of four voters, one has a longer history than the elected one, and the disk of another hangs.
#[test]
fn a_leader_waits_for_no_disk_if_a_longer_history_could_lead() {
    run::assert_passes(&Script {
        probes: true,
        ..Script::draw_troubled(Consensus::Zab, 16_452_975_506_891_464_998)
    });
}

#[test]
fn a_second_cluster_has_no_entry_whose_code_is_deleted() {
    let kernel = run::assert_passes(&Script {
        probes: true,
        ..Script::draw_careless(Consensus::Raft, 1_208_437_268_289_994_420)
    });
    assert!(kernel.marks.get("old code deleted") > 0);
}

#[test]
fn no_seed_breaks_the_services_beside_a_state() {
    for protocol in [Consensus::Raft, Consensus::Paxos, Consensus::Zab] {
        let script = |seed| Script {
            has_services: true,
            ..Script::draw(protocol, seed)
        };
        run_seeds(script, RARE_WITH_SERVICES);
    }
}

#[test]
fn no_seed_repeats_a_number_or_shortens_a_wait_after_a_restore() {
    for protocol in [Consensus::Raft, Consensus::Paxos, Consensus::Zab] {
        let script = |seed| Script::draw_restored(protocol, seed);
        run_seeds(script, RARE_AFTER_RESTORES);
    }
}

#[test]
fn the_rules_of_format_1_break_both_rules_for_restores() {
    let mut unbroken = vec![restores::NO_REPEAT, restores::WAITS];
    let mut seeds = 1..50;
    while !unbroken.is_empty() {
        let seed = seeds.next().expect("so many seeds must break both");
        let broken = run::broken_rule(&Script {
            bug: Some(crate::membership::Bug::KeepsFormat1),
            ..Script::draw_restored(Consensus::Raft, seed)
        });
        unbroken.retain(|rule| Some(*rule) != broken);
    }
}

#[test]
fn a_seed_repeats_its_run() {
    let script = Script::draw(Consensus::Raft, 1);
    let [one, other] = [(); 2].map(|()| run::traced(&script).trace.unwrap().steps);
    assert_eq!(one, other);
}
