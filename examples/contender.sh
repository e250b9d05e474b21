#!/bin/sh
# The demo's shell contender: contender.sh LOCK URL DIRECTORY ID, with `leasehold` and `oracle-step`
# on PATH.
#
# It reads one command per line from stdin, and reports one event per line on stdout. `oracle-step`
# reads a counter and writes the next value a little later, so it is correct only under the lock.
# The script does not check its lease, because `leasehold run` terminates the command before another
# client can acquire the lock.
set -eu

# The critical section. `leasehold run` below invokes this script again with --held.
if [ "$1" = --held ]; then
  echo "held $LEASEHOLD_FENCING_TOKEN"
  read -r order || exit 0
  if [ "$order" = write ]; then
    oracle-step "$2" "$3" --hold-ms 20
    echo "wrote $LEASEHOLD_FENCING_TOKEN"
  fi
  exit 0
fi

lock=$1 url=$2 folder=$3 who=$4
while read -r order && [ "$order" = take ]; do
  echo waits
  # If the demo is killed, its Redis server dies too, and an unlimited wait would never end.
  leasehold run "$lock" --ttl 2s --wait 25s --store "$url" -- sh "$0" --held "$folder" "$who"
done
