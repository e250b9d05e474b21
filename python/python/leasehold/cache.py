"""A shared cache, in which one caller loads a missing key while the others wait."""

from __future__ import annotations

import contextlib
import contextvars
import functools
import inspect
import itertools
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Generic, ParamSpec, TypeVar, cast

from leasehold import _lifecycle, _protocol, _scope
from leasehold._claim import Claim, NotGranted, spawn_then, thrown
from leasehold._functions import is_async, require_function
from leasehold._native import Handle
from leasehold._operation import call, call_async, open_handle
from leasehold._options import describe_value, require_name
from leasehold._template import compile_template
from leasehold.codec import Codec, decode, encode_checked
from leasehold.lease import Lease
from leasehold.records import CacheEntry
from leasehold.types import Name

_P = ParamSpec("_P")
_T = TypeVar("_T")

#: Numbers the decorated methods and other callable objects of each cache and name.
_decorations: defaultdict[tuple[str, str], Iterator[int]] = defaultdict(itertools.count)


class Cache:
    """A cache that all clients of a store share, from ``client.cache(name, ttl=...)``.

    ``None`` means that the source has no value, and is cached too. An encoded value of more than
    60 KiB raises ``InvalidInput``. Every call returns the decoded value, even on a miss. Keep the
    object, because it owns the local tier.

    Examples:
        >>> users = client.cache("users", ttl="5m")
        >>> users.set("42", "Ada")
        >>> users.invalidate("42")
        >>> users.get("42", "miss")
        'miss'
    """

    __slots__ = ("_codec", "_handle", "_name")

    def __init__(self, handle: Handle, name: str, codec: Codec) -> None:
        self._handle = handle
        self._name = name
        self._codec = codec

    @property
    def name(self) -> str:
        """The cache's name."""
        return self._name

    def get_or_compute(self, key: Name, loader: Callable[[], _T]) -> _T:
        """Returns the cached value. On a miss, one caller runs ``loader`` while the others wait.

        A stale value is returned immediately, and ``loader`` refreshes it in a daemon thread that
        has the caller's context variables. A value that cannot be decoded is loaded again.

        Args:
            key: At most 1,000 bytes, together with the cache's name.
            loader: Returns the value, or ``None``. Its error is raised, and is not cached.

        Raises:
            TypeError: If the codec rejects the loader's value.
            LockLost: If the loader's lease was lost, for example at ``load_timeout``.
            LoadFailed: If the loader of another call of this client fails.
            LockTimeout: If the cache's ``wait`` expires.
            Deadlock: If the caller is the key's own loader or writer.

        Examples:
            >>> users = client.cache("users", ttl="5m")
            >>> users.get_or_compute("42", lambda: {"name": "Ada"})
            {'name': 'Ada'}
        """
        key = _key(key)
        _require_callable("the loader", loader)
        value = _Value[_T](self._codec)
        entry = call(self._handle, _protocol.cache_get(key=key), self._name)
        while (load := value.decode(entry)) is not None:
            miss = open_handle(self._handle, _protocol.cache_open_miss(key=key), self._name)
            with contextlib.suppress(NotGranted):
                return self._produce(Claim(miss, self._name, load, Lease), loader)
            entry = call(miss, _protocol.cache_loaded(), self._name)
        if entry is not None and entry.stale:
            self._refresh(key, loader)
        return value.decoded

    async def get_or_compute_async(self, key: Name, loader: Callable[[], Awaitable[_T]]) -> _T:
        """Like ``get_or_compute``, for asyncio. A loss cancels ``loader``; a refresh is a task.

        ``loader`` is called in the event loop. Wrap a blocking function in ``asyncio.to_thread``.
        """
        key = _key(key)
        _require_callable("the loader", loader)
        value = _Value[_T](self._codec)
        entry = await call_async(self._handle, _protocol.cache_get(key=key), self._name)
        while (load := value.decode(entry)) is not None:
            miss = open_handle(self._handle, _protocol.cache_open_miss(key=key), self._name)
            with contextlib.suppress(NotGranted):
                return await self._produce_async(Claim(miss, self._name, load, Lease), loader)
            entry = await call_async(miss, _protocol.cache_loaded(), self._name)
        if entry is not None and entry.stale:
            await self._refresh_async(key, loader)
        return value.decoded

    def cached(
        self, key: Name | Callable[..., Name]
    ) -> Callable[[Callable[_P, _T]], Callable[_P, _T]]:
        """Returns a decorator that passes each call of a ``def`` or ``async def`` to
        ``get_or_compute``.

        A function never gets the result of another. If two use the same key, each replaces the
        other's value, and a warning is logged.

        Args:
            key: A ``str.format`` template over the function's parameters, or a function of the
                call's arguments. A call raises ``TypeError`` if a field's text contains a memory
                address or depends on the order of a set.

        Examples:
            >>> @client.cache("users", ttl="5m").cached("name:{user_id}")
            ... def name(user_id):
            ...     return "Ada"
            >>> name(42)
            'Ada'
        """

        def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
            require_function(function)
            key_for = key if callable(key) else compile_template(key, function, "the key")
            handle = open_handle(self._handle, _identify(self._name, function), self._name)
            cache = Cache(handle, self._name, self._codec)

            @functools.wraps(function)
            def get(*args: Any, **kwargs: Any) -> Any:
                loader = functools.partial(function, *args, **kwargs)
                return cache.get_or_compute(key_for(*args, **kwargs), loader)

            @functools.wraps(function)
            async def get_async(*args: Any, **kwargs: Any) -> Any:
                loader = functools.partial(function, *args, **kwargs)
                return await cache.get_or_compute_async(key_for(*args, **kwargs), loader)

            return get_async if is_async(function) else get

        return decorate

    def write_through(self, key: Name, writer: Callable[[], _T]) -> _T:
        """Runs ``writer``, which updates the source, and caches and returns its result.

        Readers and other writers of the key wait meanwhile. If ``writer`` fails or returns
        ``None``, the key is left invalidated. The errors are those of ``get_or_compute``.

        Examples:
            >>> users = client.cache("users", ttl="5m")
            >>> users.write_through("42", lambda: "Grace")
            'Grace'
        """
        _require_callable("the writer", writer)
        write = _protocol.cache_begin_write(key=_key(key))
        return self._produce(self._claim(write), writer)

    async def write_through_async(self, key: Name, writer: Callable[[], Awaitable[_T]]) -> _T:
        """Like ``write_through``, for asyncio."""
        _require_callable("the writer", writer)
        write = _protocol.cache_begin_write(key=_key(key))
        return await self._produce_async(self._claim(write), writer)

    def get(self, key: Name, default: object = None) -> Any:
        """Returns the cached value, even if it is stale, or ``default`` on a miss.

        It raises the codec's error for a value that cannot be decoded.
        """
        entry = call(self._handle, _protocol.cache_get(key=_key(key)), self._name)
        return default if entry is None else decode(self._codec, entry.value)

    async def get_async(self, key: Name, default: object = None) -> Any:
        """Like ``get``, for asyncio."""
        entry = await call_async(self._handle, _protocol.cache_get(key=_key(key)), self._name)
        return default if entry is None else decode(self._codec, entry.value)

    def set(self, key: Name, value: object) -> None:
        """Caches a value without waiting. A load in progress cannot overwrite it."""
        data, _ = encode_checked(self._codec, value)
        request = _protocol.cache_set(key=_key(key), value=data)
        call(self._handle, request, self._name)

    async def set_async(self, key: Name, value: object) -> None:
        """Like ``set``, for asyncio."""
        data, _ = encode_checked(self._codec, value)
        request = _protocol.cache_set(key=_key(key), value=data)
        await call_async(self._handle, request, self._name)

    def invalidate(self, key: Name) -> None:
        """Removes a key's value. The result of a load in progress is not cached."""
        call(self._handle, _protocol.cache_invalidate(key=_key(key)), self._name)

    async def invalidate_async(self, key: Name) -> None:
        """Like ``invalidate``, for asyncio."""
        await call_async(self._handle, _protocol.cache_invalidate(key=_key(key)), self._name)

    def _claim(self, message: _protocol.Acquisition) -> Claim[Lease]:
        return Claim(self._handle, self._name, message, Lease)

    def _produce(self, claim: Claim[Lease], function: Callable[[], _T]) -> _T:
        value = _Value[_T](self._codec)
        with claim as lease:
            claim.run(lease, function, encode=value.encode)
        return value.decoded

    async def _produce_async(
        self, claim: Claim[Lease], function: Callable[[], Awaitable[_T]]
    ) -> _T:
        value = _Value[_T](self._codec)
        async with claim as lease:
            # `function` returns an awaitable, and may need the running loop to create it.
            await claim.run_async(lease, function, encode=value.encode, may_block=False)
        return value.decoded

    def _refresh(self, key: str, loader: Callable[[], object]) -> None:
        claim = self._claim(_protocol.cache_begin_refresh(key=key))

        def refresh() -> None:
            _scope.leave_all()
            # The core logs the error.
            with contextlib.suppress(Exception):
                self._produce(claim, loader)

        try:
            if claim.reserve():
                target = functools.partial(contextvars.copy_context().run, refresh)
                _lifecycle.start_daemon(target, "leasehold-refresh")
        except BaseException:
            claim.cancel()
            raise

    async def _refresh_async(self, key: str, loader: Callable[[], Awaitable[object]]) -> None:
        claim = self._claim(_protocol.cache_begin_refresh(key=key))

        async def refresh() -> None:
            _scope.leave_all()
            with contextlib.suppress(Exception):
                await self._produce_async(claim, loader)

        try:
            if await claim.reserve_async():
                # The task may be cancelled before it has entered the claim.
                spawn_then(refresh(), claim.cancel)
        except BaseException:
            claim.cancel()
            raise

    def __repr__(self) -> str:
        return f"<Cache {self._name!r}>"


