"""`contend.py FILE PARITY ROUNDS` increments a counter under a lock, if it is even (0) or odd (1).

FILE has the counter and the last fencing token. Two processes finish only if they take turns.
"""

import sys
import time
from pathlib import Path

import leasehold

counter, parity, rounds = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
client = leasehold.connect()
while rounds:
    with client.lock("counter", wait=60) as lease:
        count, token = map(int, counter.read_text().split())
        assert lease.fencing_token > token
        if count % 2 == parity:
            count += 1
            rounds -= 1
        # An overlapping holder would find the file empty.
        counter.write_text("")
        time.sleep(0.002)
        counter.write_text(f"{count} {lease.fencing_token}")
