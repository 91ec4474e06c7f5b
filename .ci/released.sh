#!/usr/bin/env bash
# Builds programs of the newest release, below `target/released`.
#
#   bash .ci/released.sh commit    prints the commit of the release
#   bash .ci/released.sh build     builds its nodes for the tests of upgrades, and prints the value for SYNOD_RELEASED
#   bash .ci/released.sh programs  applies `.ci/upgrade.patch` to its documented programs, and compiles them on today's libraries
#   bash .ci/released.sh refresh   saves your edits in `target/released/programs` as that patch, and compiles again
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

release=0d6dc23b

# The READMEs, which are documentation tests, and the programs that the pages quote or tell the reader to copy.
documented=(
    ':(glob)**/README.md'
    servers/synod/examples/{guide.rs,registry.rs,shards,support,tables.rs}
    base/node/examples/own_io
    {raft/examples/by_hand,leaderless/replicate/examples/manual,examples/http/examples/shop,examples/sqlite/src/lib}.rs
    {adapters/postgres/tests/it/{outbox,saga},examples/{bank,transport}/tests/it}/page.rs
)

root=$PWD
# The foreign crates are shared with today's builds, but no program of today is replaced.
CARGO_BUILD_BUILD_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_BUILD_BUILD_DIR CARGO_TARGET_DIR=target

# Replaces a tree by the archive on the standard input.
unpack() {
    rm -rf "$1"
    mkdir -p "$1"
    tar -xC "$1"
    # Cargo would confuse the builds of two packages with one name, version and relative path.
    sed -i "s/^version = \"[^\"]*/&+${1##*/}/" "$1/Cargo.toml"
}

compile() {
    cargo check --workspace --all-features --keep-going --profile test --examples --test it
    cargo test --workspace --all-features --no-fail-fast --doc
}

programs=$CARGO_BUILD_BUILD_DIR/released/programs
git cat-file -e "$release" || { echo "this clone lacks $release; if it is shallow, run 'git fetch --unshallow'" >&2 && exit 1; }

case $* in
commit) echo "$release" ;;
build)
    tree=$CARGO_BUILD_BUILD_DIR/released/$release
    git archive "$release" | unpack "$tree"
    cp examples/kv/tests/processes/upgrade/program.rs "$tree/servers/synod/examples/upgrade_program.rs"
    # With today's versions and profiles of the foreign crates, most of them are built already.
    cp Cargo.lock "$tree"
    sed -i '/^\[profile\./,$d' "$tree/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml >>"$tree/Cargo.toml"
    cd "$tree"
    cargo build --workspace --example upgrade_program
    echo "$tree/target/debug"
    ;;
programs)
    # Today's working tree, in which the release's files replace their successors.
    git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | unpack "$programs"
    git archive "$release" -- "${documented[@]}" | tar -xmC "$programs"
    cd "$programs"
    # The index keeps the release's files, so that `git diff` is the patch.
    git init --quiet
    git add -- "${documented[@]}"
    git apply --allow-empty "$root/.ci/upgrade.patch"
    compile
    ;;
refresh)
    cd "$programs"
    git diff --no-ext-diff --no-color --src-prefix=a/ --dst-prefix=b/ --output="$root/.ci/upgrade.patch"
    compile
    ;;
*) grep '^#   bash' .ci/released.sh >&2 && exit 2 ;;
esac
