//! Tests of the slots.

use super::*;
use alloc::collections::BTreeMap;
use synod_core::NodeId;
use synod_core::machine::Rng;

fn entries(first: u64, count: u64, round: u64) -> Entries {
    let ballot = Ballot {
        round,
        proposer: NodeId(1),
    };
    let payload = |k: u64| alloc::format!("{}@{round}", first + k).into_bytes();
    let entries = (0..count).map(|k| Entry::command(payload(k).into()));
    Entries::new(LogIndex(first), ballot.stamp(), entries)
}

/// Compares the slots with a map from slots to rounds, in random steps.
#[test]
fn slots_hold_what_was_put_last() {
    for seed in 0..500 {
        let mut rng = Rng::new(seed);
        let start = (LogIndex::START, Ballot::START);
        let (mut slots, mut map) = (Slots::new(start), BTreeMap::new());
        let mut gone = 0;
        for round in 1..20 {
            let (first, count) = (rng.within(gone + 1, gone + 20), rng.within(1, 8));
            match rng.below(6) {
                0 => {
                    let through = rng.within(gone, gone + 6);
                    let ballot = slots.ballot_at(LogIndex(through));
                    slots.compact(LogIndex(through), ballot.unwrap_or(Ballot::START).stamp());
                    gone = through;
                    map.retain(|slot, _| *slot > gone);
                }
                1 => {
                    slots.durable.raise(LogIndex(first));
                    slots.evict(60, LogIndex(first));
                }
                _ => {
                    let round = if rng.chance(300_000) { 1 } else { round };
                    slots.put(entries(first, count, round));
                    map.extend((first..first + count).map(|slot| (slot, round)));
                }
            }
            slots.check();
            for slot in gone + 1..60 {
                let at = LogIndex(slot);
                let round = map.get(&slot).copied();
                assert_eq!(slots.ballot_at(at).map(|b| b.round), round, "seed {seed}");
                let next = map
                    .range(slot + 1..)
                    .next()
                    .map(|(slot, _)| LogIndex(*slot));
                assert_eq!(slots.next_held(at), next, "seed {seed}");
                let whole = map
                    .range(slot..)
                    .zip(slot..)
                    .take_while(|((a, _), b)| **a == *b);
                let end = whole.last().map(|(_, slot)| LogIndex(slot));
                if let Some(end) = end {
                    assert_eq!(slots.gapless_end(at), end, "seed {seed}");
                }
                if let Some(part) = slots.read(at, LogIndex(59), rng.below(200) as usize) {
                    assert_eq!(part.first(), at);
                    for (index, entry) in part.iter() {
                        let round = map[&index.0];
                        let expected = alloc::format!("{}@{round}", index.0);
                        assert_eq!(entry.payload, expected.as_bytes(), "seed {seed}");
                    }
                }
            }
            let last = map.last_key_value().map_or(gone, |(slot, _)| *slot);
            assert_eq!(slots.last(), LogIndex(last.max(gone)), "seed {seed}");
        }
    }
}

#[test]
fn what_is_open_is_sealed_into_one_run() {
    let mut slots = Slots::new((LogIndex(4), Ballot::START));
    let one = || Entry::command("x".into());
    assert_eq!(slots.open(one()), LogIndex(5));
    assert_eq!(slots.open(one()), LogIndex(6));
    assert_eq!((slots.sealed(), slots.last()), (LogIndex(4), LogIndex(6)));
    let ballot = Ballot::START.next_classic(NodeId(1));
    let sealed = slots.seal(ballot).cloned().expect("something is open");
    assert_eq!((sealed.first(), sealed.last()), (LogIndex(5), LogIndex(6)));
    assert!(slots.seal(ballot).is_none());
    assert_eq!(slots.bytes(), sealed.weight());
    slots.check();
}
