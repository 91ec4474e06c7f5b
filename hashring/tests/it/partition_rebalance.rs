//! Rebalancing: each change has a reason and makes nothing worse, and finally there are no changes
//! left.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;
use synod_hashring::partition::{Change, Limits, Partition, PartitionId, Ranges, Usage, rebalance};
use synod_hashring::{Node, NodeId, Nodes, Replicas};

use crate::support::on;

/// The bytes and the requests of each key.
type Keys = BTreeMap<Bytes, [u64; 2]>;

fn sum(keys: &Keys, partition: &Partition) -> [u64; 2] {
    let inside = keys.range::<[u8], _>(partition.range.clone());
    inside.fold([0; 2], |sum, (_, key)| [sum[0] + key[0], sum[1] + key[1]])
}

/// Returns the exact usage of a partition, with the split key for the exceeded limit.
fn usage(keys: &Keys, partition: &Partition, limits: Limits) -> Usage {
    let whole = sum(keys, partition);
    let what = usize::from(whole[0] <= limits.bytes);
    let mut before = 0;
    let mut middle = None;
    for (key, size) in keys.range::<[u8], _>(partition.range.clone()) {
        if before > 0 && middle.is_none() && 2 * (before + size[what]) > whole[what] {
            middle = Some(key.clone());
        }
        before += size[what];
    }
    let [bytes, load] = whole;
    Usage {
        bytes,
        load,
        middle,
    }
}

#[derive(Clone, Debug)]
struct Start {
    nodes: Nodes,
    ranges: Ranges,
    keys: Keys,
    limits: Limits,
}

prop_compose! {
    fn start()(
        places in proptest::collection::vec((0..3_u32, 0..2_u32, 1..4_u32), 1..9),
        copies in 1..4_usize,
        keys in proptest::collection::vec((0..100_u64, 0..20_u64), 1..60),
        // The nodes of each partition. Some may have been removed.
        cuts in proptest::collection::vec((0..60_u8, [0..12_u64, 0..12, 0..12]), 0..20),
        bytes in 50..2000_u64,
        load in 10..400_u64,
    ) -> Start {
        let node = |(id, (zone, rack, weight))| Node::new(NodeId(id)).in_zone(zone).in_rack(rack).with_weight(weight);
        let nodes = Nodes::new((1..).zip(places).map(node)).unwrap();
        let mut ranges = Ranges::new(Replicas::new((1..=copies as u64).map(NodeId)).unwrap()).unwrap();
        for (at, on) in cuts {
            let id = ranges.locate(&[at]).id;
            let on: BTreeSet<NodeId> = on.into_iter().take(copies).map(NodeId).collect();
            if ranges.split(id, vec![at]).is_ok() && on.len() == copies {
                ranges.place(id, Replicas::new(on).unwrap()).unwrap();
            }
        }
        let keys = (0_u8..).zip(keys).map(|(key, (bytes, load))| (vec![key].into(), [bytes, load])).collect();
        Start { nodes, ranges, keys, limits: Limits { bytes, load } }
    }
}

/// Returns the number of copies on removed nodes, of pairs of copies in one zone, and of pairs in
/// one rack.
fn closeness(nodes: &Nodes, ids: &[NodeId]) -> [usize; 3] {
    let here: Vec<&Node> = ids.iter().filter_map(|id| nodes.get(*id)).collect();
    let pairs = |same: fn(&Node, &Node) -> bool| {
        let others = |(place, one)| {
            here[..place]
                .iter()
                .filter(move |other| same(one, other))
                .count()
        };
        here.iter().copied().enumerate().map(others).sum()
    };
    let in_zone = pairs(|one, other| one.zone == other.zone);
    let in_rack = pairs(|one, other| (one.zone, one.rack) == (other.zone, other.rack));
    [ids.len() - here.len(), in_zone, in_rack]
}

