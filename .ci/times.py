"""Measures a fresh clone of the last commit, and writes the times into bench/results/build.md.

    python3 .ci/times.py readme    the README's two commands
    python3 .ci/times.py stages    the stages of `bash .ci/run`

Run it on an idle machine. It writes nothing if a command or a stage fails.
"""

import datetime
import os
import re
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "bench/results/build.md"

DEMO = "cargo run -p synod-kv --no-default-features -- demo"
TESTS = "cargo test --workspace"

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


def readme(clone: Path) -> list[Row]:
    readme_text = (clone / "README.md").read_text()
    for command in DEMO, TESTS:
        if f"\n{command}\n" not in readme_text:
            sys.exit(f"the README no longer has the command `{command}`")
    steps = (f"`{DEMO}`", DEMO), (f"`{TESTS}`: the build", f"{TESTS} --no-run"), (f"`{TESTS}`: the run", TESTS)
    return [measure(work, command, clone)[0] for work, command in steps]


def stages(clone: Path) -> list[Row]:
    whole, log = measure("all", "bash .ci/run", clone)
    return [*stages_in(log), whole]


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


def with_table(page: str, part: str, rows: list[Row], footer: str) -> str:
    """Returns the page with these rows between the marks of a part."""
    lines = ["| | processor minutes | elapsed minutes |", "|---|--:|--:|"]
    lines += [f"| {row.work} | {row.processor / 60:.1f} | {row.elapsed / 60:.1f} |" for row in rows]
    mark = f"<!-- times: {part} -->\n"
    before, rest = page.split(mark)
    after = rest[rest.index("<!-- end -->") :]
    return before + mark + "\n" + "\n".join(lines) + f"\n\n{footer}\n\n" + after


def main() -> None:
    parts = {"readme": readme, "stages": stages}
    if len(sys.argv) != 2 or sys.argv[1] not in parts:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as directory:
        # Tests that run as root start their databases as another user.
        Path(directory).chmod(0o755)
        subprocess.run(["git", "clone", "--quiet", ROOT, directory], check=True)
        rows = parts[sys.argv[1]](Path(directory))
    PAGE.write_text(with_table(PAGE.read_text(), sys.argv[1], rows, conditions()))


if __name__ == "__main__":
    main()
