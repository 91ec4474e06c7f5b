//! Tests of the write-ahead log in processes that are killed at any moment, have a full disk or a
//! limit on the length of files. All records that they have reported as acknowledged must be there.
//!
//! A target without the standard harness, because a test can report that the machine does not
//! permit it (mounting a small file system). `SYNOD_WAL_KILLS=5000 cargo test --test wal_process`
//! kills more often.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "tests fail loudly"
)]

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::{ChildStdout, Command, ExitCode, Output, Stdio};
use std::time::Duration;
use std::{env, thread};

use bytes::Bytes;
use futures::executor::block_on;
use futures::future::join_all;
use synod_core::io::StorageError;
use synod_core::machine::{Batch, Rng, mix};
use synod_core::replicated_log::{
    Entries, Entry, LogLoaded, LogRecord, SnapshotMeta, SnapshotSource,
};
use synod_core::{Decode, Encode, LogIndex, Storage};
use synod_node::wal::{Wal, WalConfig};
use synod_testkit::process::{Process, was_killed};
use synod_testkit::records::{snapshot_id, snapshot_meta, stage, whole_snapshot};
use synod_testkit::storage::{activate, compact, load_chunk, load_entries, put, put_entries};
use synod_testkit::trials;
use tempfile::TempDir;

/// The argument for the process that writes.
const WRITER: &str = "--as-writer";

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    if let [first, role, directory, seed] = &args[..]
        && first == WRITER
    {
        let directory = Path::new(directory);
        match role.as_str() {
            "mounted" => mounted(directory),
            "without descriptors" => without_descriptors(directory),
            role => writer(role, directory, seed.parse().unwrap()),
        }
        return ExitCode::SUCCESS;
    }
    let mut tests = trials![trials::plain;
        a_kill_at_any_moment_loses_nothing_acknowledged,
        a_writer_that_acknowledges_early_is_caught,
    ];
    tests.extend(trials![trials::on_unix;
        a_limit_on_files_ends_the_log_and_loses_nothing,
        a_log_goes_on_when_the_process_may_open_nothing_more,
    ]);
    tests.push(trials::needing(
        "a_full_disk_ends_the_log_and_loses_nothing",
        full_disk,
        |output| assert!(output.status.success(), "{output:?}"),
    ));
    trials::run_in_sequence(tests)
}

/// Returns the settings of the log: small segments, so that there are many.
fn open(directory: &Path) -> Result<Wal, StorageError> {
    let config = WalConfig::builder().segment_bytes(16 << 10);
    let config = config.tail_bytes(4 << 10).build().unwrap();
    Wal::open(directory, config).map(|(wal, _)| wal)
}

/// Returns the expected payload of an entry.
fn payload(index: LogIndex) -> Bytes {
    repeated(index.0.to_le_bytes(), mix(index.0, 1) % 700)
}

fn contents(index: LogIndex) -> Bytes {
    repeated(index.0.to_be_bytes(), mix(index.0, 2) % 30_000)
}

fn repeated(word: [u8; 8], len: u64) -> Bytes {
    word.into_iter().cycle().take(len as usize).collect()
}

fn say(word: &str, number: u64) {
    // One write for each line, so that lines from before a kill are complete.
    let line = format!("{word} {number}\n");
    std::io::stdout().write_all(line.as_bytes()).unwrap();
}

