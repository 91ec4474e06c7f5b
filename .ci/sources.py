"""Reads what a Rust file refers to: its modules, and the other files that it names."""

import os
import re
from pathlib import Path

# `mod name;`, with the attributes before it.
MODULE = re.compile(r"^((?:#\[[^\]]*\]\n)*)(?:pub\S* )?mod (\w+);\n", re.MULTILINE)

# A path that the compiler follows, from the directory of the file.
INCLUDED = re.compile(r'(?:#\[path = |include\w*!\(\s*)"(.+?)"')

# A text that a program may use as a path, from its package or from the workspace. `concat!` puts a slash before it.
PATH = re.compile(r'"/?([\w.-]+(?:/[\w.-]+)+)')


def submodules(file: Path, *, has_own_directory: bool) -> list[tuple[str, Path, bool]]:
    """Returns the name and the file of each module that `file` declares, and `has_own_directory` for that file."""
    directory = file.with_suffix("") if has_own_directory else file.parent
    found = []
    for attributes, name in MODULE.findall(file.read_text()):
        if path := re.search(r'#\[path = "(.+)"\]', attributes):
            found.append((name, normal(file.parent / path[1]), False))
        elif (directory / f"{name}.rs").exists():
            found.append((name, directory / f"{name}.rs", True))
        else:
            found.append((name, directory / name / "mod.rs", False))
    return found


def named_paths(file: Path, package: Path, workspace: Path) -> set[Path]:
    """Returns the files and directories that `file` may include or read, except for those that contain it."""
    return paths_in(file.read_text(), file, package, workspace)


def paths_in(source: str, file: Path, package: Path, workspace: Path) -> set[Path]:
    """Returns the `named_paths` of a part of `file`."""
    paths = {normal(file.parent / text) for text in INCLUDED.findall(source)}
    paths |= {normal(base / text) for text in PATH.findall(INCLUDED.sub("", source)) for base in (package, workspace)}
    return {path for path in paths if os.path.exists(path) and path not in file.parents}


def normal(path: Path) -> Path:
    return Path(os.path.normpath(path))
