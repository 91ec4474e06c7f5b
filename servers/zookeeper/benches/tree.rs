//! The memory and the speed of a tree of 50,000 nodes, or of as many as `SYNOD_ZNODES` says. Times
//! include the building of each request, and the freeing of a tree that is created or restored.
#![allow(clippy::print_stdout, reason = "criterion has no place for the memory")]
#![allow(clippy::unwrap_used, reason = "a bench fails like a test")]

#[path = "../../../dev/testkit/bench_suite/mod.rs"]
mod suite;

use std::hint::black_box;
use std::net::Ipv4Addr;
use std::{env, fs};

use bytes::Bytes;
use suite::{Suite, scaled};
use synod_core::Chunks;
use synod_zookeeper::wire::{
    ANY_VERSION, Acl, Create, CreateFlags, Permissions, Read, SessionId, Write, Zxid,
};
use synod_zookeeper::{Caller, Change, Transaction, Tree};

const DATA: Bytes = Bytes::from_static(&[7; 100]);

fn main() -> Result<(), String> {
    let nodes = match env::var("SYNOD_ZNODES") {
        Ok(text) => text
            .parse()
            .ok()
            .filter(|nodes| *nodes > 0)
            .ok_or_else(|| format!("SYNOD_ZNODES must be a positive number, and is `{text}`"))?,
        Err(_) => scaled(50_000),
    };
    let shape = |name: &str, children_per_parent, order, flags| Shape {
        name: format!("{nodes}/{name}"),
        nodes,
        children_per_parent,
        order,
        flags,
    };
    let plain = CreateFlags::PERSISTENT;
    let shapes = [
        shape("ascending", 1000, Shape::path, plain),
        shape("random", 1000, Shape::random_path, plain),
        shape("one parent", nodes, Shape::random_path, plain),
        shape("3 children", 3, Shape::random_path, plain),
        shape(
            "ephemeral",
            1000,
            Shape::random_path,
            CreateFlags::EPHEMERAL,
        ),
    ];

    // These cases come first and keep their trees: a tree in freed memory would seem to take none.
    let mut suite = Suite::new("zookeeper/tree");
    let mut kept = Vec::new();
    for shape in &shapes {
        suite.case(format!("{}/get", shape.name), 1, || {
            kept.push(shape.weigh());
            let (writer, _) = kept.last().unwrap();
            let mut paths = (1..).map(|step| shape.random_path(step));
            move || {
                let path = paths.next().unwrap();
                let read = Read::GetData { path, watch: false };
                writer.tree.read(&read, &writer.caller).unwrap()
            }
        });
    }
    drop(kept);

    for shape in &shapes {
        let name = &shape.name;
        suite.case(format!("{name}/create"), nodes, || || shape.build());
        suite.case(format!("{name}/set"), 1, || {
            let mut writer = shape.build();
            let mut paths = (1..).map(|step| shape.random_path(step));
            move || writer.set(paths.next().unwrap())
        });
        suite.case(format!("{name}/encode"), nodes, || {
            let tree = shape.build().tree;
            move || assert!(tree.snapshot().all(|chunk| black_box(chunk).is_ok()))
        });
        suite.case(format!("{name}/restore"), nodes, || {
            let chunks = Vec::from_iter(shape.build().tree.snapshot().map(Result::unwrap));
            move || {
                let mut chunks = Chunks::new(chunks.clone().into_iter().map(Ok));
                assert!(Tree::restore(&mut chunks).unwrap().node_count() > nodes);
            }
        });
    }
    Ok(())
}

/// A tree to measure. The name of each node has 24 bytes.
struct Shape {
    name: String,
    nodes: u64,
    children_per_parent: u64,
    /// Returns the path that a step creates.
    order: fn(&Self, u64) -> String,
    flags: CreateFlags,
}

impl Shape {
    fn build(&self) -> Writer {
        let mut writer = Writer::new();
        for parent in 0..self.nodes.div_ceil(self.children_per_parent) {
            writer.create(format!("/{parent:024}"), CreateFlags::PERSISTENT);
        }
        for step in 0..self.nodes {
            writer.create((self.order)(self, step), self.flags);
        }
        writer
    }

    /// Returns the tree and a restored copy. On Linux, prints the growth of the resident set, which
    /// includes the overhead and the fragmentation of the allocator.
    fn weigh(&self) -> (Writer, Tree) {
        let report = |state: &str, tree: &Tree, before: Option<u64>| {
            if let Some((before, after)) = before.zip(resident_bytes()) {
                let bytes = after.saturating_sub(before) / tree.node_count();
                println!("{}: {bytes} bytes for each node {state}", self.name);
            }
        };

        let before = resident_bytes();
        let mut writer = self.build();
        report("when created", &writer.tree, before);
        (0..self.nodes / 3).for_each(|step| writer.set(self.random_path(step)));
        report("after sets", &writer.tree, before);

        let before = resident_bytes();
        let copy = Tree::restore(&mut writer.tree.snapshot()).unwrap();
        report("when restored", &copy, before);
        (writer, copy)
    }

    fn path(&self, node: u64) -> String {
        format!("/{:024}/{node:024}", node / self.children_per_parent)
    }

    /// Returns the paths in a shuffled order, without a table that would count as memory.
    fn random_path(&self, step: u64) -> String {
        // Each round permutes the numbers below a power of two. Repeating it until the number is
        // in range permutes the range.
        let mask = self.nodes.next_power_of_two() - 1;
        let mut node = step % self.nodes;
        loop {
            for _ in 0..3 {
                node = (node * 0x9e37_79b1 + 1) & mask;
                node ^= node >> 11;
            }
            if node < self.nodes {
                return self.path(node);
            }
        }
    }
}

/// A tree with the zxids and times of a server that has run for a while.
struct Writer {
    tree: Tree,
    caller: Caller,
    zxid: Zxid,
    changes: Vec<Change>,
}

impl Writer {
    fn new() -> Self {
        Self {
            tree: Tree::new(),
            caller: Caller::new(Ipv4Addr::LOCALHOST.into()),
            zxid: Zxid(1 << 32),
            changes: Vec::new(),
        }
    }

    fn create(&mut self, path: String, flags: CreateFlags) {
        self.write(&Write::Create(Create {
            path,
            data: Some(DATA),
            acl: vec![Acl::anyone(Permissions::ALL)],
            flags,
        }));
    }

    fn set(&mut self, path: String) {
        self.write(&Write::SetData {
            path,
            data: Some(DATA),
            version: ANY_VERSION,
        });
    }

    fn write(&mut self, write: &Write) {
        self.zxid.0 += 1;
        let unix_ms = 1_700_000_000_000 + self.zxid.0;
        let transaction = Transaction::new(self.zxid, unix_ms, SessionId(1 << 56), &self.caller);
        self.changes.clear();
        black_box(self.tree.write(write, &transaction, &mut self.changes)).unwrap();
    }
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kibibytes: u64 = line.trim_end_matches("kB").trim().parse().ok()?;
    Some(kibibytes * 1024)
}
