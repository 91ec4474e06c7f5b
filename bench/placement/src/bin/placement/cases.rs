//! The work that is timed. The subjects of one case are adjacent.

use std::hint::black_box;
use std::time::Duration;

use cpu_time::ThreadTime;
use jumphash::CustomJumpHasher;
use maglev::ConsistentHasher as _;
use synod_bench::Result;
use synod_bench_placement::{KeyHasher, OURS, anchor_peer, ids, maglev_peer, points, ring_peer};
use synod_hashring::{
    Anchor, Epoch, HashRange, Jump, KeyHash, Maglev, NamedRing, Node, NodeId, Placement, Plan,
    Ring, Route, Routes, Slots,
};

/// Nodes of a placement that is asked.
const NODES: u32 = 100;
/// Nodes of a ring that is built and changed.
const MANY: u32 = 1000;

/// The calls in a round of a change that is too short for the clock.
const REPEATS: u32 = 500;

/// Enough that no branch is foreseen because its key was there before.
const KEYS: u64 = 1 << 13;

/// One kind of work, by one subject.
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) subject: &'static str,
    /// The calls in one round.
    pub(crate) calls: usize,
    run: Box<dyn Fn(usize) -> Duration>,
}

impl Case {
    /// Returns the processor time of so many rounds. Callgrind needs this function in the program.
    #[inline(never)]
    pub(crate) fn run(&self, rounds: usize) -> Duration {
        // Callgrind would not see the end of a function that ends in a jump.
        black_box((self.run)(rounds))
    }

    /// Divides the time of a round among [`REPEATS`] calls.
    fn repeated(self) -> Self {
        let calls = REPEATS as usize;
        Self { calls, ..self }
    }
}

/// Returns the look-ups, after checking that equal algorithms give equal answers.
pub(crate) fn look_ups() -> Result<Vec<Case>> {
    let text = |i: u64| format!("user:{:016x}", KeyHash::of(&i.to_le_bytes()).0);
    let texts = &Vec::from_iter((0..KEYS).map(text));
    let keys = &Vec::from_iter(texts.iter().map(|text| KeyHash::of(text.as_bytes())));

    let ring = leak(Ring::new(ids(NODES))?);
    let peer = leak(ring_peer(points(0..NODES)));
    let jump = Jump::in_order(ids(NODES))?;
    let jump_peer = CustomJumpHasher::new(KeyHasher::default());
    for key in keys {
        let node = peer.get(key).map(|point| point.node.into());
        assert_eq!(node, Some(ring.locate(*key).0), "the same ring");
        let slot = jump_peer.slot(key, NODES);
        assert_eq!(NodeId(slot.into()), jump.locate(*key), "the same jumps");
    }
    let maglev = leak(maglev_peer(NODES));
    assert_eq!(maglev.capacity(), Maglev::SIZE as usize);
    let anchor = leak(anchor_peer(NODES));
    let slots = leak(Slots::over(ring, 3)?);
    let named = leak(NamedRing::new(
        (0..NODES).map(|node| format!("cache-{node}")),
    )?);
    let zoned = |id: NodeId| Node::new(id).in_zone(id.0 as u32 % 3);
    let zones = leak(Ring::new(ids(NODES).map(zoned))?);
    let alone = |id: NodeId| Node::new(id).in_zone(if id.0 == 0 { 2 } else { id.0 as u32 % 2 });
    let new_zone = leak(Ring::new(ids(NODES).map(alone))?);
    let new_zone_of_many = leak(Ring::new(ids(MANY).map(alone))?);
    let before_join = Ring::new(ids(NODES - 1))?.nodes().with_down([NodeId(7)]);

    let hashed = "ring, hashed key";
    let text = "ring, key of 21 bytes";
    let replicas = "ring, 3 replicas";
    Ok(vec![
        locate(hashed, keys, ring.clone()),
        ask(hashed, "hashring", keys, |key| peer.get(key).copied()),
        ask(text, OURS, texts, |key| {
            ring.locate(KeyHash::of(key.as_bytes()))
        }),
        ask(text, "hashring", texts, |key| peer.get(key).copied()),
        ask("ring of names", OURS, texts, |key| named.get(key)),
        ask("ring of names", "hashring", texts, |key| {
            peer.get(key).copied()
        }),
        ask(replicas, OURS, keys, |key| ring.replicas(*key, 3)),
        // Each call copies the whole ring, so few keys take long enough.
        ask(replicas, "hashring", &keys[..128], |key| {
            peer.get_with_replicas(key, 2)
        }),
        ask("ring, 3 replicas in 3 zones", OURS, keys, |key| {
            zones.replicas(*key, 3)
        }),
        ask("ring, 3 replicas, a zone of one node", OURS, keys, |key| {
            new_zone.replicas(*key, 3)
        }),
        ask(
            "ring, 3 replicas, a zone of one node in 1,000",
            OURS,
            keys,
            |key| new_zone_of_many.replicas(*key, 3),
        ),
        ask(
            "ring, 3 replicas, availability from before a join",
            OURS,
            keys,
            move |key| ring.replicas_among(*key, 3, &before_join),
        ),
        locate("Maglev", keys, Maglev::new(ids(NODES))?),
        ask("Maglev", "maglev", keys, |key| maglev.get(key).copied()),
        locate("jump", keys, jump),
        ask("jump", "jumphash", keys, move |key| {
            jump_peer.slot(key, NODES)
        }),
        locate(
            "anchor",
            keys,
            Anchor::in_order(ids(NODES), 2 * u64::from(NODES))?,
        ),
        ask("anchor", "anchorhash", keys, |key| {
            anchor.get_resource(*key).copied()
        }),
        ask("slots", OURS, keys, |key| slots.locate(*key)),
    ])
}

