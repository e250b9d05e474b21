"""`contender.py URL NAME COUNT DIR ID` acquires a lock COUNT times, and logs each critical section
for the oracle. testkit/base/src/oracle.rs describes the file format. It is reimplemented here so
that the log does not depend on the library under test.

It prints `ready`, waits for a line on stdin, and prints `done` at the end.
"""

import os
import sys
import time

import leasehold

CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def section(log, counter: str, token: int, contender: str) -> None:
    pid, start = os.getpid(), time.clock_gettime_ns(CLOCK)
    os.write(log, f"S {start} {pid} {token} {contender}\n".encode())
    try:
        with open(counter) as file:
            count = int(file.read() or 0)
    except FileNotFoundError:
        count = 0
    with open(counter, "w") as file:
        file.write(str(count + 1))
    end = time.clock_gettime_ns(CLOCK)
    os.write(log, f"E {start} {end} {pid} {token} {contender}\n".encode())


def main() -> None:
    url, name, times, directory, contender = sys.argv[1:]
    client = leasehold.connect(url)
    print("ready", flush=True)
    sys.stdin.readline()
    path = os.path.join(directory, f"{contender}-{os.getpid()}.log")
    log = os.open(path, os.O_CREAT | os.O_APPEND | os.O_WRONLY, 0o600)
    counter = os.path.join(directory, "counter")
    for _ in range(int(times)):
        with client.lock(name, ttl=30) as lease:
            section(log, counter, lease.fencing_token, contender)
    print("done", flush=True)


main()
