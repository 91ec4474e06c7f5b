"""Checks the site of `book.py`: its links without a network, and its search and viewer in a browser."""

import contextlib
import functools
import html
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from book_links import locate

# What a reader types, and the page that must be among the first results.
SEARCHES = {
    "fencing token": "glossary.html#fencing-token",
    "restoring a backup": "operating/backup.html",
    "replacing zookeeper": "repository/servers/keeper/docs/zookeeper.html",
    "backup_into": "operating/backup.html",
    "redlock quarantine": "repository/adapters/redis/index.html",
}
FIRST_RESULTS = 5
# Here the page must be the first result, because the steps for another crate would mislead an operator.
URGENT_SEARCHES = {
    "lost disk": "operating/recovery.html",
    "leader keeps changing": "operating/deployment.html#changing-the-election-time-out",
    "leader flapping": "operating/deployment.html#changing-the-election-time-out",
    "downgrade": "releases.html#upgrading-a-cluster",
    "rollback": "releases.html#upgrading-a-cluster",
    "corrupt": "operating/disk.html#damaged-files",
    "rotate certificate": "operating/tls.html#rotating-a-certificate",
    "rolling upgrade": "operating/starting.html#rolling-restart-or-rolling-upgrade",
}

# In seconds. The stage runs at the lowest priority, beside the tests.
PATIENCE = 900
FLAGS = [
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-quic",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--log-level=3",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--disable-hang-monitor",
    f"--ipc-connection-timeout={PATIENCE}",
]

TAG = re.compile(r'<(?P<tag>a|img|link|script|iframe)\b[^<>]*? (?:href|src)="(?P<target>[^"]*)"')


def links(site: Path) -> list[str]:
    """Returns the links that lead to no file or anchor, and the resources from other hosts."""

    @functools.cache
    def anchors(address: str) -> set[str] | None:
        file = site / address
        if address.startswith("..") or not file.is_file():
            return None
        text = file.read_text("utf-8") if file.suffix == ".html" else ""
        # Rustdoc forwards the private path of an item to its public one.
        if forward := re.search(r'<meta http-equiv="refresh" content="0;URL=([^"]+)"', text):
            return anchors(locate(forward[1], address)[0])
        return set(re.findall(r' id="?([^"\s>]+)', text))

    def fault(link: re.Match[str], page: str) -> str | None:
        target = urllib.parse.urlsplit(html.unescape(link["target"]))
        if target.scheme == "data":
            return None
        if target.scheme or target.netloc:
            if link["tag"] != "a":
                return "is loaded from another host"
            return "should lead into the site" if target.netloc == "docs.rs" and re.match("/(crate/)?synod", target.path) else None
        path = urllib.parse.unquote(target.path)
        found = anchors(locate(path, page)[0] if path else page)
        # The site may be published below any path.
        if found is None or path.startswith("/"):
            return "is not there"
        # Scripts read the numbers of lines and of steps.
        is_known = re.fullmatch(r"[\d-]*", target.fragment) or urllib.parse.unquote(target.fragment) in found
        return None if is_known else "is not an anchor"

    complaints = []
    for file in sorted(site.rglob("*.html")):
        page = file.relative_to(site).as_posix()
        if page.startswith("api/") and not page.startswith("api/synod"):
            continue
        # The page of an item quotes foreign traits, with links that are dead here. Only its links to the book count.
        start = "../" * page.count("/") if page.startswith("api/") and file.name != "index.html" else ""
        text = file.read_text("utf-8")
        if f'="{start}' not in text:
            continue
        for link in TAG.finditer(re.sub(r"(?s)(<script[^>]*>).*?</script>", r"\1", text)):
            if link["target"].startswith(start) and (why := fault(link, page)):
                complaints.append(f"{page}: {link['target']} {why}")
    return list(dict.fromkeys(complaints))


def in_browser(site: str) -> list[str]:
    """Searches the site at this address, and follows links to rustdoc and to the viewer."""
    with chromium() as browser:
        browser.open(f"{site}index.html")
        browser.evaluate("document.querySelector('#mdbook-search-toggle').click()")
        # The click loads the index.
        browser.wait_until("window.search.index && !document.querySelector('.searching')")
        complaints = [it for words, page in (SEARCHES | URGENT_SEARCHES).items() if (it := search(browser, site, words, page))]
        # No page has this word. A result would be that of an earlier search.
        if not search(browser, site, "qzxwvkj", ""):
            complaints.append("the search has found a word that no page has")

        browser.open(f"{site}repository/lock/docs/locks.html")
        browser.follow('main a[href$="struct.Locks.html"]')
        browser.wait_until("document.querySelector('.rustdoc h1')?.textContent.includes('Locks')")

        browser.open(f"{site}repository/examples/tour/docs/raft.html")
        browser.wait_until("[...document.querySelectorAll('main img')].every(it => it.naturalWidth > 0)")
        browser.follow("main a:has(img)")
        browser.wait_until("document.querySelector('#nodes')?.children.length > 0")
        step = browser.evaluate("document.querySelector('#slider').value")
        browser.evaluate("document.querySelector('#forward').click()")
        browser.wait_until(f"document.querySelector('#slider').value > {step}")
        browser.follow('header a[href$="tour/docs/index.html"]')

        foreign = [it for it in browser.requests if not it.startswith((site, "data:", "blob:"))]
        return complaints + browser.exceptions + [f"the site has requested {it}" for it in foreign]


