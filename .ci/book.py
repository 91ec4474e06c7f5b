"""Builds the manual as a site: a book with search, rustdoc below `api/`, and the viewer of the
algorithms below `tour/`. The site is `target/book/site`.

    python3 .ci/book.py          builds the site
    python3 .ci/book.py serve    builds it, and serves it on a free port of this machine
    python3 .ci/book.py check    builds it, checks its links, and searches it in a browser
    python3 .ci/book.py pages    only writes the pages of `synod::manual`, which its package needs
"""

import argparse
import contextlib
import functools
import http.server
import json
import os
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import book_check
import book_contents
import book_viewer
from book_links import (
    DOCS_RS,
    SCHEDULES,
    Book,
    Crate,
    Module,
    localise,
    modules_of_pages,
)

ROOT = Path(__file__).resolve().parent.parent
MDBOOK = "0.5"
ALGORITHMS = "repository/examples/tour/docs/index.html"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", nargs="?", choices=["serve", "check", "pages"])
    parser.add_argument("--rustdoc", type=Path, metavar="DIR", help="take this output of rustdoc, instead of building it")
    parser.add_argument("--tour", type=Path, metavar="DIR", help="take these pages of synod-tour, instead of writing them")
    arguments = parser.parse_args()

    metadata = json.loads(run("cargo", "metadata", "--no-deps", "--format-version=1"))
    write_modules(published(metadata))
    if arguments.action == "pages":
        return 0
    site = build(metadata, arguments.rustdoc, arguments.tour)
    print(f"The site is in {site}", flush=True)
    if arguments.action == "serve":
        with served(site) as address, contextlib.suppress(KeyboardInterrupt):
            print(f"Open {address} (Ctrl-C stops the server)", flush=True)
            threading.Event().wait()
    if arguments.action == "check":
        with served(site) as address:
            complaints = book_check.links(site) + book_check.in_browser(address) + book_viewer.check(f"{address}tour/")
        print("\n".join(complaints) or "ok: the links, the search and the viewer")
        return 1 if complaints else 0
    return 0


def write_modules(crates: list[Crate]) -> None:
    for page in modules_of_pages(ROOT):
        # With the ending of Markdown, `tidy` would check these copies.
        file = ROOT / f"servers/synod/manual/{page}.txt"
        text = Module(ROOT, crates, page).text()
        # After a write, cargo runs rustdoc again.
        if not file.exists() or file.read_text("utf-8") != text:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text, "utf-8")


def build(metadata: dict[str, Any], rustdoc: Path | None, tour: Path | None) -> Path:
    target = Path(metadata["target_directory"])
    # First, so that a missing program is reported before the long steps.
    mdbook = find_mdbook(target / "book/tools")
    work, site = target / "book/work", target / "book/site"
    for directory in work, site:
        shutil.rmtree(directory, ignore_errors=True)

    if rustdoc is None:
        rustdoc = target / "doc"
        document()
    if tour is None:
        tour = work / "tour"
        run("cargo", "run", "--example=tour", "--", "--into", tour)

    book = Book(ROOT, published(metadata), rustdoc)
    book.add_all()
    book.write(work / "src")
    (work / "src/SUMMARY.md").write_text(book_contents.summary(book), "utf-8")
    for name in "book.toml", "book.css", "book_search.js":
        shutil.copy(ROOT / ".ci" / name, work)
    render(mdbook, work, site)
    copy_rustdoc(book, rustdoc, site)
    copy_tour(tour, site)
    return site


def run(*command: str | Path, **environment: str) -> str:
    """Returns the output of a command, and ends this program if the command fails."""
    done = subprocess.run(command, cwd=ROOT, env=os.environ | environment, stdout=subprocess.PIPE, encoding="utf-8", check=False)
    if done.returncode != 0:
        sys.exit(f"{done.stdout}failed: {' '.join(map(str, command))}")
    return done.stdout


