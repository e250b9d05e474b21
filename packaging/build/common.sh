# Gives a build script its tools, and an empty directory, $stage, in which to lay out its package.
# shellcheck shell=bash disable=SC2034
. packaging/common.sh

tools=$root/.cache/packaging/bin
export PATH=$tools:$PATH
stage=$root/target/stage/${0##*/}
rm -rf "$stage"
mkdir -p "$stage"

# Sets $out to the directory dist/$1, and removes the files of an earlier build from it.
output_to() {
  out=$dist/$1
  rm -rf "$out"
  mkdir -p "$out"
}
