"""Ctrl-C interrupts a wait promptly, and never leaves a lock held, wherever it arrives."""

from __future__ import annotations

import asyncio
import contextlib
import dis
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any

import leasehold
import pytest
from conftest import Child, eventually, wait_for_waiters, wait_until_free
from leasehold._acquirable import _Acquirable
from leasehold.lease import _LeaseBase

PACKAGE = str(Path(leasehold.__file__).parent)

WAIT_SCRIPT = """
    import sys, leasehold
    client = leasehold.connect(sys.argv[1])
    # The wait outlasts the test, so only the signal can end it.
    lock = client.lock("a", wait="1h")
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
def test_sigint_interrupts_wait(url: str, wait: str) -> None:
    rounds = 3
    client = leasehold.connect(url)
    with client.lock("a"), Child(WAIT_SCRIPT.format(wait=wait), url, str(rounds)) as child:
        for _ in range(rounds):
            child.send_line("wait")
            wait_for_waiters(client, "a")
            child.process.send_signal(signal.SIGINT)
            assert child.read_line() == "interrupted"
            eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
        assert child.read_line() == "done"
        code, _, err = child.finish()
    assert (code, err) == (0, "")


def test_sigint_at_random_points_leaks_no_lease(url: str) -> None:
    """Sends real signals while the child acquires and releases in a loop."""
    program = """
        import contextlib, signal, sys, leasehold
        client = leasehold.connect(sys.argv[1])
        lock = client.lock("a", ttl=600, wait=30)
        # Python ignores an interrupt that arrives at the first instruction of a finalizer.
        swallowed = []
        def unraisable(args):
            if args.exc_type is KeyboardInterrupt:
                swallowed.append(args.exc_type)
            else:
                sys.__unraisablehook__(args)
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
            # Times out if the interrupt leaked a lease, because the wait is shorter than the ttl.
            lock.acquire().release()
        print("done")
    """
    client = leasehold.connect(url)
    with Child(program, url, "60") as child:
        while (line := child.read_line()) == "go":
            child.process.send_signal(signal.SIGINT)
        assert line == "done"
        code, _, err = child.finish()
    assert (code, err) == (0, "")
    wait_until_free(client, "a")


def test_calls_that_never_wait_run_signal_handlers() -> None:
    """Python 3.11 misses a signal on another thread for as long as the main one keeps the GIL."""
    program = """
        import ctypes, signal, time
        # Only this native thread can receive the signal.
        libc = ctypes.CDLL(None)
        libc.pthread_create(ctypes.byref(ctypes.c_void_p()), None, libc.pause, None)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
        import leasehold
        lock = leasehold.connect("memory://").lock("a")
        lock.acquire().release()
        handled = []
        signal.signal(signal.SIGALRM, lambda *_: handled.append(True))
        deadline = time.monotonic() + 10
        signal.setitimer(signal.ITIMER_REAL, 0.3)
        while not handled and time.monotonic() < deadline:
            lock.acquire().release()
        print("handled" if handled else "missed")
    """
    with Child(program) as child:
        assert child.read_line() == "handled"


class Interrupted(BaseException):
    """A stand-in for KeyboardInterrupt."""


def is_uninterruptible(frame: FrameType) -> bool:
    """Returns whether the frame's next instruction is a return or the start of a `try`."""
    return dis.opname[frame.f_code.co_code[frame.f_lasti]].startswith(("RETURN", "NOP"))


def interrupt_at(step: int) -> Callable[[], bool]:
    """Raises `Interrupted` at the given step that this thread executes inside the package.

    A step is a function call or an instruction, which covers every point where Python checks for
    signals. Returns and the start of a `try` are skipped: the compiler places them outside the
    `try`, and Python does not check for signals there.

    The returned function stops tracing and returns whether the step was reached.
    """
    remaining = step

    def local(frame: FrameType, event: str, _: Any) -> Any:
        nonlocal remaining
        frame.f_trace_opcodes = True
        if event == "opcode" and not is_uninterruptible(frame):
            remaining -= 1
            if remaining == 0:
                raise Interrupted
        return local

    def trace(frame: FrameType, event: str, _: Any) -> Any:
        nonlocal remaining
        if not frame.f_code.co_filename.startswith(PACKAGE) or frame.f_code.co_name == "__del__":
            return None
        remaining -= 1
        if remaining == 0:
            raise Interrupted
        frame.f_trace_opcodes = True
        return local

    def stop_tracing() -> bool:
        sys.settrace(None)
        return remaining <= 0

    sys.settrace(trace)
    return stop_tracing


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


