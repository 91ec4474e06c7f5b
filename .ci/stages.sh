# shellcheck shell=bash
# The stages of `.ci/run`, in the order of its lists. `stage_NAME` is the stage NAME. Helpers follow their first user.

work=${work:?is the temporary directory of .ci/run}

# Builds the tests, and meanwhile installs the programs that they start.
stage_build() {
    install_programs &
    local installation=$!
    cargo test --workspace --no-run
    wait "$installation"
}

# The test command of README.md: unit, integration and documentation tests of every package.
stage_tests() {
    stage_build
    # The stage `ignored` runs these.
    cargo test --quiet --workspace --tests -- --ignored --list >"$work/deferred"
    deferred=$work/deferred checked cargo test --workspace --no-fail-fast
    # The placements of keys, computed without the crate.
    python3 hashring/tests/placements.py
}

# Runs tests. Also fails if one is ignored that could have run, unless the file `$deferred` lists it. The function
# `$impossible` names those that cannot run.
checked() {
    local log=$work/tests.$BASHPID.log
    "$@" 2>&1 | tee "$log" || {
        # `.ci/run` prints this again at its end.
        sed -n '/^failures:/,/^test result:/p' "$log" | tail -n 100 >>"$work/failures"
        return 1
    }
    python3 .ci/results.py "$log" <("${impossible:-impossible_tests}") ${deferred:+"$deferred"}
}

# The tests that `cargo test` ignores: databases, ZooKeeper's clients, faults of real processes, and the upgrades of clusters
# that run the newest release.
stage_ignored() {
    install_programs
    provide_release
    local skipped=()
    if ! may_mount; then
        skipped=(--skip tables::room::)
        say 'not run, because this machine cannot mount a volume: the ignored tests of tables::room'
    fi
    checked cargo test --workspace --tests --no-fail-fast -- --ignored "${skipped[@]}"
}

# Builds the nodes of the newest release, for the tests of upgrades.
provide_release() {
    SYNOD_RELEASED=$(bash .ci/released.sh build)
    export SYNOD_RELEASED
}

# The other command that README.md tells a newcomer to type, and what it must say.
stage_demo() {
    local demo=(-p synod-kv --no-default-features)
    apt procps pgrep
    cargo build "${demo[@]}"
    demonstrate cargo run --quiet "${demo[@]}" --
    if pgrep -f "$CARGO_TARGET_DIR/debug/synod-kv" >/dev/null; then
        say 'the demonstration has left a process behind'
        return 1
    fi
    # This build has no TLS, and must say so.
    grep -e --no-default-features <<<"$("$CARGO_TARGET_DIR/debug/synod-kv" serve --tls-cert node.pem 2>&1)"
}

# Runs the demonstration of the `synod-kv` that the arguments start, and checks its result.
demonstrate() {
    timeout 60 "$@" demo --report "$work/report.json" </dev/null | tee "$work/demo.log"
    local last
    last=$(tail -n 1 "$work/demo.log")
    grep -Eq '^acknowledged=[1-9][0-9]* lost=0 duplicated=0 linearizable=yes failover_ms=[0-9]' \
        <<<"$last" || {
        say "the last line is not what it should be: $last"
        return 1
    }
    python3 .ci/report.py "$work/report.json"
}

# The operator's steps, as the pages of the manual have them.
stage_manual() {
    install_backup_tools
    # With an example, so that it is built with the features of the tests: nothing is left to build.
    cargo build --workspace --bins --example outage
    python3 .ci/manual.py "$CARGO_TARGET_DIR/debug"
}

# Every example ends by itself and says by its exit code whether it went well. They are built with
# the tests; what is built here is what is missing. Those that simulate clusters take fewer than they would.
stage_examples() {
    install_programs
    cargo build --workspace --examples
    # The examples of hashring measure millions of picks.
    cargo build --workspace --example={balance,cache,migrate,policies} --config profile.dev.package.synod-hashring.opt-level=1
    packages examples | run_examples
}

