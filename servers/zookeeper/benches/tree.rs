//! The memory and the speed of a large tree: `cargo bench -p synod-zookeeper --bench tree`.
//!
//! Each row is measured in a process of its own. Memory is the growth of the resident set, so it
//! includes the overhead and the fragmentation of the allocator. Times are processor time, with the
//! building of each request. Both come from `/proc`, so the program needs Linux.

#![allow(clippy::print_stdout, reason = "the table is the result")]

use std::error::Error;
use std::fs::{self, File};
use std::hint::black_box;
use std::io::{self, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::process::{self, Command};
use std::{env, iter};

use bytes::Bytes;
use synod_core::{Chunks, StateMachineError};
use synod_zookeeper::wire::{
    ANY_VERSION, Acl, Create, CreateFlags, Permissions, Read, SessionId, Write, Zxid,
};
use synod_zookeeper::{Caller, Change, Transaction, Tree};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const DATA: Bytes = Bytes::from_static(&[7; 100]);

/// The number of gets and of sets that are timed.
const SAMPLES: u64 = 300_000;

/// A tree to measure. Each name has 24 bytes.
struct Case {
    nodes: u64,
    children_per_parent: u64,
    is_random: bool,
    flags: CreateFlags,
}

const CASES: [Case; 8] = [
    Case::new(1_000_000, 1000),
    Case::new(1_000_000, 1000).random(),
    Case::new(1_000_000, 1_000_000),
    Case::new(1_000_000, 1_000_000).random(),
    Case::new(10_000_000, 1000),
    Case::new(10_000_000, 1_000_000).random(),
    Case::new(1_000_000, 3).random(),
    Case::new(1_000_000, 1000).random().ephemeral(),
];

fn main() -> Result<()> {
    let arguments = Vec::from_iter(env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["build", case, file] => build(&CASES[case.parse::<usize>()?], file),
        ["restore", file] => restore(file),
        ["--bench"] => print_table(),
        // `cargo test --benches` passes no argument, and does not optimise.
        _ => Ok(()),
    }
}

fn print_table() -> Result<()> {
    println!(
        "| nodes | children of a parent | order | bytes | after sets | create | get | set \
         | encode | bytes restored | restore |\n|---|---|---|---|---|---|---|---|---|---|---|"
    );
    let file = env::temp_dir().join(format!("synod-tree-{}", process::id()));
    let this = || env::current_exe().map(Command::new);
    for number in 0..CASES.len() {
        let case = number.to_string();
        let succeeded = this()?
            .args(["build", &case])
            .arg(&file)
            .status()?
            .success()
            && this()?.arg("restore").arg(&file).status()?.success();
        fs::remove_file(&file)?;
        if !succeeded {
            return Err(format!("case {number} failed").into());
        }
    }
    Ok(())
}

/// Prints the first part of a row, and writes the tree's snapshot to `file`.
fn build(case: &Case, file: &str) -> Result<()> {
    let mut out = File::create(file)?;
    let empty = resident_bytes()?;
    let mut writer = Writer::new();
    let parents = case.nodes.div_ceil(case.children_per_parent);
    for parent in 0..parents {
        writer.create(format!("/{parent:024}"), CreateFlags::PERSISTENT)?;
    }
    let create = time(case.nodes, |step| {
        let path = if case.is_random {
            case.random_path(step)
        } else {
            case.path(step)
        };
        writer.create(path, case.flags)
    })?;
    let nodes = writer.tree.node_count();
    let bytes = (resident_bytes()? - empty) / nodes;

    let get = time(SAMPLES, |step| {
        let path = case.random_path(step + 1);
        let read = Read::GetData { path, watch: false };
        black_box(writer.tree.read(&read, &writer.caller)?);
        Ok(())
    })?;
    let set = time(SAMPLES, |step| {
        writer.write(&Write::SetData {
            path: case.random_path(step + SAMPLES),
            data: Some(DATA),
            version: ANY_VERSION,
        })
    })?;
    let after_sets = (resident_bytes()? - empty) / nodes;

    let start = processor_nanos()?;
    writer
        .tree
        .snapshot()
        .for_each(|chunk| drop(black_box(chunk)));
    let encode = (processor_nanos()? - start) / nodes;
    for chunk in writer.tree.snapshot() {
        out.write_all(&chunk?)?;
    }
    let is_ephemeral = case.flags == CreateFlags::EPHEMERAL;
    print!(
        "| {} M{} | {} | {} | {bytes} | {after_sets} | {create} ns | {get} ns | {set} ns \
         | {encode} ns ",
        case.nodes / 1_000_000,
        if is_ephemeral { " ephemeral" } else { "" },
        case.children_per_parent,
        if case.is_random {
            "random"
        } else {
            "ascending"
        },
    );
    // Freeing the tree would only take time.
    std::mem::forget(writer);
    Ok(io::stdout().flush()?)
}

/// Prints the rest of a row.
fn restore(file: &str) -> Result<()> {
    let mut file = File::open(file)?;
    let mut chunks = Chunks::new(iter::from_fn(move || {
        let mut chunk = vec![0; 1 << 16];
        match file.read(&mut chunk) {
            Ok(0) => None,
            Ok(len) => Some(Ok(Bytes::from(chunk).slice(..len))),
            Err(error) => Some(Err(StateMachineError::new(error.to_string()))),
        }
    }));
    let empty = resident_bytes()?;
    let start = processor_nanos()?;
    let tree = Tree::restore(&mut chunks)?;
    let nanos = (processor_nanos()? - start) / tree.node_count();
    let bytes = (resident_bytes()? - empty) / tree.node_count();
    println!("| {bytes} | {nanos} ns |");
    std::mem::forget(tree);
    Ok(())
}

impl Case {
    const fn new(nodes: u64, children_per_parent: u64) -> Self {
        Self {
            nodes,
            children_per_parent,
            is_random: false,
            flags: CreateFlags::PERSISTENT,
        }
    }

    const fn random(mut self) -> Self {
        self.is_random = true;
        self
    }

    const fn ephemeral(mut self) -> Self {
        self.flags = CreateFlags::EPHEMERAL;
        self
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

    fn create(&mut self, path: String, flags: CreateFlags) -> Result<()> {
        self.write(&Write::Create(Create {
            path,
            data: Some(DATA),
            acl: vec![Acl::anyone(Permissions::ALL)],
            flags,
        }))
    }

    fn write(&mut self, write: &Write) -> Result<()> {
        self.zxid.0 += 1;
        let unix_ms = 1_700_000_000_000 + self.zxid.0;
        let transaction = Transaction::new(self.zxid, unix_ms, SessionId(1 << 56), &self.caller);
        self.changes.clear();
        black_box(self.tree.write(write, &transaction, &mut self.changes)?);
        Ok(())
    }
}

/// Returns the mean time of a step in nanoseconds.
fn time(steps: u64, step: impl FnMut(u64) -> Result<()>) -> Result<u64> {
    let start = processor_nanos()?;
    (0..steps).try_for_each(step)?;
    Ok((processor_nanos()? - start) / steps)
}

fn processor_nanos() -> Result<u64> {
    let statistics = fs::read_to_string("/proc/self/schedstat")?;
    Ok(statistics.split(' ').next().unwrap_or_default().parse()?)
}

fn resident_bytes() -> Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.ok_or("no VmRSS")?.trim_end_matches("kB").trim();
    Ok(kibibytes.parse::<u64>()? * 1024)
}
