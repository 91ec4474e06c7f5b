//! Keeps the figures of the documents equal to the committed results.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use synod_bench::data::{Report, write_file};
use synod_bench::{Result, ensure, fill_document};

use crate::{WORKSPACE, read_if_present};

const FIGURES: &str = "bench/results/figures.json";

/// Commits the named parts of a run, or all, to the documents. After an error, no file has changed.
pub fn publish(json: &Path, names: &[String]) -> Result {
    let mut parts = Report::read(json)?.parts;
    for name in names {
        let has_run = parts.iter().any(|part| part.name == *name);
        ensure!(has_run, "{} has no part `{name}`", json.display());
    }
    parts.retain(|part| names.is_empty() || names.contains(&part.name));

    let mut report = read_if_present(&in_checkout(FIGURES))?;
    parts.into_iter().for_each(|part| report.insert(part));
    for (path, text) in outdated(&report)? {
        write_file(&in_checkout(&path), &text)?;
        println!("rewritten: {path}");
    }
    report.write(&in_checkout(FIGURES))
}

/// Fails if a document differs from the committed results.
pub fn check() -> Result {
    let files = outdated(&Report::read(&in_checkout(FIGURES))?)?;
    let paths = Vec::from_iter(files.into_iter().map(|(path, _)| path)).join(", ");
    let remedy = format!("run `cargo compare --publish --json {FIGURES}`");
    ensure!(paths.is_empty(), "figures differ in {paths}: {remedy}");
    Ok(())
}

/// Returns the files that differ from the report, with the right text.
fn outdated(report: &Report) -> Result<Vec<(String, String)>> {
    for part in &report.parts {
        if let Some(flaw) = part.flaw() {
            return Err(format!("the part `{}` cannot be published. {flaw}", part.name).into());
        }
    }

    let mut git = Command::new("git");
    git.current_dir(in_checkout(""));
    let listing = git.args(["ls-files", "*.md"]).output()?;
    ensure!(listing.status.success(), "git cannot list the documents");

    let mut files = Vec::new();
    for path in String::from_utf8(listing.stdout)?.lines() {
        let fill = || fill_document(report, path, &fs::read_to_string(in_checkout(path))?);
        files.extend(fill().map_err(|error| format!("{path}: {error}"))?);
    }
    files.retain(|(path, new)| !fs::read_to_string(in_checkout(path)).is_ok_and(|old| old == *new));
    Ok(files)
}

fn in_checkout(path: &str) -> PathBuf {
    Path::new(WORKSPACE).with_file_name(path)
}
