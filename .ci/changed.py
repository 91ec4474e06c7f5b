"""Prints the packages that a change can affect, for `bash .ci/run changed`.

    python3 .ci/changed.py FILE...
"""

import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import sources

ROOT = Path(__file__).resolve().parent.parent

# The files that every build or test reads.
SETTINGS = {"Cargo.toml", "Cargo.lock", ".cargo/config.toml"}

# Its tests read the whole tree.
TIDY = "synod-tidy"


@dataclass
class Package:
    name: str
    directory: Path
    # The packages that its library uses, and those that any of its programs use.
    library_uses: set[str]
    uses: set[str]


def affected(files: set[Path], packages: list[Package]) -> set[str]:
    """Returns the packages that contain or name one of the files, and those that depend on a changed library."""
    files = with_readers(files, packages)
    touched = {package.name for package in packages if any(package.directory in file.parents for file in files)}
    libraries = {package.name for package in packages if any(is_in_library(file, package) for file in files)}
    while more := {package.name for package in packages if package.library_uses & libraries} - libraries:
        libraries |= more
    return touched | {package.name for package in packages if package.uses & libraries}


def with_readers(files: set[Path], packages: list[Package]) -> set[Path]:
    """Adds the Rust files that include or read one of the files, as by `#[path]` or `include_str!`."""
    named = {
        source: {part for path in sources.named_paths(source, package.directory, ROOT) for part in module_parts(path)}
        for package in packages
        for source in package.directory.rglob("*.rs")
    }
    while True:
        places = files.union(*(file.parents for file in files))
        more = {source for source, paths in named.items() if paths & places} - files
        if not more:
            return files
        files = files | more


def module_parts(path: Path) -> set[Path]:
    """Returns a path, and the directory of its submodules if it is a module."""
    if path.suffix != ".rs":
        return {path}
    return {path, path.parent if path.name == "mod.rs" else path.with_suffix("")}


def is_in_library(file: Path, package: Package) -> bool:
    return package.directory / "src" in file.parents or file == package.directory / "Cargo.toml"


def workspace() -> list[Package]:
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT)
    return [
        Package(
            name=package["name"],
            directory=Path(package["manifest_path"]).parent,
            library_uses={used["name"] for used in package["dependencies"] if used["kind"] != "dev"},
            uses={used["name"] for used in package["dependencies"]},
        )
        for package in json.loads(metadata)["packages"]
    ]


def main(files: list[str]) -> None:
    packages = workspace()
    if SETTINGS.intersection(files):
        names = {package.name for package in packages}
    else:
        names = affected({ROOT / file for file in files}, packages) | {TIDY}
    print(*sorted(names))


if __name__ == "__main__":
    main(sys.argv[1:])
