"""Finds the tests of a release that today's tree does not have unchanged, and turns off the others.

A test is unchanged if today's tree has its function, and all support code of that function, as the release has them:

- the items that it names, also in `synod-testkit`, and each `impl` of those items;
- the items without a name in the modules that it can reach, such as glob imports and calls of macros;
- the files that these items name, and the data in the directory `tests` of its package;
- the programs of its package, and the library if that is not published;
- the entries of the manifests that select tests and features.

Comments, visibility and `allow(deprecated)` do not count. Neither does a further module, a further test in a `trials!` list,
or a further feature that only adds items. A further item counts as changed, since it may hide another one. Names are compared
as words, so a test that only seems to use a changed item runs, too.
"""

import re
import tomllib
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import released_items
import sources
from released_items import Item

NOTHING_DIFFERS = "no test of the release is left to run"

COMMENT = re.compile(r"^ *(//.*)?\n", re.MULTILINE)

# The signs of a test on the wall clock: a runtime that is not paused, a sleep, a process or a server.
WALL_CLOCK = re.compile(r"#\[tokio::test(?!\(start_paused)|thread::sleep|Command::new|trials::")

# The attribute that makes a function a test.
TEST = re.compile(r"^ *#\[(\w+::)?test\b.*\]\n", re.MULTILINE)

# The lines of a `trials!` list, each with the path of one test.
TRIALS = re.compile(r"(trials!\[.*;\n)((?: +[\w:]+,\n)+)")

# A test that `main` names outside of such a list: its name as text, and then its function as the last argument.
TRIAL = re.compile(r'"(?:\w+::)*(\w+)",\s+(?:\w+::)*\1,?\s*\)')

# The last line of a `main` that runs a variable with all tests.
RUN = re.compile(r"trials::run\((\w+)\)\n}")

# The places at which one file uses a name of another.
IMPORT = re.compile(r"\buse [^;]+;|\w+(?:::\w+)+|\w+(?:::|!)|\b(?:struct|enum|trait) \w+")


@dataclass(eq=False)
class Module:
    """A file as a part of one program."""

    file: Path
    path: tuple[str, ...]
    parent: "Module | None"
    uses: list["Module"] = field(default_factory=list)


@dataclass(eq=False)
class Part:
    """An item as a part of one module."""

    module: Module
    item: Item
    words: set[str]


@dataclass
class Program:
    """A test program of the release, with all of its items, and those that may define a changed test."""

    parts: list[Part]
    changed: list[Part]


def compare(release: Path, today: Path, package: Path, root: Path, own_code: list[Path]) -> Program:
    """Compares the test program that begins at `root`. `own_code` has the first file of each program that it may start."""
    tests = modules(root, "crate")
    testkit = release / "dev/testkit"
    everything = tests + modules(testkit / "src/lib.rs", "synod_testkit")
    link(everything)
    released = [part(module, item) for module in everything for item in items(module.file.read_text())]
    own = [it for it in released if it.module in tests]

    started = [module.file for file in own_code for module in modules(file, "crate")]
    if (
        any(code_differs(file, release, today) for file in started)
        or any(differs(file, release, today) for file in data(package))
        or any(settings_differ(directory / "Cargo.toml", root, release, today) for directory in (package, testkit))
    ):
        return Program(own, changed=own)

    edited, added = set(), []
    for module in everything:
        theirs, ours = items(module.file.read_text()), todays_items(module.file, release, today)
        added += [part(module, item) for item in ours if item not in theirs]
        for it in released:
            if it.module is module:
                # The file of a module is compared by its items.
                text = "" if sources.MODULE.match(it.item.code) else it.item.attributes + it.item.code
                named = sources.paths_in(text, module.file, package if module in tests else testkit, release)
                if it.item not in ours or any(differs(path, release, today) for path in named):
                    edited.add(it)

    changed = with_users(edited | set(added), released)
    if any(it.module is tests[0] and it.item.name == "main" for it in changed):
        return Program(own, changed=own)
    names = {name for it in own for _, lines in TRIALS.findall(it.item.code) for name in re.findall(r"(\w+),", lines)}
    names.update(name for it in own if it.item.name == "main" for name in TRIAL.findall(it.item.code))
    return Program(own, [it for it in own if it in changed and (it.item.is_test or it.item.name in names or is_opaque(it.item))])


