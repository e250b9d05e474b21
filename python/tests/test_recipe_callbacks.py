"""What the scenarios cannot show about jobs, caches and sagas: tasks, threads and codecs."""

from __future__ import annotations

import asyncio
import functools
import sys
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from datetime import datetime
from decimal import Decimal
from typing import Any

import leasehold
import pytest
from conftest import TIMEOUT, collect_garbage, eventually, wait_until_free
from leasehold import Client, SagaContext, SagaStep, Tick


@pytest.fixture
def client() -> Iterator[Client]:
    with leasehold.connect("memory://") as client:
        yield client


class Hang:
    """A function that runs until it is cancelled."""

    def __init__(self) -> None:
        self.started = asyncio.Event()

    async def __call__(self, *_: object) -> None:
        self.started.set()
        await asyncio.Event().wait()

    async def cancel(self, work: Any) -> None:
        task = asyncio.create_task(work)
        await asyncio.wait_for(self.started.wait(), TIMEOUT)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task


async def constant(value: object) -> object:
    return value


def test_cancelling_its_task_cancels_a_run(client: Client) -> None:
    hang = Hang()
    asyncio.run(hang.cancel(client.scheduled("j", every=1)(hang).run_async()))
    wait_until_free(client, "j")
    run = client.last_run("j")
    assert run is not None and run.status == "cancelled"


def test_max_run_time_cancels_a_run_and_the_schedule_continues(client: Client) -> None:
    async def main() -> None:
        cancelled: asyncio.Queue[datetime] = asyncio.Queue()

        @client.scheduled("j", every=1, max_run_time=0.2)
        async def job(tick: Tick) -> None:
            try:
                await Hang()()
            finally:
                cancelled.put_nowait(tick.scheduled_at)

        job.start()
        async with asyncio.timeout(TIMEOUT):
            assert await cancelled.get() < await cancelled.get()
            await job.stop_async()

    asyncio.run(main())


