"""Splits a Rust file into its top-level items, for `released_changes.py`. It relies on the layout that rustfmt gives."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

# Comments, texts and characters, whose brackets do not count; the brackets; and the end of a line.
TOKEN = re.compile(r"""//[^\n]*|/\*.*?\*/|\b[bc]?r(\#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'|#!\[|[][(){};\n]""", re.DOTALL)

# A line that only silences a warning, which the tests of a release do not get either.
ALLOW_DEPRECATED = re.compile(r'^ *#!?\[allow\(deprecated, reason = "[^"\n]*"\)\]\n', re.MULTILINE)

ATTRIBUTES = re.compile(r"(?:#\[.*?\] *\n)*", re.DOTALL)
VISIBILITY = re.compile(r"^pub(\(\w+\))? ")
DEFINITION = re.compile(r"(?:const |async )*(?:fn|const|static|struct|enum|type|trait|macro_rules!) (\w+)")
TEST = re.compile(r"^#\[(\w+::)?test\b", re.MULTILINE)


@dataclass(frozen=True)
class Item:
    """An item without its comments."""

    attributes: str
    code: str
    is_private: bool = field(compare=False)

    @property
    def is_test(self) -> bool:
        return bool(TEST.search(self.attributes))

    @property
    def name(self) -> str | None:
        """The word without which no code can use the item, if there is one."""
        found = DEFINITION.match(self.code) or re.fullmatch(r"use .*\b(\w+);\n", self.code)
        if not found or found[1] == "_" or "global_allocator" in self.attributes:
            return None
        return found[1]


def split(source: str) -> Iterator[str]:
    """Cuts a file after each item."""
    start, depth, last = 0, 0, ""
    for found in TOKEN.finditer(source):
        token = found[0]
        if token == "\n" and depth == 0 and last in (";", "}", "#!["):
            yield source[start : found.end()]
            start, last = found.end(), ""
        elif not token.startswith("/"):
            # An inner attribute is an item, whatever it ends with.
            if last != "#![" and (token != "#![" or depth == 0):
                last = token
            depth += (token in ("(", "[", "{", "#![")) - (token in (")", "]", "}"))
    yield source[start:]


def without_comments(text: str) -> str:
    """Also removes empty lines, and keeps each literal as it is."""
    kept, end = "", 0
    for found in TOKEN.finditer(text):
        kept += text[end : found.start()]
        end = found.end()
        if found[0] == "\n":
            kept = kept.rstrip()
        if not found[0].startswith("/"):
            kept += found[0]
    return (kept + text[end:]).lstrip()


def parse(text: str) -> list[Item]:
    """Returns the item in a text of `split`. A `use` gives one item for each path."""
    text = ALLOW_DEPRECATED.sub("", without_comments(text))
    rest = ATTRIBUTES.sub("", text, count=1)
    attributes, code = text.removesuffix(rest), VISIBILITY.sub("", rest)
    is_private = code == rest
    if code.startswith("use "):
        return [Item(attributes, f"use {path};\n", is_private) for path in imports(code.removeprefix("use "))]
    return [Item(attributes, code, is_private)] if text else []


def imports(tree: str) -> Iterator[str]:
    prefixes = [""]
    for part, delimiter in re.findall(r"\s*([^{},;]*)([{},;])", tree):
        if delimiter == "{":
            prefixes.append(prefixes[-1] + part)
        elif part:
            yield (prefixes[-1] + part.strip()).removesuffix("::self")
        if delimiter == "}":
            prefixes.pop()
