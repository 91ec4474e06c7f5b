# shellcheck shell=bash
# For `bash .ci/run changed`: limits the run to the packages that a change can affect. `changed.py` finds them.

work=${work:?is the temporary directory of .ci/run}

# run_changed [COMMIT]: without a commit, the change is all that the main branch lacks.
run_changed() {
    local base files all_stages
    base=${1:-$(git merge-base HEAD origin/HEAD 2>/dev/null || git merge-base HEAD main 2>/dev/null || echo HEAD)}
    if [ $# -gt 1 ] || ! git rev-parse --verify --quiet "$base^{commit}" >/dev/null; then
        say "'changed' takes one commit that this clone has, and not '$*'" >&2
        exit 2
    fi
    mapfile -d '' files < <(git diff -z --name-only --no-renames "$base" -- && git ls-files -z --others --exclude-standard)
    selected=$(python3 .ci/changed.py "${files[@]}")
    say "files changed since $(git rev-parse --short "$base"): ${#files[@]}; packages that they can affect: $selected"

    # shellcheck disable=SC2154 # `.ci/run` has the lists
    all_stages="${waiting[*]} ${computing[*]} ${nightly[*]}"
    waiting=(changed_tests)
    computing=('fmt clippy')
    if printf '%s\n' "${files[@]}" | grep -E '^\.(ci|github)/|\.(py|sh|js|css)$' >/dev/null; then computing[0]+=' scripts'; fi
    if [ "$(without "$selected" "$(packages long)")" != "$selected" ]; then computing+=(long); fi
    run_only "$selected"
    run_side_by_side

    say "packages left out: $(without "$(packages all)" "$selected")"
    say "stages left out: $(without "$all_stages" "tests ignored ${computing[*]}")"
    conclude "${waiting[*]} ${computing[*]}"
}

# Makes `cargo test --workspace` run only the tests of these packages. To select them with `--package` would change the
# features of the other crates, which cargo would then build again.
run_only() {
    local host
    cat >"$work/if-selected" <<END
#!/bin/sh
case " $1 " in *" \$CARGO_PKG_NAME "*) exec "\$@" ;; esac
END
    printf '#!/bin/sh\nexec "%s" rustdoc "$@"\n' "$work/if-selected" >"$work/rustdoc"
    chmod +x "$work/if-selected" "$work/rustdoc"
    host=$(rustc --print host-tuple | tr a-z- A-Z_)
    export "CARGO_TARGET_${host}_RUNNER=$work/if-selected" RUSTDOC=$work/rustdoc
}

# The stages `tests` and `ignored` in one pass, on the build that a plain `cargo test --workspace` leaves.
stage_changed_tests() {
    if [[ " ${selected:?is set by \'changed\'} " == *' synod-kv '* ]]; then
        provide_release
    fi
    stage_build 2>&1 | without_idle_programs
    checked cargo test --workspace --no-fail-fast -- --include-ignored | without_idle_programs
    CARGO_PKG_NAME=synod-hashring "$work/if-selected" python3 hashring/tests/placements.py
}

# Cargo announces each test program, also if it is left out. Prints only those that have output.
without_idle_programs() {
    awk '/^ +(Executable|Running|Doc-tests) / { program = $0; next } program { print program; program = "" } { print; fflush() }'
}

# without WORDS OTHERS: prints the words that are not among the others.
without() {
    tr ' ' '\n' <<<"$1" | { grep -vxFf <(tr ' ' '\n' <<<"$2") || true; } | paste -sd' '
}