def test_stop_and_close_end_a_waiting_job(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    ran = threading.Event()
    job = client.scheduled("j", every=1)(lambda _: ran.set()).start()
    assert ran.wait(TIMEOUT)
    wait_until_free(client, "j")
    job.stop()
    with pytest.raises(RuntimeError, match="was stopped"):
        job.start()
    assert "job 'j'" not in caplog.text

    yearly = client.scheduled("yearly", cron="@yearly")(print)
    threading.Timer(0.05, client.close).start()
    yearly.run()


def test_job_can_be_stopped_while_it_starts(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A signal handler can call ``stop`` between any two statements of ``start``."""
    job = client.scheduled("yearly", cron="@yearly")(print)
    start_thread = threading.Thread.start

    def stop_job_first(thread: threading.Thread) -> None:
        job.stop()
        start_thread(thread)

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", stop_job_first)
        job.start()
    job.stop()


def test_stop_async_lets_a_run_finish(client: Client) -> None:
    async def main() -> None:
        started = asyncio.Event()

        @client.scheduled("j", every=0.05)
        async def job(_: Tick) -> None:
            # A run does not wait for itself.
            await asyncio.gather(job.stop_async())
            started.set()
            await asyncio.sleep(0.2)

        job.start()
        await asyncio.wait_for(started.wait(), TIMEOUT)
        await job.stop_async()

    asyncio.run(main())
    run = client.last_run("j")
    assert run is not None and run.status == "succeeded"


def test_an_exit_or_a_stray_cancellation_ends_only_its_run(client: Client) -> None:
    def runs(name: str, status: str) -> float:
        series = f'leasehold_job_runs_total{{job_name="{name}",status="{status}"}} '
        return float(client.metrics_text().partition(series)[2].partition("\n")[0] or 0)

    async def awaits_a_cancelled_task(_: Tick) -> None:
        helper = asyncio.create_task(Hang()())
        helper.cancel()
        await helper

    async def main() -> None:
        jobs = [
            client.scheduled("zero", every=0.05)(lambda _: sys.exit(0)).start(),
            client.scheduled("one", every=0.05)(lambda _: sys.exit(1)).start(),
            client.scheduled("stray", every=0.05)(awaits_a_cancelled_task).start(),
            client.scheduled("own", every=0.05)(
                lambda tick: asyncio.run(awaits_a_cancelled_task(tick))
            ).start(),
        ]
        expected = [("zero", "succeeded"), *((it, "failed") for it in ("one", "stray", "own"))]
        await asyncio.to_thread(eventually, lambda: all(runs(*it) > 1 for it in expected), "runs")
        for job in jobs:
            await job.stop_async()

    asyncio.run(main())


def test_a_job_that_is_never_started_warns(client: Client) -> None:
    with pytest.warns(RuntimeWarning, match="job 'j' was never started"):
        client.scheduled("j", every=1)(print)
        collect_garbage()


def test_run_once_async_raises_and_records_the_error(client: Client) -> None:
    async def fail(tick: Tick) -> None:
        raise OSError("disk full")

    with pytest.raises(TypeError, match="run_once_async"):
        client.run_once("j", "30d", fail)
    with pytest.raises(OSError, match="disk full"):
        asyncio.run(client.run_once_async("j", "30d", fail))
    run = client.last_run("j")
    assert run is not None and run.error == "OSError"


def test_a_def_runs_in_a_thread_and_keeps_its_lease_if_cancelled(client: Client) -> None:
    started, finish = threading.Event(), threading.Event()

    def block(_: Tick) -> None:
        started.set()
        finish.wait(TIMEOUT)

    async def main() -> None:
        task = asyncio.create_task(client.scheduled("j", every=1)(block).run_async())
        assert await asyncio.to_thread(started.wait, TIMEOUT)
        task.cancel()
        done, _ = await asyncio.wait([task], timeout=0.05)
        finish.set()
        assert not done
        with pytest.raises(asyncio.CancelledError):
            await task

        saga = client.saga("s", [SagaStep("a", lambda _: threading.get_ident())])
        assert (await saga.run_async("x")).results["a"] != threading.get_ident()

    asyncio.run(main())


def test_a_loader_cannot_wait_for_its_own_key(client: Client) -> None:
    cache, same = (client.cache("c", ttl="1h", wait=20) for _ in range(2))
    for method in (same.get_or_compute, same.write_through):
        with pytest.raises(leasehold.Deadlock, match="loader or writer"):
            cache.get_or_compute("k", functools.partial(method, "k", int))
    assert cache.write_through("k", lambda: same.get_or_compute("other", int)) == 0


def test_a_task_that_outlives_a_loader_can_use_its_key(client: Client) -> None:
    cache, tasks = client.cache("c", ttl="1h", wait=20), []

    async def load() -> None:
        for method in (cache.get_or_compute_async, cache.write_through_async):
            with pytest.raises(leasehold.Deadlock):
                await asyncio.create_task(method("k", load))
        tasks.append(asyncio.create_task(cache.write_through_async("k", lambda: constant(2))))

    async def main() -> None:
        await cache.get_or_compute_async("k", load)
        assert await tasks[0] == 2

    asyncio.run(main())


@pytest.mark.parametrize("value", [{1: "a"}, [(1, 2)], {1, 2}, datetime.max])
def test_a_value_that_would_change_in_json_is_rejected(client: Client, value: object) -> None:
    cache = client.cache("c", ttl="1h")
    with pytest.raises(TypeError, match="JSON"):
        cache.get_or_compute("k", lambda: value)
    with pytest.raises(TypeError, match="JSON"):
        cache.set("k", value)
    assert cache.get("k", "miss") == "miss"


def test_a_cancelled_loader_is_replaced(client: Client) -> None:
    async def main() -> None:
        cache, hang = client.cache("c", ttl="1h", wait=20), Hang()
        await hang.cancel(cache.get_or_compute_async("k", hang))
        assert await cache.get_or_compute_async("k", lambda: constant(1)) == 1
        with pytest.raises(leasehold.LockLost):
            await client.cache("c", ttl="1h", load_timeout=0.05).write_through_async("k", hang)

    asyncio.run(main())


def test_a_stale_value_is_refreshed_in_a_thread(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    cache = client.cache("c", ttl=0.05, stale_while_revalidate="1h")
    started, finish = threading.Event(), threading.Event()
    tenant = ContextVar[str]("tenant")
    tenant.set("new")

    def load() -> str:
        started.set()
        assert finish.wait(TIMEOUT)
        return tenant.get()

    cache.set("k", "old")
    eventually(lambda: cache.get_or_compute("k", load) == "old" and started.is_set(), "a refresh")
    finish.set()
    eventually(lambda: cache.get("k") == "new", "the new value")

    cache.set("bad", 1)
    eventually(
        lambda: cache.get_or_compute("bad", lambda: 1 // 0) == 1 and "ZeroDiv" in caplog.text,
        "the error to be logged",
    )


def test_a_stale_value_is_refreshed_in_a_task(client: Client) -> None:
    async def main() -> None:
        cache = client.cache("c", ttl=0.05, stale_while_revalidate="1h")
        hang = Hang()
        await cache.set_async("k", "old")
        async with asyncio.timeout(TIMEOUT):
            while not hang.started.is_set():
                value: object = await cache.get_or_compute_async("k", lambda: hang())
                assert value == "old"
                await asyncio.sleep(0.01)

    asyncio.run(main())
    # The end of the loop has cancelled the refresh, and released its lease.
    assert client.cache("c", ttl="1h", wait=20).write_through("k", lambda: "new") == "new"


def test_cached_decorates_both_kinds_of_function(client: Client) -> None:
    cache, calls = client.cache("c", ttl="1h"), []

    @cache.cached("{number}")
    def square(number: int) -> int:
        calls.append(number)
        return number**2

    @cache.cached(str)
    async def negate(number: int) -> int:
        return -number

    assert [square(2), square(number=2), asyncio.run(negate(2))] == [4, 4, -2]
    assert (asyncio.run(negate(3)), square(3), calls) == (-3, 9, [2, 3])


def test_functions_with_one_name_get_their_own_results(client: Client) -> None:
    def reader(table: str) -> Callable[[str], str]:
        return lambda key: f"{table} {key}"

    cached = client.cache("c", ttl="1h").cached(str)
    for create in reader, lambda table: functools.partial("{} {}".format, table):
        users, orders = cached(create("user")), cached(create("order"))
        assert [users("1"), orders("1")] == ["user 1", "order 1"]


def test_an_action_with_a_lazy_result_is_not_repeated(client: Client) -> None:
    calls: list[int] = []

    def act(context: SagaContext) -> object:
        calls.append(context.attempt)
        return (call for call in calls)

    assert client.saga("s", [SagaStep("a", act)]).run("x").state == "compensated"
    assert calls == [1]


def test_codecs(client: Client) -> None:
    class Decimals:
        def encode(self, value: Decimal) -> bytes:
            return str(value).encode()

        def decode(self, data: bytes) -> Decimal:
            return Decimal(data.decode())

    as_json, decimals = client.cache("c", ttl="1h"), client.cache("c", ttl="1h", codec=Decimals())
    decimals.set("k", Decimal("1.5"))
    decimals.set("absent", None)
    assert (repr(decimals.get("k")), repr(as_json.get("k"))) == ("Decimal('1.5')", "1.5")
    assert (decimals.get("absent", "miss"), decimals.get("other", "miss")) == (None, "miss")
    with pytest.raises(TypeError, match="JSON"):
        as_json.get_or_compute("other", Decimal)


def test_a_step_timeout_cancels_the_action(client: Client) -> None:
    async def slow_at_first(context: SagaContext) -> object:
        if context.attempt == 1:
            await Hang()()
        return [context.input, context.results["a"], *context.locks]

    steps = [
        SagaStep("a", lambda _: 1, locks=lambda order: [order["account"]]),
        SagaStep("b", slow_at_first, timeout=0.3, retry={"max_attempts": 20}),
    ]
    saga = client.saga("s", steps)
    with pytest.raises(TypeError, match="_async"):
        saga.run("x", {"account": "l"})
    status = asyncio.run(saga.run_async("x", {"account": "l"}))
    assert (status.state, status.results["b"]) == ("completed", [{"account": "l"}, 1, "l"])


def test_a_def_that_outlasts_a_cancellation_is_not_repeated(client: Client) -> None:
    started, finish = threading.Event(), threading.Event()

    def act(_: SagaContext) -> bool:
        started.set()
        return finish.wait(TIMEOUT)

    saga = client.saga("s", [SagaStep("a", act)])

    async def main() -> None:
        task = asyncio.create_task(saga.run_async("x"))
        assert await asyncio.to_thread(started.wait, TIMEOUT)
        task.cancel()
        finish.set()
        with pytest.raises(asyncio.CancelledError):
            await task

    asyncio.run(main())
    assert [status.results for status in saga.list()] == [{"a": True}]


def test_an_unreadable_saga_is_listed(client: Client) -> None:
    class Bytes:
        encode = decode = staticmethod(bytes)

    client.saga("s", [SagaStep("a", lambda _: b"")], codec=Bytes()).run("x", b"{")
    assert client.saga("s", codec=Bytes()).list()[0].results == {"a": b""}
    (status,) = client.saga("s").list()
    assert status.state == "completed"
    with pytest.raises(ValueError, match="Expecting"):
        _ = status.input


def test_a_cancelled_saga_is_recovered(client: Client) -> None:
    hang = Hang()
    asyncio.run(hang.cancel(client.saga("s", [SagaStep("a", hang, locks=["l"])]).run_async("x", 7)))
    saga = client.saga("s", [SagaStep("a", lambda context: context.input)])
    (status,) = saga.recover()
    assert (status.state, status.results) == ("completed", {"a": 7})
    assert saga.list() == [status] == [saga.status("x")]
    wait_until_free(client, "l")


def test_a_failed_saga_is_retried(client: Client) -> None:
    divisor = 0
    step = SagaStep(
        "a",
        lambda _: object(),
        compensate=lambda _: Decimal(1 // divisor),
        compensation_retry={"max_attempts": 1},
    )
    saga = client.saga("s", [step])
    status = saga.run("x")
    assert status.state == "failed" and "JSON" in str(status.cause)
    divisor = 1
    assert saga.retry("x").state == "compensated"


def test_registry_and_limiter_in_asyncio(client: Client) -> None:
    async def main() -> None:
        service = client.service("s")
        async with service.registering(metadata={"a": "1"}) as instance:
            (found,) = await anext(service.watch())
            assert (found.id, found.metadata) == (instance.id, {"a": "1"})
        assert await service.instances_async() == []

        limiter = client.rate_limiter("r", 1, "1h")
        assert (await limiter.acquire_async()).allowed
        assert not (await limiter.try_acquire_async()).allowed

    asyncio.run(main())


def test_a_denied_decision_is_false(client: Client) -> None:
    limiter = client.rate_limiter("r", 1, "1h")
    assert limiter.try_acquire()
    assert not limiter.try_acquire()
    assert not asyncio.run(limiter.try_acquire_async())


def test_callers_of_one_client_share_a_failed_load(client: Client) -> None:
    cache = client.cache("pages", ttl=600)

    async def fail() -> None:
        await asyncio.sleep(0.05)
        raise ValueError("the database is down")

    async def main() -> None:
        async with asyncio.timeout(TIMEOUT):
            # A caller that arrives after the failure runs the loader itself.
            errors: dict[type, object] = {}
            while leasehold.LoadFailed not in errors:
                calls = [cache.get_or_compute_async("a", fail) for _ in range(2)]
                results = await asyncio.gather(*calls, return_exceptions=True)
                errors = {type(error): error for error in results}
        assert errors.keys() == {ValueError, leasehold.LoadFailed}
        assert "ValueError: the database is down" in str(errors[leasehold.LoadFailed])

    asyncio.run(main())
    assert cache.get_or_compute("a", lambda: "loaded") == "loaded"
