# Builds and tests the packages for every platform. A version tag also publishes them: see docs/platforms.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Every other job depends on this one, so nothing is published with a wrong version or without the repository's URL.
  manifests:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - if: github.event_name == 'push'
        run: scripts/version --tag "$GITHUB_REF_NAME"

  native:
    needs: manifests
    strategy:
      fail-fast: false
      matrix:
        include:
          - { target: x86_64-unknown-linux-gnu, runner: ubuntu-24.04 }
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-24.04 }
          - { target: aarch64-unknown-linux-gnu, runner: ubuntu-24.04-arm }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm }
          - { target: x86_64-apple-darwin, runner: macos-15-intel }
          - { target: aarch64-apple-darwin, runner: macos-15 }
          - { target: x86_64-pc-windows-gnu, runner: ubuntu-24.04 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      - run: make package-native TARGETS=${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        with:
          name: native-${{ matrix.target }}
          path: target/native

  assemble:
    needs: native
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v5
        with: { pattern: native-*, path: target/native, merge-multiple: true }
      - run: make package-assemble TARGETS="$(cd target/native && echo *)"
      - uses: actions/upload-artifact@v4
        with: { name: dist, path: dist }

  # The runner has the NDK.
  android:
    needs: assemble
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      - run: cargo install --locked cargo-ndk@4.1.2
      - run: make package-android
      - uses: actions/upload-artifact@v4
        with: { name: mobile-android, path: dist/aar }

  apple:
    needs: manifests
    runs-on: macos-15
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      - run: make package-apple
      # Linking and running a program shows whether the module map lists every system library.
      - run: swift run --package-path target/stage/xcframework/Leasehold example
      - uses: actions/upload-artifact@v4
        with: { name: mobile-apple, path: dist/xcframework }

  test:
    needs: assemble
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, packages: cli wheel sdist npm wasm jar swift go c crate }
          - { runner: ubuntu-24.04-arm, packages: cli wheel npm jar swift go c }
          - { runner: macos-15-intel, packages: cli wheel npm jar swift go c }
          - { runner: macos-15, packages: cli wheel npm jar swift go c }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      - run: make test-packages PACKAGES="${{ matrix.packages }}"

  # The runner has no Redis, so this uses the memory store and SQLite.
  test-windows:
    needs: assemble
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14t"]
    runs-on: windows-2025
    defaults: { run: { shell: bash } }
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      - uses: actions/setup-python@v6
        with: { python-version: "${{ matrix.python }}" }
      - run: |
          pip install --no-index --find-links dist/wheel leasehold-lock
          pip install --constraint python/requirements/test.txt pytest
          LEASEHOLD_SOAK=1 LEASEHOLD_CLI=leasehold CARGO_TARGET_DIR=. pytest -k 'not redis' python/tests/test_{scenarios,platform}.py
      - run: |
          mkdir smoke && cd smoke && npm init --yes
          npm install --offline ../dist/npm/leasehold-[0-9]*.tgz ../dist/npm/leasehold-win32-x64-*.tgz
          node --eval 'require("leasehold").connect().withLock("a", (lease) => console.log(lease.fencingToken))'

  test-musl:
    needs: assemble
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      # Not a container job, because JavaScript actions do not run in Alpine on ARM.
      - run: |
          docker run --init --volume "$PWD:/leasehold" --workdir /leasehold alpine:3.22 sh -c '
            apk add bash coreutils make maven npm openjdk17-jdk python3 redis &&
            make test-packages PACKAGES="cli wheel npm jar"'

  # The registries of Python, Node and Rust trust this workflow and environment, so they need no stored token.
  # Their jobs skip what is already published, so that they can be run again after a failure.
  pypi:
    if: github.event_name == 'push'
    needs: [test, test-musl, test-windows, android, apple]
    runs-on: ubuntu-24.04
    environment: release
    permissions: { id-token: write }
    steps:
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      - run: mv dist/sdist/* dist/wheel
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: { packages-dir: dist/wheel, skip-existing: true }

  npm:
    if: github.event_name == 'push'
    needs: [test, test-musl, test-windows, android, apple]
    runs-on: ubuntu-24.04
    environment: release
    permissions: { id-token: write }
    steps:
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      - uses: actions/setup-node@v5
        with: { node-version: "24" }
      # The main package is last, so that it cannot be installed without its addon.
      - run: |
          for package in ./dist/wasm/* ./dist/npm/leasehold-[a-z]* ./dist/npm/leasehold-[0-9]*; do
            name=$(basename "$package" "-${GITHUB_REF_NAME#v}.tgz")
            [ -n "$(npm view "$name@${GITHUB_REF_NAME#v}" version)" ] || npm publish "$package"
          done

  crates:
    if: github.event_name == 'push'
    needs: [test, test-musl, test-windows, android, apple]
    runs-on: ubuntu-24.04
    environment: release
    permissions: { contents: read, id-token: write }
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/toolchains
      - uses: rust-lang/crates-io-auth-action@v1
        id: auth
      # The token is short-lived, and the test job has compiled the crates.
      - run: |
          while read -r crate; do
            # Inside the workspace, `cargo info` would find the local crate.
            (cd / && cargo info "$crate@${GITHUB_REF_NAME#v}") || cargo publish --locked --no-verify -p "$crate"
          done <packaging/crates.txt
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.auth.outputs.token }}

  maven:
    if: github.event_name == 'push'
    needs: [test, test-musl, test-windows, android, apple]
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "17"
          server-id: release
          server-username: MAVEN_USERNAME
          server-password: MAVEN_PASSWORD
          gpg-private-key: ${{ secrets.MAVEN_GPG_KEY }}
      - run: |
          name=dist/jar/leasehold-kotlin-${GITHUB_REF_NAME#v}
          mvn --batch-mode org.apache.maven.plugins:maven-gpg-plugin:3.2.8:sign-and-deploy-file -DrepositoryId=release \
            "-Durl=$MAVEN_URL" "-Dfile=$name.jar" "-DpomFile=$name.pom" "-Dsources=$name-sources.jar"
        env:
          MAVEN_URL: ${{ vars.MAVEN_URL }}
          MAVEN_USERNAME: ${{ secrets.MAVEN_USERNAME }}
          MAVEN_PASSWORD: ${{ secrets.MAVEN_PASSWORD }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  # The command, the C library and the Swift and Go packages have no registry. The AAR is not in one until it has been run on a device.
  archives:
    if: github.event_name == 'push'
    needs: [test, test-musl, test-windows, android, apple]
    runs-on: ubuntu-24.04
    environment: release
    permissions: { contents: write }
    steps:
      - uses: actions/download-artifact@v5
        with: { name: dist, path: dist }
      - uses: actions/download-artifact@v5
        with: { pattern: mobile-*, path: dist/mobile, merge-multiple: true }
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes dist/{cli,swift,go,c,mobile}/*
        env:
          GH_TOKEN: ${{ github.token }}
