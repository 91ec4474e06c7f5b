//! States with a field that snapshots omit.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::OnceLock;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod::test::MemoryCluster;
use synod::{Replicated, StartError};

use crate::pods::Log;
use crate::support::{assert_says, replicated, soon};

#[derive(Default, Serialize, Deserialize)]
struct Room {
    guests: Vec<u8>,
    #[serde(skip)]
    index: BTreeSet<u8>,
}

replicated!(Room, () => (), fn apply(&mut self, (): ()) {});

/// A state that has no room at first, and so shows no skipped field.
#[derive(Default, Serialize, Deserialize)]
struct Hotel {
    rooms: BTreeMap<u8, Room>,
    picture: Bytes,
}

// A command has a guest, and the size of the picture. The query counts the guests.
replicated!(Hotel, (u8, usize) => (), () => usize,
    fn apply(&mut self, (guest, bytes): (u8, usize)) {
        let room = self.rooms.entry(1).or_default();
        room.guests.push(guest);
        room.index.insert(guest);
        self.picture = vec![0; bytes].into();
    }

    fn query(&self, (): &()) -> usize {
        self.rooms.values().map(|it| it.index.len()).sum()
    }
);

/// The same data with the hook.
#[derive(Default, Serialize, Deserialize)]
struct Corrected(Hotel);

replicated!(Corrected, (u8, usize) => (), () => usize,
    fn apply(&mut self, command: (u8, usize)) {
        self.0.apply(command);
    }

    fn query(&self, (): &()) -> usize {
        self.0.query(&())
    }

    fn restored(&mut self, _: Self) {
        for room in self.0.rooms.values_mut() {
            room.index.extend(&room.guests);
        }
    }
);

#[tokio::test(start_paused = true)]
async fn a_skipped_field_without_the_hook_fails_the_first_start() {
    let cluster = MemoryCluster::new(1);
    let started = cluster.node(1).start(Room::default()).await.map(drop);
    assert!(matches!(started, Err(StartError::Setting { .. })));
    assert_says(started, "::Room` has a field that serde skips");
}

#[tokio::test(start_paused = true)]
async fn a_node_writes_no_snapshot_that_it_would_refuse_and_says_why() {
    let (cluster, log) = (MemoryCluster::new(1), Log::default());
    let node = cluster.node(1).node(|it| it.snapshot_every_entries(10));
    let server = log.start(node, Hotel::default()).await;
    for guest in 0..20 {
        server.client().submit((guest, 0)).await.unwrap();
    }
    let why = "::Room` has a field that serde skips";
    log.says(&["a snapshot has failed", why]).await;
    assert_says(server.node().snapshot().await, why);
    cluster.crash(1).await;

    let server = cluster.node(1).start(Hotel::default()).await.unwrap();
    assert_eq!(server.client().query(&()).await, Ok(20));
    server.shutdown().await.unwrap();

    let server = cluster.node(1).start(Corrected::default()).await.unwrap();
    assert_eq!(server.client().query(&()).await, Ok(20));
    server.node().snapshot().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_loads_a_snapshot_that_loses_a_field_only_with_the_hook() {
    for bytes in [0, 33 << 20] {
        let cluster = MemoryCluster::new(1);
        let server = cluster.node(1).start(Corrected::default()).await.unwrap();
        server.client().submit((7, bytes)).await.unwrap();
        server.node().snapshot().await.unwrap();
        server.shutdown().await.unwrap();

        let server = cluster.node(1).start(Hotel::default()).await.unwrap();
        let answer = server.client().query(&()).await;
        assert!(answer.is_err(), "{answer:?}");
        let outcome = soon(server.stopped()).await;
        assert_says(outcome, "::Room` has a field that serde skips");

        let server = cluster.node(1).start(Corrected::default()).await.unwrap();
        assert_eq!(server.client().query(&()).await, Ok(1));
        server.shutdown().await.unwrap();
    }
}

/// A state whose skipped field fits into padding, so that no node finds it.
#[derive(Serialize, Deserialize)]
struct Padded {
    count: u64,
    is_open: bool,
    #[serde(skip)]
    setting: u8,
}

replicated!(Padded, () => (), () => u8,
    fn apply(&mut self, (): ()) {}

    fn query(&self, (): &()) -> u8 {
        self.setting
    }
);

#[tokio::test(start_paused = true)]
async fn a_state_without_the_hook_runs_on_its_initial_value() {
    let initial = Padded {
        count: 0,
        is_open: true,
        setting: 7,
    };
    let server = MemoryCluster::new(1).node(1).start(initial).await.unwrap();
    assert_eq!(server.client().query(&()).await, Ok(7));
}

#[derive(Default, Serialize, Deserialize)]
struct Cached {
    count: u8,
    #[serde(skip)]
    cache: OnceLock<u8>,
}

replicated!(Cached, () => (), () => u8,
    fn apply(&mut self, (): ()) {
        self.count += 1;
        self.cache.take();
    }

    fn query(&self, (): &()) -> u8 {
        *self.cache.get_or_init(|| self.count)
    }

    fn restored(&mut self, _: Self) {}
);

#[derive(Default, Serialize, Deserialize)]
struct Lossless {
    count: u8,
    #[serde(skip)]
    unit: PhantomData<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

replicated!(Lossless, () => (), () => u8,
    fn apply(&mut self, (): ()) {
        self.count += 1;
    }

    fn query(&self, (): &()) -> u8 {
        self.count
    }
);

/// A later release of [`Lossless`], whose new field the earlier snapshots lack.
#[derive(Default, Serialize, Deserialize)]
struct Extended {
    count: u8,
    #[serde(default)]
    owner: String,
}

replicated!(Extended, () => (), () => u8,
    fn apply(&mut self, (): ()) {
        self.count += 1;
    }

    fn query(&self, (): &()) -> u8 {
        self.count
    }
);

/// A state whose hook calls that of a part, which is the default.
#[derive(Default, Serialize, Deserialize)]
struct Composed {
    count: u8,
    #[serde(default)]
    part: Extended,
    #[serde(skip)]
    cache: Vec<u64>,
}

replicated!(Composed, () => (), () => u8,
    fn apply(&mut self, (): ()) {
        self.count += 1;
    }

    fn query(&self, (): &()) -> u8 {
        self.count
    }

    fn restored(&mut self, old: Self) {
        self.part.restored(old.part);
        self.cache = old.cache;
    }
);

#[tokio::test(start_paused = true)]
async fn states_that_lose_nothing_start_and_restart() {
    async fn count<S>(cluster: &MemoryCluster) -> u8
    where
        S: Replicated<Command = (), Response = (), Query = (), Answer = u8> + Default,
    {
        let node = cluster.node(1).verify_every(None);
        let server = node.start(S::default()).await.unwrap();
        server.client().submit(()).await.unwrap();
        let count = server.client().query(&()).await.unwrap();
        server.node().snapshot().await.unwrap();
        server.shutdown().await.unwrap();
        count
    }
    let cluster = MemoryCluster::new(1);
    assert_eq!(count::<Cached>(&cluster).await, 1);
    assert_eq!(count::<Cached>(&cluster).await, 2);
    assert_eq!(count::<Lossless>(&cluster).await, 3);
    assert_eq!(count::<Extended>(&cluster).await, 4);
    assert_eq!(count::<Composed>(&MemoryCluster::new(1)).await, 1);
}
