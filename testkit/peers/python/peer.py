"""`peer.py LIBRARY URL`: runs a third-party lock library, and executes commands from stdin.

The protocol is described in ../README.md.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from importlib.metadata import version
from typing import Any, Protocol

import redis


class Peer(Protocol):
    """An adapter for one library. Times are in milliseconds, and a ttl of 0 never expires."""

    package: str

    def acquire(self, name: str, ttl: int, wait: int, renewed: bool) -> bool:
        """Returns whether the lock was acquired."""

    def release(self) -> bool:
        """Returns whether the library reports that the lock was still held."""

    def extend(self, ttl: int) -> bool:
        """Returns whether the library reports that the lock was still held."""


class RedisPy:
    """`redis.lock.Lock`."""

    package = "redis"

    def __init__(self, client: redis.Redis) -> None:
        self.client = client
        self.lock: Any = None

    def acquire(self, name: str, ttl: int, wait: int, renewed: bool) -> bool:
        reject_renewal(renewed)
        # With a blocking timeout below the poll interval (`sleep`), redis-py does not retry.
        self.lock = self.client.lock(name, timeout=ttl / 1000 if ttl else None)
        return bool(self.lock.acquire(blocking=wait > 0, blocking_timeout=wait / 1000))

    def release(self) -> bool:
        return was_still_held(self.lock.release, redis.exceptions.LockNotOwnedError)

    def extend(self, ttl: int) -> bool:
        def extend() -> None:
            self.lock.extend(ttl / 1000, replace_ttl=True)

        return was_still_held(extend, redis.exceptions.LockNotOwnedError)


class PythonRedisLock:
    """`redis_lock.Lock`. Its times are whole seconds."""

    package = "python-redis-lock"

    def __init__(self, client: redis.Redis) -> None:
        self.client = client
        self.lock: Any = None

    def acquire(self, name: str, ttl: int, wait: int, renewed: bool) -> bool:
        import redis_lock

        expire = seconds(ttl)
        self.lock = redis_lock.Lock(self.client, name, expire=expire, auto_renewal=renewed)
        if not wait:
            return bool(self.lock.acquire(blocking=False))
        deadline = time.monotonic() + wait / 1000
        while True:
            # The library rejects a timeout longer than the ttl, unless it renews automatically.
            timeout = max(1, round(deadline - time.monotonic()))
            if expire and not renewed:
                timeout = min(timeout, expire)
            if self.lock.acquire(timeout=timeout):
                return True
            if time.monotonic() >= deadline:
                return False

    def release(self) -> bool:
        import redis_lock

        return was_still_held(self.lock.release, redis_lock.NotAcquired)

    def extend(self, ttl: int) -> bool:
        import redis_lock

        return was_still_held(lambda: self.lock.extend(seconds(ttl)), redis_lock.NotAcquired)


class Pottery:
    """`pottery.Redlock` on a single server."""

    package = "pottery"

    def __init__(self, client: redis.Redis) -> None:
        self.client = client
        self.lock: Any = None

    def acquire(self, name: str, ttl: int, wait: int, renewed: bool) -> bool:
        import pottery

        reject_renewal(renewed)
        if not ttl:
            raise ValueError("pottery requires a ttl")
        self.lock = pottery.Redlock(key=name, masters={self.client}, auto_release_time=ttl / 1000)
        if wait:
            return bool(self.lock.acquire(timeout=wait / 1000))
        return bool(self.lock.acquire(blocking=False))

    def release(self) -> bool:
        import pottery

        return was_still_held(self.lock.release, pottery.ReleaseUnlockedLock)

    def extend(self, ttl: int) -> bool:
        import pottery

        self.lock.auto_release_time = ttl / 1000
        return was_still_held(self.lock.extend, pottery.ExtendUnlockedLock)


class Kazoo:
    """`kazoo.recipe.lock.Lock`, on ZooKeeper. A lock lasts as long as its session."""

    package = "kazoo"

    def __init__(self, url: str) -> None:
        from kazoo.client import KazooClient

        self.client = KazooClient(url.removeprefix("zookeeper://"), timeout=30)
        self.client.start(timeout=60)
        self.lock: Any = None

    def acquire(self, name: str, ttl: int, wait: int, renewed: bool) -> bool:
        from kazoo.exceptions import LockTimeout

        self.lock = self.client.Lock(f"/{name}")
        try:
            return bool(self.lock.acquire(blocking=wait > 0, timeout=wait / 1000 or None))
        except LockTimeout:
            return False

    def release(self) -> bool:
        return bool(self.lock.release())

    def extend(self, ttl: int) -> bool:
        raise ValueError("kazoo's locks have no ttl")


def seconds(ttl: int) -> int | None:
    if ttl % 1000:
        raise ValueError("python-redis-lock supports only whole seconds")
    return ttl // 1000 or None


def reject_renewal(renewed: bool) -> None:
    if renewed:
        raise ValueError("the library does not support automatic renewal")


def was_still_held(operation: Callable[[], object], not_held: type[Exception]) -> bool:
    """Calls `operation`, and returns False if it raises `not_held`."""
    try:
        operation()
    except not_held:
        return False
    return True


def execute(peer: Peer, args: list[str]) -> str:
    match args:
        case ["acquire", name, ttl, wait, *rest] if rest in ([], ["renewed"]):
            return "held" if peer.acquire(name, int(ttl), int(wait), bool(rest)) else "busy"
        case ["release"]:
            return "released" if peer.release() else "not-held"
        case ["extend", ttl]:
            return "extended" if peer.extend(int(ttl)) else "not-held"
    raise ValueError(f"unknown command: {args}")


def connect(library: str, url: str) -> Peer:
    if library == "kazoo":
        return Kazoo(url)
    libraries = {"redis-py": RedisPy, "python-redis-lock": PythonRedisLock, "pottery": Pottery}
    # Disable the default socket timeout of 5 s, because python-redis-lock blocks in BLPOP.
    client = redis.Redis.from_url(url, socket_timeout=None)
    client.ping()
    peer: Peer = libraries[library](client)
    return peer


def main() -> None:
    library, url = sys.argv[1:]
    peer = connect(library, url)
    print(f"ready {version(peer.package)}", flush=True)
    for line in sys.stdin:
        try:
            response = execute(peer, line.split())
        except Exception as error:  # report any library error to the test
            response = f"error {type(error).__name__}: {error}".replace("\n", " ")
        print(response, flush=True)


if __name__ == "__main__":
    main()