fn has_cause(start: &Start, ranges: &Ranges, change: &Change) -> bool {
    let Limits { bytes, load } = start.limits;
    let sum = |id| sum(&start.keys, ranges.get(id).unwrap());
    match change {
        Change::Split { partition, .. } => sum(*partition)[0] > bytes || sum(*partition)[1] > load,
        Change::Merge { left, right } => {
            let ([one, busy], [other, also_busy]) = (sum(*left), sum(*right));
            one + other <= bytes / 2 && busy + also_busy <= load / 2
        }
        Change::Move {
            partition,
            from,
            to,
        } => {
            let before = ranges.get(*partition).unwrap().nodes;
            let after: Vec<NodeId> = before
                .iter()
                .map(|id| if id == from { *to } else { *id })
                .collect();
            start.nodes.get(*to).is_some()
                && closeness(&start.nodes, &after) <= closeness(&start.nodes, &before)
        }
    }
}

fn partitions(change: &Change) -> Vec<PartitionId> {
    match change {
        Change::Split { partition, .. } | Change::Move { partition, .. } => vec![*partition],
        Change::Merge { left, right } => vec![*left, *right],
    }
}

/// Rebalances until there are no changes left. Returns the table and the number of calls.
fn settle(start: &Start) -> (Ranges, usize) {
    let mut ranges = start.ranges.clone();
    for round in 0..500 {
        let now = ranges.clone();
        let usage = |id| usage(&start.keys, now.get(id).unwrap(), start.limits);
        let changes = rebalance(&ranges, &start.nodes, start.limits, usage);
        if changes.is_empty() {
            return (ranges, round);
        }
        let mut seen = BTreeSet::new();
        // Apply the changes in a different order.
        for change in changes.iter().rev() {
            assert!(has_cause(start, &now, change), "{change}: {now:?}");
            assert!(
                partitions(change).into_iter().all(|id| seen.insert(id)),
                "{changes:?}"
            );
            change.apply(&mut ranges).unwrap();
        }
    }
    panic!("it does not come to rest: {ranges:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(synod_testkit::cases!(32, 256)))]

    #[test]
    fn rebalancing_ends_in_a_valid_state(start in start()) {
        let (ranges, _) = settle(&start);
        let Limits { bytes, load } = start.limits;
        let all: Vec<&Partition> = ranges.iter().collect();
        for partition in &all {
            let [size, busy] = sum(&start.keys, partition);
            let keys = start.keys.range::<[u8], _>(partition.range.clone());
            let counted = keys.filter(|(_, key)| key[usize::from(size <= bytes)] > 0).count();
            prop_assert!(counted <= 1 || (size <= bytes && busy <= load), "{:?}", partition);
            // The spread is optimal: no other set of nodes is better.
            let ids: Vec<NodeId> = start.nodes.iter().map(|node| node.id).collect();
            let copies = partition.nodes.len();
            if copies <= ids.len() {
                let others = (0..1_u32 << ids.len()).filter(|set| set.count_ones() as usize == copies);
                let of = |set: u32| (0..ids.len()).filter(|i| set >> i & 1 == 1).map(|i| ids[i]).collect::<Vec<_>>();
                let best = others.map(|set| closeness(&start.nodes, &of(set))).min();
                prop_assert_eq!(Some(closeness(&start.nodes, &partition.nodes)), best);
            }
        }
        let is_enough = all[0].nodes.len() <= start.nodes.len();
        for pair in all.windows(2).filter(|_| is_enough) {
            let [[one, busy], [other, also_busy]] = [0, 1].map(|i| sum(&start.keys, pair[i]));
            prop_assert!(one + other > bytes / 2 || busy + also_busy > load / 2, "{:?}", pair);
        }
    }

    /// With one copy of each partition and without requests, no move away from an overloaded node
    /// would be an improvement.
    #[test]
    fn no_useful_move_is_left(mut start in start()) {
        for size in start.keys.values_mut() {
            size[1] = 0;
        }
        let nodes = start.nodes.iter().map(|node| Node::new(node.id).with_weight(node.weight));
        start.nodes = Nodes::new(nodes).unwrap();
        for id in start.ranges.iter().map(|partition| partition.id).collect::<Vec<_>>() {
            let first = start.ranges.get(id).unwrap().nodes[0];
            start.ranges.place(id, Replicas::new([first]).unwrap()).unwrap();
        }
        let (ranges, _) = settle(&start);
        let sizes = |node: &Node| -> Vec<i64> {
            let here = ranges.iter().filter(|partition| *partition.nodes == [node.id]);
            here.map(|partition| sum(&start.keys, partition)[0] as i64).collect()
        };
        let has = |node: &Node| sizes(node).iter().sum::<i64>();
        let all: i64 = start.nodes.iter().map(has).sum();
        let whole = start.nodes.weight() as i64;
        for full in &start.nodes {
            if has(full) * 100 * whole <= 111 * all * i64::from(full.weight) {
                continue;
            }
            for other in start.nodes.iter().filter(|other| *other != full) {
                for size in sizes(full).into_iter().filter(|size| *size > 0) {
                    // No move would reduce the sum of the squares.
                    let less = (2 * has(full) - size) * i64::from(other.weight);
                    let more = (2 * has(other) + size) * i64::from(full.weight);
                    prop_assert!(less <= more, "{size} could go from {full:?} to {other:?}: {ranges:?}");
                }
            }
        }
    }
}

/// Applies one round of changes with a limit of 100 bytes, and returns their texts.
fn round(
    ranges: &mut Ranges,
    nodes: u64,
    load: u64,
    usage: impl Fn(PartitionId) -> Usage,
) -> Vec<String> {
    let nodes = Nodes::new((1..=nodes).map(NodeId)).unwrap();
    let changes = rebalance(ranges, &nodes, Limits { bytes: 100, load }, usage);
    for change in &changes {
        change.apply(ranges).unwrap();
    }
    changes.iter().map(Change::to_string).collect()
}

#[test]
fn split_partitions_are_not_merged_immediately() {
    let mut ranges = Ranges::new(on(&[1])).unwrap();
    let mut next = |bytes, load| {
        let usage = |_| Usage {
            bytes,
            load,
            middle: Some("m".into()),
        };
        round(&mut ranges, 1, 100, usage)
    };
    assert!(next(100, 100).is_empty());
    assert_eq!(next(0, 101), [r#"split p0 at "m""#]);
    // Each partition has half of the usage, which then decreases.
    assert!(next(0, 50).is_empty());
    assert!(next(0, 26).is_empty());
    assert_eq!(next(0, 25), ["merge p0 and p1"]);
    assert!(next(50, 50).is_empty());
}

/// The node has more partitions than are compared for each move.
#[test]
fn a_node_with_many_partitions_can_move_most_of_them() {
    let mut ranges = Ranges::new(on(&[1])).unwrap();
    for at in 1..synod_testkit::cases!(1_000, 5_000_u64) {
        let key = at.to_be_bytes().to_vec();
        ranges.split(ranges.locate(&key).id, key).unwrap();
    }
    let usage = |id: PartitionId| Usage {
        bytes: 10 + id.0 % 90,
        ..Usage::default()
    };
    round(&mut ranges, 5, 1, usage);
    let mut has = [0; 5];
    for partition in ranges.iter() {
        has[partition.nodes[0].0 as usize - 1] += usage(partition.id).bytes;
    }
    let fair = has.iter().sum::<u64>() / 5;
    assert!(has.iter().all(|size| size * 10 <= fair * 11), "{has:?}");
    let later = round(&mut ranges, 5, 1, usage);
    assert!(later.iter().all(|change| !change.starts_with("move")));
}

#[test]
fn small_neighbours_move_to_the_same_nodes_first() {
    let mut ranges = Ranges::new(on(&[1, 2])).unwrap();
    let right = ranges.split(PartitionId(0), "m").unwrap();
    ranges.place(right, on(&[3, 4])).unwrap();

    let usage = |_| Usage {
        bytes: 1,
        ..Usage::default()
    };
    let rounds = std::iter::repeat_with(|| round(&mut ranges, 4, 1, usage));
    let done = Vec::from_iter(rounds.take_while(|changes| !changes.is_empty()).flatten());
    let expected = [
        "move p1 from n3 to n1",
        "move p1 from n4 to n2",
        "merge p0 and p1",
    ];
    assert_eq!(done, expected);
}
