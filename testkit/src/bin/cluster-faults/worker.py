"""`worker.py CLIENT URL`: one client of the cluster fault tests, on the installed Python package.

It prints a line per observation, which history.rs reads. NANOS is the boot time.

    held ID LOCK CAPACITY TTL TOKEN NANOS   the lease was still held after NANOS
    ended ID NANOS [REASON]                 it was released, or lost
    tick SECONDS NANOS                      the job ran its tick of that time
    admitted NANOS                          the rate limiter admitted a call
    error NANOS MESSAGE                     an acquire failed, or some of the many leases were lost
"""

import contextlib
import itertools
import logging
import os
import sys
import threading
import time

import leasehold

ME, URL = sys.argv[1:]
# These are also in history.rs. The last ttl is the default.
TTLS = (5, 10, 15, 20, 30)
RATE_LIMIT = 5
# A record store renews each lease with a request of its own.
MANY_LEASES = 100 if URL.startswith("kubernetes") else 3000
CHECK_INTERVAL = 0.25
IS_CONTROL = URL == "memory://"
IDS = itertools.count()


def now():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def report(*words):
    os.write(1, " ".join(map(str, words)).replace("\n", " ").encode() + b"\n")


def start(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def hold(lease, capacity, ttl, seconds):
    lease_id = next(IDS)
    # Tokens follow the clock, so those of separate stores would be in order too.
    token = lease_id if IS_CONTROL else lease.fencing_token
    began = checked = now()
    while lease.is_held():
        report("held", lease_id, lease.name, capacity, ttl, token, checked)
        if checked - began >= seconds * 1e9:
            break
        time.sleep(min(seconds, 2 * CHECK_INTERVAL))
        checked = now()
    report("ended", lease_id, now(), lease.lost_reason or "")
    lease.release()


def take_turns(client, name, ttl, seconds, capacity=1):
    while True:
        lock = client.semaphore(name, capacity, ttl=ttl) if capacity > 1 else client.lock(name, ttl=ttl)
        try:
            hold(lock.acquire(), capacity, ttl, seconds)
        except leasehold.LockError as error:
            report("error", now(), name, repr(error))
        time.sleep(CHECK_INTERVAL)


def start_new_clients():
    """Each is like a process that has just started, and so has never reached the store."""
    while True:
        time.sleep(2)
        try:
            with leasehold.connect(URL) as client:
                hold(client.lock(f"new-{now()}", wait=60).acquire(), 0, TTLS[-1], 0)
        except leasehold.LockError as error:
            report("error", now(), "a new client:", repr(error))


def hold_many(client):
    leases = []
    for first in range(0, MANY_LEASES, 50):
        leases += client.multi_lock([f"many-{it}" for it in range(first, first + 50)]).acquire()
    report("held", next(IDS), "many", 0, TTLS[-1], 0, now())
    while all(lease.is_held() for lease in leases):
        time.sleep(2)
    lost = [lease for lease in leases if not lease.is_held()]
    report("error", now(), f"lost {len(lost)} of {MANY_LEASES} leases:", lost[0].lost_reason)


def call_limiter(client):
    limiter = client.rate_limiter("limiter", RATE_LIMIT, 1)
    while True:
        with contextlib.suppress(leasehold.LockError):
            if limiter.try_acquire().allowed:
                report("admitted", now())
        time.sleep(CHECK_INTERVAL)


def main():
    logging.getLogger("leasehold").setLevel(logging.ERROR)
    client = leasehold.connect(URL)
    start(take_turns, client, "mutex", TTLS[0], CHECK_INTERVAL)
    # The faults that block one slot or row choose this lock's.
    start(take_turns, client, "stuck", TTLS[0], CHECK_INTERVAL)
    if not URL.startswith("redlock"):
        start(take_turns, client, "semaphore", TTLS[0], 4 * CHECK_INTERVAL, 2)
        start(call_limiter, client)
        job = client.scheduled("job", every=1, grace=2, ttl=TTLS[0])
        job(lambda tick: report("tick", int(tick.scheduled_at.timestamp()), now())).start()
    # A fault costs most just before a renewal, so the leases are renewed at different times.
    # The first ones share the hash slot of a busy lock.
    for phase in ("{mutex}", "1", "2"):
        for ttl in TTLS:
            start(take_turns, client, f"steady-{ME}-{ttl}-{phase}", ttl, float("inf"))
        time.sleep(2.9)
    if ME == "c1":
        # Rivals for the victim's leases, once it has them.
        time.sleep(5)
        for ttl in TTLS:
            start(take_turns, client, f"steady-c0-{ttl}-{{mutex}}", ttl, CHECK_INTERVAL)
    if ME == "c2":
        start(hold_many, client)
    start_new_clients()


main()
