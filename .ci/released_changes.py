"""Finds the tests of a release that today's tree does not have unchanged, and turns off the others.

A test is unchanged if today's tree has its file, and all support code of that file, as the release has them:

- the modules around it, and those that it names, also in `synod-testkit`;
- the files that it names, and the data in the directory `tests` of its package;
- the programs of its package, and the library if that is not published;
- the entries of the manifests that select tests and features.

Comments do not count, and neither does a further module or a further test in a `trials!` list. Names are compared as
words, so a test that only seems to use a changed module runs, too.
"""

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

import sources

NOTHING_DIFFERS = "today's tree has every test of the release unchanged"

COMMENT = re.compile(r"^ *(//.*)?\n", re.MULTILINE)

# The attribute that makes a function a test.
TEST = re.compile(r"^ *#\[(\w+::)?test\b.*\]\n", re.MULTILINE)

# The lines of a `trials!` list, each with the path of one test.
TRIALS = re.compile(r"(trials!\[.*;\n)((?: +[\w:]+,\n)+)")

# The places at which one file uses a name of another.
IMPORT = re.compile(r"\buse [^;]+;|\w+(?:::\w+)+|\w+(?:::|!)|\b(?:struct|enum|trait) \w+")


@dataclass(eq=False)
class Module:
    """A file as a part of one program."""

    file: Path
    path: tuple[str, ...]
    parent: "Module | None"
    uses: list["Module"] = field(default_factory=list)


@dataclass
class Program:
    """A test program of the release."""

    modules: list[Module]
    changed: list[Module]


def compare(release: Path, today: Path, package: Path, root: Path, own_code: list[Path]) -> Program:
    """Compares the test program that begins at `root`. `own_code` has the first file of each program that it may start."""
    tests = modules(root, "crate")
    testkit = release / "dev/testkit"
    everything = tests + modules(testkit / "src/lib.rs", "synod_testkit")
    link(everything)

    started = [module.file for file in own_code for module in modules(file, "crate")]
    if (
        any(code_differs(file, release, today) for file in started)
        or any(differs(file, release, today) for file in data(package))
        or any(settings_differ(directory / "Cargo.toml", root, release, today) for directory in (package, testkit))
    ):
        return Program(tests, changed=tests)

    def is_edited(module: Module) -> bool:
        declared = {child.file for child in everything if child.parent is module}
        named = sources.named_paths(module.file, package if module in tests else testkit, release) - declared
        return code_differs(module.file, release, today) or any(differs(path, release, today) for path in named)

    changed = set(filter(is_edited, everything))
    while more := {module for module in everything if changed.intersection(module.uses)} - changed:
        changed |= more
    return Program(tests, changed=[module for module in tests if module in changed])


def turn_off_unchanged(programs: list[Program]) -> None:
    """Makes each unchanged test dead code, which the compiler checks and does not generate."""
    changed = {module.file for program in programs for module in program.changed}
    for program in programs:
        kept = {"::".join(module.path[1:]) for module in program.modules if module.file in changed}
        for module in program.modules:
            source = module.file.read_text()
            # A changed file may use a macro to define its tests.
            if module.file not in changed and "macro_rules!" not in source:
                module.file.write_text(without_trials(TEST.sub("", source), kept))


def without_trials(source: str, kept: set[str]) -> str:
    """Leaves the tests of the `kept` modules in each `trials!` list."""

    def shortened(found: re.Match[str]) -> str:
        lines = found[2].splitlines(keepends=True)
        wanted = [line for line in lines if line.strip().rpartition("::")[0] in kept]
        # The compiler cannot infer the type of an empty list.
        return found[1] + "".join(wanted or lines[:1])

    return TRIALS.sub(shortened, source)


def modules(file: Path, name: str, parent: Module | None = None, *, has_own_directory: bool = False) -> list[Module]:
    """Returns the module in `file`, followed by all modules inside of it."""
    found = [Module(file, (*parent.path, name) if parent else (name,), parent)]
    for inner, path, has_directory in sources.submodules(file, has_own_directory=has_own_directory):
        found += modules(path, inner, found[0], has_own_directory=has_directory)
    return found


