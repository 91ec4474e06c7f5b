"""Measures the README's commands and the stages of CI in a fresh clone of the last commit.

Run it on an idle machine. It writes the times into bench/results/build.md, unless a command or a stage fails.
"""

import datetime
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "bench/results/build.md"

DEMO = "cargo run -p synod-kv --no-default-features -- demo"

# As `run_stages` of `.ci/run` prints it.
VERDICT = re.compile(r"^== (\w+): passed, (\d+) s, (\d+) \+ (\d+) s of processor time$", re.MULTILINE)


class Row(NamedTuple):
    """The seconds of one piece of work."""

    work: str
    processor: float
    elapsed: float


def processor_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(work: str, command: str, clone: Path) -> tuple[Row, str]:
    """Runs a command in the clone, passes its output on, and returns that, too."""
    environment = {name: value for name, value in os.environ.items() if name != "CARGO_TARGET_DIR"}
    used, began = processor_seconds(), time.monotonic()
    lines = []
    with subprocess.Popen(
        command.split(), cwd=clone, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, errors="replace"
    ) as process:
        for line in process.stdout or []:
            print(line, end="", flush=True)
            lines.append(line)
    if process.returncode != 0:
        sys.exit(f"`{command}` has failed, so the page stays as it is")
    return Row(work, processor_seconds() - used, time.monotonic() - began), "".join(lines)


def measure_all(clone: Path) -> list[Row]:
    if f"\n{DEMO}\n" not in (clone / "README.md").read_text():
        sys.exit(f"the README no longer has the command `{DEMO}`")
    demo, _ = measure("the README's demonstration", DEMO, clone)
    shutil.rmtree(clone / "target")
    whole, log = measure("all of `.ci/run`", "bash .ci/run", clone)
    return [demo, whole, *stages_in(log)]


def stages_in(log: str) -> list[Row]:
    """Returns the stages in the output of `.ci/run`, the dearest first."""
    rows = [Row(f"`{name}`", int(user) + int(system), int(real)) for name, real, user, system in VERDICT.findall(log)]
    return sorted(rows, key=lambda row: -row.processor)


def output_of(command: str) -> str:
    return subprocess.run(command.split(), cwd=ROOT, capture_output=True, text=True, check=True).stdout.strip()


def conditions() -> str:
    models = re.findall(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    rust = output_of("rustc --version").split()[1]
    today = datetime.datetime.now(datetime.UTC).date()
    return f"Measured on {today}, on Linux with Rust {rust} and {len(models)} cores of the processor {models[0]}."


def with_table(page: str, rows: list[Row], footer: str) -> str:
    """Returns the page with these rows between its marks."""
    lines = ["| | processor minutes | elapsed minutes |", "|---|--:|--:|"]
    lines += [f"| {row.work} | {row.processor / 60:.1f} | {row.elapsed / 60:.1f} |" for row in rows]
    mark = "<!-- times -->\n"
    before, rest = page.split(mark)
    after = rest[rest.index("<!-- end -->") :]
    return before + mark + "\n" + "\n".join(lines) + f"\n\n{footer}\n\n" + after


def main() -> None:
    if len(sys.argv) > 1:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as directory:
        # Tests that run as root start their databases as another user.
        Path(directory).chmod(0o755)
        subprocess.run(["git", "clone", "--quiet", ROOT, directory], check=True)
        rows = measure_all(Path(directory))
    PAGE.write_text(with_table(PAGE.read_text(), rows, conditions()))


if __name__ == "__main__":
    main()
