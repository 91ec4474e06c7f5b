"""Planted faults that the checks of `.ci/run` must find: python3 -m unittest discover .ci"""

import contextlib
import io
import tempfile
import unittest
from pathlib import Path
from typing import ClassVar
from unittest.mock import patch

import changed
import manual
import panics
import released_changes
import released_exceptions
import results


class Manual(unittest.TestCase):
    def test_a_step_has_the_output_after_it(self) -> None:
        page = "1. Read.\n\n   ```sh\n   get\n   ```\n\n   ```text\n   green\n   ```\n```rust\nget()\n```\n"
        self.assertEqual(manual.steps(page), [manual.Step("   get\n", "   green\n")])

    def test_numbers_may_differ_and_words_may_not(self) -> None:
        self.assertEqual(manual.missing_words("node 7 at i3 votes", "node 9 at i5 votes"), set())
        self.assertEqual(manual.missing_words("node 7 votes", "node 7 learns"), {"votes"})


class Results(unittest.TestCase):
    def complaints(self, line: str, passed: int = 1, ignored: int = 1) -> str:
        log = f"{line}\ntest result: ok. {passed} passed; 0 failed; {ignored} ignored; 0 measured\n"
        with contextlib.redirect_stdout(io.StringIO()):
            return "\n".join(results.complaints(log, impossible=["mysql::.*"], deferred=["kills"]))

    def test_a_test_may_be_deferred_or_impossible(self) -> None:
        self.assertEqual(self.complaints("test kills ... ignored, takes 30 s"), "")
        self.assertEqual(self.complaints("test mysql::xa    ... ignored (needs MySQL)"), "")

    def test_each_other_omission_is_found(self) -> None:
        self.assertIn("could have run", self.complaints("test redis::locks ... ignored (needs Redis)"))
        self.assertIn("could have run", self.complaints("test kills_twice ... ignored, takes 30 s"))
        self.assertIn("without a reason", self.complaints("test kills ... ignored"))
        self.assertIn("without a reason", self.complaints("test src/lib.rs - Raft (line 3) ... ignored"))
        self.assertIn("0 are named", self.complaints("test kills ... some output"))
        self.assertIn("no test has passed", self.complaints("", passed=0, ignored=0))


class Panics(unittest.TestCase):
    PANIC = "thread 'a' (7) panicked at a.rs:1:2:\nunequal\n  left: 2\nstack backtrace:\n   0: unwind\n"
    END = "\nfailures:\n    a\n\ntest result: FAILED.\n"

    def test_a_failure_has_its_place_and_message_with_either_harness(self) -> None:
        captured = f"failures:\n\n---- a stdout ----\n{self.PANIC}{self.END}"
        printed = f"{self.PANIC}failures:\n\n---- a ----\ntest panicked: unequal\n  left: 2\n{self.END}"
        self.assertEqual(panics.summary(captured + printed), ["FAILED a: panicked at a.rs:1:2: unequal left: 2"] * 2)

    def test_the_panic_of_a_test_that_passes_is_left_out(self) -> None:
        self.assertEqual(panics.summary(f"{self.PANIC}\ntest result: ok.\n"), [])


class Exceptions(unittest.TestCase):
    SOURCE = "start(); assert!(a); assert!(b); stop(); stop();"

    def changed(self, kind: str, was: str, now: str, reason: str = "a reason") -> str:
        entry = {"was": was, "now": now, "corrected": reason, "cause": reason}
        return released_exceptions.changed(self.SOURCE, kind, entry)

    def test_an_exception_changes_one_place(self) -> None:
        changed = self.changed("assertion", "assert!(a);", "assert!(!a);")
        self.assertEqual(changed, "start(); assert!(!a); assert!(b); stop(); stop();")

    def test_an_exception_may_name_its_test(self) -> None:
        source = "fn a() {\n    assert!(x);\n}\nfn b() {\n    assert!(x);\n}\n"
        entry = {"test": "b", "was": "assert!(x);", "now": "assert!(y);", "corrected": "a reason"}
        changed = released_exceptions.changed(source, "assertion", entry)
        self.assertEqual(changed, "fn a() {\n    assert!(x);\n}\nfn b() {\n    assert!(y);\n}\n")

    def test_a_wider_exception_is_refused(self) -> None:
        for rule, entry in [
            ("one statement", ("assertion", "assert!(a); assert!(b);", "")),
            ("must still run", ("assertion", "assert!(a);", "return;")),
            ("occurs 2 times", ("assertion", "stop();", "")),
            ("occurs 0 times", ("assertion", "assert!(c);", "")),
            ("give the reason", ("assertion", "assert!(a);", "", "")),
            ("keep each assertion", ("race", "start(); assert!(a);", "start();")),
            ("must be one of", ("skip", "start();", "")),
        ]:
            with self.subTest(rule), self.assertRaisesRegex(ValueError, rule):
                self.changed(*entry)


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


