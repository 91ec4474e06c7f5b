//! Routes, compared with a reference that has an entry for each key, and the refusals of servers.

use core::borrow::Borrow;
use core::cmp::Ordering;

use proptest::prelude::*;
use synod_core::{Decode as _, Encode as _};
use synod_hashring::metadata::{Change, Command, MapUpdate, Member, ShardMap};
use synod_hashring::partition::KeyRange;
use synod_hashring::{
    Epoch, HashRange, KeyHash, Layout, NodeId, OwnershipGuard, Reason, Replicas, Route, Routes,
    Span,
};

use crate::support::{on, parts};

/// The number of equal parts of the key space. A few are enough, because only their borders matter.
const PARTS: usize = 8;

/// A key space that is divided into equal parts.
trait Parts: Span<Key: ToOwned> {
    fn parts(first: usize, last: usize) -> Self;
    /// Returns a key in this part.
    fn inside(part: usize) -> <Self::Key as ToOwned>::Owned;
}

impl Parts for HashRange {
    fn parts(first: usize, last: usize) -> Self {
        parts(first, last)
    }

    fn inside(part: usize) -> KeyHash {
        KeyHash((part as u64) << 61 | 7)
    }
}

impl Parts for KeyRange {
    fn parts(first: usize, last: usize) -> Self {
        let name = |part: usize| match part {
            0 => Vec::new(),
            part => vec![part as u8],
        };
        let end = (last + 1 < PARTS).then(|| name(last + 1).into());
        Self::new(name(first), end).unwrap()
    }

    fn inside(part: usize) -> Vec<u8> {
        vec![part as u8, 7]
    }
}

fn route<S: Parts>((one, two, nodes, range): (usize, usize, u64, u64), node: u64) -> Route<S> {
    Route {
        span: S::parts(one.min(two), one.max(two)),
        epoch: Epoch { nodes, range },
        nodes: on(&[node]),
    }
}

/// Checks that the table has the route with the latest epoch for each key, in any order of arrival.
fn check_latest<S: Parts>(told: &[(usize, usize, u64, u64)]) {
    let mut routes = Routes::<S>::default();
    let mut expected: [Option<(Epoch, Replicas)>; PARTS] = [None; PARTS];
    for (node, told) in (0..).zip(told) {
        let new = route::<S>(*told, node);
        let mut learns = false;
        for (part, known) in expected.iter_mut().enumerate() {
            let concerns = new.span.seek(S::inside(part).borrow()) == Ordering::Equal;
            if concerns && known.is_none_or(|(epoch, _)| epoch < new.epoch) {
                *known = Some((new.epoch, new.nodes));
                learns = true;
            }
        }
        assert_eq!(routes.learn([new]), learns);
        for (part, known) in expected.iter().enumerate() {
            let found = routes.get(S::inside(part).borrow());
            assert_eq!(found.map(|route| (route.epoch, route.nodes)), *known);
        }
        let all: Vec<_> = routes.iter().collect();
        for pair in all.windows(2) {
            assert_eq!(pair[0].span.order(&pair[1].span), Ordering::Less);
        }
    }
}

fn check_span<S: Parts>(a: (usize, usize), b: (usize, usize)) {
    let span = |(one, two): (usize, usize)| S::parts(one.min(two), one.max(two));
    let (a, b) = (span(a), span(b));
    let cut = a.cut(&b);
    for part in 0..PARTS {
        let key = S::inside(part);
        let places = cut.each_ref().map(|piece| {
            let piece = piece.as_ref();
            piece.is_some_and(|piece| piece.seek(key.borrow()) == Ordering::Equal)
        });
        let in_a = a.seek(key.borrow()) == Ordering::Equal;
        let at = b.seek(key.borrow());
        let expected = [Ordering::Greater, Ordering::Equal, Ordering::Less];
        assert_eq!(
            places,
            expected.map(|place| in_a && at == place),
            "{a:?} cut by {b:?}"
        );
    }
    if let [Some(before), Some(within), after] = cut {
        let whole = before.join(&within).unwrap();
        assert_eq!(
            after.map_or(Some(whole.clone()), |after| whole.join(&after)),
            Some(a)
        );
        assert_eq!(within.join(&before), None);
    }
}

