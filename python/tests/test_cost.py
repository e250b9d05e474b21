"""The work of the common calls, as counts that do not depend on the machine's speed or load."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import sys
import threading
import tracemalloc
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from types import FrameType
from typing import Any
from urllib.parse import urlsplit

import leasehold
import pytest
from conftest import Redis

PACKAGE = str(Path(leasehold.__file__).parent)
JSON = str(Path(json.__file__).parent)


@contextlib.contextmanager
def calls_of_package() -> Iterator[Counter[str]]:
    """Counts the calls that cProfile would, while this thread is inside the package."""
    calls: Counter[str] = Counter()

    def record(frame: FrameType, event: str, function: Any) -> None:
        caller: FrameType | None = frame
        while caller is not None and not caller.f_code.co_filename.startswith(PACKAGE):
            caller = caller.f_back
        if caller is not None and event == "call":
            calls[f"{frame.f_code.co_filename}:{frame.f_code.co_name}"] += 1
        elif caller is not None and event == "c_call":
            calls[function.__qualname__] += 1

    # A collection would run the finalizers of other tests' objects.
    gc.disable()
    sys.setprofile(record)
    try:
        yield calls
    finally:
        sys.setprofile(None)
        gc.enable()


async def start_relay(url: str) -> tuple[asyncio.Server, str]:
    """Relays to Redis in the running loop, so no response arrives before its caller suspends."""
    address = urlsplit(url)

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.CancelledError):
            while data := await reader.read(65536):
                writer.write(data)

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_redis, to_redis = await asyncio.open_connection(address.hostname, address.port)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(copy(reader, to_redis), copy(from_redis, writer))

    server = await asyncio.start_server(relay, "127.0.0.1")
    return server, f"redis://127.0.0.1:{server.sockets[0].getsockname()[1]}"


@pytest.mark.parametrize("options", [{}, {"ttl": 30, "wait": "5s"}])
def test_calls_per_asyncio_cycle(
    redis: Redis, options: leasehold.LockOptions, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cycle suspends twice. Of its calls, 8 are the dispatcher's, which concurrent tasks
    share, and 4 end the counting. That leaves 73, or one more with options."""
    # A process that has imported Trio makes a few more calls.
    monkeypatch.delitem(sys.modules, "trio", raising=False)

    async def main() -> Counter[str]:
        server, url = await start_relay(redis.direct_url)
        cycles = []
        async with server, leasehold.connect(url) as client:
            for number in range(5):
                with calls_of_package() as calls:
                    async with client.lock(f"order:{number}", **options):
                        pass
                cycles.append(calls)
            server.close()
        # The first cycle sets things up, and any other may have a spurious wakeup.
        return min(cycles, key=Counter.total)

    calls = asyncio.run(main())
    assert calls.total() <= 85 + bool(options), calls


@pytest.mark.parametrize("in_daemon_thread", [False, True])
def test_cycle_uses_no_json(in_daemon_thread: bool) -> None:
    client = leasehold.connect("memory://")
    batcher = client.batcher(size=1)
    counted: list[Counter[str]] = []

    def cycles(number: int) -> None:
        name = f"order:{number}"
        with client.lock(name, ttl=30, owner=leasehold.Owner(number)):
            with client.rwlock(f"{name}:nested").read(), batcher.lock(f"{name}:batched"):
                pass
            client.semaphore(f"{name}:permits", 5).permits(2).acquire().release()
        lock = client.lock(name)
        assert lock.acquire(timeout=number)
        assert lock.acquire(blocking=False) is None
        assert lock.release() is leasehold.ReleaseStatus.RELEASED

    def count() -> None:
        cycles(1)
        with calls_of_package() as calls:
            cycles(2)
        counted.append(calls)

    thread = threading.Thread(target=count, daemon=in_daemon_thread)
    thread.start()
    thread.join()
    (calls,) = counted
    assert calls["Handle.lock"] == 6
    messages = ("Handle.open", "Handle.start", "Handle.acquire", "Operation.take_response", JSON)
    assert [name for name in calls if name.startswith(messages)] == []


def test_equal_options_of_another_type_are_still_rejected() -> None:
    client = leasehold.connect("memory://")
    client.lock("a", renew=True, priority=1)
    with pytest.raises(TypeError, match="renew is 1"):
        client.lock("a", renew=1, priority=1)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="ttl is a value of type list"):
        client.lock("a", ttl=[1])  # type: ignore[arg-type]


class RawCodec:
    def encode(self, value: bytes, /) -> bytes:
        return value

    def decode(self, data: bytes, /) -> bytes:
        return data


def test_bytes_are_copied_at_most_once() -> None:
    """As a JSON array, a value would need a pointer and several characters for each byte."""
    cache = leasehold.connect("memory://").cache("pages", ttl=600, codec=RawCodec())
    value = bytes(range(256)) * 200
    cache.set("warm", value)
    tracemalloc.start()
    try:
        cache.set("page", value)
        assert cache.get("page") == value
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 2 * len(value)
