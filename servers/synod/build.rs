//! Turns the pages of the manual into the documentation of the module `manual`.
//!
//! Only rustdoc reads the result. A page that cannot be read is left out, so that the manual never
//! fails a build.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// Cargo builds this crate and its dependents again after each run of this script. The script
/// therefore watches the pages only if this variable is set.
const WATCH: &str = "SYNOD_WATCH_MANUAL";

/// The root of this crate, which says which items and modules a page can link to.
const LIBRARY: &str = include_str!("src/lib.rs");

/// The published crates at the top of the repository, and the folders that have the other ones.
const CRATES: &[&str] = &[
    "commit", "hashring", "lock", "paxos", "quorum", "raft", "zab",
];
const GROUPS: &[&str] = &["adapters", "base", "leaderless", "servers"];

/// Anchors that rustdoc uses itself. It adds `-1` to the anchor of such a heading.
const RESERVED: &[&str] = &["fields", "help", "layout", "search", "settings", "variants"];

/// The pages have fragments of Rust, and words such as `<name>`, that are not written for rustdoc.
const LINTS: &str = "#![allow(rustdoc::bare_urls, rustdoc::invalid_html_tags, \
    rustdoc::invalid_rust_codeblocks, rustdoc::redundant_explicit_links)]";

fn main() {
    // A checkout on Windows may have a plain file in place of the link `manual`. Above a vendored
    // copy of such a checkout, `docs` belongs to another project.
    let places = [
        PathBuf::from("manual"),
        ["..", "..", "docs"].iter().collect(),
    ];
    let is_ours = |place: &PathBuf| place.join("internals/replica.md").is_file();
    let root = places.into_iter().find(is_ours);

    println!("cargo::rerun-if-env-changed={WATCH}");
    if let (Some(root), Some(_)) = (&root, env::var_os(WATCH)) {
        println!("cargo::rerun-if-changed={}", root.display());
    }

    let content = match &root {
        Some(root) => folder(root, ""),
        None => "//! This copy of the crate has no manual.\n".into(),
    };
    if let Some(out) = env::var_os("OUT_DIR") {
        let source = format!("pub mod manual {{\n{LINTS}\n{content}}}\n");
        _ = fs::write(Path::new(&out).join("manual.rs"), source);
    }
}

/// Returns the content of the module for `dir`: its README, and a module for each page and folder.
/// Returns nothing if the folder has no pages. `dir` is empty or ends with a slash.
fn folder(root: &Path, dir: &str) -> String {
    let entries = fs::read_dir(root.join(dir)).into_iter().flatten().flatten();
    let mut names = Vec::from_iter(entries.filter_map(|it| it.file_name().into_string().ok()));
    names.sort();

    let mut modules = String::new();
    for name in names {
        let (stem, content) = match name.strip_suffix(".md") {
            Some(stem) => (stem, page(root, dir, &name).unwrap_or_default()),
            None => (name.as_str(), folder(root, &format!("{dir}{name}/"))),
        };
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
        if !content.is_empty() && stem.starts_with(char::is_lowercase) && stem.chars().all(is_plain)
        {
            modules += &format!("pub mod r#{} {{\n{content}}}\n", stem.replace('-', "_"));
        }
    }
    match page(root, dir, "README.md") {
        Some(front) => front + &modules,
        None if modules.is_empty() => modules,
        None => {
            let name = dir.trim_end_matches('/');
            format!("//! The part *{name}* of [the manual](crate::manual).\n{modules}")
        }
    }
}

/// Returns a page as the attribute that documents its module.
fn page(root: &Path, dir: &str, name: &str) -> Option<String> {
    let source = fs::read_to_string(root.join(dir).join(name)).ok()?;
    let mut page = Page {
        root,
        dir,
        appendix: String::new(),
    };
    let mut text = String::new();
    let mut paragraph = String::new();
    let mut is_code = false;
    for line in source.lines().chain([""]) {
        let is_fence = line.trim_start().starts_with("```");
        if !is_code && !is_fence && !line.is_empty() {
            paragraph += line;
            paragraph.push('\n');
            continue;
        }
        text += &page.prose(&paragraph);
        paragraph.clear();
        text += line;
        // Rustdoc takes a block without a language for Rust.
        if !is_code && line.trim() == "```" {
            text += "text";
        }
        text.push('\n');
        is_code ^= is_fence;
    }
    Some(format!("#![doc = {:?}]\n", text + &page.appendix))
}

/// A page whose links are being translated.
struct Page<'a> {
    root: &'a Path,
    dir: &'a str,
    /// The pictures and settings that the page links to. Rustdoc copies no files, so they follow
    /// the page.
    appendix: String,
}

