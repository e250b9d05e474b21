"""Ctrl-C: it comes through fast, and wherever it comes nothing stays locked."""

from __future__ import annotations

import asyncio
import contextlib
import dis
import signal
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any

import leasehold
import pytest
from conftest import Child, eventually, nothing_left, queued
from leasehold._acquirable import _Acquirable
from leasehold.lease import _LeaseBase

PACKAGE = str(Path(leasehold.__file__).parent)

WAIT = """
    import sys, leasehold
    client = leasehold.connect(sys.argv[1])
    lock = client.lock("a", wait=60)
    for _ in range(int(sys.argv[2])):
        sys.stdin.readline()
        try:
            {wait}
        except KeyboardInterrupt:
            print("interrupted")
    print("done")
"""


@pytest.mark.parametrize(
    "wait",
    ["lock.acquire()", "lock.__enter__()", "import asyncio; asyncio.run(lock.acquire_async())"],
)
def test_it_ends_a_wait_at_once(url: str, wait: str) -> None:
    rounds = 8
    client = leasehold.connect(url)
    took = []
    with client.lock("a"), Child(WAIT.format(wait=wait), url, str(rounds)) as child:
        for _ in range(rounds):
            child.say("wait")
            queued(client, "a")
            started = time.monotonic()
            child.process.send_signal(signal.SIGINT)
            assert child.line() == "interrupted"
            took.append(time.monotonic() - started)
            eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
        assert child.line() == "done"
        code, _, err = child.finish()
    assert (code, err) == (0, "")
    # The best of them, for the machine may be busy. A wait that can't be cut off takes a minute.
    assert min(took) < 0.1


def test_it_leaves_nothing_between_grant_and_return(url: str) -> None:
    """Real signals at random moments of taking and giving back."""
    program = """
        import contextlib, random, signal, sys, leasehold
        client = leasehold.connect(sys.argv[1])
        lock = client.lock("a", ttl=600, wait=30)
        # One that falls on the first instruction of a finalizer: Python itself ignores it.
        swallowed = []
        def unraisable(what):
            if what.exc_type is KeyboardInterrupt:
                swallowed.append(what.exc_type)
            else:
                sys.__unraisablehook__(what)
        sys.unraisablehook = unraisable
        def scoped():
            while not swallowed:
                with lock:
                    pass
        def unscoped():
            while not swallowed:
                lock.acquire().release()
        for number in range(int(sys.argv[2])):
            try:
                print("go")
                (scoped if number % 2 else unscoped)()
            except KeyboardInterrupt:
                with contextlib.suppress(RuntimeError):
                    lock.release()
            swallowed.clear()
            # Far sooner than its ttl, or this raises.
            lock.acquire().release()
        print("done")
    """
    client = leasehold.connect(url)
    with Child(program, url, "60") as child:
        while (line := child.line()) == "go":
            child.process.send_signal(signal.SIGINT)
        assert line == "done"
        code, _, err = child.finish()
    assert (code, err) == (0, "")
    nothing_left(client, "a")


class Interrupted(BaseException):
    """Stands for a KeyboardInterrupt."""


def unlooked(frame: FrameType) -> bool:
    """Whether the frame's next instruction is a return, or the beginning of a `try`."""
    return dis.opname[frame.f_code.co_code[frame.f_lasti]].startswith(("RETURN", "NOP"))


def interrupt_at(step: int) -> Callable[[], bool]:
    """Has `Interrupted` raised at the given step of this thread inside the package, counting
    calls of functions and instructions: more places than those where Python looks for signals.
    Only a return itself and the beginning of a `try` are left out: the compiler puts them outside
    of the `try`, and Python doesn't look there. What this function returns ends it, and says
    whether the step was reached.
    """
    left = step

    def local(frame: FrameType, event: str, _: Any) -> Any:
        nonlocal left
        frame.f_trace_opcodes = True
        if event == "opcode" and not unlooked(frame):
            left -= 1
            if left == 0:
                raise Interrupted
        return local

    def trace(frame: FrameType, event: str, _: Any) -> Any:
        nonlocal left
        if not frame.f_code.co_filename.startswith(PACKAGE) or frame.f_code.co_name == "__del__":
            return None
        left -= 1
        if left == 0:
            raise Interrupted
        frame.f_trace_opcodes = True
        return local

    def end() -> bool:
        sys.settrace(None)
        return left <= 0

    sys.settrace(trace)
    return end


def scoped(lock: _Acquirable[Any], kept: list[_LeaseBase]) -> None:
    with lock as lease:
        kept.append(lease)


def unscoped(lock: _Acquirable[Any], kept: list[_LeaseBase]) -> None:
    try:
        lock.acquire().release()
    except Interrupted:
        # The lock object has the lease if the interrupt came after acquire() had returned.
        with contextlib.suppress(RuntimeError):
            lock.release()
        raise


