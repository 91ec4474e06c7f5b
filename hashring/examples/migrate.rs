//! Moves half of the data to a new node while clients read and write.
//!
//! `cargo run -p synod-hashring --example migrate`
//!
//! The stores are maps in memory. All components are in one process without delayed or duplicated
//! messages, so the stores do not need `FencedTasks`. Stores on a network do.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use core::error::Error;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use synod_core::machine::{Output, Rng};
use synod_core::{Decode, Encode, Instant, Machine};
use synod_hashring::metadata::{Change, Command, Member, ShardMap};
use synod_hashring::migration::{self, Answer, Config, Event, Migration, Step, Task};
use synod_hashring::{HashRange, KeyHash, NodeId, OwnershipGuard, Plan, Ring, Routes};

const KEYS: u64 = 10_000;
const OLD: NodeId = NodeId(1);
const NEW: NodeId = NodeId(2);

fn main() -> Result<(), Box<dyn Error>> {
    // Node 1 stores all keys. In practice, the map is on a replicated log.
    let mut cluster = Cluster::new([OLD, NEW])?;
    let mut client = Client::default();
    (0..KEYS).for_each(|key| client.write(&mut cluster, key));

    // Node 2 joins.
    let since = cluster.map.version();
    let plan = Plan::between(cluster.map.routes(), (&Ring::new([OLD, NEW])?, 1));
    let change = Change::Begin;
    let version = cluster.map.change(Command { since, change })?;
    println!("{plan}\n");
    let config = || Config::builder().moves(8).bytes(8 * 1_000).build();
    let mut migration = Migration::start(config()?, plan, version)?;

    let (now, mut disk, mut tasks) = (Instant::START, Vec::new(), VecDeque::new());
    let (mut done, mut finished, mut crash_at) = (0, false, Some(100));
    while !finished {
        while let Some(output) = migration.poll() {
            match output {
                Output::Persist(write, records) => {
                    disk.extend(records);
                    migration.persisted(now, write);
                }
                Output::Event(Event::Task(task)) => tasks.push_back(task),
                Output::Event(Event::Ended(..)) => {}
                Output::Event(Event::Finished) => finished = true,
            }
        }
        if let Some(task) = tasks.pop_front() {
            let answer = cluster.work(&task)?;
            migration.call(now, migration::Command::Answer(task.turn, answer))?;
            done += 1;
        }
        if crash_at.take_if(|at| *at == done).is_some() {
            // The process of the migration crashes, and the migration continues from its records.
            migration = Migration::resume(config()?, disk.clone())?;
            tasks.clear();
        }
        // Clients continue in the meantime.
        (0..10).for_each(|_| client.turn(&mut cluster));
    }

    println!("tasks done:                    {done}");
    println!("reads and writes meanwhile:    {}", client.answered - KEYS);
    println!("sent to where a key was:       {}", client.redirected);
    println!("had to wait for a hand-over:   {}", client.waited);
    let found = (0..KEYS).filter(|key| client.finds(&mut cluster, *key) == Some(true));
    println!("keys with their last value:    {}", found.count());
    for (node, store) in &cluster.stores {
        println!("keys on {node}:                    {}", store.values.len());
    }
    Ok(())
}

/// The data of a node.
struct Store {
    gate: OwnershipGuard,
    values: BTreeMap<KeyHash, u64>,
    /// The written keys in their order.
    log: Vec<KeyHash>,
}

struct Cluster {
    map: ShardMap,
    stores: BTreeMap<NodeId, Store>,
}

impl Cluster {
    /// The first of these nodes owns each range.
    fn new(nodes: [NodeId; 2]) -> Result<Self, Box<dyn Error>> {
        let mut map = ShardMap::default();
        for node in nodes {
            map.change(Command::new(Change::Member(Member::new(node))))?;
        }
        let ring = Ring::new([nodes[0]])?;
        map.change(Command::new(Change::assign((&ring, 1))))?;
        let store = |node| {
            let mut gate = OwnershipGuard::new(node);
            gate.learn(map.updates(0).routes);
            let (values, log) = (BTreeMap::new(), Vec::new());
            (node, Store { gate, values, log })
        };
        let stores = nodes.map(store).into();
        Ok(Self { map, stores })
    }

    fn store(&mut self, node: NodeId) -> &mut Store {
        self.stores.get_mut(&node).expect("the map knows no others")
    }

