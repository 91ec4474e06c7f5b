//! Each rule complains of a tree that breaks it, and only that rule of the right place.

use synod_tidy::{RULES, Tree};

use crate::model::{good, manifest};

/// A rule, what is done to the good tree, and a word of the complaint.
type Case = (&'static str, fn(&mut Tree), &'static str);

const CASES: &[Case] = &[
    (
        "only criterion runs benches",
        |tree| tree.put("raft/src/main.rs", ""),
        "`bin` lacks `bench = false`",
    ),
    (
        "the top level has known folders",
        |tree| tree.put("queue/Cargo.toml", ""),
        "queue/ belongs in",
    ),
    (
        "cargo test leaves nothing out",
        |tree| replace(tree, "raft/Cargo.toml", "[lib]", "[lib]\ndoctest = false"),
        "raft/Cargo.toml: `lib` has `doctest = false`",
    ),
    (
        "cargo test leaves nothing out",
        |tree| replace(tree, "raft/Cargo.toml", "\"long\"", "\"slow\""),
        "raft/Cargo.toml: `test` has `test = false`",
    ),
    (
        "the contents list each page",
        |tree| tree.put("docs/using/new.md", ""),
        "no link to using/new.md",
    ),
    (
        "links lead somewhere",
        |tree| replace(tree, "README.md", "#a-crate", "#gone"),
        "#gone is not a heading",
    ),
    (
        "the family has one time-out",
        |tree| {
            let code = "let alarm = clock.sleep_until(at);\nselect(work, alarm).await;";
            tree.put("raft/src/wait.rs", code);
        },
        "raft/src/wait.rs:2",
    ),
    (
        "the family has one time-out",
        |tree| tree.put("raft/src/wait.rs", "use tokio::time::{sleep, timeout};"),
        "synod_time::timeout",
    ),
    (
        "the family has one back-off",
        |tree| tree.put("raft/src/wait.rs", "let pause = first * (1 << tries);"),
        "synod_time::Backoff",
    ),
    (
        "code in the guide is compiled",
        |tree| {
            tree.put("servers/synod/examples/guide.rs", "fn main() { start(1); }");
            tree.put("docs/using/guide.md", "```rust\nstart(2);\n```");
        },
        "the block at `start(2);`",
    ),
    (
        "no two modules need each other",
        |tree| {
            tree.put("raft/src/one.rs", "use crate::{Bytes, two::Two};\n");
            tree.put("raft/src/two.rs", "struct Two(super::one::One);\n");
        },
        "raft/src: one, two need each other",
    ),
    (
        "no two modules need each other",
        |tree| {
            let test_module = "#[cfg(test)]\nmod checks;\n";
            tree.put(
                "raft/src/one.rs",
                format!("{test_module}use crate::two::Two;\n"),
            );
            tree.put("raft/src/two.rs", "struct Two(super::one::One);\n");
        },
        "raft/src: one, two need each other",
    ),
    (
        "core imports downwards",
        |tree| {
            tree.put(
                "base/core/src/machine/id.rs",
                "use crate::replicated_log::{Entry, Stamp};\n",
            );
            tree.put("base/core/src/replicated_log.rs", "pub struct Entry;\n");
        },
        "base/core/src: machine imports from replicated_log",
    ),
    (
        "a type's methods stand in few files",
        |tree| {
            for file in ["a", "b", "c", "d"] {
                let text = "impl<T: Into<u8>> Node<T> {\n    fn one(&self) {}\n}\n";
                tree.put(&format!("raft/src/{file}.rs"), text);
            }
        },
        "raft/src: Node has 4 methods in 4 files",
    ),
    (
        "a type's methods stand in few files",
        |tree| {
            let methods = "    fn one(&self) {}\n".repeat(41);
            tree.put("raft/src/a.rs", format!("impl Node {{\n{methods}}}\n"));
        },
        "raft/src: Node has 41 methods in 1 files",
    ),
    (
        "dependencies point one way",
        |tree| {
            let upwards = "[dependencies]\nsynod-raft = { workspace = true }";
            tree.put("base/sim/Cargo.toml", manifest("synod-sim", upwards));
        },
        "synod-sim uses synod-raft",
    ),
    (
        "dependencies point one way",
        |tree| {
            let upwards = "[target.'cfg(unix)'.dependencies]\nsynod-raft = { workspace = true }";
            tree.put("base/core/Cargo.toml", manifest("synod-core", upwards));
        },
        "synod-core uses synod-raft",
    ),
    (
        "dependencies point one way",
        |tree| tree.put("base/sim/Cargo.toml", manifest("synod-new", "")),
        "synod-new is not in the table",
    ),
    (
        "nothing depends on what is not published",
        |tree| {
            let end = "[dev-dependencies]\nsynod-kv = { path = \"../examples/kv\" }";
            tree.put("base/sim/Cargo.toml", manifest("synod-sim", end));
        },
        "synod-sim uses synod-kv",
    ),
    (
        "foreign dependencies are known ones",
        |tree| {
            let heavy = "[dependencies]\nopenssl = \"1\"";
            tree.put("base/core/Cargo.toml", manifest("synod-core", heavy));
        },
        "synod-core needs openssl",
    ),
    (
        "no_std crates say so",
        |tree| {
            tree.put(
                "raft/src/lib.rs",
                "#![doc = include_str!(\"../README.md\")]\n",
            )
        },
        "raft/src/lib.rs",
    ),
    (
        "no_std crates say so",
        |tree| tree.put("dev/probe/Cargo.toml", "[dependencies]\nsynod-core = \"1\""),
        "does not link synod-raft",
    ),
    (
        "manifests inherit from the workspace",
        |tree| {
            replace(
                tree,
                "base/core/Cargo.toml",
                "edition.workspace = true",
                "edition = \"2021\"",
            )
        },
        "edition",
    ),
    (
        "manifests inherit from the workspace",
        |tree| {
            replace(
                tree,
                "examples/kv/Cargo.toml",
                "[lints]\nworkspace = true",
                "",
            )
        },
        "lints",
    ),
    (
        "unsafe code is forbidden",
        |tree| replace(tree, "Cargo.toml", "forbid", "deny"),
        "Cargo.toml",
    ),
    (
        "unsafe code is forbidden",
        |tree| replace(tree, "bench/Cargo.toml", "forbid", "warn"),
        "bench/Cargo.toml",
    ),
    (
        "unsafe code is forbidden",
        |tree| tree.put("bench/cache/Cargo.toml", "[package]\nname = \"cache\""),
        "bench/cache/Cargo.toml",
    ),
    (
        "unsafe code is forbidden",
        |tree| {
            let lints = "[lints]\nworkspace = true\n[workspace.lints.rust]\nunsafe_code = \"warn\"";
            tree.put("bench/servers/Cargo.toml", lints);
        },
        "bench/servers/Cargo.toml",
    ),
    (
        "our own dev-dependencies name no version",
        |tree| {
            let own = "[dev-dependencies]\nsynod-raft = { path = \"../../raft\", version = \"1\" }";
            tree.put("base/sim/Cargo.toml", manifest("synod-sim", own));
        },
        "synod-raft must have a path",
    ),
    (
        "default features are small",
        |tree| {
            replace(
                tree,
                "base/core/Cargo.toml",
                "default = []",
                "default = [\"serde\"]",
            )
        },
        "serde",
    ),
    (
        "tokio is optional",
        |tree| {
            let runtime = "[dependencies]\ntokio = \"1\"";
            tree.put("base/core/Cargo.toml", manifest("synod-core", runtime));
        },
        "tokio is not optional",
    ),
    (
        "published crates carry their files",
        |tree| tree.remove("raft/README.md"),
        "raft/README.md",
    ),
    (
        "published crates carry their files",
        |tree| tree.put("raft/LICENSE-MIT", "another"),
        "raft/LICENSE-MIT",
    ),
    (
        "published crates carry their files",
        |tree| tree.remove("raft/examples/one.rs"),
        "raft/examples/",
    ),
    (
        "published crates describe themselves",
        |tree| {
            let six = "\"a\", \"b\", \"c\", \"d\", \"e\", \"f\"";
            replace(
                tree,
                "base/core/Cargo.toml",
                "\"consensus\", \"sans-io\"",
                six,
            );
        },
        "6 keywords",
    ),
    (
        "published crates describe themselves",
        |tree| replace(tree, "base/core/Cargo.toml", "sans-io", "sans io"),
        "`sans io`",
    ),
    (
        "published crates describe themselves",
        |tree| replace(tree, "Cargo.toml", "algorithms", "consensus"),
        "`consensus` is no category",
    ),
    (
        "published crates describe themselves",
        |tree| {
            replace(
                tree,
                "base/core/Cargo.toml",
                "description = \"A crate\"",
                "",
            )
        },
        "description",
    ),
    (
        "docs.rs shows the features of users",
        |tree| {
            replace(
                tree,
                "base/core/Cargo.toml",
                "all-features = true",
                "features = []",
            )
        },
        "lacks the feature serde",
    ),
    (
        "docs.rs shows the features of users",
        |tree| replace(tree, "base/core/Cargo.toml", "serde = []", "planted = []"),
        "shows the feature planted",
    ),
    (
        "docs.rs shows the features of users",
        |tree| replace(tree, "base/core/src/lib.rs", "doc_cfg", "other"),
        "base/core/src/lib.rs has no line",
    ),
    (
        "one changelog has the versions",
        |tree| replace(tree, "Cargo.toml", "0.2.0", "0.3.0"),
        "does not begin with `## 0.3.0`",
    ),
    (
        "one changelog has the versions",
        |tree| replace(tree, "CHANGELOG.md", "0.1.0", "0.1.0 (next)"),
        "`0.1.0 (next)` is not a version",
    ),
    (
        "one changelog has the versions",
        |tree| tree.put("raft/CHANGELOG.md", "## 0.2.0\n"),
        "raft/CHANGELOG.md belongs in",
    ),
    (
        "links of a README work on every site",
        |tree| {
            replace(
                tree,
                "base/sim/README.md",
                "#its-own-limits",
                "../README.md",
            )
        },
        "the link to ../README.md",
    ),
    (
        "links of a README work on every site",
        |tree| replace(tree, "base/sim/README.md", "## Its", "## Our"),
        "the link to #its-own-limits",
    ),
    (
        "links of a README work on every site",
        |tree| replace(tree, "base/sim/README.md", "`[u8]`", "[`Plan`]"),
        "only rustdoc resolves",
    ),
    (
        "examples of a README hide nothing",
        |tree| replace(tree, "base/sim/README.md", "#[tokio", "# #[tokio"),
        "hides `# #[tokio::main]`",
    ),
    (
        "a README begins with a whole program",
        |tree| replace(tree, "base/sim/README.md", "```sh", "```text"),
        "the first two blocks",
    ),
    (
        "a README begins with a whole program",
        |tree| replace(tree, "base/sim/README.md", "add tokio", "test"),
        "`cargo test` is not",
    ),
    (
        "a README begins with a whole program",
        |tree| replace(tree, "base/sim/README.md", "--git", "--path"),
        "lacks --git",
    ),
    (
        "a README begins with a whole program",
        |tree| replace(tree, "base/sim/README.md", "synod-sim", "synod-core"),
        "no line adds synod-sim",
    ),
    (
        "a README begins with a whole program",
        |tree| replace(tree, "base/sim/README.md", "fn main", "fn run"),
        "no `fn main`",
    ),
    (
        "directories in a README are there",
        |tree| {
            replace(
                tree,
                "base/sim/README.md",
                "base/core/README.md",
                "tests/gone",
            )
        },
        "tests/gone is not there",
    ),
    (
        "doc comments link to no file",
        |tree| replace(tree, "base/sim/src/lib.rs", "crate::Bytes", "../README.md"),
        "base/sim/src/lib.rs:2: a link to ../README.md",
    ),
    (
        "our only addresses are pages of the manual",
        |tree| {
            replace(
                tree,
                "base/sim/README.md",
                "example.org/",
                "example.org/synod",
            )
        },
        "example.org/synod is not ours",
    ),
    (
        "our only addresses are pages of the manual",
        |tree| replace(tree, "base/sim/README.md", "/latest/", "/0.1.0/"),
        "is not ours",
    ),
    (
        "our only addresses are pages of the manual",
        |tree| tree.remove("docs/using/own-io.md"),
        "#the-storage is not a page",
    ),
    (
        "our only addresses are pages of the manual",
        |tree| replace(tree, "base/sim/README.md", "own_io", "own-io"),
        "#the-storage is not a page",
    ),
    (
        "our only addresses are pages of the manual",
        |tree| replace(tree, "docs/using/own-io.md", "The", "A"),
        "#the-storage is not a heading",
    ),
    (
        "each page becomes a module",
        |tree| tree.remove("docs/using/own-io.md"),
        "docs/using/own-io.md is not there",
    ),
    (
        "each page becomes a module",
        |tree| tree.put("raft/docs/new.md", ""),
        "no `page!` for raft/docs/new.md",
    ),
    (
        "published crates link to pages",
        |tree| {
            replace(
                tree,
                "base/sim/README.md",
                "base/core/README",
                "docs/README",
            )
        },
        "base/sim/README.md:15: link to",
    ),
    (
        "published crates link to pages",
        |tree| tree.put("raft/src/a.rs", "/// See `docs/README.md`."),
        "raft/src/a.rs:1: link to",
    ),
    (
        "synod links to its own manual",
        |tree| {
            replace(
                tree,
                "servers/synod/src/lib.rs",
                "::manual",
                "::manual::using",
            )
        },
        "lacks `//! [manual]: crate::manual`",
    ),
    (
        "links of a README work on every site",
        |tree| replace(tree, "base/sim/README.md", "page][io]", "page][oi]"),
        "only rustdoc resolves",
    ),
    (
        "links of a README work on every site",
        |tree| replace(tree, "base/sim/README.md", "[io]: https://", "[io]: ../"),
        "the link to ../docs.rs",
    ),
    (
        "files that are named are there",
        |tree| replace(tree, "base/sim/README.md", "base/core/README", "docs/gone"),
        "docs/gone.md is not there",
    ),
    (
        "the README is the crate documentation",
        |tree| replace(tree, "base/core/src/lib.rs", "Where to start", "History"),
        "does not begin with where to start",
    ),
    (
        "the README is the crate documentation",
        |tree| tree.put("base/core/src/lib.rs", "//! Mine.\n#![no_std]\n"),
        "base/core/src/lib.rs",
    ),
    (
        "only known foreign crates are exported",
        |tree| tree.put("raft/src/io.rs", "pub use tokio::net::TcpStream;\n"),
        "raft/src/io.rs exports tokio",
    ),
    (
        "no placeholders",
        |tree| tree.put("raft/tests/it.rs", "fn f() {\n    todo!()\n}"),
        "raft/tests/it.rs:2",
    ),
    (
        "no placeholders",
        |tree| tree.put("base/core/src/a.rs", "fn f() { my_dbg!(1); std::dbg!(2); }"),
        "base/core/src/a.rs:1",
    ),
    (
        "an ignored test has a reason",
        |tree| tree.put("base/core/src/a.rs", "#[test]\n#[ignore]\nfn f() {}"),
        "base/core/src/a.rs:2",
    ),
    (
        "no ignored documentation tests",
        |tree| {
            tree.put(
                "base/core/src/a.rs",
                "/// ```rust,ignore\n/// ```\nfn f() {}",
            )
        },
        "base/core/src/a.rs:1",
    ),
    (
        "no ignored documentation tests",
        |tree| tree.put("base/sim/README.md", "```ignore\n```"),
        "base/sim/README.md:1",
    ),
    (
        "the README begins with the two commands",
        |tree| replace(tree, "README.md", "test --workspace", "test -p synod-core"),
        "cargo test --workspace",
    ),
    (
        "the README begins with the two commands",
        |tree| replace(tree, "README.md", "-- demo\n", "-- demo\necho more\n"),
        "-- demo",
    ),
    (
        "links lead somewhere",
        |tree| tree.put("base/sim/README.md", "see [it](../docs/nothing.md)"),
        "../docs/nothing.md",
    ),
    (
        "files that are named are there",
        |tree| {
            tree.put(
                "base/core/src/a.rs",
                "/// See `tests/it/golden.rs`.\nfn f() {}",
            )
        },
        "base/core/src/a.rs:1: tests/it/golden.rs",
    ),
    (
        "files that are named are there",
        |tree| {
            tree.put(
                "base/core/src/a.rs",
                "/// See `words.rs::my_done`.\nfn f() {}",
            )
        },
        "base/core/src/a.rs:1: words.rs::my_done",
    ),
];

fn replace(tree: &mut Tree, path: &str, from: &str, to: &str) {
    let text = tree
        .text(path)
        .expect("the file is in the model")
        .to_owned();
    assert!(text.contains(from), "{path} has no {from:?}");
    tree.put(path, text.replace(from, to));
}

#[test]
fn the_model_keeps_every_rule() {
    for rule in RULES {
        let complaints = (rule.complaints)(&good());
        assert!(complaints.is_empty(), "{}: {complaints:?}", rule.name);
    }
}

#[test]
fn each_rule_finds_what_breaks_it() {
    for (name, damage, wanted) in CASES {
        let rule = RULES.iter().find(|rule| rule.name == *name);
        let rule = rule.unwrap_or_else(|| panic!("there is no rule {name:?}"));
        let mut tree = good();
        damage(&mut tree);
        let complaints = (rule.complaints)(&tree);
        assert!(
            complaints
                .iter()
                .any(|complaint| complaint.contains(wanted)),
            "{name}: {wanted:?} is not in {complaints:?}"
        );
    }
}

#[test]
fn every_rule_has_a_case() {
    for rule in RULES {
        let has = CASES.iter().any(|(name, ..)| *name == rule.name);
        assert!(has, "no case for {:?}", rule.name);
    }
}
