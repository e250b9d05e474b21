"""After a fork, an inherited lease is inert in the child, the child can acquire its own locks, and
the parent is unaffected.

Each test runs in a separate process and fails if that process hangs.
"""

from __future__ import annotations

import contextlib
import signal
import subprocess
from pathlib import Path

import leasehold
import pytest
from conftest import Child, run_script, wait_until_free

PRELUDE = """
    import os, sys, warnings, leasehold
    warnings.simplefilter("ignore", DeprecationWarning)
    url = sys.argv[1]
    client = leasehold.connect(url)

    def in_child(work):
        pid = os.fork()
        if pid == 0:
            code = 1
            try:
                work()
                code = 0
            except BaseException:
                import traceback
                traceback.print_exc()
            finally:
                sys.stderr.flush()
                os._exit(code)
        _, status = os.waitpid(pid, 0)
        assert os.waitstatus_to_exitcode(status) == 0, status
"""


def run_fork_script(program: str, *arguments: str) -> None:
    code, out, err = run_script(PRELUDE + program, *arguments)
    assert (code, out, err) == (0, "done\n", "")


def test_inherited_lease_is_inert(url: str) -> None:
    run_fork_script(
        """
    lease = client.lock("a", ttl=60).acquire()
    reasons = []
    lease.on_lost(reasons.append)

    def child():
        assert not lease.is_held()
        assert lease.remaining == 0.0
        assert lease.lost_reason == "forked"
        assert lease.lost.is_set() and lease.lost.wait(60)
        for call in (lease.check, lambda: lease.extend(100)):
            try:
                call()
            except leasehold.Forked as error:
                assert error.reason is leasehold.LostReason.FORKED
            else:
                raise AssertionError("no error")
        lease.touch()
        assert lease.release() is leasehold.ReleaseStatus.LOST
        assert (lease.name, lease.fencing_token) == ("a", token)

    token = lease.fencing_token
    in_child(child)
    assert lease.is_held() and not reasons
    lease.extend(100)
    assert client.inspect("a").holders[0].fencing_token == token
    assert lease.release() is leasehold.ReleaseStatus.RELEASED
    print("done")
    """,
        url,
    )


def test_child_acquires_its_own_locks(url: str) -> None:
    """Both an inherited client and a new one work, and the parent's lease excludes both."""
    run_fork_script(
        """
    lease = client.lock("a", ttl=60).acquire()

    def child():
        for child_client in (client, leasehold.connect(url)):
            assert child_client.lock("a").acquire(blocking=False) is None
            with child_client.lock("b", wait=30) as child_lease:
                assert child_lease.is_held()
        # A grandchild can acquire too.
        in_child(lambda: client.lock("b").acquire().release())

    in_child(child)
    assert lease.is_held()
    lease.release()
    in_child(lambda: client.lock("a", wait=30).acquire().release())
    print("done")
    """,
        url,
    )


def test_fork_inside_with_block(url: str) -> None:
    """Exiting the inherited block raises `Forked` in the child and does not release the lock."""
    run_fork_script(
        """
    lock = client.lock("a", ttl=60)
    def child():
        try:
            lock.__exit__(None, None, None)
        except leasehold.Forked:
            return
        raise AssertionError("expected Forked")
    with lock as lease:
        in_child(child)
        assert lease.is_held()
        assert client.is_locked("a")
    assert not client.is_locked("a")
    print("done")
    """,
        url,
    )


def test_fork_while_threads_wait(url: str) -> None:
    """The process forks repeatedly while threads wait and the callback thread is running."""
    run_fork_script(
        """
    import threading
    lease = client.lock("a", ttl=60).acquire()
    parent_lost = threading.Event()
    other = client.lock("gone", max_hold=0.1).acquire()
    other.on_lost(lambda _: parent_lost.set())
    assert parent_lost.wait(60)

    def wait():
        with client.lock("a", wait=60):
            pass

    waiters = [threading.Thread(target=wait) for _ in range(3)]
    for waiter in waiters:
        waiter.start()

    def child():
        # The child inherits no waiters, and starts a new callback thread.
        child_lost = threading.Event()
        child_lease = client.lock("child", max_hold=0.1, wait=30).acquire()
        child_lease.on_lost(lambda _: child_lost.set())
        assert child_lost.wait(60)
        import asyncio
        async def main():
            async with client.lock("async", wait=30):
                await asyncio.sleep(0)
        asyncio.run(main())

    for _ in range(3):
        in_child(child)
    assert lease.release() is leasehold.ReleaseStatus.RELEASED
    for waiter in waiters:
        waiter.join(60)
        assert not waiter.is_alive()
    print("done")
    """,
        url,
    )


