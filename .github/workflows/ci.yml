name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # Every check, store and language. It runs on Debian, from which scripts/servers downloads the servers.
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.95-bookworm
      # The tests need orphaned processes to be reaped. The Swift toolchain needs a user namespace.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
      - run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update && apt-get install --yes python3-venv default-jdk-headless maven
          rustup component add clippy rustfmt
      - uses: actions/setup-node@v5
        with: { node-version: "20" }
      - uses: actions/setup-go@v6
        with: { go-version: stable, cache: false }
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
      - run: REQUIRE="features windows apple wasm site" make test-extra
      - run: make check-mobile

  # The test kit needs Unix, so this tests the Python package and the command on the embedded store.
  windows:
    runs-on: windows-2025
    timeout-minutes: 60
    defaults: { run: { shell: bash } }
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      - run: |
          cargo build -p leasehold-cli -p leasehold-node -p leasehold-uniffi
          pip install --constraint python/requirements/test.txt ./python pytest
          LEASEHOLD_SOAK=1 pytest -k 'not redis' python/tests/test_{scenarios,platform}.py

  # The core and the native bindings, on the stores that the machine has.
  platforms:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      REQUIRE: sqlite redis python node kotlin
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      # Many of the other Rust tests use Linux's /proc.
      - run: make test-rust TESTS="--lib --test api --test contract"
      - run: make test-python test-node test-kotlin test-swift test-go SERVERS=
