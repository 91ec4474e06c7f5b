//! The shard map: each change has the documented effect, and no other.

use bytes::Bytes;
use proptest::prelude::*;
use synod_core::{Decode, Encode, LogIndex, StateMachine};
use synod_hashring::metadata::{
    Change, Command, MAX_ADDRESS, Member, Rejected, Response, ShardMap, State,
};
use synod_hashring::{HashRange, Node, NodeId, Replicas, Route, Routes};

use crate::support::{on, parts};

const PARTS: usize = 8;

/// Returns the assignment of ranges of parts, each to one node.
fn assign_all(spans: &[(usize, usize, u64)]) -> Change {
    let shard = |&(first, last, node)| (parts(first, last), on(&[node]));
    Change::Assign(spans.iter().map(shard).collect())
}

fn assign(first: usize, last: usize, node: u64) -> Change {
    assign_all(&[(first, last, node)])
}

const fn based_on(since: u64, change: Change) -> Command {
    Command { since, change }
}

fn map(members: u64) -> ShardMap {
    let mut map = ShardMap::default();
    for id in 0..members {
        let member = Change::Member(Member::new(NodeId(id)));
        map.change(Command::new(member)).unwrap();
    }
    map
}

fn change() -> impl Strategy<Value = Change> {
    let span = || (0..PARTS, 0..PARTS).prop_map(|(one, two)| parts(one, two));
    let spans = proptest::collection::vec((0..PARTS, 0..PARTS, 0..4_u64), 1..3);
    prop_oneof![
        Just(Change::Begin),
        spans.prop_map(|spans| assign_all(&spans)),
        span().prop_map(Change::Split),
        span().prop_map(Change::Merge),
        (0..5_u64).prop_map(|id| Change::Remove(NodeId(id))),
        (0..5_u64, any::<bool>()).prop_map(|(id, up)| {
            let state = if up { State::Up } else { State::Draining };
            Change::Member(Member {
                state,
                ..Member::new(NodeId(id))
            })
        }),
    ]
}

/// Returns the route of each part.
fn routes(map: &ShardMap) -> [Option<Route>; PARTS] {
    core::array::from_fn(|part| map.routes().get(&parts(part, part).first()).cloned())
}

/// Returns the nodes that the change assigns to a part.
fn assigned(change: &Change, part: usize) -> Option<Replicas> {
    let Change::Assign(list) = change else {
        return None;
    };
    let key = parts(part, part).first();
    let mut spans = list.iter().filter(|(span, _)| span.contains(key));
    spans.next().map(|(_, nodes)| *nodes)
}

proptest! {
    #[test]
    fn changes_have_the_documented_effect(changes in proptest::collection::vec((change(), 0..12_u64), 1..24)) {
        let mut map = map(4);
        let mut cache = Routes::default();
        for (change, since) in changes {
            let (before, version) = (map.clone(), map.version());
            // Half of the commands are based on an old version.
            let since = if since % 2 == 0 { u64::MAX } else { version.saturating_sub(since / 2) };
            let result = map.change(Command { since, change: change.clone() });
            if result.is_err() {
                prop_assert_eq!(&map, &before);
            }
            if let Err(Rejected::Changed { changed, .. }) = result {
                prop_assert!(since < changed && changed <= version);
            }
            let changes = map != before;
            prop_assert_eq!(map.version(), version + u64::from(changes));
            let next = map.version();
            for (part, (old, new)) in routes(&before).into_iter().zip(routes(&map)).enumerate() {
                if result.is_ok() && let Some(nodes) = assigned(&change, part) {
                    prop_assert_eq!(new.as_ref().map(|route| route.nodes), Some(nodes));
                }
                let (Some(old), Some(new)) = (old, new) else { continue };
                let moves = old.nodes != new.nodes;
                prop_assert!(!moves || assigned(&change, part).is_some());
                prop_assert!(!moves || new.epoch.nodes == next && old.epoch.nodes <= since);
                prop_assert!(old.span == new.span || new.epoch.range == next);
                prop_assert!(old == new || old.epoch < new.epoch);
            }
            // A client that requests updates has all routes.
            let news = map.updates(version);
            prop_assert_eq!(news.members.is_some(), !map.members().eq(before.members()));
            prop_assert!(news.routes.iter().all(|route| !before.routes().iter().any(|r| r == route)));
            cache.learn(news.routes);
            prop_assert_eq!(&cache, map.routes());
            // A repeated command has no effect.
            if result.is_ok() && change != Change::Begin {
                let after = map.clone();
                prop_assert_eq!(map.change(Command { since, change }), Ok(next));
                prop_assert_eq!(&map, &after);
            }
        }
        let mut restored = ShardMap::default();
        restored.restore(map.snapshot().unwrap()).unwrap();
        prop_assert_eq!(restored, map);
    }

    #[test]
    fn commands_survive_a_round_trip(change in change(), since: u64, noise: Vec<u8>, cut: usize) {
        let command = Command { since, change };
        let bytes = command.to_bytes();
        prop_assert_eq!(Command::decode_all(bytes.clone()), Ok(command));
        let short = bytes.slice(..cut % bytes.len());
        prop_assert!(Command::<HashRange>::decode_all(short.clone()).is_err());

        let mut map = map(4);
        for nonsense in [short, noise.into()] {
            let response = map.apply(LogIndex(1), &nonsense);
            let response = Response::decode_all(response).unwrap();
            prop_assert!(Command::<HashRange>::decode_all(nonsense.clone()).is_ok() || response.0 == Err(Rejected::Malformed));
            let _ = map.query(&nonsense);
            let _ = ShardMap::<HashRange>::default().restore(nonsense.into());
        }
    }
}

