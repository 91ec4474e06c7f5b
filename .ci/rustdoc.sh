#!/bin/sh
# Runs rustdoc with its unstable options. Set for cargo itself, the variable would rebuild most crates.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@"