class _Value(Generic[_T]):
    """The value of one call, as every reader gets it."""

    decoded: _T

    def __init__(self, codec: Codec) -> None:
        self._codec = codec

    def encode(self, value: _T) -> bytes | None:
        data, self.decoded = encode_checked(self._codec, value)
        return data

    def decode(self, entry: CacheEntry | None) -> _protocol.Acquisition | None:
        """Decodes ``entry``. If there is none or that fails, returns the request to load it."""
        if entry is None:
            return _protocol.cache_begin_load()
        try:
            self.decoded = cast(_T, decode(self._codec, entry.value))
        except Exception as error:
            return _protocol.cache_begin_load(undecodable=entry.value, error=thrown(error))
        return None


def _identify(cache: str, function: Callable[..., object]) -> _protocol.Spec:
    """Tells functions apart in the same way in every process."""
    name, source = _describe(function)
    if not inspect.isfunction(function):
        # The state of an object has no stable text, so the order of decoration stands for it.
        source += f"#{next(_decorations[cache, name])}"
    return _protocol.cache_for_function(name=name, source=source)


def _describe(function: object, depth: int = 3) -> tuple[str, str]:
    """Returns a function's name, and what distinguishes it from others of that name."""
    named: Any = function if hasattr(function, "__qualname__") else type(function)
    name = f"{getattr(named, '__module__', '')}.{named.__qualname__}"
    if not inspect.isfunction(function) or depth == 0:
        return name, ""
    parts: list[object] = [function.__code__.co_firstlineno] if name.endswith("<lambda>") else []
    for cell in function.__closure__ or ():
        # A variable may not have been assigned yet.
        with contextlib.suppress(ValueError):
            value = cell.cell_contents
            parts.append(value if isinstance(value, str) else _describe(value, depth - 1))
    return name, repr(parts)


def _key(key: Name) -> str:
    return require_name(key, "the key")


def _require_callable(what: str, function: Callable[[], object]) -> None:
    if not callable(function):
        raise TypeError(f"{what} is {describe_value(function)}: expected a function")
