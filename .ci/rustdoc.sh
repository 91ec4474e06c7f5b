#!/bin/sh
# Runs rustdoc with its unstable options. Set for cargo itself, the variable would rebuild most crates.
#
# Rustdoc links only to the crates that cargo happens to have documented earlier. Links to our other
# crates get their address on docs.rs, which `book.py` points at its site.
crates=$(sed -nE 's/^(synod[a-z-]*) = \{ path.*/\1/p' "$(dirname "$0")/../Cargo.toml")
for crate in $crates; do
    set -- "$@" --extern-html-root-url "$(echo "$crate" | tr - _)=https://docs.rs/$crate/latest"
done
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Zunstable-options
