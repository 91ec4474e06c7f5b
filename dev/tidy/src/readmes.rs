//! The README of a published crate, which rustdoc, the registry and a git host all show.

use crate::Tree;
use crate::documents::{blocks, has_heading};

/// How an install line names the source of our crates, as long as no registry has them.
const SOURCE: &str = r#" --git "$SYNOD""#;

/// The beginnings by which a word in code font is known to be a path.
const DIRECTORIES: &[&str] = &["bench/", "docs/", "examples/", "tests/"];

/// Only links to a heading of the page and to the web work in all three places. A relative link is
/// dead in rustdoc, and a link to an item is dead everywhere else.
pub(crate) fn links(tree: &Tree) -> Vec<String> {
    complaints(tree, |_, text| {
        let mut found = Vec::new();
        // Every second part is code, since a fence has an odd number of backticks, too.
        let prose: String = text.split('`').step_by(2).collect();
        let mut targets = Vec::from_iter(definitions(text).map(|(_, target)| target));
        for (at, _) in prose.match_indices(']') {
            let label = prose[..at].rsplit('[').next().unwrap_or_default();
            let rest = &prose[at + 1..];
            let is_defined = definitions(text).any(|(defined, _)| defined == label);
            if let Some((target, _)) = rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
                targets.push(target);
            } else if !rest.starts_with('[') && !is_defined {
                let next = rest.lines().next().unwrap_or_default();
                found.push(format!("only rustdoc resolves the link before {next:?}"));
            }
        }
        for target in targets {
            if !target.starts_with("https://") && !has_heading(text, target) {
                found.push(format!("the link to {target} is dead somewhere"));
            }
        }
        found
    })
}

/// Returns the label and the target of each line `[label]: target`.
pub(crate) fn definitions(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines()
        .filter_map(|line| line.strip_prefix('[')?.split_once("]: "))
}

/// Only rustdoc hides the lines of an example that begin with `#`.
pub(crate) fn hidden_lines(tree: &Tree) -> Vec<String> {
    complaints(tree, |_, text| {
        let blocks = blocks(text);
        let examples = blocks.iter().filter(|(language, _)| is_rust(language));
        examples
            .flat_map(|(_, code)| code.lines().map(str::trim))
            .filter(|line| *line == "#" || line.starts_with("# "))
            .map(|line| format!("only rustdoc hides `{line}`"))
            .collect()
    })
}

/// Returns whether rustdoc takes a block for Rust, which it also does without a language.
fn is_rust(language: &str) -> bool {
    language.is_empty() || language.starts_with("rust") || language == "no_run"
}

/// The first block has the `cargo add` lines, and the second is a whole program, so that a reader
/// can try the two together in an empty crate.
pub(crate) fn quick_start(tree: &Tree) -> Vec<String> {
    complaints(tree, |name, text| {
        let blocks = blocks(text);
        let [("sh", install), ("rust" | "rust,no_run", program), ..] = blocks.as_slice() else {
            return vec!["the first two blocks must be `sh`, and `rust` or `rust,no_run`".into()];
        };
        let mut found = Vec::new();
        for line in install.lines() {
            if !line.starts_with("cargo add ") {
                found.push(format!("`{line}` is not a `cargo add`"));
            } else if line.starts_with("cargo add synod") && !line.contains(SOURCE) {
                found.push(format!("`{line}` lacks{SOURCE}"));
            }
        }
        if !install.contains(&format!("cargo add {name} ")) {
            found.push(format!("no line adds {name}"));
        }
        if !program.contains("fn main()") {
            found.push("the first example has no `fn main`".into());
        }
        found
    })
}

/// A README names directories in code font, since it cannot link to them.
pub(crate) fn named_directories(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for package in tree.published() {
        let path = package.path("README.md");
        let text = tree.text(&path).unwrap_or_default();
        for name in text.split('`').skip(1).step_by(2) {
            let name = name.trim_end_matches('/');
            let is_path = DIRECTORIES.iter().any(|top| name.starts_with(top));
            if is_path && !tree.has(name) && !tree.has(&package.path(name)) {
                complaints.push(format!("{path}: {name} is not there"));
            }
        }
    }
    complaints
}

/// Applies `check` to the name and the README of each published crate.
fn complaints(tree: &Tree, check: impl Fn(&str, &str) -> Vec<String>) -> Vec<String> {
    let mut complaints = Vec::new();
    for package in tree.published() {
        let path = package.path("README.md");
        for found in check(package.name(), tree.text(&path).unwrap_or_default()) {
            complaints.push(format!("{path}: {found}"));
        }
    }
    complaints
}
