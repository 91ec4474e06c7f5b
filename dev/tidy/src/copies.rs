//! Second copies of what `synod-time` has.
//!
//! The rules know the usual spellings, and so stop a copy that is made by habit. A review must find
//! the others.

use crate::Tree;
use crate::lexer::code_only;

/// Ways to wait for the first of several futures.
const RACES: &[&str] = &["select(", "select!", "select_biased!", ".race(", ".or("];

/// Ways to double a number again and again, without white space.
const DOUBLINGS: &[&str] = &[
    "(1<<",
    "(2<<",
    "=1<<",
    "2_u32.",
    "2_u64.",
    "2u32.",
    "2u64.",
    "*=2",
    "*2).min(",
    ".min(2*",
    "mul(2).min(",
];

/// Parts of the names that a back-off uses.
const PAUSES: &[&str] = &[
    "attempt", "backoff", "delay", "failure", "interval", "pause", "retr", "timeout", "wait",
];

/// No library races work against a timer of its own: it would forget that busy work starves the
/// timer.
pub(crate) fn time_outs(tree: &Tree) -> Vec<String> {
    find(tree, "use `synod_time::timeout`", |statements, at| {
        let statement = &statements[at];
        // The timer may have a name of its own, from the statement before.
        let timer = at.checked_sub(1).and_then(|at| timer_name(&statements[at]));
        let has_timer =
            statement.contains("sleep") || timer.is_some_and(|it| statement.contains(it));
        let is_race = RACES.iter().any(|race| statement.contains(race));
        is_race && has_timer || statement.contains("tokio::time::") && statement.contains("timeout")
    })
}

/// No library doubles a pause by itself: it would forget the limit, the overflow or the jitter.
pub(crate) fn back_offs(tree: &Tree) -> Vec<String> {
    find(tree, "use `synod_time::Backoff`", |statements, at| {
        let has_any = |words: &[&str]| words.iter().any(|word| statements[at].contains(word));
        has_any(DOUBLINGS) && has_any(PAUSES)
    })
}

/// Returns the variable of a statement such as `let alarm = clock.sleep_until(at)`.
fn timer_name(statement: &str) -> Option<&str> {
    let (before, value) = statement.split_once('=')?;
    let name = before.rsplit_once("let")?.1.trim_start_matches("mut");
    (value.contains("sleep") && !value.contains(".await")).then_some(name)
}

/// Complains of each statement of a published library for which `is_copy` holds. It gets all
/// statements of the file without white space, and the index of one.
fn find(tree: &Tree, advice: &str, is_copy: fn(&[String], usize) -> bool) -> Vec<String> {
    let mut complaints = Vec::new();
    for package in tree.published() {
        if package.name() == "synod-time" {
            continue;
        }
        for (path, text) in tree.files(&package.path("src/"), ".rs") {
            let code = code_only(text);
            // A statement ends at a semicolon, and none spans an empty line.
            let parts = code.split_inclusive(';');
            let parts = Vec::from_iter(parts.flat_map(|part| part.split_inclusive("\n\n")));
            let bare = |part: &&str| part.replace(char::is_whitespace, "");
            let statements = Vec::from_iter(parts.iter().map(bare));
            let mut line = 1;
            for (at, part) in parts.iter().enumerate() {
                line += part.matches('\n').count();
                if is_copy(&statements, at) {
                    complaints.push(format!("{path}:{line}: {advice}"));
                }
            }
        }
    }
    complaints
}
