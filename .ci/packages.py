"""Lists packages of the workspace from `cargo metadata`: all, the published ones, those with
long tests, all examples, or the programs that are documented."""

import json
import sys

wanted = sys.argv[1]
for package in json.load(sys.stdin)["packages"]:
    name = package["name"]
    if wanted == "all":
        print(name)
    if wanted == "long" and any(target["name"] == "long" for target in package["targets"]):
        print(name)
    if wanted == "published" and package["publish"] is None:
        print(name)
    if wanted == "examples":
        for target in package["targets"]:
            if "example" in target["kind"]:
                print(name, target["name"])
    if wanted == "documented":
        libraries = [t["name"] for t in package["targets"] if "lib" in t["kind"]]
        for target in package["targets"]:
            # As cargo, leave out a program that has the name of its library.
            hidden = target["name"].replace("-", "_") in libraries
            if "bin" in target["kind"] and target["doc"] and not hidden:
                print(target["name"])
