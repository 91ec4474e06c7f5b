"""Shows that api.py finds planted breaks, and passes compatible changes: python3 .ci/api_planted.py"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from api import RUSTDOC_OPTIONS, lost_facts

# Each row is a module in the release, and the same module today.
BREAKS = [
    ("pub fn f() {}", "fn f() {}"),
    ("#[doc(hidden)] pub struct S;", ""),
    ("#[doc(hidden)] pub mod m { pub fn f() {} }", "#[doc(hidden)] pub mod m {}"),
    ("pub mod m { pub struct S; } pub use m::S;", "mod m { pub struct S; } pub use m::S;"),
    ("mod m { pub struct S; } pub use m::*;", "mod m {} pub use m::*;"),
    ("pub struct S; pub use S as T;", "pub struct S; pub struct T;"),
    ("mod m { pub struct S; } pub use m::*;", "mod m { pub struct S; } pub use m::*; pub struct S(u8);"),
    ("pub fn f(_: std::rc::Weak<u8>) {}", "pub fn f(_: std::sync::Weak<u8>) {}"),
    ("pub fn f(_: u32) {}", "pub fn f(_: u64) {}"),
    ("pub fn f(_: Option<()>) {}", "pub fn f(_: Option<u8>) {}"),
    ("pub fn f<T>(_: T) {}", "pub fn f<T: Send>(_: T) {}"),
    ("pub const fn f() {}", "pub fn f() {}"),
    ("pub fn f() {}", "pub async fn f() {}"),
    ("pub const C: u8 = 0;", "pub const C: u16 = 0;"),
    ("pub struct S; impl S { pub fn f(&self) {} }", "pub struct S; impl S { pub fn f(&mut self) {} }"),
    ("pub struct S { pub a: u8 }", "pub struct S { pub a: u8, pub b: u8 }"),
    ("pub struct S(pub u8);", "pub struct S(pub u8, u8);"),
    ("pub struct S { pub a: u8, b: u8 }", "pub struct S { pub a: i8, b: u8 }"),
    ("#[derive(Clone)] pub struct S;", "pub struct S;"),
    ("pub struct S(u8);", "pub struct S(std::rc::Rc<u8>);"),
    ("pub enum E { A }", "pub enum E { A, B }"),
    ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }"),
    ("pub enum E { A { a: u8 } }", "pub enum E { A { a: u8, b: u8 } }"),
    ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { B, A }"),
    ("pub trait T { fn f(&self) {} }", "pub trait T { fn f(&self); }"),
    ("pub trait T {}", "pub trait T: Send {}"),
    ("pub trait T {}", "pub trait T { fn f<A>(&self) {} }"),
    ("pub trait T {} impl<A: Copy> T for A {}", "pub trait T {}"),
    ("pub trait T { type A; } impl T for u8 { type A = u8; }", "pub trait T { type A; } impl T for u8 { type A = i8; }"),
]

COMPATIBLE = [
    ("pub struct S;", "#[doc(hidden)] #[derive(Clone)] pub struct S;"),
    ("pub struct S; pub fn f(a: S) {}", "pub struct N; pub use N as S; pub const fn f(b: N) {}"),
    ("pub struct S(u8);", "mod m { pub struct S { a: u16 } } pub use m::S;"),
    ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"),
    ("pub trait T {}", "pub trait T { fn f(&self) {} }"),
]


def document(modules: list[str], directory: Path) -> Path:
    source = "".join(f"pub mod row{at}_ {{ {module} }}\n" for at, module in enumerate(modules))
    options = ["--edition=2024", "--crate-name=rows", *RUSTDOC_OPTIONS]
    environment = {**os.environ, "RUSTC_BOOTSTRAP": "1"}
    subprocess.run(["rustdoc", *options, "-o", directory, "-"], input=source, text=True, env=environment, check=True)
    return directory


def main() -> int:
    rows = BREAKS + COMPATIBLE
    with tempfile.TemporaryDirectory() as directory:
        released = document([before for before, _ in rows], Path(directory, "released"))
        today = document([after for _, after in rows], Path(directory, "today"))
        lost = "\n".join(lost_facts(released, today))

    misjudged = [row for at, row in enumerate(rows) if (f"row{at}_" in lost) != (row in BREAKS)]
    print(f"{len(BREAKS)} planted breaks, {len(COMPATIBLE)} compatible changes; misjudged: {misjudged or 'none'}")
    return 1 if misjudged else 0


if __name__ == "__main__":
    sys.exit(main())
