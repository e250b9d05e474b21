# The environment and the $options with which cargo builds the command and the four native libraries.
# shellcheck shell=bash disable=SC2034,SC2154
export PROTOC=$tools/protoc
# The extension module uses the stable ABI, so it needs no interpreter.
export PYO3_NO_PYTHON=1 PYO3_BUILD_EXTENSION_MODULE=1
export CARGO_ZIGBUILD_PYTHON_PATH=$tools/python
export ZIG_GLOBAL_CACHE_DIR=$root/target/zig CARGO_ZIGBUILD_CACHE_DIR=$root/target/zig

options=(--locked --features "etcd,zookeeper-tls")
options+=(-p leasehold-cli -p leasehold-python -p leasehold-node -p leasehold-uniffi -p leasehold-c)
