//! The committed version: the textbook's cases, and a comparison with all possible missing answers.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use synod_core::NodeId;
use synod_quorum::{Quorum, ReadWriteQuorums};
use synod_replicate::committed::Committed;

/// Of 10 replicas, a write needs 3 and a read 8. The first replicas have answered with `versions`.
fn of_ten(versions: &[u8]) -> Committed<u8> {
    let quorums = ReadWriteQuorums::counts((1..=10).map(NodeId), 8, 3).unwrap();
    let answers = (1..).map(NodeId).zip(versions.iter().copied());
    Committed::of(&quorums, &answers.collect())
}

fn unknown(at_least: Option<u8>, at_most: Option<u8>, first_missing: u64) -> Committed<u8> {
    Committed::Unknown {
        at_least,
        at_most,
        ask: (first_missing..=10).map(NodeId).collect(),
    }
}

#[test]
fn three_copies_among_eight_answers_are_committed() {
    assert_eq!(of_ten(&[2, 2, 2, 1, 1, 1, 1, 1]), Committed::Version(2));
    assert_eq!(of_ten(&[1; 8]), Committed::Version(1));
}

#[test]
fn one_copy_among_eight_answers_depends_on_the_other_two() {
    let eight = [2, 1, 1, 1, 1, 1, 1, 1];
    let with = |more: &[u8]| of_ten(&[&eight, more].concat());
    assert_eq!(with(&[]), unknown(Some(1), Some(2), 9));
    assert_eq!(with(&[1]), Committed::Version(1));
    assert_eq!(with(&[2]), unknown(Some(1), Some(2), 10));
    assert_eq!(with(&[2, 1]), Committed::Version(1));
    assert_eq!(with(&[2, 2]), Committed::Version(2));
}

#[test]
fn less_than_a_read_quorum_gives_no_upper_bound() {
    assert_eq!(of_ten(&[2; 7]), unknown(Some(2), None, 8));
    assert_eq!(of_ten(&[]), unknown(None, None, 1));
}

#[test]
fn after_two_failed_writes_the_previous_version_is_not_committed() {
    let versions = [3, 2, 1, 1, 1, 1, 1, 1, 1, 1];
    assert_eq!(of_ten(&versions), Committed::Version(1));
}

#[test]
fn a_version_stays_committed_when_a_failed_write_replaces_some_copies() {
    let versions = [3, 3, 2, 1, 1, 1, 1, 1, 1, 1];
    assert_eq!(of_ten(&versions), Committed::Version(2));
}

#[test]
fn answers_of_other_nodes_do_not_count() {
    let versions = [2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2];
    assert_eq!(of_ten(&versions), Committed::Version(1));
}

/// Versions that are less and greater than all answers.
const LEAST: u8 = 0;
const GREATEST: u8 = 4;

/// Returns the committed version for each way in which the missing replicas could answer. It is the
/// least version that a read quorum can find as its latest.
fn completions(writes: &Quorum, answers: &[Option<u8>]) -> BTreeSet<u8> {
    let mut all = vec![Vec::new()];
    for answer in answers {
        let choices = answer.map_or(LEAST..=GREATEST, |version| version..=version);
        let extend = |head: &Vec<u8>| {
            Vec::from_iter(choices.clone().map(|last| [head, &[last][..]].concat()))
        };
        all = all.iter().flat_map(extend).collect();
    }
    let reads = writes.dual().minimal_quorums().unwrap();
    let committed = |versions: &Vec<u8>| {
        let found = reads
            .iter()
            .flat_map(|read| read.iter().map(|at| versions[at]).max());
        found.min().unwrap()
    };
    all.iter().map(committed).collect()
}

proptest! {
    #[test]
    fn the_result_is_that_of_all_possible_missing_answers(
        replicas in prop::collection::vec((1..4u32, prop::option::weighted(0.7, 1..GREATEST)), 1..6),
        share: prop::sample::Index,
    ) {
        let ids = || (1..).map(NodeId);
        let (weights, answers): (Vec<_>, Vec<_>) = replicas.into_iter().unzip();
        let threshold = 1 + share.index(weights.iter().sum::<u32>() as usize);
        let writes = Quorum::weighted(threshold as u64, ids().zip(weights)).unwrap();
        let given = ids().zip(&answers).filter_map(|(id, answer)| Some((id, (*answer)?)));
        let given = BTreeMap::from_iter(given);

        let possible = completions(&writes, &answers);
        let least = *possible.first().unwrap();
        let greatest = *possible.last().unwrap();
        let expected = if least == greatest {
            Committed::Version(least)
        } else {
            Committed::Unknown {
                at_least: (least != LEAST).then_some(least),
                at_most: (greatest != GREATEST).then_some(greatest),
                ask: ids().take(answers.len()).filter(|id| !given.contains_key(id)).collect(),
            }
        };
        prop_assert_eq!(Committed::of(&ReadWriteQuorums::from_writes(&writes), &given), expected);
    }
}