/// Returns the cases that build or change a placement.
pub(crate) fn changes() -> Result<Vec<Case>> {
    const LEAVING: u32 = MANY / 2;
    let ring = leak(Ring::new(ids(MANY))?);
    let peer = leak(ring_peer(points(0..MANY)));
    let joined = leak(Ring::new(ids(MANY + 1))?);
    let plan = move |()| Plan::between((ring, 3), (joined, 3));
    let table = leak(Routes::of((ring, 3), Epoch::default()));
    let routes = move || (plan(()), table.clone());
    let later = |number: u32| {
        let key = KeyHash::of(&number.to_le_bytes());
        Route {
            span: HashRange::new(key, key).expect("a range of one hash"),
            epoch: Epoch::default().next_nodes(),
            nodes: joined.replicas(key, 3),
        }
    };
    let news = move || (Vec::from_iter((0..REPEATS).map(later)), table.clone());
    let anchor = Anchor::in_order(ids(MANY), 2 * u64::from(MANY))?;
    let returning = || (0..REPEATS).map(|number| NodeId((number * 7 % MANY).into()));
    let returns = "anchor, leave and join";
    let ours = || ring.clone();
    let theirs = |node: u32| move || (peer.clone(), points(node..=node));
    Ok(vec![
        change("build", OURS, || ids(MANY), Ring::new),
        change("build", "hashring", || points(0..MANY), ring_peer),
        change("join", OURS, ours, |mut ring| {
            let node = Node::new(NodeId(MANY.into()));
            ring.insert(node).expect("a new node");
            ring
        }),
        change("join", "hashring", theirs(MANY), |(mut ring, points)| {
            ring.batch_add(points);
            ring
        }),
        change("plan of a join", OURS, || (), plan),
        change("routes of a join", OURS, routes, |(plan, mut routes)| {
            plan.apply(&mut routes, Epoch::default().next_nodes());
            routes
        }),
        change("one route", OURS, news, |(news, mut routes)| {
            assert!(news.into_iter().all(|route| routes.learn([route])));
            routes
        })
        .repeated(),
        change("leave", OURS, ours, |mut ring| {
            ring.remove(NodeId(LEAVING.into())).expect("a member");
            ring
        }),
        change("leave", "hashring", theirs(LEAVING), |(mut ring, own)| {
            assert!(own.iter().all(|point| ring.remove(point).is_some()));
            ring
        }),
        change(
            returns,
            OURS,
            move || anchor.clone(),
            move |mut anchor| {
                for id in returning() {
                    anchor.remove(id).expect("a member");
                    anchor.insert(Node::new(id)).expect("a free bucket");
                }
                anchor
            },
        )
        .repeated(),
        change(
            returns,
            "anchorhash",
            || anchor_peer(MANY),
            move |mut anchor| {
                for node in returning() {
                    anchor.remove_resource(&node).expect("a member");
                    anchor.add_resource(node).expect("a free bucket");
                }
                anchor
            },
        )
        .repeated(),
    ])
}

/// Lets several cases share a placement.
fn leak<T>(placement: T) -> &'static T {
    Box::leak(Box::new(placement))
}

fn locate(name: &'static str, keys: &[KeyHash], ours: impl Placement + 'static) -> Case {
    // Behind a reference, like the placements of the peers.
    let ours = leak(ours);
    ask(name, OURS, keys, |key| ours.locate(*key))
}

/// Asks for each key once in a round.
fn ask<K: Clone + 'static, A>(
    name: &'static str,
    subject: &'static str,
    keys: &[K],
    look_up: impl Fn(&K) -> A + 'static,
) -> Case {
    let keys = keys.to_vec();
    Case {
        name,
        subject,
        calls: keys.len(),
        run: Box::new(move |rounds| {
            let start = ThreadTime::now();
            for _ in 0..rounds {
                for key in &keys {
                    // By reference, since large answers would be copied for it.
                    black_box(&look_up(black_box(key)));
                }
            }
            start.elapsed()
        }),
    }
}

/// Works on a new input in each round. Neither its preparation nor the drop of the result counts.
fn change<P, R>(
    name: &'static str,
    subject: &'static str,
    prepare: impl Fn() -> P + 'static,
    work: impl Fn(P) -> R + 'static,
) -> Case {
    let once = move |_| {
        let prepared = black_box(prepare());
        let start = ThreadTime::now();
        let _result = black_box(work(prepared));
        start.elapsed()
    };
    Case {
        name,
        subject,
        calls: 1,
        run: Box::new(move |rounds| (0..rounds).map(&once).sum()),
    }
}
