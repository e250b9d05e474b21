"""A shared cache, in which one caller loads a missing key while the others wait."""

from __future__ import annotations

import contextlib
import functools
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any, ParamSpec, TypeVar, cast

from leasehold import _protocol
from leasehold._claim import Claim, NotGranted, describe, spawn
from leasehold._functions import is_async, require_function
from leasehold._native import Handle
from leasehold._operation import call, call_async, open_handle
from leasehold._options import require_name
from leasehold._source import Source
from leasehold._template import compile_template
from leasehold.codec import Codec, decode, encode
from leasehold.errors import Deadlock
from leasehold.lease import Lease
from leasehold.types import Name

_P = ParamSpec("_P")
_T = TypeVar("_T")

# One list for each enclosing loader or writer. It holds the cache's id and the key until that
# function returns, and is then emptied, because a task's copy of the context can outlive it.
_producers: ContextVar[tuple[list[object], ...]] = ContextVar("leasehold_producers", default=())


class Cache:
    """A cache that all clients of a store share, from ``client.cache(name, ttl=...)``.

    ``None`` means that the source has no value, and is cached too. An encoded value of more than
    60 KiB raises ``InvalidInput``. Every call returns the decoded value, even on a miss: with JSON,
    a tuple becomes a list. Keep the object, because it owns the local tier.
    """

    __slots__ = ("_codec", "_handle", "_id", "_name")

    def __init__(self, source: Source, name: str, spec: _protocol.Spec, codec: Codec) -> None:
        self._name = name
        self._id = (source._store_id, name)
        self._codec = codec
        self._handle = open_handle(source._handle, spec, name)

    @property
    def name(self) -> str:
        """The cache's name."""
        return self._name

    def get_or_compute(self, key: Name, loader: Callable[[], _T]) -> _T:
        """Returns the cached value. On a miss, one caller runs ``loader`` while the others wait.

        A stale value is returned immediately, and ``loader`` refreshes it in a daemon thread.
        Raises the error of ``loader``, which is not cached, ``LockLost`` if its lease was lost,
        ``LoadFailed`` if the loader of another call of this client fails, ``LockTimeout`` if the
        cache's ``wait`` expires, ``Deadlock`` if called by the key's own loader or writer, or a
        store error.
        """
        key = _key(key)
        entry = call(self._handle, _protocol.cache_get(key=key), self._name)
        if entry is None:
            miss, claim = self._open_miss(key)
            with contextlib.suppress(NotGranted):
                return self._produce(claim, key, loader)
            entry = call(miss, _protocol.cache_loaded(), self._name)
        if entry.stale:
            self._refresh(key, loader)
        return cast(_T, decode(self._codec, entry.value))

    async def get_or_compute_async(self, key: Name, loader: Callable[[], Awaitable[_T]]) -> _T:
        """Like ``get_or_compute``, for asyncio. A loss cancels ``loader``; a refresh is a task.

        ``loader`` is called in the event loop. Wrap a blocking function in ``asyncio.to_thread``.
        """
        key = _key(key)
        entry = await call_async(self._handle, _protocol.cache_get(key=key), self._name)
        if entry is None:
            miss, claim = self._open_miss(key)
            with contextlib.suppress(NotGranted):
                return await self._produce_async(claim, key, loader)
            entry = await call_async(miss, _protocol.cache_loaded(), self._name)
        if entry.stale:
            await self._refresh_async(key, loader)
        return cast(_T, decode(self._codec, entry.value))

    def cached(
        self, key: Name | Callable[..., Name]
    ) -> Callable[[Callable[_P, _T]], Callable[_P, _T]]:
        """Returns a decorator that passes each call of a ``def`` or ``async def`` to
        ``get_or_compute``.

        ``key`` is a ``str.format`` template over the function's parameters, such as
        ``"{user_id}"``, or a function of the call's arguments. A call raises ``TypeError`` if a
        field's text contains a memory address or depends on the order of a set.
        """

        def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
            require_function(function)
            key_for = key if callable(key) else compile_template(key, function, "the key")

            @functools.wraps(function)
            def get(*args: Any, **kwargs: Any) -> Any:
                loader = functools.partial(function, *args, **kwargs)
                return self.get_or_compute(key_for(*args, **kwargs), loader)

            @functools.wraps(function)
            async def get_async(*args: Any, **kwargs: Any) -> Any:
                loader = functools.partial(function, *args, **kwargs)
                return await self.get_or_compute_async(key_for(*args, **kwargs), loader)

            return get_async if is_async(function) else get

        return decorate

    def write_through(self, key: Name, writer: Callable[[], _T]) -> _T:
        """Runs ``writer``, which updates the source, and caches and returns its result.

        Readers and other writers of the key wait meanwhile. If ``writer`` fails, the key is left
        invalidated. The errors are those of ``get_or_compute``.
        """
        key = _key(key)
        self._reject_recursion(key)
        return self._produce(self._claim(_protocol.cache_begin_write(key=key)), key, writer)

    async def write_through_async(self, key: Name, writer: Callable[[], Awaitable[_T]]) -> _T:
        """Like ``write_through``, for asyncio."""
        key = _key(key)
        self._reject_recursion(key)
        claim = self._claim(_protocol.cache_begin_write(key=key))
        return await self._produce_async(claim, key, writer)

    def get(self, key: Name, default: object = None) -> Any:
        """Returns the cached value, even if it is stale, or ``default`` on a miss."""
        entry = call(self._handle, _protocol.cache_get(key=_key(key)), self._name)
        return default if entry is None else decode(self._codec, entry.value)

    async def get_async(self, key: Name, default: object = None) -> Any:
        """Like ``get``, for asyncio."""
        entry = await call_async(self._handle, _protocol.cache_get(key=_key(key)), self._name)
        return default if entry is None else decode(self._codec, entry.value)

    def set(self, key: Name, value: object) -> None:
        """Caches a value without waiting. A load in progress cannot overwrite it."""
        request = _protocol.cache_set(key=_key(key), value=encode(self._codec, value))
        call(self._handle, request, self._name)

    async def set_async(self, key: Name, value: object) -> None:
        """Like ``set``, for asyncio."""
        request = _protocol.cache_set(key=_key(key), value=encode(self._codec, value))
        await call_async(self._handle, request, self._name)

    def invalidate(self, key: Name) -> None:
        """Removes a key's value. The result of a load in progress is not cached."""
        call(self._handle, _protocol.cache_invalidate(key=_key(key)), self._name)

    async def invalidate_async(self, key: Name) -> None:
        """Like ``invalidate``, for asyncio."""
        await call_async(self._handle, _protocol.cache_invalidate(key=_key(key)), self._name)

    def _claim(self, message: _protocol.Acquisition) -> Claim[Lease]:
        return Claim(self._handle, self._name, message, Lease)

    def _open_miss(self, key: str) -> tuple[Handle, Claim[Lease]]:
        self._reject_recursion(key)
        miss = open_handle(self._handle, _protocol.cache_open_miss(key=key), self._name)
        return miss, Claim(miss, self._name, _protocol.cache_begin_load(), Lease)

    def _reject_recursion(self, key: str) -> None:
        if [self._id, key] in _producers.get():
            raise Deadlock(
                f"the loader or writer of key {key!r} in cache {self._name!r} would wait for "
                "itself: use the source directly, not get_or_compute or write_through"
            )

    @contextlib.contextmanager
    def _producing(self, key: str) -> Iterator[None]:
        producer: list[object] = [self._id, key]
        _producers.set((*filter(None, _producers.get()), producer))
        try:
            yield
        finally:
            producer.clear()

    def _produce(self, claim: Claim[Lease], key: str, function: Callable[[], _T]) -> _T:
        with claim as lease:
            try:
                with self._producing(key):
                    data = encode(self._codec, claim.call(function))
                lease._call(_protocol.cache_store(value=data))
            except Exception as error:
                lease._call_local(_protocol.cache_fail(error=describe(error)))
                raise
        return cast(_T, decode(self._codec, data))

    async def _produce_async(
        self, claim: Claim[Lease], key: str, function: Callable[[], Awaitable[_T]]
    ) -> _T:
        async with claim as lease:
            try:
                # `function` returns an awaitable, and may need the running loop to create it.
                with self._producing(key):
                    data = encode(self._codec, await claim.call_async(function, may_block=False))
                await lease._call_async(_protocol.cache_store(value=data))
            except BaseException as error:
                if isinstance(error, Exception) or lease.lost_reason is not None:
                    lease._call_local(_protocol.cache_fail(error=describe(error)))
                raise
        return cast(_T, decode(self._codec, data))

    def _refresh(self, key: str, loader: Callable[[], object]) -> None:
        claim = self._claim(_protocol.cache_begin_refresh(key=key))

        def refresh() -> None:
            # The core logs the error.
            with contextlib.suppress(Exception):
                self._produce(claim, key, loader)

        try:
            if claim.reserve():
                threading.Thread(target=refresh, name="leasehold-refresh", daemon=True).start()
        except BaseException:
            claim.cancel()
            raise

    async def _refresh_async(self, key: str, loader: Callable[[], Awaitable[object]]) -> None:
        claim = self._claim(_protocol.cache_begin_refresh(key=key))

        async def refresh() -> None:
            # No enclosing loader waits for this task.
            _producers.set(())
            with contextlib.suppress(Exception):
                await self._produce_async(claim, key, loader)

        try:
            if await claim.reserve_async():
                # The task may be cancelled before it has entered the claim.
                spawn(refresh()).add_done_callback(lambda _: claim.cancel())
        except BaseException:
            claim.cancel()
            raise

    def __repr__(self) -> str:
        return f"<Cache {self._name!r}>"


def _key(key: Name) -> str:
    return require_name(key, "the key")
