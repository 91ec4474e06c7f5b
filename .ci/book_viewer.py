"""Uses the pages of `synod-tour` in a browser, as a student does."""

import json
from collections.abc import Iterator

from book_check import Browser, chromium


def check(tour: str) -> list[str]:
    """Returns the complaints about the pages below this address."""
    with chromium() as browser:
        viewer = Viewer(browser, tour)
        viewer.resize(1280, 800)
        findings = [*network(viewer), *members(viewer), *navigation(viewer)]
        viewer.resize(390, 700)
        findings += phone(viewer)
        complaints = [f"{what} should be {wanted!r}, and is {found!r}" for what, found, wanted in findings if found != wanted]
        return complaints + browser.exceptions


# A description, the value on the page, and the correct value.
Finding = tuple[str, object, object]


class Viewer:
    """The controls of a page."""

    def __init__(self, browser: Browser, tour: str) -> None:
        self.browser = browser
        self.tour = tour

    def resize(self, width: int, height: int) -> None:
        self.browser.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def open(self, name: str) -> None:
        self.browser.open(f"{self.tour}{name}.html")

    def press(self, key: str) -> None:
        self.browser.call("Input.dispatchKeyEvent", type="keyDown", key=key)

    def advance_to(self, headline: str) -> None:
        """Steps forward until the headline contains a text."""
        while headline not in self.texts("#sentence")[0]:
            if self.count("#forward[aria-disabled=true]"):
                raise SystemExit(f"{self.browser.evaluate('location.href')} has no headline with '{headline}'")
            self.press("ArrowRight")

    def texts(self, selector: str) -> list[str]:
        """Returns the text of each selected element that is visible."""
        elements = f"[...document.querySelectorAll({json.dumps(selector)})]"
        return list(self.browser.evaluate(f"{elements}.filter(it => it.checkVisibility()).map(it => it.textContent)"))

    def count(self, selector: str) -> int:
        return len(self.texts(selector))


def network(viewer: Viewer) -> Iterator[Finding]:
    def links() -> tuple[int, int]:
        return viewer.count("#ring .wire"), viewer.count("#ring .cut")

    viewer.open("raft/crash_7_split_brain")
    viewer.advance_to("off from the others")
    yield "the number of wires and dead ends in a partition", links(), (4, 12)
    viewer.advance_to("proposes old")
    yield "the number of messages that the partition loses", viewer.count("#ring .lost"), 3
    viewer.advance_to("works again")
    yield "the number of wires and dead ends after the partition", links(), (10, 0)

    viewer.open("lock/redlock_clock_jump")
    viewer.advance_to("network fails")
    yield "the list of broken links", viewer.texts("#cuts"), ["Broken links: A\xa0↔\xa0S3"]

    viewer.open("commit/three_phase_crashes")
    viewer.advance_to("returns to the moment")
    yield "the number of events at a return", viewer.count("#events li"), 0
    yield "the list of messages after a return", viewer.texts("#flights li"), ["C → A precommit", "C → B precommit"]
    yield "the number of wires and dead ends after a return", links(), (3, 0)


def members(viewer: Viewer) -> Iterator[Finding]:
    viewer.open("raft/learner")
    yield "the number of rows and badges before a node joins", (viewer.count(".node"), viewer.count("#ring rect")), (3, 3)
    viewer.advance_to("S4 starts")
    yield "the number of rows and badges after a node has joined", (viewer.count(".node"), viewer.count("#ring rect")), (4, 4)

    viewer.open("ring/join")
    yield "the first order of the ring", viewer.texts(".node b"), ["N3", "N2", "N1"]
    viewer.advance_to("N4")
    yield "the order of the ring with a new node", viewer.texts(".node b"), ["N3", "N4", "N2", "N1"]
    yield "the number of arcs and keys on the circle", (viewer.count("#circle .arc"), viewer.count("#circle circle")), (4, 7)
    viewer.press("End")
    yield "the last order of the ring", viewer.texts(".node b"), ["N3", "N4", "N1", "N2"]
    yield "the number of arcs after a node has left", viewer.count("#circle .arc"), 3


def navigation(viewer: Viewer) -> Iterator[Finding]:
    browser = viewer.browser
    viewer.open("raft/figure_8")
    yield "the list of links to the index", viewer.texts('header a[href="../index.html"]'), ["All runs"]

    entries = browser.evaluate("history.length")
    browser.evaluate("document.querySelector('#steps a:last-child').click()")
    browser.wait_until("document.querySelector('#slider').value > 1 && location.hash == `#${document.querySelector('#slider').value}`")
    yield "the length of the history after a click on a step", browser.evaluate("history.length"), entries

    browser.evaluate("document.querySelector('#filter').focus()")
    browser.call("Input.insertText", text="Majority")
    headings = viewer.texts("#steps .heading")
    yield "the number of headings that a search for 'Majority' finds", sum("majority" in it for it in headings), 3


def phone(viewer: Viewer) -> Iterator[Finding]:
    browser = viewer.browser
    viewer.open("paxos/log_gap")
    clipped = browser.evaluate("""{
        const [sentence, forward] = ['#sentence', '#forward'].map(it => document.querySelector(it));
        const clipped = [];
        for (; forward.ariaDisabled != 'true'; forward.click()) {
            if (sentence.scrollHeight > sentence.clientHeight) clipped.push(sentence.textContent);
        }
        clipped
    }""")
    yield "the list of clipped headlines", clipped, []

    viewer.open("raft/figure_8")
    covered = browser.evaluate("""[...document.querySelectorAll('#steps a')].filter(link => {
        link.focus();
        return link.getBoundingClientRect().bottom > document.querySelector('#player').getBoundingClientRect().top + 1;
    }).length""")
    yield "the number of focused links that the player covers", covered, 0
