#!/bin/sh
# A nightly backup that must not run concurrently, even if one run lasts until the next is due.
# Add this line to the crontab. It uses absolute paths because cron's PATH is minimal.
#
#   30 2 * * *  /usr/local/bin/leasehold run nightly --wait 0 --ttl 1m -- /usr/local/bin/nightly.sh /srv /backup
#
# Cron does not inherit your shell's variables. To share the lock between hosts, add the line
# LEASEHOLD_URL=redis://host above it. A host whose cron fires late can still repeat a job that has
# already finished. If the job must run only once per night, record the date of the last run in shared
# storage and check it first.
#
# With `--wait 0`, leasehold exits with 75 if the previous run still holds the lock. `--ttl 1m` is
# roughly how long the lock stays held if leasehold itself is killed during a run.
set -eu

from=${1:?usage: nightly.sh FROM TO}
to=${2:?usage: nightly.sh FROM TO}
mkdir -p "$to"

# Each backup is named after its fencing token. Tokens only increase, so a run that stalled and lost
# the lock cannot overwrite a newer backup.
part=$to/nightly.$LEASEHOLD_FENCING_TOKEN.part
status=0
tar -cf "$part" -C "$from" . || status=$?
# GNU tar exits with 1 if a file changed while it was read, and other implementations use 1 for any
# error. In that case, keep both this backup and the older ones.
if [ "$status" -gt 1 ]; then
  rm -f "$part"
  exit 1
fi
mv "$part" "$to/nightly.$LEASEHOLD_FENCING_TOKEN.tar"
[ "$status" = 0 ] || exit 1

# Remove the complete and partial backups of earlier runs.
for old in "$to"/nightly.*; do
  fence=${old##*/nightly.}
  fence=${fence%.*}
  case $fence in *[!0-9]*) continue ;; esac
  [ "$fence" -ge "$LEASEHOLD_FENCING_TOKEN" ] || rm "$old"
done
