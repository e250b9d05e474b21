"""The `locked` decorator."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import inspect
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import PurePath
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import leasehold
import pytest


def test_sync_function(client: leasehold.Client) -> None:
    @client.locked("a", wait=0)
    def double(number: int, *, plus: int = 0) -> int:
        """Doubles."""
        assert client.is_locked("a")
        return 2 * number + plus

    assert double(4, plus=1) == 9
    assert double(2) == 4, "each call must acquire the lock again"
    assert (double.__name__, double.__doc__) == ("double", "Doubles.")
    assert not client.is_locked("a")
    with client.lock("a"), pytest.raises(leasehold.LockTimeout):
        double(1)


def test_async_function(client: leasehold.Client) -> None:
    @client.locked("a", wait=30)
    async def double(number: int) -> int:
        assert client.is_locked("a")
        await asyncio.sleep(0)
        return 2 * number

    assert inspect.iscoroutinefunction(double)

    async def main() -> None:
        assert await asyncio.gather(*(double(number) for number in range(5))) == [0, 2, 4, 6, 8]

    asyncio.run(main())
    assert not client.is_locked("a")


def test_name_can_be_computed_from_arguments(client: leasehold.Client) -> None:
    @client.locked(lambda number, **_: f"invoice:{number}")
    def pay(number: int, *, twice: bool = False) -> list[str]:
        return [info.name for info in client.list("invoice:")]

    assert pay(42, twice=True) == ["invoice:42"]
    assert pay(7) == ["invoice:7"]


def test_method_error_propagates_and_releases(client: leasehold.Client) -> None:
    class Worker:
        @client.locked("a")
        def fail(self) -> None:
            raise KeyError(type(self).__name__)

    with pytest.raises(KeyError, match="Worker"):
        Worker().fail()
    assert not client.is_locked("a")


def test_loss_cancels_async_function(client: leasehold.Client) -> None:
    @client.locked("a", ttl=0.05, renew=False)
    async def work() -> None:
        await asyncio.sleep(60)

    with pytest.raises(leasehold.LockLost):
        asyncio.run(work())


def test_async_callable_objects(client: leasehold.Client) -> None:
    class Job:
        async def __call__(self) -> bool:
            await asyncio.sleep(0)
            return client.is_locked("a")

    async def job(expected: bool) -> bool:
        return client.is_locked("a") is expected

    decorate = client.locked("a")
    assert asyncio.run(functools.wraps(job)(client.locked("b")(Job()))()) is False
    assert asyncio.run(decorate(functools.partial(job, True))())


def test_function_that_would_run_after_release_is_rejected(client: leasehold.Client) -> None:
    def rows() -> Iterator[int]:
        yield 1

    async def stream() -> AsyncIterator[int]:
        yield 1

    async def work() -> None: ...

    @contextlib.contextmanager
    def scope() -> Iterator[int]:
        yield 1

    @contextlib.asynccontextmanager
    async def async_scope() -> AsyncIterator[int]:
        yield 1

    def returns_coroutine() -> Any:
        return work()

    async def call_async(function: Callable[[], object]) -> object:
        return function()

    for generator in (rows, stream):
        with pytest.raises(TypeError, match="generator"):
            client.locked("a")(generator)
    with pytest.raises(TypeError, match="awaitable"):
        client.locked("a")(returns_coroutine)()
    for factory in (rows, stream, scope, async_scope):
        # The lambda hides the generator until it is called.
        with pytest.raises(TypeError, match="returned a generator"):
            client.locked("a")(lambda function=factory: function())()
        with pytest.raises(TypeError, match="returned a generator"):
            asyncio.run(client.locked("a")(call_async)(factory))
    for not_a_function in (leasehold.Client, None, "a"):
        with pytest.raises(TypeError, match="expected a function"):
            client.locked("a")(not_a_function)  # type: ignore[arg-type]
    assert not client.is_locked("a")


def test_name_is_formatted_from_arguments(client: leasehold.Client) -> None:
    @client.locked("{{eu}}:{path.name}:{number:03}")
    def names(path: PurePath, number: int = 7) -> list[str]:
        return [info.name for info in client.list()]

    assert names(PurePath("a/b")) == ["{eu}:b:007"]
    assert names(number=42, path=PurePath("c")) == ["{eu}:c:042"]


class User:
    """Has only the default ``repr``."""


class Session:
    def __repr__(self) -> str:
        return f"Session({id(self)})"


@dataclasses.dataclass
class Order:
    buyer: object


@pytest.mark.parametrize(
    "value",
    [
        *(User(), object(), Session(), Order(Session()), [User()], lambda: 1, {"a", "b"}),
        deque([{"a", "b"}]),
        {"tags": {"a", "b"}}.values(),
        SimpleNamespace(order=Order(SimpleNamespace(tags={"a", "b"}))),
    ],
)
@pytest.mark.parametrize("template", ["a:{value}", "a:{value!r}", "a:{value!s:>8}"])
def test_value_without_stable_text_is_rejected(template: str, value: object) -> None:
    client = leasehold.connect("memory://")
    for decorate in (client.locked(template), client.cache("c", ttl=60).cached(template)):
        with pytest.raises((TypeError, leasehold.InvalidInput), match="identif"):
            decorate(lambda value: pytest.fail("the function ran"))(value)


def test_address_in_a_name_that_the_caller_formats_is_rejected() -> None:
    with pytest.raises(leasehold.InvalidInput, match="default text"):
        leasehold.connect("memory://").lock(f"user:{User()}").acquire()


@pytest.mark.parametrize("value", [None, 1.5, UUID(int=7), ("a", 1), Order("a"), {"a": [None]}])
def test_value_with_stable_text_is_formatted(value: object) -> None:
    client = leasehold.connect("memory://")
    assert client.locked("a:{value}")(lambda value: client.is_locked(f"a:{value}"))(value)


@pytest.mark.parametrize("template", ["a:{typo}", "a:{}", "a:{0}", "a:{number", "a:{number!x}"])
def test_template_is_validated_on_decoration(client: leasehold.Client, template: str) -> None:
    with pytest.raises(leasehold.InvalidInput, match="lock name"):
        client.locked(template)(lambda number: number)


def test_call_is_skipped_if_lock_is_busy(client: leasehold.Client) -> None:
    @client.locked("invoice:{number}", if_busy="skip")
    def send(number: int) -> int:
        return number

    @client.locked("invoice:{number}", if_busy="skip", wait=0.05)
    async def send_async(number: int) -> int:
        return number

    with client.lock("invoice:1"):
        assert (send(1), send(2)) == (None, 2)
        assert (asyncio.run(send_async(1)), asyncio.run(send_async(2))) == (None, 2)
    with pytest.raises(leasehold.InvalidInput, match="if_busy"):
        client.locked("a", if_busy="drop")  # type: ignore[call-overload]


def test_skipping_does_not_hide_a_timeout_in_the_body(client: leasehold.Client) -> None:
    @client.locked("a", if_busy="skip")
    def nested() -> None:
        client.lock("a", wait=0).acquire()

    with pytest.raises(leasehold.LockTimeout):
        nested()
