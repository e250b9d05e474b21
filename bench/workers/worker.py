"""The Python worker: `worker.py threads|asyncio`. The protocol is in src/worker.rs."""

import asyncio
import functools
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import limits
import redis
import redis.asyncio

import leasehold

TTL = 30
HOLD_TIME = 0.002
# Permits per second. No task reaches this limit.
LIMIT = 100_000
USES_ASYNCIO = sys.argv[1] == "asyncio"


@functools.cache
def lock_factory(implementation, url):
    if implementation == "leasehold":
        return functools.partial(leasehold.connect(url).lock, ttl=TTL)
    module = redis.asyncio if USES_ASYNCIO else redis
    retry = {"sleep": 0.001} if implementation.endswith("+1ms") else {}
    return functools.partial(module.from_url(url).lock, timeout=TTL, **retry)


@functools.cache
def blocking_cycle(implementation, url):
    if implementation == "leasehold-limiter":
        limiter = functools.cache(leasehold.connect(url).rate_limiter)
        return lambda name: limiter(name, LIMIT, 1).try_acquire()
    if implementation == "limits":
        window = limits.strategies.MovingWindowRateLimiter(limits.storage.RedisStorage(url))
        return functools.partial(window.hit, limits.RateLimitItemPerSecond(LIMIT))
    make_lock = lock_factory(implementation, url)

    def acquire_and_release(name):
        with make_lock(name):
            pass

    return acquire_and_release


def run_threads(cycle, names, deadline):
    def loop(name):
        cycles = 0
        while time.perf_counter() < deadline:
            cycle(name)
            cycles += 1
        return cycles

    with ThreadPoolExecutor(len(names)) as pool:
        return sum(pool.map(loop, names))


async def run_tasks(make_lock, names, deadline):
    async def loop(name):
        cycles = 0
        while time.perf_counter() < deadline:
            async with make_lock(name):
                cycles += 1
        return cycles

    return sum(await asyncio.gather(*map(loop, names)))


def contend(make_lock, seconds):
    waits = []
    deadline = time.perf_counter() + seconds
    while (began := time.perf_counter()) < deadline:
        with make_lock("hot"):
            waits.append(time.perf_counter() - began)
            time.sleep(HOLD_TIME)
    return waits


def main():
    event_loop = asyncio.new_event_loop()
    print("ready", flush=True)
    for line in sys.stdin:
        implementation, url, tasks, millis = line.split()
        if tasks == "contend":
            print(*contend(lock_factory(implementation, url), int(millis) / 1000), flush=True)
            continue
        names = [f"bench:{index}" for index in range(int(tasks))]
        start = time.perf_counter()
        job = names, start + int(millis) / 1000
        if USES_ASYNCIO:
            make_lock = lock_factory(implementation, url)
            cycles = event_loop.run_until_complete(run_tasks(make_lock, *job))
        else:
            cycles = run_threads(blocking_cycle(implementation, url), *job)
        print(cycles / (time.perf_counter() - start), flush=True)


main()
