name: CI

on: [push, pull_request]

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          # The stages `api` and `released` read the released commits.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      # A later clippy has further lints, so the version changes only with a commit.
      - run: rustup toolchain install 1.95 --component clippy,rustfmt && rustup default 1.95
      - run: bash .ci/run
