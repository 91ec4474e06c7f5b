//! Tables of ranges: no gaps, no overlaps, and a later epoch for each change.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use synod_hashring::partition::{KeyRange, MAX_BOUNDARY, PartitionError, PartitionId, Ranges};
use synod_hashring::{Epoch, NodeId, Replicas};
use synod_testkit::texts::error_of;

use crate::support::on;

/// Returns all keys of up to two of these bytes.
fn keys() -> Vec<Bytes> {
    let bytes = [0, b'a', b'b', u8::MAX];
    let mut keys = vec![Bytes::new()];
    for one in bytes {
        keys.push(vec![one].into());
        keys.extend(bytes.map(|two| Bytes::from(vec![one, two])));
    }
    keys.sort();
    keys
}

/// The reference: a table with an entry for each key.
#[derive(Clone)]
struct Naive {
    keys: BTreeMap<Bytes, (PartitionId, Epoch, Replicas)>,
    next: u64,
}

impl Naive {
    fn of(&self, id: PartitionId) -> Vec<Bytes> {
        let keys = self.keys.iter().filter(|(_, (owner, ..))| *owner == id);
        keys.map(|(key, _)| key.clone()).collect()
    }

    fn change(
        &mut self,
        id: PartitionId,
        change: impl Fn(&Bytes, &mut (PartitionId, Epoch, Replicas)),
    ) {
        for (key, place) in self.keys.iter_mut().filter(|(_, (owner, ..))| *owner == id) {
            change(key, place);
        }
    }

    fn split(&mut self, id: PartitionId, at: &Bytes) -> Option<PartitionId> {
        if !self.of(id).iter().skip(1).any(|key| key == at) {
            return None;
        }
        let new = PartitionId(self.next);
        self.next += 1;
        self.change(id, |key, place| {
            place.0 = if key < at { id } else { new };
            place.1.range += 1;
        });
        Some(new)
    }

    fn merge(&mut self, left: PartitionId, right: PartitionId) -> Option<()> {
        let (first, second) = (self.of(left), self.of(right));
        let after = self
            .keys
            .keys()
            .skip_while(|key| Some(*key) != first.last())
            .nth(1)?;
        let nodes = |keys: &[Bytes]| {
            let mut nodes = self.keys[&keys[0]].2.to_vec();
            nodes.sort();
            nodes
        };
        if second.first() != Some(after) || nodes(&first) != nodes(&second) {
            return None;
        }
        let ((_, one, place), (_, other, _)) = (self.keys[&first[0]], self.keys[&second[0]]);
        let epoch = Epoch {
            nodes: one.nodes.max(other.nodes),
            range: one.range.max(other.range) + 1,
        };
        for key in first.into_iter().chain(second) {
            self.keys.insert(key, (left, epoch, place));
        }
        Some(())
    }
}

#[derive(Clone, Debug)]
enum Change {
    Split(u64, usize),
    Merge(u64, u64),
    MergeNext(usize),
    Place(u64, Replicas),
}

fn change() -> impl Strategy<Value = Change> {
    let nodes = prop_oneof![Just(on(&[1, 2])), Just(on(&[2, 1])), Just(on(&[3]))];
    prop_oneof![
        3 => (0..12_u64, 0..21_usize).prop_map(|(id, at)| Change::Split(id, at)),
        1 => (0..12_u64, 0..12_u64).prop_map(|(left, right)| Change::Merge(left, right)),
        2 => (0..21_usize).prop_map(Change::MergeNext),
        1 => (0..12_u64, nodes).prop_map(|(id, nodes)| Change::Place(id, nodes)),
    ]
}

proptest! {
    #[test]
    fn each_key_is_always_in_one_partition(
        changes in proptest::collection::vec(change(), 0..40),
        span in (0..21_usize, 0..22_usize),
    ) {
        let keys = keys();
        let mut ranges = Ranges::new(on(&[1, 2])).unwrap();
        let first = (PartitionId(0), Epoch::default(), on(&[1, 2]));
        let mut naive = Naive { keys: keys.iter().map(|key| (key.clone(), first)).collect(), next: 1 };
        for change in changes {
            let before = (ranges.clone(), naive.clone());
            let done = match change {
                Change::Split(id, at) => {
                    // Half of the changes use a suitable partition.
                    let at = &keys[at];
                    let id = if id % 2 == 0 { ranges.locate(at).id } else { PartitionId(id) };
                    let new = ranges.split(id, at.clone()).ok();
                    prop_assert_eq!(new, naive.split(id, at));
                    new.is_some()
                }
                Change::Merge(left, right) => {
                    let (left, right) = (PartitionId(left), PartitionId(right));
                    let done = ranges.merge(left, right).is_ok();
                    prop_assert_eq!(done, naive.merge(left, right).is_some());
                    done
                }
                Change::MergeNext(at) => {
                    let left = ranges.locate(&keys[at]).clone();
                    let Some(right) = left.range.end().map(|end| ranges.locate(end).id) else {
                        continue;
                    };
                    let done = ranges.merge(left.id, right).is_ok();
                    prop_assert_eq!(done, naive.merge(left.id, right).is_some());
                    done
                }
                Change::Place(id, nodes) => {
                    let id = PartitionId(id);
                    let changes = ranges.get(id).is_some_and(|partition| partition.nodes != nodes);
                    prop_assert_eq!(ranges.place(id, nodes).is_ok(), !naive.of(id).is_empty());
                    naive.change(id, |_, place| {
                        place.1.nodes += u64::from(changes);
                        place.2 = nodes;
                    });
                    changes
                }
            };
            if !done {
                prop_assert_eq!(&ranges, &before.0, "what fails changes nothing");
            }
            for key in &keys {
                let (id, epoch, nodes) = naive.keys[key];
                let found = ranges.locate(key);
                prop_assert!(found.range.contains(key));
                prop_assert_eq!((found.id, found.epoch, found.nodes), (id, epoch, nodes));
                prop_assert_eq!(ranges.get(id), Some(found));
                let earlier = before.0.locate(key);
                prop_assert!(earlier == found || earlier.epoch < found.epoch, "{earlier:?} {found:?}");
            }
        }
        let mut reached = Some(&keys[0]);
        for partition in ranges.iter() {
            prop_assert_eq!(reached, Some(partition.range.start()));
            reached = partition.range.end();
        }
        prop_assert_eq!(reached, None);
        if let Ok(range) = KeyRange::new(keys[span.0].clone(), keys.get(span.1).cloned()) {
            let found: Vec<_> = ranges.overlapping(&range).collect();
            let all: Vec<_> = ranges.iter().filter(|partition| partition.range.overlaps(&range)).collect();
            prop_assert_eq!(&found, &all);
            let holds = |id| naive.of(id).iter().any(|key| range.contains(key));
            prop_assert!(ranges.iter().all(|partition| holds(partition.id) == found.contains(&partition)));
        }
        let stored = serde_json::to_string(&ranges).unwrap();
        prop_assert_eq!(serde_json::from_str::<Ranges>(&stored).unwrap(), ranges);
    }
}

