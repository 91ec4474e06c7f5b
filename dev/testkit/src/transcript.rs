//! The runner of transcripts: files with commands to a cluster, the outputs of its nodes, and
//! claims about its state. `dev/testkit/transcripts.md` describes the language.
//!
//! A protocol adds its words by an implementation of [`Play`]. [`transcripts!`](crate::transcripts)
//! defines a test for each file, and [`teeth!`](crate::teeth) the tests of the runner with these
//! words.
#![allow(missing_debug_implementations, reason = "a cluster has closures")]

mod commands;
mod leaders;
mod names;
mod stage;
mod teeth;

use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

pub use leaders::Leaders;
pub use names::{Names, number, or_nothing};
pub use stage::{Done, Play, Stage};
pub use teeth::Teeth;

/// The prefix of a line with an output.
const SAID: &str = "> ";

/// Defines a test for each transcript in the crate's `tests/scenarios`, so that a failure names the
/// file, and a test that no file is missing. Each list of names begins with its [`Play`].
#[macro_export]
macro_rules! transcripts {
    ($($play:ty: $($name:ident)+;)+) => {
        const DIRECTORY: $crate::transcript::Directory =
            $crate::transcript::Directory(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenarios"));

        $($(#[test]
        fn $name() {
            DIRECTORY.check::<$play>(stringify!($name));
        })+)+

        #[test]
        fn every_file_is_a_test() {
            DIRECTORY.assert_contains_only(&[$($(stringify!($name)),+),+]);
        }
    };
}

/// The path of a directory with transcripts.
#[derive(Clone, Copy)]
pub struct Directory(pub &'static str);

impl Directory {
    /// Runs a transcript. With `SYNOD_REGENERATE=1`, rewrites its outputs instead of comparing
    /// them.
    pub fn check<P: Play>(self, name: &str) {
        let (file, text) = self.read(name);
        let rewrite = std::env::var("SYNOD_REGENERATE").is_ok_and(|value| value == "1");
        let mode = if rewrite { Mode::Rewrite } else { Mode::Check };
        match tell::<P>(&file, &text, mode, None) {
            Ok(told) if rewrite && told != text => std::fs::write(file, told).unwrap(),
            Ok(_) => {}
            Err(why) => panic!("\n{why}\n"),
        }
    }

    /// Checks that each planted bug breaks a claim or a law in its transcript. The outputs do not
    /// count, because they differ with almost any bug.
    pub fn assert_notices<P: Play>(self, table: &[(P::Bug, &str)]) {
        let is_missed = |(bug, name): &&(P::Bug, &str)| {
            let (file, text) = self.read(name);
            tell::<P>(&file, &text, Mode::Rewrite, None).expect("it passes without the bug");
            tell::<P>(&file, &text, Mode::Rewrite, Some(*bug)).is_ok()
        };
        let missed = Vec::from_iter(table.iter().filter(is_missed));
        assert!(missed.is_empty(), "not noticed: {missed:?}");
    }

    /// Checks that the directory has exactly these transcripts.
    pub fn assert_contains_only(self, names: &[&str]) {
        let entries = std::fs::read_dir(self.0).unwrap();
        let files = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let found = files.filter_map(|file| file.strip_suffix(".txt").map(String::from));
        let mut found = Vec::from_iter(found);
        let mut names = names.to_vec();
        found.sort_unstable();
        names.sort_unstable();
        assert_eq!(found, names);
    }

    /// Returns the path and the text of a transcript.
    fn read(self, name: &str) -> (String, String) {
        let path = Path::new(self.0).join(format!("{name}.txt"));
        let text = std::fs::read_to_string(&path).unwrap();
        (path.display().to_string(), text)
    }
}

/// The treatment of the outputs in a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The outputs must be those in the file.
    Check,
    /// The outputs replace those in the file.
    Rewrite,
}

/// Runs a transcript, with a bug in every node if there is one. Returns its text with the current
/// outputs, or the first failure with its file and line.
pub fn tell<P: Play>(
    file: &str,
    text: &str,
    mode: Mode,
    bug: Option<P::Bug>,
) -> Result<String, String> {
    let is_unwritten = !text.lines().any(|line| line.starts_with(SAID));
    let mut rewritten = String::new();
    let mut stage = None;
    let mut has_claim = false;
    let mut has_output = false;
    for line in parse(file, text)? {
        writeln!(rewritten, "{}", line.text).unwrap();
        if !line.is_command() {
            continue;
        }
        let place = format!("{file}:{}: {}", line.number, line.text);
        let told = play::<P>(&mut stage, line.text, bug);
        let told = told.map_err(|why| format!("{place}\n    {why}"))?;
        if mode == Mode::Check && !is_unwritten && told != line.expected {
            let diff = diff(&line.expected, &told);
            let legend = "(- as written, + as said now; SYNOD_REGENERATE=1 rewrites it)";
            return Err(format!("{place}\n{diff}{legend}"));
        }
        has_claim |= line.text.starts_with("expect ");
        has_output |= !told.is_empty();
        for said in told {
            writeln!(rewritten, "{SAID}{said}").unwrap();
        }
    }
    let flaw = if !has_claim {
        "a story without an `expect` claims nothing"
    } else if !has_output {
        "nothing is said in this story"
    } else if mode == Mode::Check && is_unwritten {
        "the outputs are missing: SYNOD_REGENERATE=1 writes them, for you to compare with the paper"
    } else {
        return Ok(rewritten);
    };
    Err(format!("{file}: {flaw}"))
}

/// A command with its outputs in the file, a comment, or an empty line.
struct Line<'a> {
    number: usize,
    text: &'a str,
    expected: Vec<&'a str>,
}

