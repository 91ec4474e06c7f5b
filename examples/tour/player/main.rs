//! Plays schedules on the real algorithms, and writes pages to step through.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command")]
#![allow(clippy::unwrap_used, reason = "the runner reports a panic")]

mod commit;
mod gossip;
mod lock;
mod nwr;
mod page;
mod paxos;
#[cfg(test)]
mod picture;
mod raft;
mod ring;
mod site;
#[cfg(test)]
mod tests;
mod zab;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use synod_testkit::transcript::{self, Algorithms, Done, Stage};

use commit::{Commit, ThreePhase, TwoPhase};

const ALGORITHMS: Algorithms = &[
    ("raft", Stage::<raft::RaftPlay>::open),
    ("paxos", Stage::<paxos::decree::DecreePlay>::open),
    ("multi-paxos", Stage::<paxos::log::LogPlay>::open),
    ("cas-paxos", Stage::<paxos::register::RegisterPlay>::open),
    ("zab", Stage::<zab::ZabPlay>::open),
    ("nwr", Stage::<nwr::Nwr>::open),
    ("gossip", Stage::<gossip::Gossip>::open),
    ("ring", ring::open),
    ("two-phase", Stage::<Commit<TwoPhase<false>>>::open),
    ("three-phase", Stage::<Commit<ThreePhase>>::open),
    ("paxos-commit", Stage::<Commit<TwoPhase<true>>>::open),
    ("lock", Stage::<lock::Locks>::open),
];

const USAGE: &str = "usage: cargo run -p synod-tour -- [NAME | FILE | --into DIRECTORY]
Plays a schedule, such as raft/figure_8, or a file of your own. Without one, lists all.
With --into, writes the pages of all to that directory instead of target/tour.";

fn main() {
    // The runner reports a broken invariant with the line of the schedule.
    std::panic::set_hook(Box::new(|_| {}));
    let done = match &Vec::from_iter(std::env::args_os().skip(1))[..] {
        [] => list(&pages()),
        [flag, directory] if flag == "--into" => list(directory.as_ref()),
        [flag] if flag == "--help" || flag == "-h" => return println!("{USAGE}"),
        [argument] => play(argument),
        _ => Err(USAGE.into()),
    };
    if let Err(why) = done {
        eprintln!("{why}");
        std::process::exit(1);
    }
}

fn list(directory: &Path) -> Done {
    let index = site::write_all(directory)?;
    println!("{}", schedules().join("\n"));
    println!("\n{USAGE}\nOpen {}", site::address(&index));
    Ok(())
}

/// Writes the page of a schedule or of another file, also if a line fails.
fn play(argument: &OsStr) -> Done {
    let name = schedules().into_iter().find(|name| argument == &**name);
    let file = name.as_deref().map_or_else(|| argument.into(), path_of);
    let path = file.display().to_string();
    let text = load(&file).map_err(|why| format!("{why}\n{USAGE}"))?;
    let lines = transcript::play(ALGORITHMS, &text);
    if !lines.iter().any(transcript::Line::is_command) {
        return Err(format!("{path} has no command, such as `start raft A B C`"));
    }

    // Each page links to the index, which links to all others.
    site::write_all(&pages())?;
    let page = match name {
        Some(name) => site::page_of(&pages(), &name),
        None => site::write_own(&pages(), &file, &lines)?,
    };
    println!("Played {path}\nOpen {}", site::address(&page));
    let failures = lines.iter().filter_map(|line| line.surprise(&path));
    failures
        .reduce(|all, one| all + "\n" + &one)
        .map_or(Ok(()), Err)
}

fn save(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, text)
}

/// Returns the names of all schedules, in order.
fn schedules() -> Vec<String> {
    let within = |folder| fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names = Vec::new();
    for folder in within(root().join("examples/tour/schedules")) {
        for file in within(folder.path()).map(|it| it.file_name()) {
            let name = format!("{}/{}", folder.file_name().display(), file.display());
            names.extend(name.strip_suffix(".txt").map(String::from));
        }
    }
    names.sort();
    names
}

#[cfg(test)]
fn read(name: &str) -> String {
    load(&path_of(name)).unwrap()
}

fn load(file: &Path) -> Result<String, String> {
    let bytes = fs::read(file).map_err(|why| why.to_string());
    let text = bytes.and_then(|bytes| Ok(decode(&bytes)?));
    text.map_err(|why| format!("cannot read {}: {why}", file.display()))
}

/// Reads UTF-8, or UTF-16 with a byte-order mark, and unifies the line ends.
fn decode(bytes: &[u8]) -> Result<String, &'static str> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed || text.contains('\0') {
        return Err("it is not UTF-8, or has a NUL byte; save it as UTF-8");
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn path_of(name: &str) -> PathBuf {
    root().join(format!("examples/tour/schedules/{name}.txt"))
}

fn pages() -> PathBuf {
    root().join("target/tour")
}

fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
