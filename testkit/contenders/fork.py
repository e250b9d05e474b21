"""`fork.py URL` holds a lock while a forked child uses the same client and exits normally.

It prints `child OUTCOME` and `exited`, waits for a line on stdin, renews its lease and prints `renewed`.
"""

import os
import sys

import leasehold

client = leasehold.connect(sys.argv[1])
lease = client.lock("parent", ttl=10, wait=60).acquire()
lease.extend(10)
if os.fork() == 0:
    try:
        with client.lock("child", ttl=10, wait=60):
            outcome = "acquired"
    except leasehold.LockError as error:
        outcome = error.code
    print("child", outcome, flush=True)
    sys.exit()
os.wait()
print("exited", flush=True)
sys.stdin.readline()
lease.extend(10)
print("renewed", flush=True)
