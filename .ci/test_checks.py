"""Planted faults that the checks of `.ci/run` must find: python3 -m unittest discover .ci"""

import contextlib
import io
import unittest

import manual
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
