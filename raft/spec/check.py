#!/usr/bin/env python3
"""Checks the TLA+ specification of Raft, and traces of the real machine against it. See README.md."""

import argparse
import collections
import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).parent
INVARIANTS = "ElectionSafety LogMatching LeaderCompleteness StateMachineSafety Durability"
LINE_NAMES = """Crash Campaign ObserveTerm Vote BecomeLeader StepDown Propose Commit Receive
    Memory Disk SendRequest SendVote SendAck SendAppend Apply""".split()

MODEL_CONSTANTS = ("Nodes", "Founders", "Faulty", "Candidates", "MaxLength", "Proposals", "MaxWrites")
MODELS = {
    "election": ("{1, 2, 3}", "{1, 2, 3}", "{1, 2, 3}", "<<{1, 2}>>", 0, "{}", 1),
    "succession": ("{1, 2}", "{1, 2}", "{1, 2}", "<<{1}, {2}>>", 0, "{}", 2),
    "change": ("{1, 2}", "{1}", "{}", "<<{1}, {2}>>", 3, '{<<"joint", {2}>>, <<"voters", {2}>>}', 1),
}

# For each invariant, a bug that must violate it: the model, a text in Raft.tla, and its replacement.
MUTATIONS = {
    "ElectionSafety": ("election", "node[n].vote = None", "node[n].vote # candidate"),
    "LogMatching": ("change", r"Prefix(s.log, i - 1) \o", r"<<>> \o"),
    "LeaderCompleteness": ("succession", "> Cardinality(voters)", ">= Cardinality(voters)"),
    "StateMachineSafety": ("succession", "Min(commit, last)", "last"),
    "Durability": ("succession", "Common(s.log, s.disk.log, s.matched)", "s.matched"),
}

# Bugs in the machine, each with a seed that shows it. If the machine's behaviour changes, later seeds are tried.
BUGS = {
    "VoteNotPersisted": 0,
    "TermNotPersisted": 0,
    "CommitOldTermByCounting": 0,
    "MajorityMinusOne": 0,
    "VoteForStaleLog": 4,
    "AppendUnchecked": 17,
    "TruncateMatching": 0,
    "CommitBeyondMatch": 0,
    "AckBeforeSync": 0,
    "CountUnwritten": 0,
    "Overlapping": 1,
    "JointAsOneMajority": 1,
    "LearnerCounted": 1,
}
SEEDS_PER_BUG = 100


def run_checker(module, constants, directives, invariants=INVARIANTS, mutation=None):
    """Returns the checker's verdict. Exits if there is none: an error must not count as a rejection."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        for source in HERE.glob("*.tla"):
            shutil.copy(source, directory)
        if mutation:
            spec = directory / "Raft.tla"
            spec.write_text(spec.read_text().replace(*mutation))
        values = "".join(f"The{key} == {value}\n" for key, value in constants.items())
        bindings = "".join(f"CONSTANT {key} <- The{key}\n" for key in constants)
        (directory / "Run.tla").write_text(f"---- MODULE Run ----\nEXTENDS {module}\n{values}====\n")
        (directory / "Run.cfg").write_text(f"{bindings}{directives}\nINVARIANTS {invariants}\n")
        command = ["tla", directory / "Run.tla", "--json", "--max-depth", "1000000"]
        done = subprocess.run(command, capture_output=True, text=True)
    verdict = json.loads("{" + (done.stdout.partition("\n{")[2] or "}"))
    if verdict.get("status") not in ("ok", "deadlock", "invariant_violation"):
        sys.exit(f"the checker has failed: {done.stdout[:1000]}{done.stderr[:1000]}")
    return verdict


def explore(model, invariants=INVARIANTS, mutation=None):
    constants = dict(zip(MODEL_CONSTANTS, MODELS[model]))
    return run_checker("Model", constants, "INIT Init\nNEXT Next\nCHECK_DEADLOCK FALSE", invariants, mutation)


def export(exporter, seed, *bug):
    """Returns the lines of a trace. Only a machine with a bug may stop early."""
    done = subprocess.run([exporter, str(seed), *bug], capture_output=True, text=True)
    if not done.stdout or (done.returncode and not bug):
        sys.exit(f"seed {seed}: the exporter has failed: {done.stderr}")
    return done.stdout.splitlines()


def rejection(lines):
    """Returns why the specification rejects a trace, or None."""
    constants = {"Nodes": "1..5", "Founders": "1..3", "Lines": "<<" + ",\n    ".join(lines) + ">>"}
    verdict = run_checker("Trace", constants, "INIT TraceInit\nNEXT TraceNext\nCHECK_DEADLOCK TRUE")
    if verdict["status"] == "ok":
        assert verdict["stats"]["states_explored"] > len(lines), "each line is at least one state"
        return None
    line = verdict["trace"][-1]["state"]["line"]
    if verdict["status"] == "deadlock":
        return f"line {line} is not allowed: {lines[line - 1][:60]}"
    return f"{verdict['invariant_name']} is violated before line {line}"


def check_models(_):
    for model in MODELS:
        verdict = explore(model)
        if verdict["status"] != "ok":
            print(*verdict["trace"], verdict.get("invariant_name"), sep="\n")
        yield verdict["status"] == "ok", f"model {model}: {verdict['stats']}"


def check_mutations(_):
    for invariant, (model, *mutation) in MUTATIONS.items():
        violated = explore(model, invariant, mutation).get("invariant_name")
        yield violated == invariant, f"`{mutation[1]}` for `{mutation[0]}` violates {violated or 'nothing'}"


def check_traces(options):
    counts = collections.Counter()
    for seed in range(options.first_seed, options.first_seed + options.seeds):
        lines = export(options.exporter, seed)
        counts.update(line.split('"')[1] for line in lines)
        counts["joint"] += sum(line.startswith('<<"Propose"') and "joint" in line for line in lines)
        reason = rejection(lines)
        yield not reason, f"seed {seed}, {len(lines)} lines: {reason or 'accepted'}"
    print(", ".join(f"{name} {counts[name]}" for name in [*LINE_NAMES, "joint"]))


def check_bugs(options):
    for bug, first in BUGS.items():
        for seed in range(first, first + SEEDS_PER_BUG):
            lines = export(options.exporter, seed, bug)
            if lines != export(options.exporter, seed) and (reason := rejection(lines)):
                yield True, f"{bug}, seed {seed}: {reason}"
                break
        else:
            yield False, f"{bug}: no trace of {SEEDS_PER_BUG} is rejected"


def main():
    checks = {"models": check_models, "mutations": check_mutations, "traces": check_traces, "bugs": check_bugs}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checks", nargs="+", choices=checks)
    parser.add_argument("--exporter", default="target/debug/examples/tla_trace", help="the built example tla_trace")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--seeds", type=int, default=3, help="the number of traces")
    options = parser.parse_args()
    for program in ["tla"] + [options.exporter for check in options.checks if check in ("traces", "bugs")]:
        if not shutil.which(program):
            sys.exit(f"{program} is missing: {HERE / 'README.md'} says how to build it")
    failed = False
    for check in options.checks:
        for passed, text in checks[check](options):
            print(f"{'ok' if passed else 'FAILED'}: {text}", flush=True)
            failed |= not passed
    sys.exit(failed)


if __name__ == "__main__":
    main()
