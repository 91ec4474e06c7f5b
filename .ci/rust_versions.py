"""Prints each Rust version in `cargo metadata`, with the published packages that declare it."""

import json
import sys
from collections import defaultdict

names: dict[str, list[str]] = defaultdict(list)
for package in json.load(sys.stdin)["packages"]:
    if package["publish"] is None:
        names[package["rust_version"]].append(package["name"])
for version in sorted(names):
    print(version, *names[version])