def link(everything: list[Module]) -> None:
    """Sets `uses` of each module."""
    names = {module: names_for(module) for module in everything}
    for module in everything:
        source = TRIALS.sub(r"\1", code(module.file))
        words = set(re.findall(r"\w+", " ".join(IMPORT.findall(source))))
        # The testkit sees only itself, and a test sees the testkit only by its name.
        visible = [other for other in everything if other.path[0] == module.path[0] or module.path[0] == "crate"]
        module.uses = [other for other in visible if other is module.parent or names[other] & words]


def names_for(module: Module) -> set[str]:
    """Returns the words by which a file can use a module: its name, its macros, and the foreign types that it extends."""
    source = code(module.file)
    extended = set(re.findall(r"^impl(?:<.*?>)? (?:.* for )?(\w+)", source, re.MULTILINE))
    own = set(re.findall(r"\b(?:struct|enum|type) (\w+)", source))
    return {module.path[-1], *re.findall(r"macro_rules! (\w+)", source)} | (extended - own)


def data(package: Path) -> list[Path]:
    """Returns the files that a test may find by a computed name."""
    files = (file for file in (package / "tests").rglob("*") if file.is_file())
    return [file for file in files if file.suffix not in (".rs", ".md") and package / "tests/long" not in file.parents]


def differs(path: Path, release: Path, today: Path) -> bool:
    """Returns whether today's tree has changed or lost a file of the release, or one in a directory."""
    if path.is_dir():
        return any(differs(inner, release, today) for inner in path.iterdir())
    ours = today / path.relative_to(release)
    return not ours.is_file() or path.read_bytes() != ours.read_bytes()


def code_differs(file: Path, release: Path, today: Path) -> bool:
    ours = today / file.relative_to(release)
    return not ours.is_file() or code(file) != without_additions(code(ours), code(file))


def without_additions(ours: str, theirs: str) -> str:
    """Removes the declarations of modules and the lines of `trials!` lists that only `ours` has."""
    declared = {name for _, name in sources.MODULE.findall(theirs)}
    listed = set(theirs.splitlines(keepends=True))

    def shortened(found: re.Match[str]) -> str:
        return found[1] + "".join(line for line in found[2].splitlines(keepends=True) if line in listed)

    return TRIALS.sub(shortened, sources.MODULE.sub(lambda found: found[0] if found[2] in declared else "", ours))


def settings_differ(manifest: Path, root: Path, release: Path, today: Path) -> bool:
    """Returns whether today's manifest may turn off the program at `root`, or give it other features."""
    ours = today / manifest.relative_to(release)
    return not ours.is_file() or not settings(manifest, root).items() <= settings(ours, root).items()


def settings(manifest: Path, root: Path) -> dict[str, object]:
    tables = tomllib.loads(manifest.read_text())
    package = tables["package"]
    program = root.parent.name if root.name == "main.rs" else root.stem
    # Today's library replaces a published one, with its dependencies.
    kinds = ["dev-dependencies", "dependencies"] if package.get("publish") is False else ["dev-dependencies"]
    dependencies = {
        f"{system} {kind} {name}": without_source(name, entry)
        for system, parts in {"": tables, **tables.get("target", {})}.items()
        for kind in kinds
        for name, entry in parts.get(kind, {}).items()
    }
    return {
        "features": tables.get("features"),
        "autotests": package.get("autotests"),
        "test": [it for it in tables.get("test", []) if it["name"] == program or root.match(it.get("path", "none"))],
        # A further foreign crate changes no test, but a further feature of ours may.
        "ours": {key: entry for key, entry in dependencies.items() if " synod" in key},
        **dependencies,
    }


def without_source(name: str, entry: object) -> object:
    """Removes the key that says where a crate of ours is. A path and the workspace name the same crate."""
    if name.startswith("synod") and isinstance(entry, dict):
        return {key: value for key, value in entry.items() if key not in ("path", "workspace")}
    return entry


def code(file: Path) -> str:
    return COMMENT.sub("", file.read_text())