def off_wall_clock(program: Program) -> Program:
    """Leaves those of the changed tests whose verdict cannot depend on the speed of the machine."""
    timed = with_users({it for it in program.parts if WALL_CLOCK.search(it.item.attributes + it.item.code)}, program.parts)
    # Single tests of a harness of our own, or of a macro, cannot be told apart.
    if any(it.item.name == "main" or is_opaque(it.item) and "#[" in it.item.code for it in timed):
        return Program(program.parts, changed=[])
    return Program(program.parts, [it for it in program.changed if it not in timed and (it.item.is_test or is_opaque(it.item))])


@cache
def items(source: str) -> list[Item]:
    return [item for text in released_items.split(source) for item in released_items.parse(text)]


def todays_items(file: Path, release: Path, today: Path) -> list[Item]:
    ours = today / file.relative_to(release)
    return items(without_additions(ours.read_text(), file.read_text())) if ours.is_file() else []


def part(module: Module, item: Item) -> Part:
    # These name modules, and use no item.
    is_wiring = sources.MODULE.match(item.code) or item.code.endswith("::*;\n") or item.code.startswith("#![")
    text = "" if is_wiring else item.attributes + TRIALS.sub(r"\1", item.code)
    if item.name == "main":
        text = TRIAL.sub("", text)
    return Part(module, item, set(re.findall(r"\w+", text)))


def is_opaque(item: Item) -> bool:
    """Returns whether an item may define any others: it is the call of a macro, or a module with a body."""
    return not item.name and not sources.MODULE.match(item.code) and not item.code.startswith(("use ", "impl ", "impl<", "#!["))


def with_users(edited: set[Part], parts: list[Part]) -> set[Part]:
    """Returns the edited parts, and all that use one of them, also through others."""
    types = {name for it in parts for name in re.findall(r"^(?:struct|enum|trait) (\w+)", it.item.code)}
    reach = {module: reachable(module) for module in {it.module for it in parts}}
    named = {word for it in (*parts, *edited) if not it.item.code.startswith("use ") for word in it.words}
    named -= {name for it in parts for name in re.findall(r"^trait (\w+)", it.item.code)}
    changed, queue = set(edited), list(edited)
    while queue:
        used = queue.pop()
        names = names_of(used.item, types)
        # The import of a trait has an effect although no code names it.
        if used.item.code.startswith("use ") and not names & named and any(name[0].isupper() for name in names):
            names = set()
        users = {it for it in parts if used.module in reach[it.module] and (not names or names & it.words)} - changed
        if used.item.is_private and used.item.code.startswith(("use ", "fn ", "async fn ", "const ")):
            users = {it for it in users if it.module.path[: len(used.module.path)] == used.module.path}
        changed |= users
        queue += users
    return changed


def names_of(item: Item, types: set[str]) -> set[str]:
    """Returns the words by which code can use an item. Without any, all code that reaches its module may use it."""
    if item.code.startswith(("impl ", "impl<")):
        header = item.code.partition("{")[0]
        # Generic code can use the implementation for a foreign type without naming the trait.
        is_local = not types.isdisjoint(re.findall(r"\w+", header.rpartition(" for ")[2]))
        return types.intersection(re.findall(r"\w+", header)) if is_local else set()
    if item.name and item.code.startswith("trait "):
        return {item.name, *re.findall(r"\b(?:fn|const|type) (\w+)", item.code)}
    return {item.name} if item.name else set()


def reachable(module: Module) -> set[Module]:
    found = {module}
    while more := {used for it in found for used in it.uses} - found:
        found |= more
    return found


