# Moves a test script into an empty directory, and starts a Redis for it. Both are removed at exit.
# shellcheck shell=bash disable=SC2034
. packaging/common.sh

tools=$root/.cache/packaging-test/bin
npm_tools=$root/packaging/test/node_modules/.bin
redis=$root/.cache/servers/redis/bin
# Source packages are compiled without optimization, in one directory, so that they share dependencies.
export CARGO_TARGET_DIR=$root/target/source-packages CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0

# The target whose packages this machine can load.
host=$(uname -m | sed s/arm64/aarch64/)
case $(uname -s)$(ldd --version 2>&1 || true) in
  Darwin*) host+=-apple-darwin ;;
  *musl*) host+=-unknown-linux-musl ;;
  *) host+=-unknown-linux-gnu ;;
esac

project=$(mktemp -d)
cd "$project" || exit
port=$("$tools/python" -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
"$redis/redis-server" --bind 127.0.0.1 --port "$port" --save '' >redis.log &
redis_pid=$!
checks=0
clean_up() {
  kill "$redis_pid"
  wait
  rm -rf "$project"
  echo "suite: $checks tests, 0 ignored"
}
trap clean_up EXIT
# Redis does not signal that it is ready.
until "$redis/redis-cli" -p "$port" ping >/dev/null 2>&1; do
  kill -0 "$redis_pid" || fail "Redis did not start: $(cat redis.log)"
  sleep 0.1
done

# The languages' own tests use this server instead of the testkit's, which would need a Rust build.
export LEASEHOLD_TEST_REDIS=redis://127.0.0.1:$port

# Usage: check DESCRIPTION COMMAND...
#
# Fails unless the command succeeds.
check() {
  "${@:2}" || fail "FAILED: $1"
  echo "ok: $1"
  checks=$((checks + 1))
}

# Usage: prints PATTERN COMMAND...
#
# Succeeds if the command succeeds, and its output matches the regular expression.
prints() {
  local output
  output=$("${@:2}" 2>&1) && [[ $output =~ $1 ]] && return
  echo "$output" >&2
  return 1
}

# Usage: exits_with STATUS COMMAND...
exits_with() {
  local status=0
  "${@:2}" || status=$?
  [ "$status" = "$1" ] || { echo "expected exit status $1, got $status" >&2; return 1; }
}

# Usage: check_locks DESCRIPTION COMMAND...
#
# Runs a program that acquires a lock in the store LEASEHOLD_URL and prints its fencing token: once on the
# embedded store, and once on Redis. The store must have been written to.
check_locks() {
  rm -rf locks.db*
  "$redis/redis-cli" -p "$port" flushall >/dev/null
  LEASEHOLD_URL=${EMBEDDED_URL:-sqlite://$project/locks.db} check "$1 on the embedded store" prints 'token [1-9]' "${@:2}"
  [ -n "${EMBEDDED_URL:-}" ] || [ -s locks.db ] || fail "$1 did not use SQLite"
  LEASEHOLD_URL=redis://127.0.0.1:$port check "$1 on Redis" prints 'token [1-9]' "${@:2}"
  [ "$("$redis/redis-cli" -p "$port" dbsize)" != 0 ] || fail "$1 did not use Redis"
}

# Usage: check_command DESCRIPTION COMMAND...
#
# Checks a `leasehold` command. `run` also shows that it can execute itself, which it does for its helper process.
# shellcheck disable=SC2016 # expanded by the supervised shell
check_command() {
  local run=("${@:2}" run --store "sqlite://$project/command.db" a -- sh -c)
  check "$1 reports its version" prints "^leasehold $version\$" "${@:2}" --version
  check_locks "$1" "${@:2}" run a -- sh -c 'echo "token $LEASEHOLD_FENCING_TOKEN"'
  check "$1 forwards SIGTERM, and returns the program's status" \
    exits_with 7 "${run[@]}" 'trap "exit 7" TERM; kill $PPID; for _ in $(seq 200); do sleep 0.1; done'
  # Python ignores this signal, and a program would inherit that.
  check "$1 leaves SIGXFSZ at its default" exits_with 153 "${run[@]}" 'ulimit -c 0; kill -XFSZ $$'
}

# Usage: check_size FILE MB
check_size() {
  # The limits are those of the optimized packages.
  [ "${PACKAGE_PROFILE:-dist}" = dist ] || return 0
  check "${1##*/} is under $2 MB" test "$(wc -c <"$1")" -lt "${2}000000"
}

# Usage: check_notices FILE [CRATE]
#
# Checks that FILE has the licence of a crate that the package links, by default ring.
check_notices() {
  check "it has the third-party notices" grep -q "^${2:-ring} [0-9]" "$1"
}