/// Writes until the process is killed or an error ends it. Prints `try` before it writes up to an
/// entry, and `ack` when that is acknowledged.
fn writer(role: &str, directory: &Path, seed: u64) {
    let wal = match open(directory) {
        Ok(wal) => wal,
        Err(StorageError::Full { .. }) => return say("full", 0),
        Err(other) => panic!("{other}"),
    };
    let mut last = block_on(wal.restore()).unwrap().last();
    say("open", last.0);
    let mut rng = Rng::new(seed);
    loop {
        let mut batches = Vec::new();
        for _ in 0..rng.within(1, 3) {
            batches.push(batch(&mut rng, &mut last));
        }
        say("try", last.0);
        if role == "liar" {
            say("ack", last.0 + 200);
        }
        let written = block_on(join_all(batches.into_iter().map(|batch| wal.write(batch))));
        match written.into_iter().find_map(Result::err) {
            None => say("ack", last.0),
            Some(StorageError::Full { .. }) => break,
            Some(other) => panic!("{other}"),
        }
    }
    // The error is final, so later calls fail.
    let again = block_on(wal.write(Batch::from(LogRecord::State(Bytes::new()))));
    assert!(matches!(again, Err(StorageError::Failed(_))), "{again:?}");
    say("full", last.0);
}

/// Returns entries after `last`, and sometimes a snapshot of them.
fn batch(rng: &mut Rng, last: &mut LogIndex) -> Batch<LogRecord> {
    let first = last.next();
    // Sometimes longer than a segment.
    let count = if rng.below(20) == 0 {
        100
    } else {
        rng.within(1, 6)
    };
    *last = last.plus(count);
    let entries = (first.0..=last.0).map(|index| Entry::command(payload(LogIndex(index))));
    let state = LogRecord::State(last.to_bytes());
    let mut batch = Batch::from_iter([put_entries(first.0, entries), state]);
    if rng.below(8) == 0 {
        snapshot(*last, &mut batch);
    }
    batch
}

fn snapshot(index: LogIndex, batch: &mut Batch<LogRecord>) {
    let id = snapshot_id(1, index.0);
    let whole = contents(index);
    // An empty snapshot has one empty chunk.
    for offset in (0..whole.len().max(1)).step_by(9000) {
        let chunk = whole.slice(offset..whole.len().min(offset + 9000));
        batch.push(stage(SnapshotSource::Taken, id, offset as u64, chunk));
    }
    batch.push(activate(snapshot_meta(id, "", whole.len() as u64)));

    // Some of the covered entries stay. The previous snapshot covered fewer.
    if let Some(through) = index.0.checked_sub(40) {
        batch.push(compact(through));
    }
}

/// The output of a writer.
#[derive(Clone, Copy, Debug, Default)]
struct Said {
    tried: u64,
    acknowledged: u64,
    full: bool,
}

impl Said {
    fn hear(&mut self, line: &str) {
        let (word, number) = line.split_once(' ').unwrap();
        let number = number.parse().unwrap();
        match word {
            "open" => (self.acknowledged, self.tried) = (number, number),
            "try" => self.tried = number,
            "ack" => self.acknowledged = number,
            "full" => self.full = true,
            _ => panic!("{line}"),
        }
    }

    const fn allowed(&self) -> RangeInclusive<u64> {
        self.acknowledged..=self.tried
    }
}

fn start(command: &mut Command) -> (Process, BufReader<ChildStdout>) {
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let said = BufReader::new(child.stdout.take().unwrap());
    (Process(child), said)
}

fn writer_command(role: &str, directory: &Path, seed: u64) -> Command {
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args([WRITER, role])
        .arg(directory)
        .arg(seed.to_string());
    command
}

/// Compares the log with the output of its writer. Returns its last entry, or the difference.
fn check(directory: &Path, allowed: &RangeInclusive<u64>) -> Result<LogIndex, String> {
    let wal = open(directory).map_err(|error| error.to_string())?;
    let restored = block_on(wal.restore()).map_err(|error| error.to_string())?;
    let last = restored.last();
    if !allowed.contains(&last.0) {
        return Err(format!("the log ends at {last}, should be in {allowed:?}"));
    }
    // A record after the entries, which may be torn.
    let state = restored.state.map(|it| LogIndex::decode_all(it).unwrap());
    let state = state.unwrap_or(LogIndex::START);
    if !allowed.contains(&state.0) || state > last {
        return Err(format!("the state is of {state}, should be in {allowed:?}"));
    }
    let mut next = restored.compacted.0;
    while next < last {
        let load = load_entries(next.0, last.0, 5000);
        let answer = block_on(wal.load(load)).map_err(|error| error.to_string())?;
        let Some(LogLoaded::Entries { runs, .. }) = answer else {
            return Err(format!("nothing behind {next}"));
        };
        for (index, entry) in runs.iter().flat_map(Entries::iter) {
            if index != next.next() || entry.payload != payload(index) {
                return Err(format!("{index} follows {next}, or holds something else"));
            }
            next = index;
        }
    }
    match &restored.snapshot {
        Some(meta) => check_snapshot(&wal, meta).map(|()| last),
        None => Ok(last),
    }
}