    /// Executes a task of the migration.
    fn work(&mut self, task: &Task) -> Result<Answer, Box<dyn Error>> {
        let span = task.work.what;
        let (old, new) = (task.work.before[0], task.work.after[0]);
        match task.step {
            Step::Copy => return self.copy(task),
            Step::CatchUp => return self.catch_up(task),
            Step::Close => {
                self.store(old).gate.close(&span, task.turn.version);
                return self.catch_up(task);
            }
            Step::Flip => {
                self.map.change(Command::flip(task))?;
                for node in [new, old] {
                    let news = self.map.updates(task.turn.version);
                    self.store(node).gate.learn(news.routes);
                }
            }
            Step::Drop => self.store(old).forget(span),
            Step::Undo => {
                self.store(old).gate.open(&span, task.turn.version);
                self.store(new).forget(span);
            }
            Step::Mirror => unreachable!("these stores have logs"),
        }
        Ok(Answer::Done("".into()))
    }

    /// Copies the next piece. The cursor contains the position in the log at the start, and the
    /// next key.
    fn copy(&mut self, task: &Task) -> Result<Answer, Box<dyn Error>> {
        let span = task.work.what;
        let old = self.store(task.work.before[0]);
        let (log, next) = match &task.cursor {
            Some(cursor) => Decode::decode_all(cursor.clone())?,
            None => (old.log.len() as u64, span.first().0),
        };
        let mut rest = old.values.range(KeyHash(next)..=span.last());
        let piece: Vec<_> = rest.by_ref().take(task.bytes as usize / 16).collect();
        let piece: Vec<_> = piece
            .into_iter()
            .map(|(key, value)| (*key, *value))
            .collect();
        let next = rest.next().map(|(key, _)| key.0);

        let new = self.store(task.work.after[0]);
        if task.cursor.is_none() {
            new.forget(span);
        }
        new.values.extend(piece);
        Ok(match next {
            Some(next) => Answer::More((log, next).to_bytes()),
            None => Answer::Done((log, u64::MAX).to_bytes()),
        })
    }

    /// Copies the writes since the position in the cursor.
    fn catch_up(&mut self, task: &Task) -> Result<Answer, Box<dyn Error>> {
        let cursor = task.cursor.clone().expect("a copy came before");
        let (log, _): (u64, u64) = Decode::decode_all(cursor)?;
        let old = self.store(task.work.before[0]);
        let written: BTreeSet<KeyHash> = old.log[log as usize..].iter().copied().collect();
        let written = written
            .into_iter()
            .filter(|key| task.work.what.contains(*key));
        let piece: Vec<_> = written.map(|key| (key, old.values[&key])).collect();
        let log = old.log.len() as u64;
        self.store(task.work.after[0]).values.extend(piece);
        Ok(Answer::Done((log, u64::MAX).to_bytes()))
    }
}

impl Store {
    fn forget(&mut self, span: HashRange) {
        self.values.retain(|key, _| !span.contains(*key));
    }
}

/// A client with cached routes, which remembers the values that it has written.
struct Client {
    cache: Routes,
    written: BTreeMap<u64, u64>,
    rng: Rng,
    answered: u64,
    redirected: u64,
    waited: u64,
}

impl Default for Client {
    fn default() -> Self {
        Self {
            cache: Routes::default(),
            written: BTreeMap::new(),
            rng: Rng::new(1),
            answered: 0,
            redirected: 0,
            waited: 0,
        }
    }
}

impl Client {
    fn turn(&mut self, cluster: &mut Cluster) {
        let key = self.rng.below(KEYS);
        if self.rng.chance(500_000) {
            self.write(cluster, key);
        } else {
            let found = self.finds(cluster, key);
            assert_ne!(found, Some(false), "another value than was written");
        }
    }

    fn write(&mut self, cluster: &mut Cluster, key: u64) {
        let (hash, value) = (KeyHash::of(&key.to_be_bytes()), self.rng.next_u64());
        if let Some(store) = self.ask(cluster, hash) {
            store.values.insert(hash, value);
            store.log.push(hash);
            self.written.insert(key, value);
        }
    }

    /// Returns whether a key has the last written value, or `None` if the client has to wait.
    fn finds(&mut self, cluster: &mut Cluster, key: u64) -> Option<bool> {
        let hash = KeyHash::of(&key.to_be_bytes());
        let value = self.ask(cluster, hash)?.values.get(&hash).copied();
        Some(value == self.written.get(&key).copied())
    }

    /// Returns the store that serves a key, or `None` while the key is moving.
    fn ask<'a>(&mut self, cluster: &'a mut Cluster, hash: KeyHash) -> Option<&'a mut Store> {
        loop {
            let Some(route) = self.cache.get(&hash) else {
                self.cache.learn(cluster.map.updates(0).routes);
                continue;
            };
            let (node, asked) = (route.nodes[0], cluster.store(route.nodes[0]));
            match asked.gate.check(&hash, &route.span, route.epoch) {
                Ok(()) => {
                    self.answered += 1;
                    return cluster.stores.get_mut(&node);
                }
                Err(refusal) => {
                    if !self.cache.learn(refusal.routes) {
                        self.waited += 1;
                        return None;
                    }
                    self.redirected += 1;
                }
            }
        }
    }
}
