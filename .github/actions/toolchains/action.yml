name: Toolchains
description: Installs the oldest supported Rust, Python, Node, Java and Go, and Redis. The make targets do all other set-up.
runs:
  using: composite
  steps:
    - run: rustup toolchain install 1.95.0 --profile minimal && rustup default 1.95.0
      shell: bash
    - uses: actions/setup-python@v6
      with: { python-version: "3.11" }
    - uses: actions/setup-node@v5
      with: { node-version: "20" }
    - uses: actions/setup-java@v5
      with: { distribution: temurin, java-version: "17" }
    - uses: actions/setup-go@v6
      with: { go-version: "1.26", cache: false }
    - if: runner.os == 'Linux'
      run: sudo apt-get update && sudo apt-get install --yes redis-server
      shell: bash
    - if: runner.os == 'macOS'
      run: brew install redis
      shell: bash