proptest! {
    #[test]
    fn the_latest_route_is_kept(
        told in proptest::collection::vec((0..PARTS, 0..PARTS, 0..4_u64, 0..4_u64), 1..12),
    ) {
        check_latest::<HashRange>(&told);
        check_latest::<KeyRange>(&told);
    }

    #[test]
    fn the_parts_of_a_span_are_complete(a in (0..PARTS, 0..PARTS), b in (0..PARTS, 0..PARTS)) {
        check_span::<HashRange>(a, b);
        check_span::<KeyRange>(a, b);
    }
}

#[test]
fn a_large_table_has_the_latest_route_of_each_key() {
    const KEYS: u64 = 1500;
    for seed in 0..12_u64 {
        let mut numbers = (0_u64..).map(|at| KeyHash::of(&(seed << 32 | at).to_le_bytes()).0);
        let mut below = |count: u64| numbers.next().unwrap() % count;
        let mut routes = Routes::default();
        let mut expected = vec![None::<(Epoch, Replicas)>; KEYS as usize];
        for step in 0..1200 {
            // Short routes split the blocks of the table, and a few long ones merge them.
            let longest = if below(150) == 0 { 700 } else { 3 };
            let first = below(KEYS);
            let last = (first + below(longest)).min(KEYS - 1);
            let span = HashRange::new(KeyHash(first), KeyHash(last)).unwrap();
            let epoch = Epoch {
                nodes: step / 100 + below(3),
                range: 0,
            };
            let nodes = on(&[step]);
            let mut learns = false;
            for known in &mut expected[first as usize..=last as usize] {
                if known.is_none_or(|(known, _)| known < epoch) {
                    *known = Some((epoch, nodes));
                    learns = true;
                }
            }
            assert_eq!(routes.learn([Route { span, epoch, nodes }]), learns);
            if step % 200 != 199 {
                continue;
            }

            let all = Vec::from(routes.clone());
            assert!(routes.iter().eq(&all));
            assert_eq!(routes.to_bytes(), all.to_bytes());
            let decoded = Routes::decode_all(all.to_bytes()).unwrap();
            assert_eq!(decoded, routes);
            let wide = HashRange::new(KeyHash(first), KeyHash(first + 400)).unwrap();
            let overlapping = all.iter().filter(|route| route.span.order(&wide).is_eq());
            assert!(routes.overlapping(&wide).eq(overlapping));
            for (key, known) in (0..).map(KeyHash).zip(expected.iter().copied()) {
                let found = routes.get(&key);
                assert_eq!(found.map(|route| (route.epoch, route.nodes)), known);
                let (span, nodes) = routes.around(&key);
                assert_eq!(decoded.around(&key), (span, nodes));
                assert!(span.contains(key));
                assert_eq!(nodes, known.map_or_else(Replicas::default, |it| it.1));
                assert!(routes.overlapping(&span).eq(found));
            }
        }
        assert!(
            routes.iter().len() > 200,
            "seed {seed} fills several blocks"
        );
    }
}

/// Returns the guard of server 1, which owns the first half. Server 2 owns the second half.
fn guard() -> OwnershipGuard {
    let mut guard = OwnershipGuard::new(NodeId(1));
    guard.learn([route((0, 3, 5, 5), 1), route((4, 7, 5, 5), 2)]);
    guard
}

fn why(guard: &OwnershipGuard, part: usize, nodes: u64, range: u64) -> Option<Reason> {
    let key = HashRange::inside(part);
    let epoch = Epoch { nodes, range };
    let one = guard.check(&key, &HashRange::ALL, epoch).err();
    let scan = guard.check_all(&parts(part, part), epoch).err();
    assert_eq!(one.as_ref().map(|r| r.why), scan.map(|r| r.why));
    one.map(|refusal| refusal.why)
}

