#!/usr/bin/env bash
# Compares the public interfaces of today with those of released commits: bash .ci/semver.sh COMMIT...
#
# Every crate that a commit has published is compared. A finding fails the run unless
# .ci/semver-accepted has it. Without cargo-semver-checks on the PATH, the tool is built first, which
# takes about ten minutes on two cores.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
[ $# -gt 0 ] || { echo 'usage: bash .ci/semver.sh COMMIT...' >&2; exit 2; }

# The tool builds each crate in a workspace of its own. With this variable they share dependencies.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}/semver
export PATH=$PATH:$CARGO_TARGET_DIR/bin
command -v cargo-semver-checks >/dev/null ||
    cargo install cargo-semver-checks --version 0.51.0 --locked --debug --root "$CARGO_TARGET_DIR"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Prints the findings against one commit, each as "COMMIT LINT: FINDING".
compare() {
    local commit=$1 log=$work/log names
    mkdir "$work/$commit"
    git archive "$commit" | tar -xC "$work/$commit"
    cargo metadata --no-deps --format-version 1 --manifest-path "$work/$commit/Cargo.toml" |
        python3 .ci/packages.py published >"$work/names"
    mapfile -t names <"$work/names"
    # Accepted findings make the tool fail, too. A summary for each crate shows that it has finished.
    cargo semver-checks "${names[@]/#/--package=}" --all-features --baseline-rev "$commit" \
        --release-type minor --color never >"$log" 2>&1 || true
    if [ "$(grep -c '^ *Summary ' "$log")" != "${#names[@]}" ]; then
        cat "$log" >&2
        return 1
    fi
    echo "${#names[@]} crates of $commit compared" >&2
    awk -v commit="$commit" '
        /^--- (failure|warning)/ { lint = $3 }
        /^Failed in:/ { listed = 1; next }
        !/^  [^ ]/ { listed = 0 }
        listed { print commit, lint substr($0, 2) }' "$log"
}

for commit; do
    compare "$commit"
done >"$work/findings"
echo "$(wc -l <"$work/findings") findings; not accepted:"
grep '^[^#]' .ci/semver-accepted >"$work/accepted"
# Only the status 1 means that no line is left. A damaged expression gives 2.
status=0
grep -Evf "$work/accepted" "$work/findings" || status=$?
[ "$status" = 1 ]
