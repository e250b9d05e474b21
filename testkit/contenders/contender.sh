#!/bin/sh
# `contender.sh URL NAME COUNT DIR ID` acquires a lock COUNT times with `leasehold run` ($LEASEHOLD).
# Under each lease it runs $STEP, which logs a critical section for the oracle.
#
# It prints `ready`, waits for a line on stdin, and prints `done` at the end.
set -eu

url=$1 name=$2 count=$3 dir=$4 id=$5
echo ready
read -r _
while [ "$count" -gt 0 ]; do
  "$LEASEHOLD" run --store "$url" "$name" -- "$STEP" "$dir" "$id"
  count=$((count - 1))
done
echo "done"
