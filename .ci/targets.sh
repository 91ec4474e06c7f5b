# shellcheck shell=bash
# For `.ci/run`: lets cargo build for other systems, and run programs for Windows under Wine.

work=${work:?is the temporary directory of .ci/run}

# Stands in if the toolchain lacks a target. It is the newest one of conda-forge, which has no library for ours.
older_version=1.96.0
older=$CARGO_TARGET_DIR/rust-$older_version

# set_for TARGET SETTING VALUE: sets a value of the table `target.TARGET` in cargo's configuration.
set_for() {
    local target=${1//-/_}
    export "CARGO_TARGET_${target^^}_$2=$3"
}

# has_target RUSTC TARGET
has_target() { compgen -G "$("$1" --print target-libdir --target "$2")/libcore-*" >/dev/null; }

# cargo_for TARGET COMMAND ARGUMENT...: runs a command of cargo for another system.
cargo_for() {
    local target=$1 command=$2
    shift 2
    if has_target rustc "$target"; then
        cargo "$command" --target "$target" "$@"
        return
    fi
    say "with Rust $older_version and without clippy, because 'rustup target add $target' has not been run"
    [ -d "$older" ] || micromamba create -qy -p "$older" -c conda-forge \
        {rust,rust-src,rust-std-{wasm32-unknown-unknown,x86_64-pc-windows-msvc,aarch64-apple-darwin}}="$older_version"
    has_target "$older/bin/rustc" "$target" || build_standard_library "$target"
    RUSTC=$older/bin/rustc RUSTC_WRAPPER=$PWD/.ci/older-rustc.sh \
        cargo "${command/clippy/check}" --target "$target" --ignore-rust-version "$@"
}

# conda-forge has the libraries of few targets, but it has their source.
build_standard_library() {
    local target=$1 crate=$work/std file
    local libraries=$older/lib/rustlib/$target/lib
    local -x RUSTC=$older/bin/rustc RUSTC_BOOTSTRAP=1
    mkdir -p "$crate/src" "$libraries"
    printf '[package]\nname = "empty"\nedition = "2024"\n' >"$crate/Cargo.toml"
    : >"$crate/src/lib.rs"
    (cd "$crate" && CARGO_PROFILE_RELEASE_OPT_LEVEL=1 \
        "$older/bin/cargo" build --quiet --release --target-dir target --target "$target" -Zbuild-std=std,test)

    if [ "$target" = x86_64-pc-windows-gnu ]; then
        # Each program of this target is linked with these objects.
        for file in rsbegin rsend; do
            "$RUSTC" --target "$target" --emit=obj -o "$libraries/$file.o" "$older/lib/rustlib/src/rust/library/rtstartup/$file.rs"
        done
    fi
    cp "$crate/target/$target/release/deps"/lib*.r* "$libraries"
}

# without_c TARGET: lets the build scripts of ring and SQLite succeed without a C compiler for that target. Nothing can be
# linked then.
without_c() {
    export "CC_${1//-/_}=$PWD/.ci/no-cc.sh" "AR_${1//-/_}=$PWD/.ci/no-cc.sh"
}

# Lets `cargo test --target x86_64-pc-windows-gnu` run its programs under Wine.
start_wine() {
    command -v wine >/dev/null || apt_install wine wine64
    apt gcc-mingw-w64-x86-64-win32 x86_64-w64-mingw32-gcc
    set_for x86_64-pc-windows-gnu RUNNER wine
    # Microsoft's linker gives the main thread 1 MiB of stack, and that of MinGW twice as much.
    set_for x86_64-pc-windows-gnu RUSTFLAGS -Clink-arg=-Wl,--stack,1048576

    # Without these overrides, Wine would offer to download Mono and Gecko.
    export WINEPREFIX=$work/wine WINEDEBUG=-all WINEDLLOVERRIDES='mscoree=;mshtml='
    mkdir -p "$WINEPREFIX"
    # The services of Wine keep the output of its first program open.
    wineserver --persistent
    wine winecfg -v win10 >"$work/wine.log" 2>&1
    local random=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
    [ -e "$random" ] || x86_64-w64-mingw32-gcc -shared -o "$random" .ci/process_prng.c -lbcrypt
}

# Prints patterns for the tests that `cargo test` may ignore under Wine.
impossible_under_wine() {
    # These need the signals, the modes, the limits or the terminals of Unix.
    say 'file::(a_write_keeps_the_mode|a_store_whose_link|writers_exclude_each_other_while).*
wal_disk::files_are_for_their_owner_only
wal_gone::a.*_(renamed_at_any_step|a_copy_that_returns|an_exact_copy|has_its_name|is_not_accused|its_directory_goes).*
tables::tests::shortages::a_compaction_without_descriptors_leaves_no_file
a_(limit_on_files_ends_the_log|log_goes_on_when_the_process|full_disk_ends_the_log).*
demo::(a_signal_ends_it|its_nodes_do_not_outlive).*
members::a_leader_hands_over_on_sigterm
monitoring::a_hung_node_is_reported_beside_the_others
service::a_node_(listens_elsewhere|that_waits_in_its_start).*
top_restores_the_terminal_after_a_key_and_after_a_signal
program::(a_signal_ends_with_0|a_log_that_is_not_read|probes_log_nothing).*
standalone::(stalled_readers_share|a_start_needs_no_more_memory).*'
    # On Windows, nobody else can read a file that redb has locked.
    say 'redb_damage::(a_damaged_record|a_truncated_file|an_open_storage|no_damage_).*'
    # The linker of MinGW drops the table in which `zookeeper-client` looks for its runtime.
    say '(locks|recipes)::.*
admin::commands::tests::another_machine_needs_a_login.*'
}

# Ends the processes of the Wine that `start_wine` has started.
stop_wine() {
    WINEPREFIX=$work/wine wineserver --kill || true
}
