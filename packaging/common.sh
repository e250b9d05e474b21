# Settings for the scripts in build/ and test/. They run from the root of the repository.
# shellcheck shell=bash disable=SC2034
set -euo pipefail

root=$PWD
dist=$root/dist
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
export CARGO_TARGET_DIR=$root/target
# The compiled files of each target, from build/native. All other packages are assembled from them.
native=$root/target/native
# These point to the development environment, which packages must not depend on.
unset PYO3_PYTHON VIRTUAL_ENV PROTOC

fail() {
  echo "${0#./}: $1" >&2
  exit 1
}

# Sets the names that each ecosystem has for the Rust target $1.
describe() {
  local arch=${1%%-*} node_arch jna_arch go_arch
  # What a library's file name starts with, what a program's ends with, and Python's names for the module.
  prefix=lib exe='' extension=_native.abi3.so free_threaded_extension=_native.so
  case $arch in
    x86_64) node_arch=x64 jna_arch=x86-64 go_arch=amd64 ;;
    aarch64) node_arch=arm64 jna_arch=aarch64 go_arch=arm64 ;;
  esac
  case $1 in
    x86_64-unknown-linux-gnu | aarch64-unknown-linux-gnu)
      wheel_platform=manylinux_2_17_$arch npm_platform=linux-$node_arch-gnu jna_platform=linux-$jna_arch suffix=so
      go_platform=linux-$go_arch
      ;;
    x86_64-unknown-linux-musl | aarch64-unknown-linux-musl)
      wheel_platform=musllinux_1_2_$arch npm_platform=linux-$node_arch-musl jna_platform=linux-$jna_arch-musl suffix=so
      go_platform=linux-$go_arch-musl
      ;;
    x86_64-apple-darwin | aarch64-apple-darwin)
      wheel_platform=macosx_11_0_${arch/aarch64/arm64} npm_platform=darwin-$node_arch jna_platform=darwin-$jna_arch suffix=dylib
      go_platform=darwin-$go_arch
      ;;
    x86_64-pc-windows-gnu)
      wheel_platform=win_amd64 npm_platform=win32-x64 jna_platform=win32-x86-64 go_platform=windows-amd64 suffix=dll
      prefix='' exe=.exe extension=_native.pyd free_threaded_extension=_native.cp314t-win_amd64.pyd
      ;;
    *) fail "cannot package for $1: docs/platforms.md lists the targets" ;;
  esac
}
