"""The demo's Python contender: ``contender.py LOCK URL DIRECTORY ID``.

It reads one command per line from stdin, and reports one event per line on stdout. It reads a
counter after acquiring the lock and writes the next value later, which is correct only under the
lock. Each critical section is logged in the format described in testkit/base/src/oracle.rs, so that
the demo can check for overlaps.
"""

import os
import sys
import time
from pathlib import Path

import leasehold

TTL = 2
#: The clock for all contenders' logs. On macOS, the monotonic clock includes system suspend.
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def main(lock: str, url: str, directory: Path, name: str) -> None:
    client = leasehold.connect(url)
    counter = directory / "counter"
    with (directory / f"{name}-{os.getpid()}.log").open("ab", buffering=0) as log:
        while sys.stdin.readline() == "take\n":
            print("waits", flush=True)
            lease = client.lock(lock, ttl=TTL).acquire()
            start = time.clock_gettime_ns(CLOCK)
            log.write(f"S {start} {os.getpid()} {lease.fencing_token} {name}\n".encode())
            number = int(counter.read_text())
            print("held", lease.fencing_token, flush=True)

            if sys.stdin.readline() != "write\n":
                lease.release()
                break
            # The process may have been paused while it waited for the command: check the lease.
            if lease.is_held():
                counter.write_text(str(number + 1))
                end = time.clock_gettime_ns(CLOCK)
                log.write(f"E {start} {end} {os.getpid()} {lease.fencing_token} {name}\n".encode())
                print("wrote", lease.fencing_token, flush=True)
            else:
                print("refused", lease.fencing_token, lease.lost_reason, flush=True)
            lease.release()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]), sys.argv[4])