impl Page<'_> {
    /// Translates the links of a paragraph, and escapes the brackets that begin none.
    fn prose(&mut self, mut rest: &str) -> String {
        let mut text = String::new();
        while let Some(at) = rest.find(['`', '\\', '[']) {
            text += &rest[..at];
            rest = &rest[at..];
            if let Some((label, target, after)) = split_link(rest) {
                match text.ends_with('!') {
                    true => text += &format!("[{label}]({})", self.picture(target)),
                    false => text += &self.link(label, target),
                }
                rest = after;
                continue;
            }
            if rest.starts_with('[') {
                text.push('\\');
            }
            let (literal, after) = rest.split_at(literal_length(rest));
            text += literal;
            rest = after;
        }
        text + rest
    }

    /// Returns a link that works in rustdoc, or else the label with the path as its tooltip.
    fn link(&mut self, label: &str, target: &str) -> String {
        if target.contains("://") {
            return format!("[{label}]({target})");
        }
        let (file, heading) = target.split_once('#').unwrap_or((target, ""));
        let anchor = match heading {
            "" => String::new(),
            _ if RESERVED.contains(&heading) => format!("#{heading}-1"),
            _ => format!("#{heading}"),
        };
        let path = resolve(&format!("docs/{}", self.dir), file);
        let address = match path.strip_prefix("docs/") {
            _ if file.is_empty() => Some(anchor),
            Some(page) if page.ends_with(".md") => Some(module(page) + &anchor),
            Some(_) => self.attach(file),
            None => in_a_crate(&path, label, &anchor),
        };
        match address {
            Some(address) => format!("[{label}]({address})"),
            None => format!("<abbr title=\"{path} in the repository\">{label}</abbr>"),
        }
    }

    /// Adds a picture or a file of settings to the appendix, and returns its anchor there.
    fn attach(&mut self, file: &str) -> Option<String> {
        let name = file.rsplit('/').next()?;
        let content = match name.rsplit_once('.')?.1 {
            "svg" | "png" => format!("![{name}]({})", self.picture(file)),
            "yaml" | "service" => {
                let text = fs::read_to_string(self.root.join(self.dir).join(file)).ok()?;
                format!("```text\n{}\n```", text.trim_end())
            }
            _ => return None,
        };
        let heading = format!("\n## Appendix: `{name}`\n");
        if !self.appendix.contains(&heading) {
            self.appendix += &format!("{heading}\n{content}\n");
        }
        Some(format!("#appendix-{}", name.replace('.', "")))
    }

    /// Returns an address that contains the picture itself.
    fn picture(&self, file: &str) -> String {
        let Ok(bytes) = fs::read(self.root.join(self.dir).join(file)) else {
            return file.into();
        };
        let is_svg = file.ends_with(".svg");
        let mut address = format!("data:image/{},", if is_svg { "svg+xml" } else { "png" });
        for byte in bytes {
            match byte.is_ascii_alphanumeric() || b"-./:=".contains(&byte) {
                true => address.push(byte.into()),
                false => address += &format!("%{byte:02X}"),
            }
        }
        address
    }
}

/// Splits `[label](target)` from the beginning of a text.
fn split_link(text: &str) -> Option<(&str, &str, &str)> {
    let inner = text.strip_prefix('[')?;
    let mut end = 0;
    while !inner[end..].starts_with(['[', ']']) {
        end += literal_length(inner.get(end..).filter(|rest| !rest.is_empty())?);
    }
    let (target, after) = inner[end..].strip_prefix("](")?.split_once(')')?;
    Some((&inner[..end], target, after))
}

/// Returns the length of the code span, the escape or the character with which a text begins.
fn literal_length(text: &str) -> usize {
    let (ticks, code) = text.split_at(text.len() - text.trim_start_matches('`').len());
    if !ticks.is_empty() {
        return ticks.len() + code.find(ticks).map_or(0, |end| end + ticks.len());
    }
    let characters = if text.starts_with('\\') { 2 } else { 1 };
    text.chars().take(characters).map(char::len_utf8).sum()
}

/// Returns the path in the repository of a link that stands in `dir`.
fn resolve(dir: &str, target: &str) -> String {
    let mut parts = Vec::new();
    for part in dir.split('/').chain(target.split('/')) {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Returns the module of a page. A README is the module of its folder.
fn module(page: &str) -> String {
    let names = page.trim_end_matches(".md").split('/');
    let names = names.filter(|name| *name != "README");
    names.fold("crate::manual".into(), |path, name| {
        format!("{path}::{}", name.replace('-', "_"))
    })
}

/// Returns the address of the documentation for a README or a source file of a published crate.
fn in_a_crate(path: &str, label: &str, anchor: &str) -> Option<String> {
    let (name, file) = match path.split_once('/')? {
        (group, rest) if GROUPS.contains(&group) => rest.split_once('/')?,
        (name, file) if CRATES.contains(&name) => (name, file),
        _ => return None,
    };
    let is_path = |code: &&str| {
        code.chars()
            .all(|c| c.is_alphanumeric() || "_:".contains(c))
    };
    let code = label.strip_prefix('`').and_then(|it| it.strip_suffix('`'));
    let item = code.filter(is_path);

    if name == "synod" {
        return match file {
            "README.md" => Some(format!("crate{anchor}")),
            _ => in_this_crate(file.strip_prefix("src/")?, item),
        };
    }
    let package = format!("synod-{name}");
    let library = package.replace('-', "_");
    let front = format!("https://docs.rs/{package}/latest/{library}/index.html");
    match file {
        "README.md" => Some(front + anchor),
        // A file does not tell the public path of an item, but the search of its crate finds it.
        _ if file.starts_with("src/") => Some(format!("{front}?search={}", item?)),
        _ => None,
    }
}

/// Returns the path of `item` if it is public, or else that of the public module around `file`.
fn in_this_crate(file: &str, item: Option<&str>) -> Option<String> {
    let is_module = |name: &str| LIBRARY.contains(&format!("\npub mod {name};"));
    let is_exported = |name: &str| {
        let exports = LIBRARY.lines().filter(|line| line.starts_with("pub use "));
        let mut words = exports.flat_map(|line| line.split([' ', ':', ',', ';', '{', '}']));
        name.starts_with(char::is_uppercase) && words.any(|word| word == name)
    };
    let item = item.unwrap_or_default().trim_start_matches("synod::");
    let first = item.split("::").next()?;
    if is_module(first) || is_exported(first) {
        return Some(format!("crate::{item}"));
    }
    let module = file.split(['/', '.']).next()?;
    is_module(module).then(|| format!("crate::{module}"))
}