#[test]
fn only_an_equal_epoch_is_accepted() {
    let guard = guard();
    assert_eq!(why(&guard, 0, 5, 5), None);
    assert_eq!(why(&guard, 0, 4, 5), Some(Reason::Older));
    assert_eq!(why(&guard, 0, 5, 6), Some(Reason::Newer));
    assert_eq!(why(&guard, 7, 5, 5), Some(Reason::Elsewhere));
    assert_eq!(
        why(&OwnershipGuard::new(NodeId(1)), 0, 5, 5),
        Some(Reason::Unknown)
    );
}

/// A client needs one refusal, and not three, to get the three routes that have replaced a shard.
#[test]
fn a_refusal_contains_all_routes_of_the_span() {
    let mut guard = guard();
    let mut cache = Routes::from(guard.routes().iter().cloned().collect::<Vec<_>>());
    guard.learn([
        route((0, 0, 5, 6), 1),
        route((1, 2, 7, 6), 3),
        route((3, 3, 5, 6), 1),
    ]);

    let key = HashRange::inside(0);
    let followed = cache.get(&key).unwrap().clone();
    let refusal = guard
        .check(&key, &followed.span, followed.epoch)
        .unwrap_err();
    assert_eq!(refusal.why, Reason::Older);
    assert!(cache.learn(refusal.routes));
    assert_eq!(&cache, guard.routes());

    // An outdated server has no later routes.
    let refusal = self::guard().check(&key, &followed.span, cache.get(&key).unwrap().epoch);
    let refusal = refusal.unwrap_err();
    assert_eq!(refusal.why, Reason::Newer);
    assert!(!cache.learn(refusal.routes));
}

#[test]
fn a_scan_needs_all_keys_on_the_server() {
    let mut guard = guard();
    let epoch = Epoch { nodes: 5, range: 5 };
    let check = |guard: &OwnershipGuard, first, last| {
        let refused = guard.check_all(&parts(first, last), epoch);
        refused.err().map(|refusal| refusal.why)
    };
    assert_eq!(check(&guard, 0, 3), None);
    assert_eq!(check(&guard, 2, 4), Some(Reason::Elsewhere));
    guard.close(&parts(1, 1), 5);
    assert_eq!(check(&guard, 0, 3), Some(Reason::Closed));
    assert_eq!(check(&guard, 2, 3), None);

    let mut gappy = OwnershipGuard::new(NodeId(1));
    gappy.learn([route((0, 1, 5, 5), 1), route((3, 4, 5, 5), 1)]);
    for (first, last) in [(0, 2), (0, 4), (2, 3), (2, 2), (4, 5)] {
        assert_eq!(
            check(&gappy, first, last),
            Some(Reason::Unknown),
            "{first} to {last}"
        );
    }
}

#[test]
fn a_closed_range_reopens_for_new_nodes_or_on_request() {
    let mut closed = guard();
    closed.close(&parts(1, 2), 5);
    assert_eq!(
        [0, 1, 2, 3].map(|part| why(&closed, part, 5, 5).is_some()),
        [false, true, true, false]
    );

    // A split does not change the nodes.
    let mut split = closed.clone();
    split.learn([route((0, 1, 5, 6), 1), route((2, 3, 5, 6), 1)]);
    assert_eq!(why(&split, 1, 5, 6), Some(Reason::Closed));

    // Server 1 still owns one part.
    split.learn([route((1, 1, 7, 6), 1)]);
    assert_eq!(why(&split, 1, 7, 6), None);
    assert_eq!(why(&split, 2, 5, 6), Some(Reason::Closed));

    closed.open(&parts(2, 7), 5);
    assert_eq!(why(&closed, 1, 5, 5), Some(Reason::Closed));
    assert_eq!(why(&closed, 2, 5, 5), None);
    closed.open(&HashRange::ALL, 5);
    assert_eq!(closed, guard());
}