def search(browser: "Browser", site: str, words: str, page: str) -> str | None:
    """Types words into the search field. Returns a complaint unless an early result is on this page."""
    browser.evaluate("{ const field = document.querySelector('#mdbook-searchbar'); field.focus(); field.select() }")
    browser.call("Input.insertText", text=words)
    browser.call("Input.dispatchKeyEvent", type="keyUp", key=words[-1])
    browser.wait_until(f"document.querySelector('#mdbook-searchresults-header').textContent.includes({json.dumps(words)})")
    found = browser.evaluate("[...document.querySelectorAll('#mdbook-searchresults a')].map(it => it.href)")
    results = [re.sub(r"\?[^#]*", "", it.removeprefix(site)) for it in found[:FIRST_RESULTS]]
    if any(it.startswith(page) for it in (results[:1] if words in URGENT_SEARCHES else results)):
        return None
    return f"the search for '{words}' should find {page}, and finds {results}"


class Browser:
    """One tab of Chromium, controlled by its DevTools protocol: JSON messages that end with a zero byte."""

    def __init__(self, pipe: socket.socket) -> None:
        self.pipe = pipe
        self.unread = b""
        self.calls = 0
        self.session: dict[str, str] = {}
        self.requests: list[str] = []
        self.exceptions: list[str] = []
        tab = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **tab)
        for domain in "Page", "Runtime", "Network":
            self.call(f"{domain}.enable")

    def open(self, address: str) -> None:
        # The mark tells the old page from the new one, which may have the same address.
        self.evaluate("window.isOld = true")
        self.call("Page.navigate", url=address)
        self.wait_until("!window.isOld && document.readyState == 'complete'")

    def follow(self, selector: str) -> None:
        address = self.evaluate(f"document.querySelector({json.dumps(selector)})?.href")
        self.open(address or sys.exit(f"{self.evaluate('location.href')} has no link {selector}"))

    def wait_until(self, script: str) -> None:
        deadline = time.monotonic() + PATIENCE
        while not self.evaluate(f"Boolean({script})"):
            if self.exceptions or time.monotonic() > deadline:
                sys.exit("\n".join([f"{self.evaluate('location.href')} has not reached: {script}", *self.exceptions]))
            time.sleep(0.05)

    def evaluate(self, script: str) -> Any:
        outcome = self.call("Runtime.evaluate", expression=script, returnByValue=True)
        if "exceptionDetails" in outcome:
            sys.exit(f"{script}: {outcome}")
        return outcome["result"].get("value")

    def call(self, method: str, **parameters: object) -> Any:
        self.calls += 1
        self.pipe.sendall(json.dumps({"id": self.calls, "method": method, "params": parameters, **self.session}).encode() + b"\0")
        while (message := self.receive()).get("id") != self.calls:
            if message.get("method") == "Network.requestWillBeSent":
                self.requests.append(message["params"]["request"]["url"])
            if message.get("method") == "Runtime.exceptionThrown":
                self.exceptions.append(f"a script has failed: {message['params']['exceptionDetails']}")
        return message["result"] if "result" in message else sys.exit(f"{method}: {message}")

    def receive(self) -> Any:
        while b"\0" not in self.unread:
            self.unread += self.pipe.recv(1 << 20) or sys.exit("the browser has ended")
        message, _, self.unread = self.unread.partition(b"\0")
        return json.loads(message)


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    """Runs the browser that `SYNOD_BROWSER` names, or one that is installed. It can reach only 127.0.0.1."""
    installed = filter(shutil.which, ["chromium", "chromium-browser", "google-chrome"])
    program = os.environ.get("SYNOD_BROWSER") or next(installed, None) or sys.exit("no browser: install chromium, or set SYNOD_BROWSER")
    ours, theirs = socket.socketpair()
    ours.settimeout(PATIENCE)
    with ours, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        flags = [*FLAGS, f"--user-data-dir={profile}", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        # Chromium reads from descriptor 3 and writes to 4.
        command = ["sh", "-c", 'exec "$0" "$@" 3<&0 4>&0 </dev/null', program, *flags, "about:blank"]
        with theirs:
            process = subprocess.Popen(command, stdin=theirs.fileno(), env=os.environ | {"TMPDIR": profile}, start_new_session=True)
        try:
            yield Browser(ours)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