impl Line<'_> {
    fn is_command(&self) -> bool {
        !self.text.trim().is_empty() && !self.text.starts_with('#')
    }
}

fn parse<'a>(file: &str, text: &'a str) -> Result<Vec<Line<'a>>, String> {
    let mut lines: Vec<Line<'a>> = Vec::new();
    for (number, text) in (1..).zip(text.lines()) {
        match (text.strip_prefix(SAID), lines.last_mut()) {
            (Some(said), Some(line)) if line.is_command() => line.expected.push(said),
            (Some(_), _) => return Err(format!("{file}:{number}: this output follows no command")),
            (None, _) => lines.push(Line {
                number,
                text,
                expected: Vec::new(),
            }),
        }
    }
    Ok(lines)
}

/// Executes a command, and returns its outputs.
fn play<P: Play>(
    stage: &mut Option<Stage<P>>,
    command: &str,
    bug: Option<P::Bug>,
) -> Result<Vec<String>, String> {
    let words = Vec::from_iter(command.split_whitespace());
    let act = || match (stage.as_mut(), &words[..]) {
        (None, ["start", rest @ ..]) => {
            *stage = Some(Stage::start(rest, bug)?);
            Ok(Vec::new())
        }
        (None, _) => Err("a story begins with `start`".into()),
        (Some(_), ["start", ..]) => Err("the cluster has started already".into()),
        (Some(stage), _) => stage.act(command),
    };
    // The invariants of machines and clusters panic. The failure must name the line of the file.
    catch_unwind(AssertUnwindSafe(act)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(format!("panic: {}", text.unwrap_or_default()))
    })
}

/// Returns the difference of two texts by line, from their longest common subsequence.
fn diff(old: &[&str], new: &[String]) -> String {
    let mut shared = vec![vec![0_usize; new.len() + 1]; old.len() + 1];
    for (i, a) in old.iter().enumerate().rev() {
        for (j, b) in new.iter().enumerate().rev() {
            shared[i][j] = if a == b {
                shared[i + 1][j + 1] + 1
            } else {
                shared[i + 1][j].max(shared[i][j + 1])
            };
        }
    }
    let (mut i, mut j, mut text) = (0, 0, String::new());
    while i < old.len() || j < new.len() {
        if i < old.len() && j < new.len() && old[i] == new[j] {
            writeln!(text, "      {}", old[i]).unwrap();
            (i, j) = (i + 1, j + 1);
        } else if j == new.len() || (i < old.len() && shared[i + 1][j] >= shared[i][j + 1]) {
            writeln!(text, "    - {}", old[i]).unwrap();
            i += 1;
        } else {
            writeln!(text, "    + {}", new[j]).unwrap();
            j += 1;
        }
    }
    text
}