fn check_snapshot(wal: &Wal, meta: &SnapshotMeta) -> Result<(), String> {
    let (id, whole) = (meta.id, contents(meta.index()));
    let load = load_chunk(id, 0, usize::MAX);
    match block_on(wal.load(load)) {
        Ok(Some(LogLoaded::Snapshot { chunk, .. })) if chunk == whole => Ok(()),
        other => Err(format!("the snapshot of {id}: {other:?}")),
    }
}

/// Starts a writer, kills it at a random time and checks the log, this many times on one directory.
fn kill_often(role: &str, times: u64, seed: u64) -> Result<LogIndex, String> {
    let directory = scratch();
    let path = &directory.path().join("log");
    let mut rng = Rng::new(seed);
    let mut last = LogIndex::START;
    for round in 0..times {
        let (mut child, mut heard) = start(&mut writer_command(role, path, mix(seed, round)));
        let mut said = Said {
            tried: last.0,
            acknowledged: last.0,
            full: false,
        };
        let mut line = String::new();
        // Sometimes the process is killed during its start.
        if rng.below(4) > 0 {
            heard.read_line(&mut line).unwrap();
            said.hear(line.trim_end());
            let second = open(path).map(|_| ());
            assert!(
                matches!(second, Err(StorageError::InUse { .. })),
                "{second:?}"
            );
        }
        thread::sleep(Duration::from_micros(rng.below(30_000)));
        child.0.kill().unwrap();
        let status = child.0.wait().unwrap();
        assert!(was_killed(status), "the writer ended by itself: {status}");
        heard.lines().for_each(|line| said.hear(&line.unwrap()));
        let held = check(path, &said.allowed());
        last = held.map_err(|error| format!("round {round} of seed {seed}: {error}"))?;
    }
    Ok(last)
}

fn a_kill_at_any_moment_loses_nothing_acknowledged() {
    let times = env::var("SYNOD_WAL_KILLS").map_or(60, |times| times.parse().unwrap());
    for (seed, times) in [(1, times / 2), (2, times - times / 2)] {
        let last = kill_often("writer", times, seed).unwrap();
        assert!(last > LogIndex(100), "the writers did not come far: {last}");
    }
}

/// The test above detects a writer that acknowledges before it writes.
fn a_writer_that_acknowledges_early_is_caught() {
    let told = kill_often("liar", 20, 3).unwrap_err();
    assert!(told.contains("should be in"), "{told}");
}

/// With `ulimit -f`, a write beyond the limit fails like one on a full disk.
fn a_limit_on_files_ends_the_log_and_loses_nothing() {
    let directory = scratch();
    let path = directory.path().join("log");
    // The limit is in blocks of 512 or 1024 bytes, and less than the zeros that a segment writes
    // ahead.
    let limits = "trap '' XFSZ; ulimit -f 14";
    for seed in 0..5 {
        let writer = writer_command("writer", &path, seed);
        let said = run_until_full(&mut limited(limits, &writer));
        check(&path, &said.allowed()).unwrap();
    }
}

/// Reads the output of a writer that must end by itself, because it can write nothing more.
fn run_until_full(command: &mut Command) -> Said {
    let (mut child, heard) = start(command);
    let mut said = Said::default();
    heard.lines().for_each(|line| said.hear(&line.unwrap()));
    assert!(child.0.wait().unwrap().success());
    assert!(said.full, "the writer ended without a word: {said:?}");
    said
}

