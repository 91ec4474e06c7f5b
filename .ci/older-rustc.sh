#!/usr/bin/env bash
# Lets the older compiler of `targets.sh` build our crates, which use functions that became stable after it.
# Not `sh`, which drops variables such as CARGO_BIN_EXE_synod-kv.
case ${CARGO_PKG_NAME:-} in
synod*)
    export RUSTC_BOOTSTRAP=1
    exec "$@" '-Zcrate-attr=feature(bool_to_result, int_format_into)' -Aunused_features -Aunfulfilled_lint_expectations
    ;;
esac
exec "$@"
