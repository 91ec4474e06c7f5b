//! Keeps the figures of the documents equal to the committed results.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use synod_bench::data::{Report, write_file};
use synod_bench::{Result, fill_document};

use crate::{WORKSPACE, read_if_present};

const FIGURES: &str = "docs/results/figures.json";

/// Commits the named parts of a run, or all, to the documents. After an error, no file has changed.
pub fn publish(json: &Path, names: &[String]) -> Result {
    let mut parts = Report::read(json)?.parts;
    if let Some(name) = names
        .iter()
        .find(|&name| parts.iter().all(|part| part.name != *name))
    {
        return Err(format!("{} has no part `{name}`", json.display()).into());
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
    if paths.is_empty() {
        return Ok(());
    }
    Err(format!("figures differ in {paths}: run `cargo compare --publish --json {FIGURES}`").into())
}

/// Returns the files that differ from the report, with the right text.
fn outdated(report: &Report) -> Result<Vec<(String, String)>> {
    for part in &report.parts {
        if let Some(flaw) = part.flaw() {
            return Err(format!("the part `{}` cannot be published. {flaw}", part.name).into());
        }
    }

    let mut git = Command::new("git");
    let listing = git
        .args(["ls-files", "*.md"])
        .current_dir(in_checkout(""))
        .output()?;
    if !listing.status.success() {
        return Err("git cannot list the documents of this checkout".into());
    }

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
