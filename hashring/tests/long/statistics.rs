//! The balance and the stability of placements, measured with many keys. Each test also has a rule
//! that must fail it.

use synod_hashring::{KeyHash, Node, NodeId};

use crate::rules::{self, Fault, Moves, Rule, Subject};

const KEYS: u64 = 20_000;

fn keys() -> impl Iterator<Item = KeyHash> {
    (0..KEYS).map(|key| KeyHash::of(&key.to_le_bytes()))
}

/// Returns the greatest deviation of a share from the expected one over twelve clusters.
fn imbalance(rule: &Rule) -> f64 {
    const WEIGHTS: [u32; 6] = [6, 1, 1, 2, 3, 7];
    const CLUSTERS: u64 = 12;
    let mut owned = [0_u64; WEIGHTS.len()];
    for cluster in 0..CLUSTERS {
        let node = |(id, weight)| Node::new(NodeId(100 * cluster + id)).with_weight(weight);
        let nodes: Vec<Node> = (0..).zip(WEIGHTS).map(node).collect();
        let subject = (rule.new)(&nodes);
        for key in keys() {
            owned[(subject.locate(key).0 % 100) as usize] += 1;
        }
    }
    let total = f64::from(WEIGHTS.iter().sum::<u32>());
    let share = |(owned, weight): (u64, u32)| {
        let fair = (CLUSTERS * KEYS) as f64 * f64::from(weight) / total;
        (owned as f64 / fair - 1.0).abs()
    };
    owned
        .into_iter()
        .zip(WEIGHTS)
        .map(share)
        .fold(0.0, f64::max)
}

/// The test detects a weight of 7 instead of 6, and therefore also greater mistakes.
#[test]
fn shares_are_in_proportion_to_weights() {
    for rule in rules::all() {
        let off = imbalance(&rule);
        println!("{}: {:.1} %", rule.name, 100.0 * off);
        assert!(off < 0.08, "{}: off by {off}", rule.name);
    }
    assert!(imbalance(&rules::broken(Fault::Overweight)) > 0.08);
}

/// Returns the greatest part of a failed node's keys that another node takes over, divided by the
/// fair part.
fn takeover(rule: &Rule) -> f64 {
    const NODES: usize = 10;
    let nodes: Vec<Node> = (0..NODES as u64).map(|id| Node::new(NodeId(id))).collect();
    let subject = (rule.new)(&nodes);
    let mut heirs = [[0_u32; NODES]; NODES];
    for key in keys() {
        let replicas = subject.replicas(key, 2, &[]);
        heirs[replicas[0].0 as usize][replicas[1].0 as usize] += 1;
    }
    let most = |heirs: &[u32; NODES]| {
        let had: u32 = heirs.iter().sum();
        let most = heirs.iter().copied().max().unwrap_or(0);
        f64::from(most) * (NODES - 1) as f64 / f64::from(had)
    };
    heirs.iter().map(most).fold(0.0, f64::max)
}

/// Otherwise, one failure could cause the next one.
#[test]
fn all_nodes_take_over_keys_of_a_failed_node() {
    for rule in rules::all() {
        let takeover = takeover(&rule);
        println!("{}: {takeover:.2}", rule.name);
        assert!(takeover < 3.0, "{}: {takeover}", rule.name);
    }
    assert!(takeover(&rules::broken(Fault::LeansOnNeighbour)) > 3.0);
}

/// Returns the fraction of keys that move unnecessarily: they get a copy on a node that stays,
/// although the node that joins or leaves has no copy. The result is the greater one of both
/// changes.
fn unnecessary_moves(rule: &Rule, nodes: u64, copies: usize) -> f64 {
    let nodes: Vec<Node> = (0..nodes).map(|id| Node::new(NodeId(id))).collect();
    let old = (rule.new)(&nodes);
    let mut new = (rule.new)(&nodes);
    let joins = NodeId(5000);
    new.insert(Node::new(joins)).unwrap();
    let count = |from: &dyn Subject, to: &dyn Subject| {
        let strays = keys().filter(|key| {
            let before = from.replicas(*key, copies, &[]);
            let after = to.replicas(*key, copies, &[]);
            let is_new = |id: &&NodeId| !before.contains(id) && **id != joins;
            after.iter().filter(is_new).count() > usize::from(before.contains(&joins))
        });
        strays.count() as f64 / KEYS as f64
    };
    f64::max(count(&*old, &*new), count(&*new, &*old))
}

/// With up to 100 nodes, fewer keys move unnecessarily than necessarily. Modulo does not pass this
/// test.
#[test]
fn few_keys_move_between_nodes_that_stay() {
    let is_for = |rule: &Rule| rule.moves != Moves::Nothing && rule.copies == 16;
    for rule in rules::all().into_iter().filter(is_for) {
        for (nodes, copies) in [(5, 1), (5, 3), (99, 1), (99, 3)] {
            let must = copies as f64 / (nodes + 1) as f64;
            let strays = unnecessary_moves(&rule, nodes, copies);
            let (name, percent) = (&rule.name, 100.0 * strays);
            println!("{name}, {nodes} nodes, {copies} copies: {percent:.2} %");
            assert_eq!(strays < must, name != "modulo");
        }
    }
}
