"""Compiles the programs of released commits against today's libraries, and runs their examples.

    python3 .ci/released.py COMMIT...

The programs are the tests, examples, benches and example packages of the commit. Its tree is
unpacked whole, and only the manifests change: each published package loses its library, and
depends on today's instead, as a user's package does. A test that includes a README or a source
file therefore gets that of its own commit. Tests are not run, since they assert such texts and
other details that no release promises.
"""

import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()

# Ends an example that hangs. The slowest needs 15 s of processor time.
EXAMPLE_SECONDS = 180

# The examples of hashring place millions of keys.
OPTIMISED = {"synod-hashring": {"opt-level": 1}}

Table = dict[str, Any]


def main(commits: list[str]) -> int:
    if not commits:
        sys.exit(__doc__)
    failed = [commit for commit in commits if not check(commit)]
    print("releases that failed:", " ".join(failed) or "none")
    return 1 if failed else 0


def check(commit: str) -> bool:
    """Returns whether all programs of a commit compile, and all its examples end well."""
    print(f"the programs of {commit}", flush=True)
    tree = TARGET / "released" / commit
    unpack(commit, tree)
    redirect_workspace(commit, tree)
    environment = {
        # Without optimisation, a simulated cluster takes seconds.
        "SYNOD_SEEDS": "2",
        **os.environ,
        # The foreign crates are shared with today's tests, but no program of today is replaced.
        "CARGO_BUILD_BUILD_DIR": str(TARGET),
        "CARGO_TARGET_DIR": str(tree / "target"),
    }
    for command in (["check", "--all-targets"], ["build", "--examples"]):
        cargo = ["cargo", *command, "--workspace", "--all-features", "--keep-going"]
        if subprocess.run(cargo, cwd=tree, env=environment, check=False).returncode:
            return False
    examples = sorted(path.with_suffix("") for path in tree.glob("target/debug/examples/*.d"))
    failed = [example for example in examples if not run(example, tree, environment)]
    return bool(examples) and not failed


def unpack(commit: str, tree: Path) -> None:
    shutil.rmtree(tree, ignore_errors=True)
    tree.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    subprocess.run(["tar", "-x"], cwd=tree, input=archive, check=True)
    shutil.copy(ROOT / "Cargo.lock", tree)


def redirect_workspace(commit: str, tree: Path) -> None:
    """Rewrites the manifests, so that no library of the commit is built."""
    today = published(ROOT)
    root = read(tree)
    workspace = root["workspace"]
    # It checks the sources of its commit, and uses no library.
    workspace["members"].remove("tidy")
    # Cargo would confuse the builds of two packages with one name, version and relative path.
    workspace["package"]["version"] = f"0.0.0-commit.g{commit}"
    # A released program may use a deprecated name.
    workspace["lints"] = {"rust": {"deprecated": "allow"}}
    root["profile"] = {"dev": {**read(ROOT)["profile"]["dev"], "package": OPTIMISED}}
    redirect(workspace["dependencies"], today)
    for directory in members(tree):
        manifest = read(directory)
        for table in [manifest, *manifest.get("target", {}).values()]:
            redirect(table.get("dependencies", {}), today)
            redirect(table.get("dev-dependencies", {}), today)
        if is_published(manifest):
            replace_library(manifest, today)
        write(directory, manifest)
    write(tree, root)


def redirect(dependencies: Table, today: dict[str, Path]) -> None:
    for name, dependency in dependencies.items():
        if name in today and "path" in dependency:
            dependency["path"] = str(today[name])
            dependency.pop("version", None)


def replace_library(manifest: Table, today: dict[str, Path]) -> None:
    """Turns a library into a package that uses today's, and passes each feature on to it."""
    package = manifest["package"]
    name = package["name"]
    package["name"] = f"released-{name}"
    package["autolib"] = False
    manifest.pop("lib", None)
    manifest.setdefault("dependencies", {})[name] = {"path": str(today[name])}
    for feature, enabled in manifest.get("features", {}).items():
        if feature != "default":
            enabled.append(f"{name}/{feature}")


def run(example: Path, tree: Path, environment: dict[str, str]) -> bool:
    done = subprocess.run(
        ["timeout", str(EXAMPLE_SECONDS), example],
        cwd=tree,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
    )
    if done.returncode:
        print(f"failed ({done.returncode}): {example.name}")
        print(*done.stdout.splitlines()[-40:], sep="\n", flush=True)
    else:
        print(f"ok: {example.name}", flush=True)
    return done.returncode == 0


def members(tree: Path) -> list[Path]:
    patterns = read(tree)["workspace"]["members"]
    return [path.parent for pattern in patterns for path in tree.glob(f"{pattern}/Cargo.toml")]


def published(tree: Path) -> dict[str, Path]:
    """Returns the directory of each published package, by its name."""
    manifests = {directory: read(directory) for directory in members(tree)}
    return {
        manifest["package"]["name"]: directory
        for directory, manifest in manifests.items()
        if is_published(manifest)
    }


def is_published(manifest: Table) -> bool:
    return manifest["package"].get("publish") is not False


def read(directory: Path) -> Table:
    return tomllib.loads((directory / "Cargo.toml").read_text())


def write(directory: Path, manifest: Table) -> None:
    lines = [f"{key} = {toml(value)}\n" for key, value in manifest.items()]
    (directory / "Cargo.toml").write_text("".join(lines))


def toml(value: object) -> str:
    """Formats a value on one line. TOML writes strings, numbers and booleans as JSON does."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{toml(key)} = {toml(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
