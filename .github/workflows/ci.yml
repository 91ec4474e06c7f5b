name: CI

on:
  push:
  pull_request:
  # The nightly run, and one on request, have the stages and the fresh seeds of `bash .ci/run fresh all`.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        env:
          EXTENT: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'all' || '' }}
        run: |
          jobs=$(bash .ci/run jobs ${EXTENT:+"$EXTENT"})
          echo "jobs=$(jq -Rnc '[inputs]' <<<"$jobs")" >>"$GITHUB_OUTPUT"

  check:
    needs: plan
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 70
    strategy:
      fail-fast: false
      matrix:
        stages: ${{ fromJSON(needs.plan.outputs.jobs) }}
    steps:
      - uses: actions/checkout@v4
        with:
          # Several stages read the released commits.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      # A later clippy has further lints, so the version changes only with a commit.
      - run: rustup toolchain install 1.95 --component clippy,rustfmt && rustup default 1.95
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.stages }}
      - env:
          STAGES: ${{ matrix.stages }}
        run: xargs bash .ci/run <<<"$STAGES"

  # The two commands of README.md on the real systems.
  systems:
    name: ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 70
    strategy:
      fail-fast: false
      matrix:
        os: [windows-2025, macos-15, ubuntu-24.04-arm]
    defaults:
      run:
        shell: bash
    env:
      CARGO_INCREMENTAL: 0
      CARGO_PROFILE_DEV_DEBUG: false
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.95 && rustup default 1.95
      - uses: Swatinem/rust-cache@v2
      - run: cargo run -p synod-kv --no-default-features -- demo
      - run: cargo test --workspace --no-fail-fast
