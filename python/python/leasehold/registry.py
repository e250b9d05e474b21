"""The service registry."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from dataclasses import dataclass

from leasehold import _protocol, _scope, records
from leasehold._acquirable import _Acquirable
from leasehold._native import LeaseHandle, Operation
from leasehold._operation import call, call_async, reject_in_loop, result, result_async, subscribe
from leasehold._options import (
    optional_duration,
    optional_str,
    require_str,
    type_error,
)
from leasehold._source import Source
from leasehold.errors import InvalidInput
from leasehold.lease import _NamedLease
from leasehold.types import Duration


@dataclass(frozen=True, slots=True)
class ServiceInstance:
    """A live instance of a service."""

    #: The id, which is unique among the service's live instances.
    id: str
    #: The metadata that it published last.
    metadata: Mapping[str, str]
    #: Greater than the token of every earlier instance with this id.
    fencing_token: int
    #: The instance's process.
    client: records.ClientInfo


class Service:
    """The live instances of one service, from ``client.service(name)``.

    Examples:
        >>> api = client.service("api")
        >>> with api.registering(id="web-1", metadata={"address": "10.0.0.7:80"}):
        ...     [instance.metadata["address"] for instance in api.instances()]
        ['10.0.0.7:80']
    """

    __slots__ = ("_name", "_source")

    def __init__(self, source: Source, name: str) -> None:
        self._source = source
        self._name = name

    @property
    def name(self) -> str:
        """The service's name."""
        return self._name

    def register(
        self,
        *,
        id: str | None = None,
        metadata: Mapping[str, str] | None = None,
        ttl: Duration | None = None,
        wait: Duration | None = None,
    ) -> Registration:
        """Registers an instance until the returned lease is released or lost.

        Args:
            id: The instance's id, without a slash. The default is random.
            metadata: What the instance publishes, such as its address.
            ttl: How long a crashed instance stays listed, in seconds. The default is 30.
            wait: How long to wait for another instance with the same id to end, in seconds. The
                default is unlimited.

        Raises:
            LockTimeout: The id is still in use after ``wait``.

        Examples:
            >>> registration = client.service("api").register(metadata={"address": "10.0.0.7:80"})
            >>> print(registration.release())
            released
        """
        return self.registering(id=id, metadata=metadata, ttl=ttl, wait=wait).acquire()

    async def register_async(
        self,
        *,
        id: str | None = None,
        metadata: Mapping[str, str] | None = None,
        ttl: Duration | None = None,
        wait: Duration | None = None,
    ) -> Registration:
        """Like ``register``, for asyncio."""
        return await self.registering(id=id, metadata=metadata, ttl=ttl, wait=wait).acquire_async()

    def registering(
        self,
        *,
        id: str | None = None,
        metadata: Mapping[str, str] | None = None,
        ttl: Duration | None = None,
        wait: Duration | None = None,
    ) -> PendingRegistration:
        """Returns a context manager that calls ``register``, and deregisters at the end."""
        message = _protocol.service_register(
            name=self._name,
            id=optional_str("id", id),
            metadata=_entries({} if metadata is None else metadata),
            ttl=optional_duration("ttl", ttl),
            wait=optional_duration("wait", wait),
        )
        return PendingRegistration(self._source, self._name, message)

    def instances(self) -> list[ServiceInstance]:
        """Returns the live instances, sorted by id."""
        request = _protocol.service_list(name=self._name)
        return _instances(call(self._source._handle, request, self._name))

    async def instances_async(self) -> list[ServiceInstance]:
        """Like ``instances``, for asyncio."""
        request = _protocol.service_list(name=self._name)
        return _instances(await call_async(self._source._handle, request, self._name))

    def watch(self) -> ServiceWatcher:
        """Returns the instances now and after each change, for ``for`` or ``async for``.

        Examples:
            >>> next(client.service("api").watch())
            []
        """
        return ServiceWatcher(self._source, self._name)

    def __repr__(self) -> str:
        return f"<Service {self._name!r}>"


class Registration(_NamedLease):
    """The lease of a service's instance. Releasing it deregisters the instance."""

    __slots__ = ()

    @property
    def id(self) -> str:
        """The instance's id."""
        return self._call_local(_protocol.service_instance_id())

    def set_metadata(self, metadata: Mapping[str, str]) -> None:
        """Replaces all metadata.

        Args:
            metadata: The new keys and values.

        Raises:
            LockLost: The registration has ended.

        Examples:
            >>> with client.service("api").registering() as instance:
            ...     instance.set_metadata({"state": "draining"})
        """
        self._call(_protocol.service_set_metadata(metadata=_entries(metadata)))

    async def set_metadata_async(self, metadata: Mapping[str, str]) -> None:
        """Like ``set_metadata``, for asyncio."""
        await self._call_async(_protocol.service_set_metadata(metadata=_entries(metadata)))


class PendingRegistration(_Acquirable[Registration]):
    """An instance to register with ``with`` or ``async with``, from ``service.registering()``."""

    __slots__ = ("_message",)

    def __init__(self, source: Source, name: str, message: _protocol.Acquisition) -> None:
        super().__init__(source, name, ())
        self._message = message

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        if try_only or wait is not None:
            raise InvalidInput(
                f"cannot register with service {self._name!r} with blocking or timeout: use wait"
            )
        return _scope.acquire(self._source._handle, self._message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> Registration:
        return Registration(native, operation)


class ServiceWatcher(Iterator[list[ServiceInstance]], AsyncIterator[list[ServiceInstance]]):
    """An endless stream of a service's instances. Each item is the whole list, sorted by id.

    Rapid changes may be coalesced. Iteration can continue after a store error or a cancellation.
    """

    __slots__ = ("_name", "_subscription", "_topic")

    def __init__(self, source: Source, name: str) -> None:
        self._name = name
        self._topic = _protocol.service_changes(name=name)
        self._subscription = subscribe(source._handle, self._topic, name)

    def __next__(self) -> list[ServiceInstance]:
        reject_in_loop("`for`", "`async for`")
        while True:
            result(self._subscription.ready(), self._name)
            if (event := self._subscription.try_next()) is not None:
                return _instances(self._topic.decode(event))

    async def __anext__(self) -> list[ServiceInstance]:
        while True:
            await result_async(self._subscription.ready(), self._name)
            if (event := self._subscription.try_next()) is not None:
                return _instances(self._topic.decode(event))

    def __repr__(self) -> str:
        return f"<ServiceWatcher of {self._name!r}>"


def _entries(metadata: Mapping[str, str]) -> list[_protocol.ServiceMetadataInput]:
    if not isinstance(metadata, Mapping):
        raise type_error("metadata", metadata, "a dict")
    return [
        {"key": require_str("a key of metadata", key), "value": require_str(f"metadata.{key}", it)}
        for key, it in metadata.items()
    ]


def _instances(found: tuple[records.ServiceInstance, ...]) -> list[ServiceInstance]:
    return [
        ServiceInstance(it.id, {e.key: e.value for e in it.metadata}, it.fencing_token, it.client)
        for it in found
    ]
