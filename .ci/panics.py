"""Prints one line for each failed test, with the place and the message of its panic.

    python3 .ci/panics.py DIRECTORY

DIRECTORY has the output of `cargo test` in the files `tests.*.log`.
"""

import re
import sys
from pathlib import Path

# The names at the end of a program that has failed.
FAILED = re.compile(r"^failures:\n((?:    .+\n)+)", re.MULTILINE)

PANIC = re.compile(
    r"thread '[^'\n]*'[ (\d)]* (panicked at .*?)(?=^stack backtrace:|^note: run with|^thread '|^---- |^failures:|\Z)",
    re.MULTILINE | re.DOTALL,
)

WIDTH = 500


def summary(log: str) -> list[str]:
    return [
        " ".join(f"FAILED {name}: {cause(name.strip(), program)}".split())[:WIDTH]
        for program in log.split("\ntest result: ")
        for names in FAILED.findall(program)
        for name in names.splitlines()
    ]


def cause(name: str, program: str) -> str:
    found = re.search(rf"^---- {re.escape(name)} (?:stdout )?----\n(.*?)^(?:---- |failures:)", program, re.MULTILINE | re.DOTALL)
    output = found[1] if found else ""
    # The last panic ends the test. An earlier one may be intended, or its cause.
    panics = PANIC.findall(output)[::-1]
    if panics:
        return " after: ".join(panics)
    # The harness of `synod-testkit` captures only the message.
    message = output.strip().removeprefix("test panicked: ")
    return next((text for text in PANIC.findall(program) if message and message in text), output)


if __name__ == "__main__":
    for file in sorted(Path(sys.argv[1]).glob("tests.*.log")):
        for line in summary(file.read_text(errors="replace")):
            print(line)