# Runs the examples whose packages and names it reads.
run_examples() {
    local package name failed=0
    export SYNOD_SEEDS=${SYNOD_SEEDS:-2}
    while read -r package name; do
        if timeout 180 "$CARGO_TARGET_DIR/debug/examples/$name" </dev/null >"$work/example.log" 2>&1; then
            say "ok: $package $name"
        else
            say "failed ($?): $package $name"
            tail -n 40 "$work/example.log"
            failed=1
        fi
    done
    return "$failed"
}

# Prints names from the manifests: `packages all`, `published`, `long`, `examples` or `documented`.
packages() {
    cargo metadata --no-deps --format-version 1 | python3 .ci/packages.py "$1"
}

stage_fmt() {
    cargo fmt --all -- --check
    local manifest
    for manifest in {bench,bench/*,bench/count/subject,dev/fuzz,dev/probe}/Cargo.toml; do
        cargo fmt --manifest-path "$manifest" -- --check
    done
}

# The linters of the scripts and of the workflow, and the tests of the scripts. The scripts that are older than this stage are left out.
stage_scripts() {
    local older='^(\.ci/(mutants|packages|quickstart|report)\.py|hashring/|raft/spec/)' python shell
    micromamba create -qy -p "$work/linters" -c conda-forge actionlint 'biome=2' mypy ruff shellcheck typescript
    export PATH=$work/linters/bin:$PATH
    mapfile -t python < <(git ls-files '*.py' | grep -Ev "$older")
    ruff check --no-cache --target-version py311 "${python[@]}"
    mypy --strict --cache-dir "$work/mypy" "${python[@]}"
    mapfile -t shell < <(git ls-files '*.sh')
    shellcheck --external-sources .ci/run "${shell[@]}"
    install_backup_tools
    python3 -m unittest discover .ci
    actionlint
    biome ci --error-on-warnings --indent-style=space --line-width=120 base/sim/src/trace/page.{js,css} .ci/*.{js,css}
    CONDA_PREFIX=$work/linters tsc --noEmit --allowJs --checkJs --strict --skipLibCheck --target es2023 \
        --moduleDetection force base/sim/src/trace/page.js
}

stage_clippy() {
    clippy_all cargo
}

# clippy_all CARGO...
clippy_all() {
    local -x CARGO_BUILD_WARNINGS=deny
    "$@" clippy --workspace --all-targets --all-features
    # These have `test = false`, so Cargo leaves them out beside `--all-targets` or `--tests`.
    "$@" clippy --workspace --test long --all-features
}

# As docs.rs builds it. The marks of features are unstable, so rustdoc alone is allowed to use them.
stage_doc() {
    local programs
    mapfile -t programs < <(packages documented)
    python3 .ci/book.py pages
    # With an example, foreign crates have the features of the tests, and clippy has checked them.
    RUSTDOC=$PWD/.ci/rustdoc.sh RUSTDOCFLAGS='--cfg docsrs --cfg synod_manual -D warnings' \
        cargo doc --workspace --no-deps --all-features --lib "${programs[@]/#/--bin=}" --example outage
}

# The manual as a site: its links, and its search and viewer in a browser.
stage_book() {
    has_browser || apt_install chromium
    # After the stage `doc`, this builds nothing.
    stage_doc
    python3 .ci/book.py check --rustdoc "$CARGO_TARGET_DIR/doc"
}

# Crates without the standard library link beside another panic handler; one with it does not.
stage_no_std() {
    cargo build --manifest-path dev/probe/Cargo.toml
    if cargo build --manifest-path dev/probe/Cargo.toml --features leak >"$work/leak.log" 2>&1; then
        say 'the probe did not notice the standard library'
        return 1
    fi
    grep -q 'panic_impl' "$work/leak.log" || {
        cat "$work/leak.log"
        say 'the probe failed for another reason than the standard library'
        return 1
    }
}

# What would go to the registry: no package names a file or a crate that it lacks. The stages `quickstart` and `packaged`
# build these packages.
stage_package() {
    local names
    mapfile -t names < <(packages published)
    python3 .ci/book.py pages
    CARGO_TARGET_DIR=$work/unverified cargo package --locked --allow-dirty --no-verify "${names[@]/#/--package=}"
    python3 .ci/packaged.py read "$work/unverified/package"
}

# The licences and the sources of the dependencies, and the crates that deny.toml bans.
stage_deny() {
    deny licenses sources bans
}

# No dependency has a known vulnerability or was yanked. This needs the network, and its verdict changes without a commit,
# so only the workflow runs it.
stage_advisories() {
    deny advisories
}

deny() {
    [ -d "$work/deny" ] || micromamba create -qy -p "$work/deny" -c conda-forge 'cargo-deny=0.19'
    "$work/deny/bin/cargo-deny" --locked check "$@"
}

# The figures of the documents are those of bench/results/figures.json.
stage_figures() {
    cargo compare --check
}

# Each fuzz target gets the inputs in `dev/fuzz/seeds`, without a fuzzer.
stage_fuzz_inputs() {
    cargo run --manifest-path dev/fuzz/Cargo.toml --example replay --no-default-features
}

# The explorations, the campaigns and the hunts for planted bugs. This is `cargo long-tests` under the name of the profile `test`.
# Under another name, cargo builds all foreign crates again.
stage_long() {
    use_tcmalloc
    # One unit for each crate lets the compiler inline across modules.
    checked cargo test --workspace --test long --no-fail-fast \
        --config profile.test.opt-level=2 --config profile.test.codegen-units=1 \
        --config=profile.test.package.synod-{core,node,time}.opt-level=2 \
        --config 'profile.test.package."*".opt-level=0' -- --show-output
    # A hunt whose known seed has moved costs time in each run.
    local log=$work/tests.$BASHPID.log
    sed -n '/^for tests.long.planted.txt/p' "$log" >>"$work/failures"
}

# 500 clusters on other seeds, for each campaign that names rare events. So many clusters must reach those events.
stage_rare_events() {
    export SYNOD_SEED_BASE="${SYNOD_SEED_BASE:-} more" SYNOD_SEEDS=${SYNOD_SEEDS:-500}
    checked cargo long-tests --workspace --no-fail-fast no_seed
    # The simulators must find their planted bugs without the known seeds, too.
    SYNOD_BASES=1 checked cargo long-tests --workspace --no-fail-fast planted
    checked cargo test --profile long -p synod --lib simulation
    checked cargo test --profile long -p synod-cap --test it no_seed
    # The checker of linearizability beside its references, on twenty times as many histories.
    SYNOD_SHARD=all checked cargo test --profile long -p synod-sim --lib linear::tests::random
}

# Each fuzz target under a fuzzer. Without optimisation: most of the time goes into building.
stage_fuzz() {
    apt g++ c++
    command -v cargo-fuzz >/dev/null || cargo install cargo-fuzz --locked --debug
    cargo fuzz build --fuzz-dir dev/fuzz --dev --sanitizer none
    local target running=() failed=0
    for target in $(cargo fuzz list --fuzz-dir dev/fuzz); do
        fuzz "$target" &
        running+=($!)
        # Two at a time, as there are cores.
        if [ "${#running[@]}" = 2 ]; then
            wait "${running[0]}" || failed=1
            running=("${running[1]}")
        fi
    done
    for target in "${running[@]}"; do
        wait "$target" || failed=1
    done
    return "$failed"
}

# One target for a few seconds, with a corpus of its own.
fuzz() {
    local target=$1 log=$work/fuzz-$1.log
    # The seeds come first, so each of them is tried, too.
    [ -n "$(ls "dev/fuzz/seeds/$target")" ] || {
        say "dev/fuzz/seeds/$target is empty (cargo run --example seeds)"
        return 1
    }
    mkdir -p "$work/corpus/$target"
    timeout 120 cargo fuzz run --fuzz-dir dev/fuzz --dev --sanitizer none "$target" \
        "$work/corpus/$target" "dev/fuzz/seeds/$target" -- \
        -max_total_time="${FUZZ_SECONDS:-5}" -max_len=512 -timeout=10 -rss_limit_mb=1024 \
        -print_final_stats=1 >"$log" 2>&1 || {
        say "fuzz: $target: failed"
        tail -n 60 "$log"
        return 1
    }
    say "fuzz: $target: $(sed -nE 's/^stat::(number_of_executed_units|average_exec_per_sec): +/\1 /p' "$log" | paste -sd' ')"
}

# Traces of Raft against its TLA+ specification, and the other checks in raft/spec/README.md.
stage_tla() {
    local root=$CARGO_TARGET_DIR/tla
    # Only the checker's own code is optimised: most of the time goes into building.
    cargo install tla-checker --version 0.24.11 --locked --debug --bin tla --root "$root" \
        --config profile.dev.package.tla-checker.opt-level=1 --config profile.dev.debug-assertions=false
    cargo build --workspace --example tla_trace
    PATH=$root/bin:$PATH python3 raft/spec/check.py traces models mutations bugs \
        --exporter "$CARGO_TARGET_DIR/debug/examples/tla_trace"
}

# The documented programs of the newest release compile against today's libraries, after the steps of the changelog.
stage_documented_programs() {
    checked bash .ci/released.sh programs
}

# The libraries as users build them: with the defaults, or with fewer features.
stage_features() {
    local names
    mapfile -t names < <(packages published)
    cargo clippy "${names[@]/#/--package=}" --lib -- -D warnings
    cargo clippy -p synod-kv -- -D warnings
    cargo clippy -p synod-kv --no-default-features -- -D warnings
    cargo clippy -p synod --lib --no-default-features --features smol -- -D warnings
    cargo clippy -p synod --lib --no-default-features --features paxos,tokio -- -D warnings
    cargo clippy -p synod --lib --no-default-features --features lock,tokio,zab -- -D warnings
    cargo clippy --package=synod-{cache,commit,id,limit,lock} --lib --no-default-features -- -D warnings
    # Without the inside of the logs, and with only their identities.
    cargo clippy --package=synod-{commit,gossip,hashring,lock,node,quorum} --lib -- -D warnings
    cargo clippy -p synod-replicate --lib -- -D warnings
    # A program that is built alone has no simulated disk, no virtual time and no planted bug.
    local program features
    for program in synod-{ctl,keeper,kv}; do
        features=$(cargo tree -p "$program" -e normal --prefix none --format '{p} {f}')
        if grep -E '^synod.*[ ,](planted|test|test-util)(,| |$)' <<<"$features"; then
            say "$program turns on these features for tests; leave that to a dev-dependency"
            return 1
        fi
    done
}

# Builds the crates without the standard library for WebAssembly.
stage_wasm() {
    cargo_for wasm32-unknown-unknown build --manifest-path dev/probe/Cargo.toml
}

# All Rust code compiles for other systems, tests included. The C code of ring and SQLite does not, and nothing is linked.
stage_targets() {
    local target names
    for target in x86_64-pc-windows-msvc aarch64-apple-darwin aarch64-unknown-linux-gnu; do
        without_c "$target"
        clippy_all cargo_for "$target"
    done

    # The libraries with 32 bits. Only a build finds a constant expression that overflows `usize`.
    target=i686-unknown-linux-gnu
    mapfile -t names < <(packages published)
    without_c "$target"
    cargo_for "$target" build "${names[@]/#/--package=}" --lib
}

# Programs for Windows under Wine: the tests of files, the log, the transport and the servers, and the demonstration.
stage_wine() {
    local target=x86_64-pc-windows-gnu
    trap stop_wine EXIT
    start_wine
    # Not the programs `processes`: Wine passes each operation of a socket through one server, which their clusters overload.
    impossible=impossible_under_wine checked cargo_for "$target" test --package=synod{,-keeper,-kv,-node,-store} --no-fail-fast \
        --lib --test it --test wal_process

    local windows=(wine "$CARGO_TARGET_DIR/$target/debug/synod-kv.exe") linux=$CARGO_TARGET_DIR/debug/synod-kv
    demonstrate "${windows[@]}"
    # With an example, so that it is built with the features of the tests.
    cargo build --workspace --bin synod-kv --example outage
    continue_data 1 "${windows[@]}"
    continue_data 2 "$linux"
    continue_data 3 "${windows[@]}"
}

# continue_data ROUND PROGRAM...: runs a node on the directory of the earlier rounds. It must have their values, take one
# more, and stop in order at SIGINT, which Wine delivers as Ctrl-C.
continue_data() {
    local round=$1 ports node earlier
    shift
    mapfile -t ports < <(python3 -c 'from socket import create_server as s
for it in s(("127.0.0.1", 0)), s(("127.0.0.1", 0)): print(it.getsockname()[1])')
    local cluster=(--cluster "127.0.0.1:${ports[1]}")
    "$@" serve --name only --peers "only=127.0.0.1:${ports[0]}" --client-addr "127.0.0.1:${ports[1]}" --cluster-id 7 \
        --data "$work/moved data" >"$work/node.log" 2>&1 &
    node=$!
    local failed=0
    "$@" put "${cluster[@]}" "key $round" "value $round" || failed=1
    for earlier in $(seq "$round"); do
        [ "$("$@" get "${cluster[@]}" "key $earlier")" = "value $earlier" ] || failed=1
    done
    kill -INT "$node"
    if ! wait "$node" || ! grep -q 'stops: interrupted' "$work/node.log" || [ "$failed" != 0 ]; then
        cat "$work/node.log"
        say "round $round has failed: $*"
        return 1
    fi
}

# The install lines of the published crates and of the manual, as typed.
stage_install() {
    local pages log=$work/install.log
    mapfile -t pages < <(git grep -l '^cargo add' -- '*.md' ':!README.md' ':!bench')
    CARGO_TARGET_DIR=$work/install python3 .ci/install.py "$work/trials" "${pages[@]}" 2>&1 | tee "$log" || {
        grep -Ev '^(ok:| +(Adding|Checking|Compiling|Downloaded|Removing) | +[-+] [a-z0-9_-]+$)' "$log" |
            tail -n 100 >>"$work/failures"
        return 1
    }
}

# The crates are built from their packages. Then the program of README.md is installed as a user does it: from git, and
# from these packages.
stage_quickstart() {
    local names source
    mapfile -t names < <(packages published)
    # In a directory of its own: cargo takes what it has unpacked or built of a packaged crate for
    # unchanging as long as its version is, and of an earlier commit that would be the old source.
    local -x CARGO_TARGET_DIR=$work/package
    cargo package --locked --allow-dirty "${names[@]/#/--package=}"
    for source in "$work/package/package" git; do
        python3 .ci/quickstart.py "$work/from-${source##*/}" "$source"
    done
}