/// Runs on a file system of 100 KiB, which is mounted only for this test. Fails if the
/// machine does not permit the mount.
fn full_disk() -> Result<Output, String> {
    let directory = scratch();
    let mut why = String::new();
    // This needs root, or root in a user namespace.
    for namespace in [&["--mount"][..], &["--mount", "--user", "--map-root-user"]] {
        let writer = writer_command("mounted", directory.path(), 1);
        let mut command = Command::new("unshare");
        command.args(namespace).arg("--");
        command.arg(writer.get_program()).args(writer.get_args());
        let output = command
            .output()
            .map_err(|error| format!("no unshare: {error}"))?;
        if output.status.success() || String::from_utf8_lossy(&output.stdout).contains(MOUNTED) {
            return Ok(output);
        }
        why = String::from_utf8_lossy(&output.stderr)
            .trim()
            .replace('\n', "; ");
    }
    Err(format!("cannot mount a tmpfs: {why}"))
}

/// The line that the process prints when its file system is mounted.
const MOUNTED: &str = "mounted";

fn mounted(directory: &Path) {
    let mount = |options: &str| {
        let mut command = Command::new("mount");
        command
            .args(["-t", "tmpfs", "-o", options, "tmpfs"])
            .arg(directory);
        command.status().is_ok_and(|status| status.success())
    };
    assert!(mount("size=100k"));
    println!("{MOUNTED}");
    let path = directory.join("log");
    let mut last = 0;
    for seed in 0..4 {
        let mut said = run_until_full(&mut writer_command("writer", &path, seed));
        // A start without room on the disk has written nothing, and the earlier records are still
        // there.
        said.acknowledged = said.acknowledged.max(last);
        said.tried = said.tried.max(last);
        assert!(seed > 0 || said.acknowledged > 20, "{said:?}");
        assert!(mount("remount,size=64m"));
        let held = check(&path, &said.allowed());
        last = held.unwrap().0;
        // The disk is full again, with a little less space each time.
        assert!(mount(&format!("remount,size={}k", 100 + seed * 10)));
    }
    assert!(mount("remount,size=64m"));
    check(&path, &(last..=last)).unwrap();
}

fn scratch() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Returns the command of a writer under the limits that a line of the shell sets.
fn limited(limits: &str, writer: &Command) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{limits}; exec \"$@\""), "sh"]);
    command.arg(writer.get_program()).args(writer.get_args());
    command
}

fn a_log_goes_on_when_the_process_may_open_nothing_more() {
    let directory = scratch();
    let writer = writer_command("without descriptors", directory.path(), 0);
    // Without this limit there may be a million descriptors.
    assert!(limited("ulimit -n 64", &writer).status().unwrap().success());
}

fn without_descriptors(directory: &Path) {
    let config = WalConfig::builder().segment_bytes(4096).build().unwrap();
    let (wal, _) = Wal::open(directory, config).unwrap();
    let taken = Vec::from_iter(std::iter::from_fn(|| File::open("/dev/null").ok()));
    assert!(!taken.is_empty());
    let write = |batch: Batch<LogRecord>| block_on(wal.write(batch)).unwrap();
    for index in 1..=100 {
        write(Batch::from(put(index, 1000)));
        if index % 20 == 0 {
            let id = snapshot_id(1, index);
            let records = whole_snapshot(SnapshotSource::Taken, id, "contents").into_iter();
            let compaction = (index > 20).then(|| compact(index - 20));
            write(records.chain(compaction).collect());
        }
    }
    assert!(wal.stats().segments > 20);
    for after in 80..100 {
        let load = load_entries(after, 100, usize::MAX);
        let loaded = block_on(wal.load(load)).unwrap();
        assert!(matches!(loaded, Some(LogLoaded::Entries { .. })));
    }
    drop(taken);
}
