//! What documents say.

use crate::Tree;

/// What a newcomer types.
const COMMANDS: [&str; 2] = [
    "cargo run -p synod-kv --no-default-features -- demo",
    "cargo test --workspace",
];

/// The first two code blocks of the README, each of one line.
pub(crate) fn commands(tree: &Tree) -> Vec<String> {
    let text = tree.text("README.md").unwrap_or_default();
    let mut blocks = blocks(text).into_iter();
    let mut complaints = Vec::new();
    for command in COMMANDS {
        let found = blocks.next();
        if found != Some(("sh", format!("{command}\n"))) {
            complaints.push(format!(
                "README.md: the block should be `sh` with `{command}`, it is {found:?}"
            ));
        }
    }
    complaints
}

/// The fenced blocks of a document: language and contents.
pub(crate) fn blocks(text: &str) -> Vec<(&str, String)> {
    let mut found = Vec::new();
    let mut open: Option<(&str, String)> = None;
    for line in text.lines() {
        match (line.trim_start().strip_prefix("```"), &mut open) {
            (Some(_), Some(_)) => found.extend(open.take()),
            (Some(language), None) => open = Some((language.trim(), String::new())),
            (None, Some((_, contents))) => {
                contents.push_str(line);
                contents.push('\n');
            }
            (None, None) => {}
        }
    }
    found
}

/// Links to files of the tree, and to their headings.
pub(crate) fn links(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for (path, text) in tree.files("", ".md") {
        let dir = path.rsplit_once('/').map_or("", |(dir, _)| dir);
        let mut fenced = false;
        for line in text.lines() {
            if line.trim_start().starts_with("```") {
                fenced = !fenced;
            }
            let targets = line.split("](").skip(1).filter(|_| !fenced);
            for link in targets.filter_map(|rest| rest.split(')').next()) {
                let (target, heading) = link.split_at(link.find('#').unwrap_or(link.len()));
                let to_file = !target.is_empty()
                    && !target.contains("://")
                    && !target.contains("::")
                    && (target.contains('.') || target.contains('/'));
                if to_file && !tree.has(&resolve(dir, target)) {
                    complaints.push(format!("{path}: {target} is not there"));
                }

                let page = match target {
                    "" => Some(text),
                    _ => tree.text(&resolve(dir, target)),
                };
                if !heading.is_empty() && page.is_some_and(|page| !has_heading(page, heading)) {
                    complaints.push(format!("{path}: {link} is not a heading"));
                }
            }
        }
    }
    complaints
}

/// Returns whether a link such as `#its-limits` leads to a heading of the page.
pub(crate) fn has_heading(page: &str, link: &str) -> bool {
    page.lines()
        .any(|line| line.starts_with('#') && anchor(line) == link)
}

/// Returns the target of a link to this heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase();
    let plain = title.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
    format!("#{}", plain.replace(' ', "-"))
}

/// The manual's table of contents links to each page. The results have a table of their own.
pub(crate) fn contents(tree: &Tree) -> Vec<String> {
    let contents = tree.text("docs/README.md").unwrap_or_default();
    tree.files("", ".md")
        .filter(|(path, _)| path.contains("docs/") && *path != "docs/README.md")
        .map(|(path, _)| format!("../{path}").replace("../docs/", ""))
        .filter(|page| !contents.contains(&format!("]({page})")))
        .map(|page| format!("docs/README.md has no link to {page}"))
        .collect()
}

/// The documentation of a crate is shown without the repository, so a relative link is dead there.
pub(crate) fn comment_links(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for package in tree.published() {
        for (path, text) in tree.files(&package.path("src/"), ".rs") {
            for (number, line) in text.lines().map(str::trim_start).enumerate() {
                if !line.starts_with("///") && !line.starts_with("//!") {
                    continue;
                }
                let links = line.split("](").skip(1).chain(line.split("]: ").skip(1));
                for target in links.filter_map(|rest| rest.split([')', '#', ' ']).next()) {
                    let is_file = target.contains('/') || target.ends_with(".md");
                    if is_file && !target.contains("://") {
                        complaints.push(format!("{path}:{}: a link to {target}", number + 1));
                    }
                }
            }
        }
    }
    complaints
}

