//! The runner of transcripts: files with commands to a cluster, the outputs of its nodes, and
//! claims about its state. `dev/testkit/transcripts.md` describes the language.
//!
//! An algorithm adds its words by an implementation of [`Play`] or [`Scene`], in `examples/tour`.
#![allow(missing_debug_implementations, reason = "a cluster has closures")]

mod commands;
mod leaders;
mod names;
mod scene;
mod stage;
mod teeth;
mod witness;

use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use leaders::Leaders;
pub use names::{Names, no_claim, number, or_nothing};
pub use scene::{Algorithms, Flight, Frame, Open, Row, Scene, Testimony, bug_named};
pub use stage::{Done, Play, Stage};
pub use teeth::Teeth;

/// The prefix of a line with an output.
const SAID: &str = "> ";

/// Plays a transcript, whatever outputs it has recorded, and returns the lines that were played.
///
/// A failed command or law ends the run, unless a bug is planted: its damage is worth seeing.
pub fn play(algorithms: Algorithms, text: &str) -> Vec<Line<'_>> {
    let mut played: Vec<Line<'_>> = Vec::new();
    let mut scene: Option<Box<dyn Scene>> = None;
    let mut bug = None;
    for mut line in parse(text) {
        let words = line.words();
        let result = caught(|| {
            match (&mut scene, &words[..]) {
                (_, []) | (Some(_), ["picture", _, ..]) => {}
                (None, ["plant", name]) if bug.is_none() => bug = Some(*name),
                (_, ["plant", ..]) => return Err("one `plant BUG` may precede `start`".into()),
                (None, _) => scene = Some(start(algorithms, &words, bug)?),
                (Some(_), ["start", ..]) => return Err("the cluster has started already".into()),
                (Some(scene), _) => line.told = scene.act(&words.join(" "))?,
            }
            Ok(())
        });
        if let Some(scene) = scene.as_mut().filter(|_| line.is_command()) {
            // A node that has panicked may have no state to show.
            line.frames = caught(|| Ok(scene.frames(line.told.clone()))).unwrap_or_default();
        }

        // A `start` that fails only with the bug is the mistake of the `plant` line.
        if result.is_err()
            && scene.is_none()
            && caught(|| start(algorithms, &words, None)).is_ok()
            && let Some(plant) = played.iter_mut().find(|it| it.is_command())
        {
            plant.failure = result.err();
            break;
        }

        let is_planted = scene.is_some() && bug.is_some();
        let goes_on = result.is_ok() || is_planted || words[0] == "expect";
        line.failure = result.err();
        if let Some(why) = line.failure.as_ref().filter(|_| is_planted) {
            line.told = Vec::from_iter(why.lines().map(|part| format!("FAILS: {part}")));
        }
        played.push(line);
        if !goes_on {
            break;
        }
    }
    played
}

/// The treatment of the outputs in a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The outputs must be those in the file.
    Check,
    /// The outputs replace those in the file.
    Rewrite,
}

/// Judges a run as a test. Returns its text with the current outputs, or the first failure with its
/// file and line.
pub fn tell(file: &str, lines: &[Line<'_>], mode: Mode) -> Result<String, String> {
    let has = |word| lines.iter().any(|line| line.words().starts_with(&[word]));
    let is_unwritten = lines.iter().all(|line| line.expected.is_empty());
    let mut rewritten = String::new();
    for line in lines {
        writeln!(rewritten, "{}", line.text).unwrap();
        let place = format!("{file}:{}: {}", line.number, line.text);
        if line.text.starts_with(SAID) {
            return Err(format!("{place}\n    this output follows no command"));
        }
        if let Some(failure) = line.surprise(file).filter(|_| line.told.is_empty()) {
            return Err(failure);
        }
        if mode == Mode::Check && !is_unwritten && line.told != line.expected {
            let diff = diff(&line.expected, &line.told);
            let legend = "(- as written, + as said now; SYNOD_REGENERATE=1 rewrites it)";
            return Err(format!("{place}\n{diff}{legend}"));
        }
        for said in &line.told {
            writeln!(rewritten, "{SAID}{said}").unwrap();
        }
    }
    let flaw = if !has("expect") {
        "a story without an `expect` claims nothing"
    } else if has("plant") && lines.iter().all(|line| line.failure.is_none()) {
        "the planted bug breaks no claim and no law"
    } else if lines.iter().all(|line| line.told.is_empty()) {
        "nothing is said in this story"
    } else if mode == Mode::Check && is_unwritten {
        "the outputs are missing: SYNOD_REGENERATE=1 writes them, for you to compare with the paper"
    } else {
        return Ok(rewritten);
    };
    Err(format!("{file}: {flaw}"))
}

/// A command with its outputs in the file, a comment, or an empty line.
#[derive(Default)]
pub struct Line<'a> {
    /// Its number in the file, from 1.
    pub number: usize,
    /// Its text, without the space around it.
    pub text: &'a str,
    /// The moments of its command.
    pub frames: Vec<Frame>,
    /// The mistake in it, or the claim or law that it broke.
    pub failure: Option<String>,
    expected: Vec<&'a str>,
    told: Vec<String>,
}

impl<'a> Line<'a> {
    /// Returns the words of its command, up to a comment or an output.
    pub fn words(&self) -> Vec<&'a str> {
        let words = self.text.split_whitespace();
        Vec::from_iter(words.take_while(|it| !it.starts_with('#') && !self.text.starts_with('>')))
    }

    /// Returns whether it has a command.
    pub fn is_command(&self) -> bool {
        !self.words().is_empty()
    }

    /// Returns its text, if it is a comment that has one.
    pub fn comment(&self) -> Option<&'a str> {
        Some(self.text.strip_prefix('#')?.trim()).filter(|text| !text.is_empty())
    }

    /// Describes its failure, unless the file records it as the effect of a planted bug.
    pub fn surprise(&self, file: &str) -> Option<String> {
        let is_recorded = !self.told.is_empty() && self.told == self.expected;
        let why = self.failure.as_ref().filter(|_| !is_recorded)?;
        Some(format!("{file}:{}: {}\n    {why}", self.number, self.text))
    }
}

fn parse(text: &str) -> Vec<Line<'_>> {
    let mut lines: Vec<Line<'_>> = Vec::new();
    for (number, text) in (1..).zip(text.lines().map(str::trim)) {
        match (text.strip_prefix(SAID), lines.last_mut()) {
            (Some(said), Some(line)) if line.is_command() => line.expected.push(said),
            _ => lines.push(Line {
                number,
                text,
                ..Line::default()
            }),
        }
    }
    lines
}

fn start(known: Algorithms, words: &[&str], bug: Option<&str>) -> Result<Box<dyn Scene>, String> {
    for &(name, open) in known {
        if let Some(rest) = words.strip_prefix(&["start", name]) {
            return open(rest, bug);
        }
    }
    let names = Vec::from_iter(known.iter().map(|(name, _)| *name)).join(", ");
    Err(format!("a schedule begins with `start` and one of {names}"))
}

/// The invariants of machines and clusters panic. The failure must name the line of the file.
fn caught<T>(act: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(act)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(format!("a check fails: {}", text.unwrap_or_default()))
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
