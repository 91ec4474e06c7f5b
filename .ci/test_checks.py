"""Planted faults that the checks of `.ci/run` must find: python3 -m unittest discover .ci"""

import contextlib
import io
import tempfile
import unittest
from pathlib import Path

import changed
import manual
import panics
import results
import times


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


class Times(unittest.TestCase):
    def test_each_stage_gets_a_row_and_the_rest_of_the_page_stays(self) -> None:
        log = "== fmt: passed, 9 s, 5 + 1 s of processor time\n== long: passed, 600 s, 100 + 20 s of processor time\n"
        # The end of a run repeats the verdicts.
        rows = times.stages_in(log + log.replace("== ", ""))
        page = "a\n<!-- times -->\nold\n<!-- end -->\nb\n<!-- end -->\n"
        lines = times.with_table(page, rows, "Measured.").splitlines()
        self.assertEqual(lines[5:7], ["| `long` | 2.0 | 10.0 |", "| `fmt` | 0.1 | 0.1 |"])
        self.assertEqual(lines[:2] + lines[-3:], ["a", "<!-- times -->", "<!-- end -->", "b", "<!-- end -->"])
        self.assertNotIn("old", lines)


class Panics(unittest.TestCase):
    PANIC = "thread 'a' (7) panicked at a.rs:1:2:\nunequal\n  left: 2\nstack backtrace:\n   0: unwind\n"
    END = "\nfailures:\n    a\n\ntest result: FAILED.\n"

    def test_a_failure_has_its_place_and_message_with_either_harness(self) -> None:
        captured = f"failures:\n\n---- a stdout ----\n{self.PANIC}{self.END}"
        printed = f"{self.PANIC}failures:\n\n---- a ----\ntest panicked: unequal\n  left: 2\n{self.END}"
        self.assertEqual(panics.summary(captured + printed), ["FAILED a: panicked at a.rs:1:2: unequal left: 2"] * 2)

    def test_the_panic_of_a_test_that_passes_is_left_out(self) -> None:
        self.assertEqual(panics.summary(f"{self.PANIC}\ntest result: ok.\n"), [])


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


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