/// Where a link in a document of `dir` leads.
fn resolve(dir: &str, target: &str) -> String {
    let mut parts: Vec<&str> = dir.split('/').filter(|part| !part.is_empty()).collect();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// Source files and pages that a comment or document names, as paths between backticks.
pub(crate) fn named_files(tree: &Tree) -> Vec<String> {
    let packages: Vec<_> = tree.members().into_iter().chain(tree.excluded()).collect();
    let mut complaints = Vec::new();
    for (path, text) in tree.files("", "") {
        let own = packages
            .iter()
            .find(|package| path.starts_with(&package.path("")));
        let beside = path.rsplit_once('/').map_or("", |(dir, _)| dir);
        for (number, line) in text.lines().enumerate() {
            let prose = path.ends_with(".md") || line.trim_start().starts_with("//");
            for name in line.split('`').skip(1).step_by(2).filter(|_| prose) {
                let is_there = tree.text(name).is_some()
                    || tree.text(&resolve(beside, name)).is_some()
                    || own.is_some_and(|package| tree.text(&package.path(name)).is_some())
                    || own.is_some_and(|p| tree.text(&p.path(&format!("src/{name}"))).is_some());
                if (is_path(name) && !is_there) || !has_function(tree, name) {
                    complaints.push(format!("{path}:{}: {name} is not there", number + 1));
                }
            }
        }
    }
    complaints
}

/// Returns `false` if `name` is a file and a function, joined by `::`, and no such file has that function.
fn has_function(tree: &Tree, name: &str) -> bool {
    let Some((file, function)) = name.split_once(".rs::") else {
        return true;
    };
    // Capitals are placeholders.
    if file.contains(char::is_uppercase) {
        return true;
    }
    let (file, function) = (format!("/{file}.rs"), format!("fn {function}"));
    let mut files = tree.files("", ".rs");
    files.any(|(path, text)| path.ends_with(&file) && text.contains(&function))
}

/// A source file or a page in a directory; one without is named after a pattern, not after itself.
fn is_path(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "/_-.".contains(c);
    // Other capitals are placeholders.
    let name = name.replace("README", "").replace("CHANGELOG", "");
    let is_file = name.ends_with(".rs") || name.ends_with(".md");
    is_file && name.contains('/') && !name.contains("..") && name.chars().all(plain)
}

/// Each block of Rust in these pages stands in a file that is compiled, apart from its layout.
pub(crate) fn quotations(tree: &Tree) -> Vec<String> {
    let bare = |text: &str| text.replace(|c: char| c.is_whitespace() || c == ',', "");
    let mut complaints = Vec::new();
    for (page, source) in [
        ("docs/using/guide.md", "servers/synod/examples/guide.rs"),
        (
            "docs/operating/backup.md",
            "servers/synod/examples/guide.rs",
        ),
        (
            "docs/operating/recovery.md",
            "servers/synod/examples/guide.rs",
        ),
        ("docs/operating/tls.md", "servers/synod/examples/guide.rs"),
        (
            "docs/using/upgrades.md",
            "servers/synod/tests/processes/upgrades.rs",
        ),
        (
            "docs/using/effects.md",
            "servers/synod/tests/processes/effects.rs",
        ),
        (
            "commit/docs/outbox.md",
            "adapters/postgres/tests/it/outbox/page.rs",
        ),
        (
            "commit/docs/sagas.md",
            "adapters/postgres/tests/it/saga/page.rs",
        ),
        ("docs/using/services.md", "examples/http/examples/shop.rs"),
        ("commit/docs/xa.md", "examples/bank/tests/it/page.rs"),
        (
            "leaderless/replicate/docs/replication.md",
            "leaderless/replicate/examples/manual.rs",
        ),
        (
            "docs/using/transport.md",
            "examples/transport/tests/it/page.rs",
        ),
        ("base/node/docs/own-io.md", "base/node/examples/own_io/"),
        (
            "docs/using/groups.md",
            "servers/synod/tests/processes/shards.rs",
        ),
        ("raft/docs/own-loop.md", "raft/examples/by_hand.rs"),
        ("docs/using/durable.md", "examples/sqlite/src/lib.rs"),
        ("docs/using/tables.md", "servers/synod/examples/tables.rs"),
        (
            "docs/using/testing.md#Testing without waiting",
            "servers/synod/examples/registry.rs",
        ),
        (
            "docs/using/testing.md#A cluster in memory",
            "servers/synod/examples/registry.rs",
        ),
        (
            "README.md",
            "servers/synod/README.md base/node/examples/own_io/",
        ),
    ] {
        // A source is a list of files and folders.
        let files = source.split(' ').flat_map(|path| tree.files(path, ""));
        let compiled = String::from_iter(files.map(|(_, text)| bare(text)));
        // With a heading, only that section counts.
        let (page, heading) = page.split_once('#').unwrap_or((page, ""));
        let sections = tree.text(page).unwrap_or_default().split("\n## ");
        let sections = sections.filter(|it| it.starts_with(heading));
        let blocks = sections.flat_map(|it| it.split("```"));
        for code in blocks.filter_map(|block| block.strip_prefix("rust\n")) {
            if !compiled.contains(&bare(code)) {
                let first = code.lines().next().unwrap_or_default();
                complaints.push(format!("{page}: the block at `{first}` is not in {source}"));
            }
        }
    }
    complaints
}
