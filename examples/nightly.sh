#!/bin/sh
# A nightly job that must not run twice at once: on a slow night the next one begins before this one
# has ended. The line in the crontab (cron's PATH is short, so name both programs in full):
#
#   30 2 * * *  /usr/local/bin/leasehold run nightly --wait 0 --ttl 1m -- /usr/local/bin/nightly.sh /srv /backup
#
# Cron knows none of your shell's variables. So that hosts never run it at the same time, put a line above that
# one which names their store: LEASEHOLD_URL=redis://host. A host whose cron is late still runs it once more after
# a short run: where once a night matters, have the job note the date where all hosts see it, and look there first.
#
# `--wait 0` ends with 75 where the last one still runs. `--ttl 1m` is about how long the next one has
# to wait where leasehold itself was killed in the middle of it.
set -eu

from=${1:?usage: nightly.sh FROM TO}
to=${2:?usage: nightly.sh FROM TO}
mkdir -p "$to"

# Fences only grow, so each backup is named by that of its run: one that was held up, wherever that was,
# and overtaken by a later run, can't take the place of the newer backup.
part=$to/nightly.$LEASEHOLD_FENCING_TOKEN.part
status=0
tar -cf "$part" -C "$from" . || status=$?
# With 1 GNU tar says that a file changed while it was read, and others say that anything went wrong: the
# backup is kept then, beside the older ones.
if [ "$status" -gt 1 ]; then
  rm -f "$part"
  exit 1
fi
mv "$part" "$to/nightly.$LEASEHOLD_FENCING_TOKEN.tar"
[ "$status" = 0 ] || exit 1

# What earlier runs left, finished or not.
for old in "$to"/nightly.*; do
  fence=${old##*/nightly.}
  fence=${fence%.*}
  case $fence in *[!0-9]*) continue ;; esac
  [ "$fence" -ge "$LEASEHOLD_FENCING_TOKEN" ] || rm "$old"
done
