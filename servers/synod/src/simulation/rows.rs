//! Schedules that have broken a rule, and the planted bugs that they must find.

use synod_testkit::seeds;

use super::log::Consensus;
use super::rules;
use super::run::{assert_passes, broken_rule};
use super::schedule::Act::{self, Backup, Heal, MoveAll, On, Serve, SlowDisks, Wait};
use super::schedule::Fault::{
    FalseSyncs, HiddenTwin, Isolate, Kill, Replace, Restart, Restore, Slow, Twin, Wipe,
};
use super::schedule::Naming::{self, Numbers, ReplaceLost};
use super::schedule::Target::{Follower, Leader, Node};
use super::schedule::{Place, Script};
use crate::membership::Bug;

/// Two of three nodes are copied while they wait for the third.
const COPIED_BEFORE_FOUNDING: &[Act] = &[On(Node(2), Kill), Wait(2000), Backup, Heal];

const PROTOCOLS: [Consensus; 3] = [Consensus::Raft, Consensus::Paxos, Consensus::Zab];

fn row(protocol: Consensus, seed: u64, naming: Naming, founders: usize, steps: &[Act]) -> Script {
    Script {
        naming,
        founders,
        // A snapshot would rescue a follower that the leader cannot send entries to.
        snapshot_every: u64::MAX,
        steps: steps.to_vec(),
        ..Script::draw(protocol, seed)
    }
}

/// Runs the steps on each log, without any exemption. They must also find the planted bug. With
/// `SYNOD_SEEDS`, they run on more seeds.
fn check(naming: Naming, founders: usize, bug: Option<Bug>, steps: &[Act]) {
    for protocol in PROTOCOLS {
        let script = |seed| row(protocol, seed, naming, founders, steps);
        for seed in 0..=seeds::count(0) / 1000 {
            let marks = assert_passes(&script(seed)).marks;
            let exemption = marks.iter().find(|(mark, _)| mark.starts_with("exempt"));
            assert_eq!(exemption, None, "{:?}", script(seed));
        }

        if let Some(planted) = bug {
            let found = (0..20).find_map(|seed| {
                broken_rule(&Script {
                    bug,
                    ..script(seed)
                })
            });
            println!(
                "{planted:?} on {protocol:?}: {}",
                found.expect("the bug breaks a rule")
            );
        }
    }
}

#[test]
fn copies_from_before_founding_found_no_second_cluster() {
    let restore = [On(Node(0), Restore(0)), On(Node(1), Restore(0)), Wait(3000)];
    let restart = [
        On(Node(2), Kill),
        On(Node(0), Restart),
        On(Node(1), Restart),
        Wait(3000),
    ];
    let replace = [On(Node(0), Wipe), Heal, On(Node(1), Wipe), Heal];
    for steps in [
        [COPIED_BEFORE_FOUNDING, &restore, &restart],
        [COPIED_BEFORE_FOUNDING, &replace, &restore],
    ] {
        check(ReplaceLost, 3, Some(Bug::FoundsAgain), &steps.concat());
    }
}

#[test]
fn a_cloned_leader_stays_and_its_clone_stops() {
    for clone in [Twin, HiddenTwin] {
        check(
            ReplaceLost,
            3,
            Some(Bug::FollowsClone),
            &[Heal, On(Leader, clone), Wait(2000)],
        );
    }
}

#[test]
fn a_restored_follower_catches_up_and_counts_again() {
    let restore = [Heal, Backup, Wait(1000), On(Follower(0), Restore(0)), Heal];
    let lose_each = [0, 1, 2].map(|node| [On(Node(node), Kill), Serve, Heal]);
    check(
        ReplaceLost,
        3,
        None,
        &[&restore, lose_each.as_flattened()].concat(),
    );
}

#[test]
fn nodes_that_have_moved_back_link_again() {
    let steps = [
        Heal,
        MoveAll(Place::New),
        Heal,
        Wait(1500),
        MoveAll(Place::First),
    ];
    check(Numbers, 3, Some(Bug::ShunsFormerAddress), &steps);
}