/// A server receives its routes one by one. The route of one shard must not reopen another one, for
/// which an old route may still arrive.
#[test]
fn a_closed_range_without_a_route_stays_closed() {
    let mut guard = OwnershipGuard::new(NodeId(1));
    guard.close(&parts(0, 3), 5);
    guard.learn([route((2, 7, 6, 6), 1)]);
    assert_eq!(why(&guard, 3, 6, 6), None);
    guard.learn([route((0, 1, 5, 5), 1)]);
    assert_eq!(why(&guard, 0, 5, 5), Some(Reason::Closed));
}

#[test]
fn ranges_of_an_abandoned_migration_reopen() {
    let mut guard = guard();
    guard.close(&parts(0, 1), 5);
    guard.close(&parts(1, 2), 6);
    let update = |migration, routes| MapUpdate {
        since: 0,
        version: 9,
        migration,
        members: None,
        routes,
    };
    assert!(!guard.apply_update(update(5, Vec::new())));
    assert_eq!(why(&guard, 0, 5, 5), Some(Reason::Closed));
    // One of the two ranges moved before the migration was abandoned.
    assert!(guard.apply_update(update(6, vec![route((0, 0, 6, 6), 2)])));
    assert_eq!(why(&guard, 0, 6, 6), Some(Reason::Elsewhere));
    assert_eq!(why(&guard, 1, 5, 5), Some(Reason::Closed));
    guard.apply_update(update(7, Vec::new()));
    assert_eq!(why(&guard, 1, 5, 5), None);
}

/// Server 1 does not own a range any more, but has not received the new route yet. If a later
/// migration were able to reopen the range, two servers would serve it.
#[test]
fn a_migration_reopens_only_its_own_ranges() {
    let mut guard = guard();
    let span = parts(0, 1);
    guard.close(&span, 5);
    guard.close(&span, 7);
    guard.open(&span, 7);
    assert_eq!(why(&guard, 0, 5, 5), Some(Reason::Closed));
}

/// A range has moved, and a later migration has started. An update that only contains the changes
/// after the move must not reopen the range.
#[test]
fn an_update_with_a_gap_reopens_nothing() {
    let mut map = ShardMap::default();
    let mut change = |change| map.change(Command::new(change)).unwrap();
    change(Change::Member(Member::new(NodeId(1))));
    change(Change::Member(Member::new(NodeId(2))));
    let first = change(Change::Assign(vec![(HashRange::ALL, on(&[1]))]));
    let mut guard = OwnershipGuard::new(NodeId(1));
    let old = change(Change::Begin);
    let half = parts(0, 3);
    change(Change::Assign(vec![(half, on(&[2]))]));
    let new = change(Change::Begin);

    guard.learn([route((0, 7, first, first), 1)]);
    guard.close(&HashRange::ALL, old);
    guard.apply_update(map.updates(new));
    assert_eq!(why(&guard, 0, first, first), Some(Reason::Closed));
    guard.apply_update(map.updates(guard.version()));
    assert_eq!(guard.version(), new);
    assert_eq!(why(&guard, 0, first, first), Some(Reason::Older));
    let rest = map.routes().get(&HashRange::inside(7)).unwrap().epoch;
    assert_eq!(why(&guard, 7, rest.nodes, rest.range), None);
}

#[test]
fn a_guard_survives_a_round_trip() {
    let mut guard = guard();
    guard.close(&parts(1, 2), 5);
    let stored = serde_json::to_string(&guard).unwrap();
    assert_eq!(
        serde_json::from_str::<OwnershipGuard>(&stored).unwrap(),
        guard
    );
    let backwards = serde_json::from_str::<HashRange>("[7, 6]").unwrap_err();
    let text = "a range cannot go from 0000000000000007 back to 0000000000000006";
    assert!(backwards.to_string().contains(text), "{backwards}");
}
