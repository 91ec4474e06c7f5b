//! The manual in rustdoc. The build script of `synod` makes a module of each page of `docs/`, and
//! the other crates link to that module on docs.rs.

use crate::Tree;
use crate::documents::has_heading;
use crate::readmes::definitions;

/// The address of the module `manual`, without its scheme.
const MANUAL: &str = "docs.rs/synod/latest/synod/manual/";

/// The link through which the package of `synod` contains the pages.
const LINK: &str = "servers/synod/manual";

/// The package has the pages, and each page has a name of which the build script makes a module.
pub(crate) fn pages(tree: &Tree) -> Vec<String> {
    let is_plain = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        name.starts_with(|c: char| c.is_ascii_lowercase()) && name.chars().all(is_allowed)
    };
    let mut complaints = Vec::new();
    if tree.text(LINK).is_none() {
        complaints.push(format!("{LINK} must be a symbolic link to docs/"));
    }
    for (path, _) in tree.files("docs/", ".md") {
        let stem = path.trim_end_matches(".md");
        if !stem.trim_end_matches("/README").split('/').all(is_plain) {
            complaints.push(format!("{path}: use only a-z, 0-9 and `-` in its name"));
        }
        if tree.files(&format!("{stem}/"), ".md").next().is_some() {
            complaints.push(format!("{path} and the folder {stem} would be one module"));
        }
    }
    complaints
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
    let mut pages = tree.files("docs/", ".md");
    let (_, text) = pages.find(|(path, _)| {
        let stem = path.trim_start_matches("docs/").trim_end_matches(".md");
        format!("{stem}/").replace("README/", "").replace('-', "_") == folder
    })?;
    Some(text)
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
                if is_shown && line.contains("`docs/") {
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