LOCK_FACTORIES: dict[str, Callable[[leasehold.Client], _Acquirable[Any]]] = {
    "lock": lambda client: client.lock("a", ttl=3600),
    "each": lambda client: client.try_acquire_each([client.lock("a", ttl=3600)]),
    "campaign": lambda client: client.election("a").campaign("x", ttl=3600),
    "barrier": lambda client: client.double_barrier("a", 1, ttl=3600),
    "adaptive": lambda client: leasehold.AdaptiveTtl().wrap(client.lock("a")),
}


@pytest.mark.skipif(sys.gettrace() is not None, reason="another trace function is installed")
# An interrupt can drop the lease object just before the handler that releases it.
@pytest.mark.filterwarnings("ignore:the lease of lock:RuntimeWarning")
@pytest.mark.parametrize("acquire", [scoped, unscoped])
@pytest.mark.parametrize("kind", LOCK_FACTORIES)
def test_interrupt_at_every_instruction_releases_lock(
    acquire: Callable[[_Acquirable[Any], list[_LeaseBase]], None], kind: str
) -> None:
    """The lock and lease objects stay referenced, so only explicit cleanup can release the lock."""
    kept: list[_LeaseBase] = []
    client = leasehold.connect("memory://")
    lock = LOCK_FACTORIES[kind](client)
    step = 1
    while True:
        stop_tracing = interrupt_at(step)
        try:
            acquire(lock, kept)
        except Interrupted:
            pass
        if not stop_tracing():
            break
        wait_until_free(client, "a")
        step += 1
    assert step > 50, "too few steps were traced"
    # No interrupted `with` block is still recorded as entered.
    with pytest.raises(RuntimeError, match="not entered"):
        lock.__exit__(None, None, None)


@pytest.mark.skipif(sys.gettrace() is not None, reason="another trace function is installed")
def test_interrupted_release_completes_while_traceback_is_alive(
    each_client: leasehold.Client,
) -> None:
    """Once started, a release completes even if its operation is neither awaited nor dropped."""
    client = each_client
    kept: list[Interrupted] = []
    step = 1
    while True:
        lease = client.lock("a", ttl=3600).acquire()
        stop_tracing = interrupt_at(step)
        try:
            lease.release()
        except Interrupted as error:
            kept.append(error)
        if not stop_tracing():
            break
        if lease.is_held():
            # The interrupt arrived before the release started.
            lease.release()
        wait_until_free(client, "a")
        step += 1
    assert len(kept) > 10, "too few steps were traced"


def test_interrupt_in_aexit_releases_lock(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The lock and lease objects stay referenced, so only explicit cleanup can release the lock."""
    kept: list[_LeaseBase] = []
    lock = client.lock("a", ttl=3600)

    def interrupted(self: _LeaseBase, end_of_block: bool) -> None:
        raise KeyboardInterrupt

    async def main() -> None:
        async with lock as lease:
            kept.append(lease)

    monkeypatch.setattr(_LeaseBase, "_start_release", interrupted)
    loop = asyncio.new_event_loop()
    with pytest.raises(KeyboardInterrupt):
        loop.run_until_complete(main())
    loop.close()
    wait_until_free(client, "a")


@pytest.mark.parametrize("kind", LOCK_FACTORIES)
def test_unawaited_aexit_releases_lock(client: leasehold.Client, kind: str) -> None:
    """An interrupt between the call of `__aexit__` and its await drops the awaitable."""

    async def main() -> None:
        lock = LOCK_FACTORIES[kind](client)
        lease = await lock.__aenter__()
        aexit = lock.__aexit__(None, None, None)
        with pytest.warns(RuntimeWarning, match="never awaited"):
            del aexit
        await asyncio.to_thread(wait_until_free, client, "a")
        assert not lease.is_held()

    asyncio.run(main())


def test_async_exception_removes_waiting_thread_from_queue(client: leasehold.Client) -> None:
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
        wait_for_waiters(client, "a")
        assert thread.ident is not None
        ctypes.pythonapi.PyThreadState_SetAsyncExc(
            ctypes.c_ulong(thread.ident), ctypes.py_object(Interrupted)
        )
        assert ended.wait(60)
        thread.join(60)
        eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
    wait_until_free(client, "a")


def test_signal_handler_that_returns_does_not_end_wait(client: leasehold.Client) -> None:
    handled = threading.Event()
    previous_handler = signal.signal(signal.SIGUSR1, lambda *_: handled.set())
    try:
        lease = client.lock("a").acquire()

        def signal_then_release() -> None:
            wait_for_waiters(client, "a")
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
            handled.wait(60)
            lease.release()

        thread = threading.Thread(target=signal_then_release)
        thread.start()
        client.lock("a", wait=60).acquire().release()
        thread.join(60)
        assert handled.is_set()
    finally:
        signal.signal(signal.SIGUSR1, previous_handler)
