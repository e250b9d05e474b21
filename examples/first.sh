#!/bin/sh
# The first shell program: run a command under a lock.
leasehold run invoice:42 --ttl 30s --wait 5s -- \
  sh -c 'echo "holding $LEASEHOLD_NAME with fencing token $LEASEHOLD_FENCING_TOKEN"'
