"""Threads contend for one lock of python-redis-lock. The protocol is in src/contention.rs."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis
import redis_lock

address, waiters, millis = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
# Each waiter blocks a connection.
client = redis.from_url(f"redis://{address}", max_connections=2 * waiters, socket_timeout=None)
start = time.perf_counter()


def contend(_):
    waits = []
    while (began := time.perf_counter()) < start + millis / 1000:
        with redis_lock.Lock(client, "hot", expire=30):
            waits.append(time.perf_counter() - began)
    return waits


with ThreadPoolExecutor(waiters) as pool:
    waits = [wait for each in pool.map(contend, range(waiters)) for wait in each]
print(time.perf_counter() - start, *waits)
