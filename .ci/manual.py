"""Types the operator's steps from the manual into one shell, and compares the output with the pages.

    python3 .ci/manual.py DIRECTORY_OF_PROGRAMS

Each `sh` block must succeed. If a `text` block follows it, each word of that block must be in the output. Words with digits
may differ, because they are ids, indexes and times.
"""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).resolve().parent.parent / "docs/operating"

# Each page continues in the shell of the earlier ones, and with their cluster. The output in recovery.md shows the snapshot
# that the restore has left.
PAGES = ["starting.md", "backup.md", "recovery.md", "sites.md", "tls.md"]

# The commands that precede a section which starts a cluster of its own.
PREPARATIONS = dict.fromkeys(["Starting with a witness", "Starting with a standby"], "for n in 0 1 2; do stop $n; done\nrm -r data\n")

SECONDS = 240


@dataclass
class Step:
    commands: str
    output: str = ""


def steps(page: str) -> list[Step]:
    found: list[Step] = []
    for _, language, text in re.findall(r"^( *)```(\w+)\n(.*?)^\1```", page, re.MULTILINE | re.DOTALL):
        if language == "text":
            found[-1].output = text
        elif language == "sh" and not text.lstrip().startswith("cargo install"):
            found.append(Step(text))
    return found


def prepared(page: str) -> str:
    """Returns the page with each preparation as a block below its heading."""
    for heading, commands in PREPARATIONS.items():
        page = page.replace(f"# {heading}\n", f"# {heading}\n```sh\n{commands}```\n")
    return page


def missing_words(shown: str, printed: str) -> set[str]:
    def words(text: str) -> set[str]:
        return {word for word in re.findall(r"\w+", text) if word.isalpha()}

    return words(shown) - words(printed)


def reserve_ports(stack: ExitStack) -> int:
    """Returns N for which the ports N0 to N3 are free. As in the examples, a UDP socket marks a port as taken."""
    for prefix in range(1010, 1200):
        with suppress(OSError):
            for port in range(10 * prefix, 10 * prefix + 4):
                stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", port))
                socket.create_server(("127.0.0.1", port)).close()
            return prefix
    raise OSError("no free ports on 127.0.0.1")


def run(script: str, programs: Path, work: Path) -> bool:
    environment = {**os.environ, "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}", "RCLONE_CONFIG": os.devnull}
    with subprocess.Popen(["bash", "-ec", script], cwd=work, env=environment, start_new_session=True) as shell:
        try:
            return shell.wait(SECONDS) == 0
        except subprocess.TimeoutExpired:
            print(f"the steps have not ended within {SECONDS} s")
            return False
        finally:
            # The nodes are in the process group of the shell.
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)


def main(programs: str) -> int:
    typed = [(page, step) for page in PAGES for step in steps(prepared((FOLDER / page).read_text()))]
    script = "".join(f"{{\n{step.commands}}} >{number}.out 2>&1\n" for number, (_, step) in enumerate(typed))
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        shutil.copy(FOLDER / "deployment/backup.sh", work)
        for prefix in ("710", "711", "720", "721", "730", "731"):
            script = script.replace(f"127.0.0.1:{prefix}", f"127.0.0.1:{reserve_ports(stack)}")
        has_passed = run(script, Path(programs).resolve(), work)

        for number, (page, step) in enumerate(typed):
            printed = (work / f"{number}.out").read_text()
            is_last = not (work / f"{number + 1}.out").exists()
            missing = missing_words(step.output, printed)
            if missing or (is_last and not has_passed):
                for log in sorted(work.glob("*.log")):
                    print(log.name, *log.read_text().splitlines()[-10:], sep="\n")
                print(f"failed in {page}:\n{step.commands}printed:\n{printed}missing words: {sorted(missing)}")
                return 1
    print(f"ok: {len(typed)} steps of {', '.join(PAGES)}")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
