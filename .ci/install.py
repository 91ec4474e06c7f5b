"""Types the install lines of each page into an empty crate, and compiles the page's program there.
Further install lines have a crate of their own if a whole program follows them.

    python3 .ci/install.py DIRECTORY PAGE...

`SYNOD` is the git URL of this checkout, so the lines install its last commit.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

# The guide has no whole program. Its first blocks are items, and its last ones wait for a signal.
GUIDE_MAIN = "#[tokio::main] async fn main() { _ = tokio::signal::ctrl_c().await; }"

# The page on testing has only fragments. Its install line must give a test the function that they call.
TESTING_MAIN = "#[cfg(test)] use synod::test::check as _; fn main() {}"

# So has the page on transports.
TRANSPORT_MAIN = "use {async_trait as _, synod::node::stream::Tunnel as _, tokio_util::compat as _}; fn main() {}"

# The page on tables takes its code from this example, except for `main`.
TABLES = ROOT / "servers/synod/examples/tables.rs"

# The page on own I/O has the reader copy two programs from here, with their modules.
OWN_IO = ROOT / "base/node/examples/own_io"

# The page on groups has the reader copy all files of this example.
SHARDS = ROOT / "servers/synod/examples/shards"


def blocks(page: Path, language: str) -> list[str]:
    return re.findall(rf"^```{language}[^\n]*\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL)


def program(page: Path) -> str:
    if page.name == "testing.md":
        return TESTING_MAIN
    if page.name == "transport.md":
        return TRANSPORT_MAIN
    if page.name == "tables.md":
        return TABLES.read_text().partition("#[tokio::main")[0] + "fn main() {}"
    if page.name == "groups.md":
        return (SHARDS / "main.rs").read_text()
    code = blocks(page, "rust")
    if page.name == "services.md":
        return "".join(code)
    return "".join([*code[:2], GUIDE_MAIN]) if page.name == "guide.md" else code[0]


def trials(page: Path) -> list[tuple[str, str]]:
    # The trial has its crate already.
    typed = (re.sub(r"^cargo new .*\n", "", block) for block in blocks(page, "sh"))
    if page.name == "own-io.md":
        lines = (block for block in typed if block.startswith("cargo add"))
        return list(zip(lines, ((OWN_IO / name).read_text() for name in ("server.rs", "on_thread.rs")), strict=True))
    first = next(block for block in typed if block.startswith("cargo add"))
    pairs = re.findall(r"^```sh\n(cargo add[^`]*)```\s*```rust[^\n]*\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL)
    return [(first, program(page)), *((lines, code) for lines, code in pairs if lines != first and "fn main()" in code)]


def installs(page: Path, lines: str, code: str, crate: Path) -> bool:
    subprocess.run(["cargo", "new", "--quiet", "--vcs=none", "--name=trial", crate], check=True)
    # The tested versions of other crates, so that a release elsewhere does not decide this check.
    shutil.copy(ROOT / "Cargo.lock", crate)
    (crate / "src/main.rs").write_text(code)
    if page.name == "own-io.md":
        shutil.copytree(OWN_IO, crate / "src", dirs_exist_ok=True)
    if page.name == "groups.md":
        shutil.copytree(SHARDS, crate / "src", dirs_exist_ok=True)
    typed = subprocess.run(
        ["sh", "-ec", f"{lines}\ncargo check --all-targets"],
        cwd=crate,
        env={**os.environ, "SYNOD": ROOT.as_uri()},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    print(f"ok: {page}" if typed.returncode == 0 else f"failed: {page}\n{typed.stdout}", flush=True)
    return typed.returncode == 0


def main(directory: str, *pages: str) -> int:
    cases = [(page, *trial) for page in map(Path, pages) for trial in trials(page)]
    results = [installs(*case, Path(directory, str(at))) for at, case in enumerate(cases)]
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