# The same program with the newest dependencies that Cargo resolves, as a user gets them. Its verdict can change without a commit.
stage_newest() {
    CARGO_TARGET_DIR=$work/newest python3 .ci/quickstart.py "$work/from-newest" newest
}

# A publication without its uploads. Then each package passes its own tests, outside of this repository.
stage_packaged() {
    stage_package
    # In a directory of its own, as in the stage `quickstart`.
    local -x CARGO_TARGET_DIR=$work/packaged
    cargo publish --workspace --dry-run --locked --allow-dirty
    python3 .ci/packaged.py test "$work/unverified/package" "$work/unpacked"
}

# The comparisons: their lints, their verification, and the report in a browser.
stage_bench() {
    apt protobuf-compiler protoc
    has_browser || apt_install chromium
    cargo clippy --manifest-path bench/Cargo.toml --workspace --all-targets -- -D warnings
    cargo clippy --manifest-path bench/embedded/Cargo.toml -- -D warnings
    checked cargo test --manifest-path bench/Cargo.toml -p synod-bench -p synod-bench-consensus -p synod-bench-io
}

# Each case of `cargo bench` once, and one pass of the comparisons without servers, which verify their results.
stage_bench_parts() {
    cargo test --workspace --bench '*'
    cargo compare consensus io placement gossip limit id cache --quick --passes 1 --unoptimised --rust-protobuf \
        --json "$work/compare.json"
}

# No write and no read takes more instructions than in the newest release.
stage_counts() {
    apt valgrind valgrind
    apt strace strace
    cargo clippy --manifest-path bench/count/subject/Cargo.toml -- -D warnings
    cargo compare count --rust-protobuf --json "$work/counts.json" -- --beside "$(bash .ci/released.sh commit)"
}