class ReleasedChanges(unittest.TestCase):
    MAIN = "p/tests/it/main.rs"
    TREE: ClassVar = {
        "dev/testkit/src/lib.rs": "pub mod net;\npub mod wait;\n",
        "dev/testkit/src/net.rs": "use crate::wait::PATIENCE;\npub fn port() { PATIENCE }\n",
        "dev/testkit/src/wait.rs": "pub const PATIENCE: u8 = 1;\n",
        "dev/testkit/Cargo.toml": "[package]\npublish = false\n[dependencies]\nsim = {}\n",
        "docs/page.md": "a page",
        "p/Cargo.toml": '[package]\nname = "p"\n[dev-dependencies]\np = { features = ["tls"] }\n[features]\n',
        "p/src/lib.rs": '//! A drawing.\nconst OLD: bool = cfg!(feature = "old");\n',
        "p/src/main.rs": "mod options;\n",
        "p/src/options.rs": "const PORT: u8 = 1;\n",
        "p/tests/golden.txt": "1",
        MAIN: "mod a;\nmod b;\nmod c;\nmod support;\nfn main() { trials![plain;\n    a::one,\n    b::two,\n] }\n",
        "p/tests/it/a.rs": (
            "use crate::{support::{rig as start}};\nuse p::{Ext, x};\n"
            "#[test]\nfn one() { assert!(x); start(); }\n"
            '#[test]\nfn text() {\n    drop(\'{\', r#""\n}\n// kept\n"#);\n}\n'
        ),
        "p/tests/it/b.rs": 'pub fn two() { synod_testkit::net::port(); read("../docs/page.md"); }\n',
        "p/tests/it/c.rs": 'impl Rig { fn helper() {} }\nproptest! {\n    #[test]\n    fn any() { 1; }\n}\n',
        "p/tests/it/support.rs": 'struct Rig(u8);\npub fn rig() -> Rig { include_str!("../../src/lib.rs") }\n',
    }

    def compare(self, file: str, was: str, now: str) -> released_changes.Program:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        release, today = root / "release", root / "today"
        write(release, self.TREE)
        self.assertIn(was, self.TREE[file])
        edited = {**self.TREE, file: self.TREE[file].replace(was, now)}
        write(today, {name: text for name, text in edited.items() if text})
        return released_changes.compare(release, today, release / "p", release / self.MAIN, [release / "p/src/main.rs"])

    def test_an_edit_selects_the_tests_that_it_can_affect(self) -> None:
        everything = "one text two any"
        features = '"tls"] }\n[features]\n'
        for expected, *edit in [
            ("one", "p/tests/it/a.rs", "assert!(x)", "assert!(!x)"),
            ("one", "p/tests/it/a.rs", "fn one", "#[cfg(any())]\nfn one"),
            ("one", "p/tests/it/a.rs", "Ext, x", "Ext, other::x"),
            ("text", "p/tests/it/a.rs", "// kept", "// changed"),
            ("text", "p/tests/it/a.rs", "use p", "fn drop() {}\nuse p"),
            ("one text", "p/tests/it/a.rs", "Ext, x", "other::Ext, x"),
            ("one text", "p/tests/it/a.rs", "Ext, x", "Ext, x, other::*"),
            ("one text", "p/tests/it/a.rs", "use crate", "#![cfg(any())]\nuse crate"),
            ("one text", "p/tests/it/a.rs", self.TREE["p/tests/it/a.rs"], ""),
            ("one", "p/tests/it/support.rs", "u8", "u16"),
            ("one", "p/tests/it/support.rs", "pub fn", "impl Drop for Rig {}\npub fn"),
            ("one", "p/tests/it/c.rs", "{} }", "{ exit() } }"),
            ("one text any", "p/tests/it/c.rs", "1;", "2;"),
            ("two", "dev/testkit/src/wait.rs", "1", "2"),
            ("two", "docs/page.md", "a page", "another page"),
            (everything, self.MAIN, "plain", "ignored"),
            (everything, "p/Cargo.toml", features, '"tls", "old"] }\n[features]\nold = []'),
            (everything, "p/Cargo.toml", features, '"tls", "more"] }\n[features]\nmore = ["synod/old"]'),
            (everything, self.MAIN, "mod b;\n", ""),
            (everything, self.MAIN, "mod b;\n", '#[path = "other.rs"]\nmod b;\n'),
            (everything, self.MAIN, "    b::two,\n", ""),
            (everything, "p/tests/golden.txt", "1", "2"),
            (everything, "p/src/options.rs", "1", "2"),
            (everything, "p/Cargo.toml", '"tls"', ""),
            (everything, "p/Cargo.toml", '"tls"', '"tls", "old_behaviour"'),
            (everything, "p/Cargo.toml", "[dev", '[[test]]\nname = "it"\ntest = false\n[dev'),
            (everything, "p/Cargo.toml", "[dev", "autotests = false\n[dev"),
            (everything, "p/Cargo.toml", "[dev", '[[test]]\nname = "x"\npath = "tests/it/main.rs"\ntest = false\n[dev'),
            (everything, "p/Cargo.toml", "[dev", '[target.unix.dev-dependencies]\nsynod-p = { features = ["old"] }\n[dev'),
            (everything, "dev/testkit/Cargo.toml", "{}", '{ features = ["lenient"] }'),
            ("one", "p/src/lib.rs", "drawing", "sketch"),
            ("", "p/Cargo.toml", features, '"tls", "more"] }\n[features]\nmore = ["dep:new"]'),
            ("", "p/tests/it/a.rs", "x};", "x, New};\n#[test]\nfn new() { New }"),
            ("", "p/tests/it/support.rs", "pub fn", "pub(crate) fn"),
            ("", "p/tests/it/support.rs", "pub fn", "fn start() {}\npub fn"),
            ("", "dev/testkit/src/net.rs", "pub fn", "pub fn new() {}\npub fn"),
            ("", "p/Cargo.toml", "[dev-dependencies]", '[[test]]\nname = "new"\n[dev-dependencies]\nnew = "1"'),
            ("", "p/tests/it/a.rs", "#[test]", "\n/// A comment.\n#[test]"),
            ("", self.MAIN, "mod a;", '#![allow(deprecated, reason = "old")]\nmod a;'),
            ("", "p/src/options.rs", "const", '#[allow(deprecated, reason = "old")]\nconst'),
            ("one", "p/tests/it/a.rs", "fn one", '#[allow(deprecated, reason = "old")]\n#[ignore]\nfn one'),
            ("", self.MAIN, "mod b;\n", "mod b;\nmod new;\n"),
            ("", self.MAIN, "    b::two,\n", "    b::two,\n    new::three,\n"),
        ]:
            with self.subTest(edit):
                code = "".join(it.item.code for it in self.compare(*edit).changed)
                self.assertEqual(" ".join(name for name in everything.split() if f"fn {name}(" in code), expected)

    def test_a_further_feature_may_only_add_new_names(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for expected, addition in [
            (True, '#[cfg(feature = "more")]\npub mod more;\n'),
            (False, '#[cfg(feature = "more")]\nfn stop() {}\n'),
            (False, '#[cfg(feature = "more")]\nimpl Drop for Node {}\n'),
            (False, '#[cfg(not(feature = "more"))]\nfn less() {}\n'),
        ]:
            write(root, {"release/lib.rs": "fn run() { stop() }\n", "today/lib.rs": addition})
            with self.subTest(addition):
                self.assertEqual(released_changes.only_adds_items("more", root / "today", root / "release"), expected)

    def test_only_a_paused_runtime_is_off_the_wall_clock(self) -> None:
        for attribute, expected in [("test", False), ("tokio::test(start_paused = true)", False), ("tokio::test", True)]:
            root = Path(self.enterContext(tempfile.TemporaryDirectory()))
            write(root, {**self.TREE, "p/tests/it/b.rs": f"#[{attribute}]\nfn two() {{}}\n"})
            program = released_changes.compare(root, root, root / "p", root / self.MAIN, [])
            left = released_changes.off_wall_clock(released_changes.Program(program.parts, program.parts))
            names = {it.item.name for it in left.changed}
            self.assertEqual(("one" in names, "two" not in names), (True, expected), attribute)

    def test_only_the_changed_tests_stay_on(self) -> None:
        program = self.compare("p/tests/it/b.rs", "port", "address")
        released_changes.turn_off_unchanged([program])
        main, a, b, c, _ = {it.module: it.module.file.read_text() for it in program.parts}.values()
        self.assertEqual(main, self.TREE[self.MAIN].replace("    a::one,\n", ""))
        self.assertNotIn("#[test]", a + c)
        self.assertEqual(b, self.TREE["p/tests/it/b.rs"])

    def test_a_changed_test_that_must_not_run_keeps_its_code(self) -> None:
        program = self.compare("p/tests/it/a.rs", "assert!(x)", "assert!(!x)")
        released_changes.turn_off_unchanged([program], running=[])
        text = program.changed[0].module.file.read_text()
        self.assertIn("fn one() { assert!(x); start(); }", text)
        self.assertNotIn("#[test]", text)

    def test_a_test_that_main_names_is_selected_alone(self) -> None:
        main = 'mod a;\nmod b;\nfn main() {\n    let all = vec![plain("one", a::one), plain("two", b::two)];\n    trials::run(all)\n}\n'
        with patch.dict(self.TREE, {self.MAIN: main}):
            program = self.compare("p/tests/it/b.rs", "port", "address")
        released_changes.turn_off_unchanged([program])
        filtered = main.replace("run(all)", 'run(all.into_iter().filter(|it| it.name().contains("two")).collect())')
        self.assertEqual(program.parts[0].module.file.read_text(), filtered)

        # The filter would not find this test by its name.
        with patch.dict(self.TREE, {self.MAIN: main.replace('"two"', '"second"')}):
            program = self.compare("p/tests/it/b.rs", "port", "address")
        self.assertEqual(program.changed, program.parts)

    def test_an_argument_that_looks_like_a_test_is_support_code(self) -> None:
        with patch.dict(self.TREE, {"p/tests/it/b.rs": 'const X: u8 = 1;\npub fn two() { replace("X", X); }\n'}):
            program = self.compare("p/tests/it/b.rs", "1", "2")
        self.assertEqual([it.item.name for it in program.changed], ["two"])

    def test_only_the_file_that_a_test_reads_stays_whole(self) -> None:
        for path, is_whole in [("main.rs", True), ("../it/main.rs", True), ("../../src/main.rs", False)]:
            reader = {"p/tests/it/b.rs": f'fn two() {{ include_str!("{path}"); port(); }}\n'}
            with self.subTest(path), patch.dict(self.TREE, reader):
                program = self.compare("p/tests/it/b.rs", "port", "address")
                released_changes.turn_off_unchanged([program])
                self.assertEqual("a::one" in program.parts[0].module.file.read_text(), is_whole)


class Changed(unittest.TestCase):
    def test_a_file_affects_its_readers_and_the_users_of_its_library(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        write(root, {
            "page.md": "",
            "log/src/lib.rs": '#![doc = include_str!("../README.md")]',
            "log/README.md": "",
            "log/tests/rig.rs": 'read("../page.md")',
            "tour/src/lib.rs": '#[path = "../../log/tests/rig.rs"]\nmod rig;',
        })
        packages = [
            changed.Package("log", root / "log", library_uses=set(), uses=set()),
            changed.Package("server", root / "server", library_uses={"log"}, uses={"log"}),
            changed.Package("ids", root / "ids", library_uses=set(), uses={"server"}),
            changed.Package("shop", root / "shop", library_uses={"ids"}, uses={"ids"}),
            changed.Package("tour", root / "tour", library_uses=set(), uses=set()),
        ]
        for file, expected in [
            ("log/src/deleted.rs", {"log", "server", "ids"}),
            ("log/README.md", {"log", "server", "ids"}),
            ("server/tests/it.rs", {"server"}),
            ("ids/Cargo.toml", {"ids", "shop"}),
            ("page.md", {"log", "tour"}),
            ("other.md", set()),
        ]:
            with self.subTest(file):
                self.assertEqual(changed.affected({root / file}, packages), expected)
