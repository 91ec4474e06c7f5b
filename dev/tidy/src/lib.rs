//! What synod promises about its own source tree, as rules that a test applies: dependency
//! direction, `no_std`, what a published crate carries, file lengths, forbidden words, documents
//! whose commands and links are right.
//!
//! A [`Tree`] is the text of every file that a rule may look at; a rule is a function from a tree to
//! complaints. So each rule is tried on a small tree that breaks it, besides the real one.

extern crate alloc;

mod copies;
mod documents;
mod folders;
mod layers;
mod lexer;
mod manifests;
mod manual;
mod modules;
mod published;
mod readmes;
mod sources;
mod tree;

pub use tree::{Package, Tree};

/// A rule: its name and what finds the places that break it.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// What it is called in a report.
    pub name: &'static str,
    /// One line for each place that breaks it.
    pub complaints: fn(&Tree) -> Vec<String>,
}

/// All rules.
pub const RULES: &[Rule] = &[
    rule("dependencies point one way", layers::direction),
    rule(
        "nothing depends on what is not published",
        layers::unpublished,
    ),
    rule("foreign dependencies are known ones", layers::foreign),
    rule("no_std crates say so", layers::no_std),
    rule("manifests inherit from the workspace", manifests::inherited),
    rule("unsafe code is forbidden", manifests::unsafe_forbidden),
    rule(
        "our own dev-dependencies name no version",
        manifests::dev_dependencies,
    ),
    rule("default features are small", manifests::default_features),
    rule("cargo test leaves nothing out", manifests::tests),
    rule("only criterion runs benches", manifests::benches),
    rule("tokio is optional", manifests::tokio),
    rule("published crates carry their files", published::files),
    rule("published crates describe themselves", published::metadata),
    rule(
        "the README is the crate documentation",
        published::readme_is_docs,
    ),
    rule("docs.rs shows the features of users", published::docs_rs),
    rule("one changelog has the versions", published::changelog),
    rule("links of a README work on every site", readmes::links),
    rule("examples of a README hide nothing", readmes::hidden_lines),
    rule("a README begins with a whole program", readmes::quick_start),
    rule(
        "directories in a README are there",
        readmes::named_directories,
    ),
    rule("only known foreign crates are exported", published::exports),
    rule("the top level has known folders", folders::known),
    rule("no two modules need each other", modules::circles),
    rule("core imports downwards", modules::layers),
    rule("a type's methods stand in few files", modules::methods),
    rule("the family has one time-out", copies::time_outs),
    rule("the family has one back-off", copies::back_offs),
    rule("no placeholders", sources::placeholders),
    rule("an ignored test has a reason", sources::ignored_tests),
    rule("no ignored documentation tests", sources::ignored_doc_tests),
    rule(
        "the README begins with the two commands",
        documents::commands,
    ),
    rule("code in the guide is compiled", documents::quotations),
    rule("links lead somewhere", documents::links),
    rule("the contents list each page", documents::contents),
    rule("doc comments link to no file", documents::comment_links),
    rule(
        "our only addresses are pages of the manual",
        manual::addresses,
    ),
    rule("each page becomes a module", manual::pages),
    rule("published crates link to pages", manual::named_pages),
    rule("synod links to its own manual", manual::own_links),
    rule("files that are named are there", documents::named_files),
];

const fn rule(name: &'static str, complaints: fn(&Tree) -> Vec<String>) -> Rule {
    Rule { name, complaints }
}