KINDS: dict[str, Callable[[leasehold.Client], _Acquirable[Any]]] = {
    "lock": lambda client: client.lock("a", ttl=3600),
    "each": lambda client: client.try_acquire_each([client.lock("a", ttl=3600)]),
    "campaign": lambda client: client.election("a").campaign("x", ttl=3600),
    "barrier": lambda client: client.double_barrier("a", 1, ttl=3600),
    "adapted": lambda client: leasehold.AdaptiveTtl().wrap(client.lock("a")),
}


@pytest.mark.skipif(sys.gettrace() is not None, reason="needs the tracing for itself")
# An interrupt can drop the lease object just before the handler that releases it.
@pytest.mark.filterwarnings("ignore:the lease of lock:RuntimeWarning")
@pytest.mark.parametrize("take", [scoped, unscoped])
@pytest.mark.parametrize("kind", KINDS)
def test_at_every_instruction(
    take: Callable[[_Acquirable[Any], list[_LeaseBase]], None], kind: str
) -> None:
    """The lock object lives on, and so does the scope's lease: nothing but our own care gives it
    back."""
    kept: list[_LeaseBase] = []
    client = leasehold.connect("memory://")
    lock = KINDS[kind](client)
    step = 1
    while True:
        end = interrupt_at(step)
        try:
            take(lock, kept)
        except Interrupted:
            pass
        if not end():
            break
        nothing_left(client, "a")
        step += 1
    assert step > 50, "the steps were counted"
    # And every scope is forgotten, too.
    with pytest.raises(RuntimeError, match="not entered"):
        lock.__exit__(None, None, None)


@pytest.mark.skipif(sys.gettrace() is not None, reason="needs the tracing for itself")
def test_a_release_goes_on_though_a_traceback_keeps_it(each_client: leasehold.Client) -> None:
    """At every instruction: once it has begun, it needs neither a waiter nor that it is dropped."""
    client = each_client
    kept: list[Interrupted] = []
    step = 1
    while True:
        lease = client.lock("a", ttl=3600).acquire()
        end = interrupt_at(step)
        try:
            lease.release()
        except Interrupted as error:
            kept.append(error)
        if not end():
            break
        if lease.is_held():
            # It had not begun.
            lease.release()
        nothing_left(client, "a")
        step += 1
    assert len(kept) > 10, "the steps were counted"


def test_on_the_way_out_of_an_async_with(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The lock object and the lease live on: nothing but our own care gives it back."""
    kept: list[_LeaseBase] = []
    lock = client.lock("a", ttl=3600)

    def interrupted(self: _LeaseBase, succeeded: bool) -> None:
        raise KeyboardInterrupt

    async def main() -> None:
        async with lock as lease:
            kept.append(lease)

    monkeypatch.setattr(_LeaseBase, "_start_exit", interrupted)
    loop = asyncio.new_event_loop()
    with pytest.raises(KeyboardInterrupt):
        loop.run_until_complete(main())
    loop.close()
    nothing_left(client, "a")


@pytest.mark.parametrize("kind", KINDS)
def test_before_the_way_out_of_an_async_with_is_awaited(
    client: leasehold.Client, kind: str
) -> None:
    """What is to be awaited is dropped then."""

    async def main() -> None:
        lock = KINDS[kind](client)
        lease = await lock.__aenter__()
        leaving = lock.__aexit__(None, None, None)
        with pytest.warns(RuntimeWarning, match="never awaited"):
            del leaving
        await asyncio.to_thread(nothing_left, client, "a")
        assert not lease.is_held()

    asyncio.run(main())


def test_an_exception_sent_to_a_thread(client: leasehold.Client) -> None:
    """A thread that is killed while it waits leaves the queue."""
    import ctypes

    ended = threading.Event()

    def wait() -> None:
        try:
            client.lock("a", wait=60).acquire()
        except Interrupted:
            ended.set()

    with client.lock("a"):
        thread = threading.Thread(target=wait)
        thread.start()
        queued(client, "a")
        assert thread.ident is not None
        ctypes.pythonapi.PyThreadState_SetAsyncExc(
            ctypes.c_ulong(thread.ident), ctypes.py_object(Interrupted)
        )
        assert ended.wait(60)
        thread.join(60)
        eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
    nothing_left(client, "a")


def test_a_handler_that_raises_nothing_stops_nothing(client: leasehold.Client) -> None:
    """A signal with a harmless handler: the handler runs, the wait goes on."""
    heard = threading.Event()
    before = signal.signal(signal.SIGUSR1, lambda *_: heard.set())
    try:
        lease = client.lock("a").acquire()

        def disturb() -> None:
            queued(client, "a")
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
            heard.wait(60)
            lease.release()

        thread = threading.Thread(target=disturb)
        thread.start()
        client.lock("a", wait=60).acquire().release()
        thread.join(60)
        assert heard.is_set()
    finally:
        signal.signal(signal.SIGUSR1, before)
