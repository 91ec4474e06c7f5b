"""Shows that `packaged.py` finds planted faults."""

import tarfile
import tempfile
import unittest
from pathlib import Path
from random import Random

import packaged

MANIFEST = '[package]\nname = "synod-node"\n[dependencies.synod-core]\n[dev-dependencies.synod-raft]\n'

LIBRARY = f"""{packaged.README_AS_TEST}
//! `synod_zab::Zab` is prose.
//! ```text
//! synod_zab::Zab
//! ```
//! ```
//! synod_node::run(synod_raft::Raft); // or synod_zab::Zab
//! ```
const TARGET: (char, &str) = ('"', "synod::node");
use synod_core::Instant;
"""

SOUND = {**dict.fromkeys(packaged.NEEDED, ""), "Cargo.toml": MANIFEST, "src/lib.rs": LIBRARY}


def complaints(files: dict[str, str]) -> list[str]:
    return list(packaged.complaints({path: text.encode() for path, text in files.items()}))


class Read(unittest.TestCase):
    def test_prose_comments_and_strings_need_no_dependency(self) -> None:
        self.assertEqual(complaints(SOUND), [])

    def test_each_planted_fault_is_found(self) -> None:
        for path, text, wanted in [
            ("src/wal.rs", "#[cfg(test)]\nuse synod_testkit::formats::hex;\n", "src/wal.rs uses synod_testkit"),
            ("src/wal.rs", "/// ```no_run\n/// # use synod_zab::Zab;\n/// ```\nfn f() {}\n", "src/wal.rs uses synod_zab"),
            ("README.md", "```sh\nls\n```\n\n```rust\nuse synod::Server;\n```\n", "README.md uses synod,"),
            ("src/wal.rs", '#[doc = include_str!("../../README.md")]\n', "src/wal.rs includes ../../README.md"),
            ("benches/wal.rs", '#[path = "../tests/hooks.rs"]\nmod hooks;\n', "benches/wal.rs includes ../tests/hooks.rs"),
        ]:
            with self.subTest(wanted):
                [found] = complaints({**SOUND, path: text})
                self.assertIn(wanted, found)

    def test_synod_needs_its_manual(self) -> None:
        files = {**SOUND, "Cargo.toml": '[package]\nname = "synod"\n', "src/lib.rs": ""}
        self.assertEqual(complaints(files), ["manual/docs/README.md.txt is missing"])

    def test_no_package_has_a_build_script(self) -> None:
        files = {**SOUND, "Cargo.toml": '[package]\nname = "synod-a"\nbuild = "build.rs"\n'}
        self.assertIn("build script", complaints(files)[0])

    def test_a_large_package_is_found(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            root = Path(directory)
            (root / "Cargo.toml").write_text(MANIFEST)
            (root / "noise").write_bytes(Random(0).randbytes(packaged.LIMIT_BYTES))
            with tarfile.open(root / "large.crate", "w:gz", compresslevel=1) as archive:
                for name in "Cargo.toml", "noise":
                    archive.add(root / name, f"large/{name}")
            self.assertIn("is larger", next(packaged.inspect(root / "large.crate")))