def test_fork_in_running_loop(url: str) -> None:
    run_fork_script(
        """
    import asyncio
    async def main():
        async with client.lock("a") as lease:
            waiting = asyncio.create_task(client.lock("a", wait=60).acquire_async())
            while client.inspect("a").waiter_count == 0:
                await asyncio.sleep(0.005)
            def child():
                assert not lease.is_held()
                async def child_main():
                    assert await client.lock("a").acquire_async(blocking=False) is None
                    async with client.lock("b"):
                        await asyncio.sleep(0)
                asyncio.run(child_main())
            in_child(child)
            assert lease.is_held()
        await (await waiting).release_async()
    asyncio.run(main())
    print("done")
    """,
        url,
    )


def test_child_exit_hooks_leave_parent_lease_alone(url: str) -> None:
    """Unlike os._exit, sys.exit runs the exit hooks."""
    run_fork_script(
        """
    lease = client.lock("a", ttl=60).acquire()
    pid = os.fork()
    if pid == 0:
        kept = client.lock("b", ttl=3600).acquire()
        sys.exit(0)
    assert os.waitpid(pid, 0)[1] == 0
    assert lease.is_held() and client.is_locked("a")
    client.lock("b", wait=30).acquire().release()   # released when the child exited
    lease.release()
    print("done")
    """,
        url,
    )


def test_thread_outlives_main_thread_of_worker(url: str) -> None:
    """The thread keeps its lease and can acquire more locks. The worker exits after it."""
    run_fork_script(
        """
    import multiprocessing, threading

    def work():
        entered = threading.Event()
        def background():
            with client.lock("a", ttl=60) as lease:
                entered.set()
                threading.main_thread().join()
                lease.check()
            with client.lock("b", ttl=60):
                pass
        threading.Thread(target=background).start()
        assert entered.wait(30)

    worker = multiprocessing.get_context("fork").Process(target=work)
    worker.start()
    worker.join(30)
    if worker.exitcode is None:
        worker.kill()
        raise AssertionError("the worker hangs")
    assert worker.exitcode == 0
    assert not client.is_locked("a") and not client.is_locked("b")
    print("done")
    """,
        url,
    )


def test_lease_is_held_until_children_are_joined(url: str) -> None:
    """At exit, multiprocessing joins its children, which may rely on the parent's lease."""
    code, out, err = run_script(
        """
        # Imported before leasehold, so its exit hook runs after leasehold's.
        import multiprocessing, sys
        from multiprocessing.util import Finalize
        import leasehold, warnings
        warnings.simplefilter("ignore", DeprecationWarning)

        def work():
            assert ending.wait(30)
            print(leasehold.connect(sys.argv[1]).is_locked("a"), flush=True)

        context = multiprocessing.get_context("fork")
        ending = context.Event()
        lease = leasehold.connect(sys.argv[1]).lock("a", ttl=3600).acquire()
        context.Process(target=work).start()
        Finalize(None, ending.set, exitpriority=0)
        """,
        url,
    )
    assert (code, out, err) == (0, "True\n", "")
    wait_until_free(leasehold.connect(url), "a")


def test_interrupt_while_joining_children_releases_lock(url: str) -> None:
    program = """
        import multiprocessing, sys, warnings
        from multiprocessing.util import Finalize
        import leasehold
        warnings.simplefilter("ignore", DeprecationWarning)

        def work():
            multiprocessing.parent_process().join()

        lease = leasehold.connect(sys.argv[1]).lock("a", ttl=3600).acquire()
        multiprocessing.get_context("fork").Process(target=work).start()
        Finalize(None, lambda: print("ending", flush=True), exitpriority=0)
    """
    client = leasehold.connect(url)
    with Child(program, url) as child:
        assert child.read_line() == "ending"
        assert client.is_locked("a")
        # Resend the signal if it arrived before the join began. Wait first, because a second signal
        # could terminate the process before it releases.
        exited = False
        while not exited:
            child.process.send_signal(signal.SIGINT)
            with contextlib.suppress(subprocess.TimeoutExpired):
                exited = child.process.wait(10) is not None
        wait_until_free(client, "a")


