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

# Usage: add_licences DIRECTORY CRATE[,CRATE...] TARGET...
#
# Writes the project's licences into DIRECTORY, with those of the code that is linked into the crates.
add_licences() {
  cp "$root"/LICENSE-{MIT,APACHE} "$1"
  "$tools/python" "$root/packaging/notices" "${@:2}" >"$1/THIRD-PARTY-NOTICES"
}

# The repository's URL. It may be empty, except in a release.
repository=$(sed -n 's/^repository = "\(.*\)"/\1/p' Cargo.toml)

# Prepares the package.json in the current directory for publication. Its sources are in the repository's directory $1.
prepare_npm_manifest() {
  npm pkg delete scripts devDependencies
  [ -z "$repository" ] || npm pkg set repository.type=git "repository.url=git+$repository.git" "repository.directory=$1"
}