def turn_off_unchanged(programs: list[Program], running: list[Program] | None = None) -> None:
    """Removes each unchanged test, or makes it dead code.

    A changed test that `running` lacks becomes dead code, too. The compiler checks it, and generates nothing for it.
    """
    parts = [it for program in programs for it in program.parts]
    changed = {(it.module.file, it.item) for program in programs for it in program.changed}
    runs = changed if running is None else {(it.module.file, it.item) for program in running for it in program.changed}
    names: dict[Path, set[str]] = {it.module.file: set() for it in parts}
    for program in programs:
        for file in {it.module.file for it in program.parts}:
            names[file].update(it.item.name for it in program.changed if it.item.name)
    # A test may call another one, or start it in a process.
    callers = [it for it in parts if "unavailable!" not in it.item.code or it.item.name]
    mentioned = {word for it in callers for word in it.words if word != it.item.name}

    def reduced(file: Path, text: str) -> str:
        for item in released_items.parse(text):
            if (file, item) in changed:
                is_dead = item.is_test and (file, item) not in runs and item.name not in mentioned
                return TEST.sub("\n", text) if is_dead else text
            if item.is_test:
                # The other tests keep the numbers of their lines.
                return text if item.name in mentioned else "\n" * text.count("\n")
            if item.code.startswith("proptest!"):
                return TEST.sub("", text)
        return without_trials(text, names[file])

    # A test may also read its own file, or that of another test.
    read = {path for it in parts for path in re.findall(r'(\w[\w/]*\.rs)"', it.item.code)}
    for file in names:
        if not any(map(file.match, read)):
            file.write_text("".join(reduced(file, text) for text in released_items.split(file.read_text())))


def without_trials(source: str, kept: set[str]) -> str:
    """Leaves the tests with the `kept` names in each `trials!` list, and makes `main` run no others."""

    def shortened(found: re.Match[str]) -> str:
        lines = found[2].splitlines(keepends=True)
        wanted = [line for line in lines if line.strip(" ,\n").rpartition("::")[2] in kept]
        # The compiler cannot infer the type of an empty list.
        return found[1] + "".join(wanted or lines[:1])

    # A name may go on after that of the function, for example with a number.
    is_kept = " || ".join(f'it.name().contains("{name}")' for name in sorted(kept)) or "true"
    run = rf"trials::run(\1.into_iter().filter(|it| {is_kept}).collect())\n}}"
    return RUN.sub(run, TRIALS.sub(shortened, source))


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
        words = imported(module.file.read_text())
        # The testkit sees only itself, and a test sees the testkit only by its name.
        visible = [other for other in everything if other.path[0] == module.path[0] or module.path[0] == "crate"]
        module.uses = [other for other in visible if other is module.parent or names[other] & words]


@cache
def imported(source: str) -> set[str]:
    return set(re.findall(r"\w+", " ".join(IMPORT.findall(TRIALS.sub(r"\1", COMMENT.sub("", source))))))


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
    if not ours.is_file():
        return True
    before, after = (tomllib.loads(file.read_text()) for file in (manifest, ours))
    for feature in after.get("features", {}).keys() - before.get("features", {}).keys():
        if not without_foreign(after["features"][feature]) and only_adds_items(feature, ours.parent, manifest.parent):
            del after["features"][feature]
            itself = after.get("dev-dependencies", {}).get(after["package"]["name"], {})
            if feature in itself.get("features", []):
                itself["features"].remove(feature)
    return not settings(before, root).items() <= settings(after, root).items()


def only_adds_items(feature: str, package: Path, released: Path) -> bool:
    """Returns whether a feature only turns on items with names that their released files do not have."""
    condition = f'feature = "{feature}"'
    gate = re.compile(rf"^#\[cfg\({condition}\)\]\n(?:pub\S* )?(?:mod|fn|struct|enum) (\w+)", re.MULTILINE)
    for file in package.rglob("*.rs"):
        source, earlier = file.read_text(), released / file.relative_to(package)
        gated = gate.findall(source)
        if len(gated) != source.count(condition):
            return False
        if gated and earlier.is_file() and set(gated).intersection(re.findall(r"\w+", code(earlier))):
            return False
    return True


def without_foreign(enabled: list[str]) -> list[str]:
    """Leaves the crates and features of ours among those that a feature turns on."""
    return [it for it in enabled if not re.match(r"(?!(dep:)?synod).*[:/]", it)]


def settings(tables: dict[str, Any], root: Path) -> dict[str, object]:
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
        "features": {
            name: enabled if package.get("publish") is False else without_foreign(enabled)
            for name, enabled in tables.get("features", {}).items()
        },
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
    return released_items.ALLOW_DEPRECATED.sub("", COMMENT.sub("", file.read_text()))