def test_exit_hooks_that_stop_children_still_run(url: str) -> None:
    code, out, err = run_script(
        """
        import atexit, multiprocessing, sys, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        import multiprocessing.util
        context = multiprocessing.get_context("fork")
        stop = context.Event()
        atexit.register(stop.set)
        import leasehold
        lease = leasehold.connect(sys.argv[1]).lock("a", ttl=3600).acquire()
        context.Process(target=stop.wait).start()
        """,
        url,
    )
    assert (code, out, err) == (0, "", "")
    wait_until_free(leasehold.connect(url), "a")


def test_child_closes_parents_notification_socket(tmp_path: Path) -> None:
    """A child that kept the socket open would swallow grant notifications for its dead parent."""
    run_fork_script(
        """
    import glob, signal, socket, time
    read, write = os.pipe()
    parent = os.fork()
    if parent == 0:
        # A client that may have to wait opens a notification socket.
        lease = leasehold.connect(url).lock("a", wait=30).acquire()
        if os.fork() == 0:
            os.close(write)
            os.read(read, 1)    # blocks until the test ends
            os._exit(0)
        os.kill(os.getpid(), signal.SIGKILL)
    os.waitpid(parent, 0)
    address, = glob.glob(url.removeprefix("sqlite://") + "-wake/*")
    try:
        # The child closes the socket when it is first scheduled, so poll for that.
        for _ in range(6000):
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.connect(address)
            time.sleep(0.01)
    except ConnectionRefusedError:
        print("done")
    finally:
        os.write(write, b"x")
    """,
        f"sqlite://{tmp_path}/locks.db",
    )


WORKER_SCRIPT = """
import multiprocessing, sys, leasehold

def count(url, path, rounds):
    client = leasehold.connect(url)
    for _ in range(rounds):
        with client.lock("count", wait=60):
            with open(path) as file:
                seen = int(file.read())
            with open(path, "w") as file:
                file.write(str(seen + 1))

def keep(url, name="kept"):
    global kept
    kept = leasehold.connect(url).lock(name, ttl=3600).acquire()
    return kept

class AcquiresOnUnpickle:
    # Unpickles to a lease, which the worker acquires during its startup.
    def __reduce__(self):
        return keep, (url, "early")

if __name__ == "__main__":
    method, url, path = sys.argv[1:]
    context = multiprocessing.get_context(method)
    if method == "fork":
        # The parent has a runtime, and holds a lock, when it forks.
        parent_lease = leasehold.connect(url).lock("parent").acquire()
    with open(path, "w") as file:
        file.write("0")
    workers = [context.Process(target=count, args=(url, path, 25)) for _ in range(4)]
    workers.append(context.Process(target=keep, args=(url,)))
    if method != "fork":
        workers.append(context.Process(target=leasehold.Lease.check, args=(AcquiresOnUnpickle(),)))
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
        assert worker.exitcode == 0, worker.exitcode
    if method == "fork":
        assert parent_lease.is_held()
        parent_lease.release()
    with open(path) as file:
        print(file.read())
"""


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_multiprocessing(url: str, method: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    """The lock protects a read-modify-write across workers. A worker that exits while holding a
    lease releases it, although Python runs no atexit hooks there."""
    directory = tmp_path_factory.mktemp("work")
    script = directory / "workers.py"
    script.write_text(WORKER_SCRIPT)
    code, out, err = run_script(
        f"""
        import runpy, sys, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        sys.argv = [{str(script)!r}, *sys.argv[1:]]
        runpy.run_path({str(script)!r}, run_name="__main__")
        """
        if method == "fork"
        else f"""
        import subprocess, sys
        sys.exit(subprocess.run([sys.executable, {str(script)!r}, *sys.argv[1:]]).returncode)
        """,
        method,
        url,
        str(directory / "count"),
    )
    assert (code, out, err) == (0, "100\n", "")
    wait_until_free(leasehold.connect(url), "kept")
    wait_until_free(leasehold.connect(url), "early")