#[test]
fn a_prefix_range_ends_at_the_next_greater_key() {
    let end = |prefix: &'static [u8]| KeyRange::prefix(prefix).end().cloned();
    assert_eq!(end(b"ab"), Some("ac".into()));
    assert_eq!(end(b"a\xff\xff"), Some("b".into()));
    assert_eq!(end(b"\xff"), None);
    assert_eq!(end(b""), None);
}

#[test]
fn invalid_changes_are_refused() {
    let mut ranges = Ranges::new(on(&[1])).unwrap();
    let all = PartitionId(0);
    let bytes = MAX_BOUNDARY + 1;
    let long = ranges.split(all, vec![b'a'; bytes]);
    assert_eq!(long, Err(PartitionError::LongBoundary { bytes }));
    for error in [Ranges::new(on(&[])).err(), ranges.place(all, on(&[])).err()] {
        assert_eq!(error, Some(PartitionError::Nowhere(all)));
    }
    let right = ranges.split(all, "m").unwrap();
    ranges.relocate(right, NodeId(1), NodeId(2)).unwrap();
    let apart = PartitionError::Apart { left: all, right };
    assert_eq!(ranges.merge(all, right), Err(apart));
    let twice = PartitionError::AlreadyOn {
        partition: right,
        node: NodeId(2),
    };
    assert_eq!(ranges.relocate(right, NodeId(2), NodeId(2)), Err(twice));
    let absent = PartitionError::NotOn {
        partition: right,
        node: NodeId(1),
    };
    assert_eq!(ranges.relocate(right, NodeId(1), NodeId(3)), Err(absent));
    assert_eq!(
        error_of(ranges.split(right, "a")),
        r#"p1 ("m"..) cannot be split at "a""#
    );
}

#[test]
fn an_incomplete_stored_table_is_refused() {
    let mut ranges = Ranges::new(on(&[1])).unwrap();
    ranges.split(PartitionId(0), "m").unwrap();
    let stored = serde_json::to_string(&ranges).unwrap();
    assert_eq!(
        stored,
        r#"{"next":2,"partitions":[{"id":0,"epoch":{"nodes":0,"range":1},"range":[[],[109]],"nodes":[1]},{"id":1,"epoch":{"nodes":0,"range":1},"range":[[109],null],"nodes":[1]}]}"#
    );
    let refused = |from: &str, to: &str| {
        let broken = stored.replacen(from, to, 1);
        assert_ne!(broken, stored);
        serde_json::from_str::<Ranges>(&broken)
            .unwrap_err()
            .to_string()
    };
    assert!(
        refused("[[],[109]]", "[[],[108]]").starts_with(r#"the key "l" must be in exactly one"#)
    );
    assert!(
        refused("[[],[109]]", "[[],[110]]").starts_with(r#"the key "m" must be in exactly one"#)
    );
    assert!(refused("[[109],null]", "[[109],[110]]").starts_with(r#"the key "n" must be"#));
    assert!(refused("[[],[109]]", "[[],[]]").starts_with("a range from"));
    assert!(refused(r#""id":1"#, r#""id":0"#).starts_with("p0 is listed twice"));
    assert!(refused(r#""next":2"#, r#""next":1"#).starts_with("p1 has an id"));
    assert!(refused(r#""range":1"#, r#""range":18446744073709551615"#).starts_with("p0 has an id"));
    assert!(refused(r#""nodes":[1]"#, r#""nodes":[]"#).starts_with("p0 would have no node"));
    assert!(refused(r#""nodes":[1]"#, r#""nodes":[1,1]"#).starts_with("n1 is listed twice"));
}