#[test]
fn two_replacements_with_the_first_list_link() {
    let steps = [Heal, On(Node(3), Replace), Heal, On(Node(4), Replace)];
    check(ReplaceLost, 5, Some(Bug::TrustsList), &steps);
}

#[test]
fn slow_disks_commit() {
    for ms in [1500, 5000] {
        check(Numbers, 3, None, &[Heal, SlowDisks(ms), Serve]);
    }
}

#[test]
fn slow_disks_elect_a_leader() {
    for ms in [1500, 5000] {
        check(
            Numbers,
            3,
            None,
            &[Heal, SlowDisks(ms), On(Leader, Kill), Serve],
        );
    }
}

#[test]
fn a_slow_leader_stops_no_commits() {
    check(Numbers, 3, None, &[Heal, On(Leader, Slow(5000)), Serve]);
}

#[test]
fn one_twin_stops_if_each_has_one_peer() {
    let steps = [
        Heal,
        On(Node(0), Isolate),
        On(Node(0), HiddenTwin),
        Wait(2500),
        On(Node(1), Kill),
    ];
    for protocol in PROTOCOLS {
        assert_passes(&row(protocol, 0, Numbers, 3, &steps));
    }
}

#[test]
fn a_loss_is_reported_when_its_witness_returns() {
    for protocol in PROTOCOLS {
        for absence in [Isolate, Kill] {
            let steps = [
                Heal,
                Backup,
                Wait(2000),
                On(Node(2), absence),
                On(Node(0), Restore(0)),
                On(Node(1), Restore(0)),
                Wait(2000),
            ];
            let marks = assert_passes(&row(protocol, 0, Numbers, 3, &steps)).marks;
            assert_eq!(marks.get("losses reported"), 1, "{protocol:?}, {absence:?}");
        }
    }
}

#[test]
fn disks_that_ignore_syncs_get_no_exemption() {
    let lose_power = [0, 1, 2].map(|node| On(Node(node), FalseSyncs));
    let steps = [[Heal, Backup, Wait(500)], lose_power].concat();
    let script = row(Consensus::Raft, 0, Numbers, 3, &steps);
    assert_eq!(broken_rule(&script), Some(rules::NO_LOSS));
}

#[test]
fn one_twin_stops_if_each_leads_one_peer() {
    // The clone, on host 3, reaches only node 0. The original later meets only node 1.
    let steps = [
        Heal,
        On(Node(2), Isolate),
        Act::Partition(0b1001),
        On(Node(2), Twin),
        Wait(4000),
    ];
    for protocol in PROTOCOLS {
        assert_passes(&row(protocol, 0, Numbers, 3, &steps));
    }
}

#[test]
fn a_restored_founder_waits_for_a_founder_without_a_contact() {
    assert_passes(&Script::draw(Consensus::Zab, 30474));
}

#[test]
fn a_recovery_during_a_replacement_regrows() {
    assert_passes(&Script::draw(Consensus::Raft, 11269));
}

#[test]
fn a_learner_that_ends_during_its_admission_is_removed() {
    assert_passes(&Script::draw(Consensus::Paxos, 9_851_691_257_452_502_541));
}

#[test]
fn a_second_cluster_is_reported_without_a_link() {
    let marks = assert_passes(&Script::draw(Consensus::Raft, 10_246_079_710_387_162_524)).marks;
    assert_eq!(marks.get("losses reported"), 1);
}

#[test]
fn a_loss_is_reported_after_the_cluster_has_compacted_its_index() {
    for seed in [1_077_069_315_268_661_510, 15_018_168_673_809_880_295] {
        let marks = assert_passes(&Script::draw(Consensus::Paxos, seed)).marks;
        assert_eq!(marks.get("losses reported"), 1);
    }
}

#[test]
fn an_empty_node_proves_no_loss_after_a_recovery() {
    assert_passes(&Script::draw(Consensus::Paxos, 3_282_279_809_339_456_645));
}