def find_mdbook(tools: Path) -> str | Path:
    for program in shutil.which("mdbook"), shutil.which("mdbook", path=tools / "bin"):
        if program and f"v{MDBOOK}." in run(program, "--version"):
            return program
    if not shutil.which("micromamba"):
        sys.exit(f"the book needs mdBook {MDBOOK}: run `cargo install mdbook --locked --version '^{MDBOOK}'`")
    run("micromamba", "create", "-qy", "-p", tools, "-c", "conda-forge", f"mdbook={MDBOOK}")
    return tools / "bin/mdbook"


def document() -> None:
    """Runs rustdoc as the stage `doc` does, but a warning of a later Rust does not stop a reader."""
    environment = {"RUSTDOCFLAGS": "--cfg synod_manual"}
    if os.name == "posix":
        environment = {"RUSTDOC": str(ROOT / ".ci/rustdoc.sh"), "RUSTDOCFLAGS": "--cfg docsrs --cfg synod_manual"}
    run("cargo", "doc", "--workspace", "--no-deps", "--all-features", "--lib", **environment)


def published(metadata: dict[str, Any]) -> list[Crate]:
    packages = sorted((it for it in metadata["packages"] if it["publish"] is None), key=lambda it: it["name"])
    return [Crate(it["name"], Path(it["manifest_path"]).resolve().parent.relative_to(ROOT).as_posix(), it["description"]) for it in packages]


def render(mdbook: str | Path, work: Path, site: Path) -> None:
    done = subprocess.run([mdbook, "build", work, "--dest-dir", site], stderr=subprocess.PIPE, encoding="utf-8", check=False)
    # mdBook only warns of a `<NAME>` outside of code, which a browser would hide.
    warnings = [line for line in done.stderr.splitlines() if "WARN" in line and "search index is very large" not in line]
    if done.returncode != 0 or warnings:
        sys.exit(f"{done.stderr}failed: mdbook")


def copy_rustdoc(book: Book, rustdoc: Path, site: Path) -> None:
    """Copies rustdoc, and points its links to our crates on docs.rs at the site."""
    shutil.copytree(rustdoc, site / "api", ignore=shutil.ignore_patterns(".lock"))
    for file in site.glob("api/synod*/**/*.html"):
        html = file.read_text("utf-8")
        local = localise(book, html, file.relative_to(site).as_posix())
        if local != html:
            file.write_text(local, "utf-8")
    # The lists of implementors. Their script resolves each link against the root of rustdoc.
    for file in site.glob("api/*.impl/**/*.js"):
        file.write_text(re.sub(rf"{DOCS_RS}synod[\w-]*/latest/", "", file.read_text("utf-8")), "utf-8")


def copy_tour(tour: Path, site: Path) -> None:
    """Copies the viewer. Each run gets links to the book and to its schedule."""
    (site / "tour").mkdir()
    index = (tour / "index.html").read_text("utf-8")
    back = f'<p><a href="../{ALGORITHMS}">The manual</a></p>'
    (site / "tour/index.html").write_text(index.replace("<main>", f"<main>{back}", 1), "utf-8")
    for schedule in (ROOT / SCHEDULES).glob("*/*.txt"):
        folder = site / "tour" / schedule.parent.name
        folder.mkdir(exist_ok=True)
        shutil.copy(schedule, folder)
        html = (tour / folder.name / f"{schedule.stem}.html").read_text("utf-8")
        links = f'<a href="../../{ALGORITHMS}">The manual</a> · <a href="{schedule.name}">The text of this schedule</a>'
        (folder / f"{schedule.stem}.html").write_text(re.sub("<b>synod</b>", rf"\g<0> · {links}", html, count=1), "utf-8")


class Handler(http.server.SimpleHTTPRequestHandler):
    def guess_type(self, path: str | os.PathLike[str]) -> str:
        return "text/plain; charset=utf-8" if os.fspath(path).endswith(".txt") else super().guess_type(path)

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextlib.contextmanager
def served(site: Path) -> Iterator[str]:
    """Serves the site on loopback, and yields its address."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=str(site))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()


if __name__ == "__main__":
    sys.exit(main())
