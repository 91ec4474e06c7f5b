//! The manual in rustdoc. `synod` has a module for each page, and the other crates link to that
//! module on docs.rs.

use crate::Tree;
use crate::documents::has_heading;
use crate::readmes::definitions;

/// The address of the module `manual`, without its scheme.
const MANUAL: &str = "docs.rs/synod/latest/synod/manual/";

/// The file that gives each page its module.
const MODULES: &str = "servers/synod/src/manual.rs";

/// Each page has a module, and each module has a page.
pub(crate) fn pages(tree: &Tree) -> Vec<String> {
    let modules = modules(tree);
    let mut complaints = Vec::new();
    for (path, _) in tree.files("", ".md") {
        let is_page = path.contains("docs/") || path.starts_with("bench/results/");
        if is_page && !modules.iter().any(|(page, _)| *page == path) {
            complaints.push(format!("{MODULES} has no `page!` for {path}"));
        }
    }
    for (page, _) in modules {
        if tree.text(page).is_none() {
            complaints.push(format!("{MODULES}: {page} is not there"));
        }
    }
    complaints
}

/// Returns each page with the folder of its module in rustdoc, such as `using/own_io/`.
fn modules(tree: &Tree) -> Vec<(&str, String)> {
    let mut modules = vec![("docs/README.md", String::new())];
    let mut part = String::new();
    for line in tree.text(MODULES).unwrap_or_default().lines() {
        let words = line.split([' ', ',', '"']).filter(|word| !word.is_empty());
        match Vec::from_iter(words)[..] {
            ["pub", "mod", name, "{"] => part = format!("{name}/"),
            ["}"] => part.clear(),
            ["page!", "{", name, page, "}"] => modules.push((page, format!("{part}{name}/"))),
            ["#![doc", "=", "text!(", page, _] => modules.push((page, part.clone())),
            _ => {}
        }
    }
    modules
}

/// The project has no public host, so a web address with its name would belong to a stranger. The
/// exceptions are the pages of the manual on docs.rs, which the publication of `synod` creates.
pub(crate) fn addresses(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for (path, text) in tree.files("", "") {
        for rest in text.split("https://").skip(1) {
            let is_end = |c: char| c.is_whitespace() || ")>\"`".contains(c);
            let address = rest.split(is_end).next().unwrap_or_default();
            if !address.contains("synod") {
                continue;
            }
            let Some((folder, anchor)) = split_address(address) else {
                complaints.push(format!("{path}: {address} is not ours"));
                continue;
            };
            match page(tree, folder) {
                None => complaints.push(format!("{path}: {address} is not a page")),
                Some(page) if !anchor.is_empty() && !has_heading(page, anchor) => {
                    complaints.push(format!("{path}: {address} is not a heading"));
                }
                Some(_) => {}
            }
        }
    }
    complaints
}

/// Splits an address in the manual into its folder, such as `using/own_io/`, and its anchor.
fn split_address(address: &str) -> Option<(&str, &str)> {
    address.strip_prefix(MANUAL)?.split_once("index.html")
}

/// Returns the text of the page that rustdoc writes into `folder`.
fn page<'a>(tree: &'a Tree, folder: &str) -> Option<&'a str> {
    let (path, _) = modules(tree).into_iter().find(|(_, it)| it == folder)?;
    tree.text(path)
}

/// A reader of a published crate has no repository, and cannot open a page by its path. Only a
/// comment may name a page on the internals, since its reader is a contributor.
pub(crate) fn named_pages(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for package in tree.published() {
        let readme = package.path("README.md");
        let sources = package.path("src/");
        for (path, text) in tree.files(&readme, "").chain(tree.files(&sources, ".rs")) {
            for (number, line) in text.lines().map(str::trim_start).enumerate() {
                let is_comment = line.starts_with("///") || line.starts_with("//!");
                let is_shown = path == readme || (is_comment && !line.contains("`dev/docs/"));
                if is_shown && (line.contains("`docs/") || line.contains("/docs/")) {
                    let number = number + 1;
                    complaints.push(format!("{path}:{number}: link to the page in {MANUAL}"));
                }
            }
        }
    }
    complaints
}

/// In rustdoc, the README of `synod` leads to the manual of its own version, also without the web.
pub(crate) fn own_links(tree: &Tree) -> Vec<String> {
    let readme = tree.text("servers/synod/README.md").unwrap_or_default();
    let library = tree.text("servers/synod/src/lib.rs").unwrap_or_default();
    let before_readme = library.split("#![doc").next().unwrap_or_default();
    let mut complaints = Vec::new();
    for (label, target) in definitions(readme) {
        let Some((folder, anchor)) = split_address(target.trim_start_matches("https://")) else {
            continue;
        };
        let module = format!("crate/manual/{folder}");
        let module = module.trim_end_matches('/').replace('/', "::");
        let wanted = format!("//! [{label}]: {module}{anchor}");
        if !before_readme.lines().any(|line| line == wanted) {
            complaints.push(format!("servers/synod/src/lib.rs lacks `{wanted}`"));
        }
    }
    complaints
}