#[test]
fn invalid_changes_are_refused() {
    let mut map = map(2);
    let merge = Change::Merge(parts(0, 7));
    assert_eq!(
        map.change(Command::new(merge.clone())),
        Err(Rejected::Apart)
    );
    map.change(Command::new(assign_all(&[(0, 3, 0), (4, 7, 1)])))
        .unwrap();

    let empty = Change::Assign(vec![(parts(0, 7), on(&[]))]);
    let mut far = Member::new(NodeId(0));
    far.address = Bytes::from(vec![0; MAX_ADDRESS + 1]);
    let light = Member::new(Node::new(NodeId(0)).with_weight(0));
    for (change, rejected) in [
        (assign(0, 7, 2), Rejected::Unknown(NodeId(2))),
        (assign_all(&[(0, 3, 1), (3, 7, 0)]), Rejected::Unordered),
        (empty, Rejected::Nowhere),
        (merge, Rejected::Apart),
        (Change::Remove(NodeId(1)), Rejected::InUse(NodeId(1))),
        (Change::Member(far), Rejected::Full),
        (Change::Member(light), Rejected::Weight(NodeId(0))),
    ] {
        assert_eq!(map.change(Command::new(change)), Err(rejected));
    }
}

/// Of two migrations that were planned at the same time, the second must not undo the first.
#[test]
fn a_concurrent_assignment_is_refused() {
    let mut map = map(3);
    map.change(Command::new(assign(0, 7, 0))).unwrap();
    let since = map.change(Command::new(Change::Begin)).unwrap();

    let changed = map.change(based_on(since, assign(2, 5, 1))).unwrap();
    let second = map.change(based_on(since, assign(4, 7, 2)));
    assert_eq!(second, Err(Rejected::Changed { changed, since }));
    // The first assignment has split the shard, which does not change the nodes of the rest.
    map.change(based_on(since, assign(6, 7, 2))).unwrap();
}

/// A migration was abandoned while its last flip was delayed in the network. The map must refuse
/// this flip, because the next migration has started, and servers have reopened the closed ranges.
#[test]
fn only_the_latest_migration_assigns() {
    let mut map = map(3);
    map.change(Command::new(assign(0, 7, 0))).unwrap();
    let old = map.change(Command::new(Change::Begin)).unwrap();
    map.change(based_on(old, assign(0, 1, 1))).unwrap();
    let new = map.change(Command::new(Change::Begin)).unwrap();
    assert_eq!(map.updates(new).migration, new);

    let late = map.change(based_on(old, assign(2, 3, 1)));
    let (changed, since) = (new, old);
    assert_eq!(late, Err(Rejected::Changed { changed, since }));
    assert!(
        map.change(based_on(old, assign(0, 1, 1))).is_ok(),
        "that was done in time"
    );
    assert!(map.change(based_on(new, assign(2, 3, 2))).is_ok());
}

/// A plan that was made from an outdated map could copy data to nodes that already own it. These
/// nodes would first delete their data.
#[test]
fn a_migration_from_an_outdated_map_is_refused() {
    let mut map = map(3);
    let begin = |since| based_on(since, Change::Begin);
    let since = map.change(Command::new(assign(0, 7, 0))).unwrap();
    let first = map.change(begin(since)).unwrap();
    let (changed, refused) = (first, map.change(begin(since)));
    assert_eq!(refused, Err(Rejected::Changed { changed, since }), "twice");

    let changed = map.change(Command::new(assign(0, 3, 1))).unwrap();
    let since = first;
    let refused = map.change(begin(since));
    assert_eq!(refused, Err(Rejected::Changed { changed, since }));
    map.change(Command::new(Change::Split(parts(0, 1))))
        .unwrap();
    assert!(map.change(begin(changed)).is_ok(), "borders do not matter");
}

/// The command that marks a node as up is delayed, and the node was removed since.
#[test]
fn an_old_command_does_not_restore_a_removed_node() {
    let mut map = map(2);
    let since = map.version();
    let join = |since, id| based_on(since, Change::Member(Member::new(NodeId(id))));
    let changed = map.change(Command::new(Change::Remove(NodeId(1)))).unwrap();
    let late = map.change(join(since, 1));
    assert_eq!(late, Err(Rejected::Changed { changed, since }));
    assert!(map.change(join(changed, 1)).is_ok());
}
