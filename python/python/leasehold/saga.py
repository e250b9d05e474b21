"""Sagas: steps that are compensated if a later one fails, and resumed after a crash."""

from __future__ import annotations

import builtins
import contextlib
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any, TypeAlias

from leasehold import _protocol, records
from leasehold._claim import Claim, NotGranted, describe
from leasehold._functions import is_async, require_function
from leasehold._operation import call, call_async, open_handle
from leasehold._options import (
    describe_value,
    optional_duration,
    require_bool,
    require_str,
    require_strings,
    saga_retry_spec,
)
from leasehold._source import Source
from leasehold.codec import Codec, decode, encode
from leasehold.errors import LockLost
from leasehold.lease import Lease
from leasehold.multi_lock import MultiLease
from leasehold.types import Duration, SagaRetry


class PermanentFailure(Exception):
    """Raise it from an action or a compensation to skip its remaining attempts."""


@dataclass(frozen=True, slots=True)
class SagaContext:
    """One attempt of an action or a compensation, which that function receives."""

    #: The id with which the saga was started.
    saga_id: str
    #: The step's name.
    step: str
    #: The number of this attempt, from 1.
    attempt: int
    #: The same for all attempts of this action or compensation, and different for every other.
    idempotency_key: str
    #: The idempotency key of the step's action, with which a compensation can find its effects.
    action_key: str
    #: Greater than the tokens of all earlier attempts in this saga, unless the store issues none.
    fencing_token: int | None
    #: The saga's input.
    input: Any
    #: The results of the actions that succeeded, by step.
    results: Mapping[str, Any]
    #: The fencing tokens of the locks of this step and the earlier ones, by name.
    locks: Mapping[str, int | None]
    #: Lost at the step's timeout, and with any of those locks. That cancels an ``async def``. A
    #: ``def`` should call ``leases.check()``, and its late result is ignored.
    leases: MultiLease


@dataclass(frozen=True)
class SagaStep:
    """One step of a saga. Its functions can run again after a crash, so make them idempotent."""

    name: str
    #: Does the work. Its result is stored, and an error is retried.
    action: Callable[[SagaContext], object]
    _: KW_ONLY
    #: Undoes the action. It also runs if this step failed, so there may be nothing to undo.
    compensate: Callable[[SagaContext], object] | None = None
    #: The names of the locks to hold, or a function of the saga's input that returns them.
    locks: Collection[str] | Callable[[Any], Iterable[str]] = ()
    #: Releases the locks after the action, instead of at the end of the saga.
    release_early: bool = False
    #: The time limit of one attempt. The default is 60 s.
    timeout: Duration | None = None
    #: How long an attempt waits for its locks. The default is 60 s.
    lock_wait: Duration | None = None
    #: The retries of the action.
    retry: SagaRetry | None = None
    #: The retries of the compensation.
    compensation_retry: SagaRetry | None = None


@dataclass(frozen=True, slots=True)
class SagaStatus:
    """A snapshot of one saga."""

    #: The id with which it was started.
    id: str
    #: Its state.
    state: records.SagaState
    #: The step that is due, or whose compensation failed.
    step: str | None
    #: The number of attempts of that action or compensation so far.
    attempts: int
    #: The input with which it was started.
    input: Any
    #: The results of the actions that succeeded, by step.
    results: Mapping[str, Any]
    #: The step whose action failed, which caused the compensation.
    failed_step: str | None
    #: The error of that action's last attempt.
    cause: str | None
    #: The error of the last failed attempt of ``step``.
    last_error: str | None


_Report: TypeAlias = _protocol.Request[None]


class Saga:
    """The definition of a saga, from ``client.saga(name, steps)``.

    The error of a step is not raised: check ``state`` in the returned status. After a cancellation,
    ``LockLost`` or a store error, the saga is unfinished, and any process can resume it. Steps that
    are ``async def`` need the ``_async`` methods, which run a ``def`` in a thread.
    """

    __slots__ = ("_codec", "_handle", "_name", "_steps")

    def __init__(
        self,
        source: Source,
        name: str,
        steps: Iterable[SagaStep],
        ttl: str | None,
        retention: str | None,
        codec: Codec,
    ) -> None:
        steps = tuple(steps)
        specs = [_step_spec(step) for step in steps]
        spec = _protocol.open_saga(name=name, steps=specs, ttl=ttl, retention=retention)
        self._handle = open_handle(source._handle, spec, name)
        self._name = name
        self._steps = {step.name: step for step in steps}
        self._codec = codec

    @property
    def name(self) -> str:
        """The definition's name."""
        return self._name

    def run(self, id: str, input: object = None) -> SagaStatus:
        """Runs the saga ``id`` until it is completed, compensated or failed.

        If the id exists, it waits until no other process runs that saga, and then continues it or
        returns its outcome. The encoded input and results have at most 32 KiB together.
        """
        return self._drive(self._start(id, input))

    async def run_async(self, id: str, input: object = None) -> SagaStatus:
        """Like ``run``, for asyncio."""
        return await self._drive_async(self._start(id, input))

    def resume(self, id: str) -> SagaStatus | None:
        """Continues an existing saga. Returns ``None`` if another process runs it."""
        try:
            return self._drive(_protocol.resume_saga(id=require_str("id", id)))
        except NotGranted:
            return None

    async def resume_async(self, id: str) -> SagaStatus | None:
        """Like ``resume``, for asyncio."""
        try:
            return await self._drive_async(_protocol.resume_saga(id=require_str("id", id)))
        except NotGranted:
            return None

    def retry(self, id: str) -> SagaStatus:
        """Continues a failed saga, with new attempts for the compensation that failed."""
        return self._drive(_protocol.retry_saga(id=require_str("id", id)))

    async def retry_async(self, id: str) -> SagaStatus:
        """Like ``retry``, for asyncio."""
        return await self._drive_async(_protocol.retry_saga(id=require_str("id", id)))

    def recover(self) -> builtins.list[SagaStatus]:
        """Resumes each unfinished saga that no process runs. Call it at startup and regularly."""
        ids = call(self._handle, _protocol.list_unfinished_sagas(), self._name)
        return [status for id in ids if (status := self.resume(id)) is not None]

    async def recover_async(self) -> builtins.list[SagaStatus]:
        """Like ``recover``, for asyncio."""
        ids = await call_async(self._handle, _protocol.list_unfinished_sagas(), self._name)
        return [status for id in ids if (status := await self.resume_async(id)) is not None]

    def status(self, id: str) -> SagaStatus | None:
        """Returns the status of a saga, or ``None`` if it does not exist or has expired."""
        found = call(self._handle, _protocol.get_saga_status(id=require_str("id", id)), self._name)
        return None if found is None else self._status(found)

    async def status_async(self, id: str) -> SagaStatus | None:
        """Like ``status``, for asyncio."""
        request = _protocol.get_saga_status(id=require_str("id", id))
        found = await call_async(self._handle, request, self._name)
        return None if found is None else self._status(found)

    def list(self) -> builtins.list[SagaStatus]:
        """Returns all sagas of this definition that have not expired, sorted by id."""
        return [self._status(it) for it in call(self._handle, _protocol.list_sagas(), self._name)]

    async def list_async(self) -> builtins.list[SagaStatus]:
        """Like ``list``, for asyncio."""
        found = await call_async(self._handle, _protocol.list_sagas(), self._name)
        return [self._status(it) for it in found]

    def _start(self, id: str, input: object) -> _protocol.Acquisition:
        locks: builtins.list[_protocol.SagaStepLocks] = []
        for name, step in self._steps.items():
            names = step.locks(input) if callable(step.locks) else step.locks
            locks.append({"step": name, "names": require_strings(f"locks of step {name!r}", names)})
        data = encode(self._codec, input) or b""
        return _protocol.start_saga(id=require_str("id", id), input=data, locks=locks)

    def _drive(self, message: _protocol.Acquisition) -> SagaStatus:
        for step in self._steps.values():
            if is_async(step.action) or is_async(step.compensate):
                raise TypeError(f"step {step.name!r} has an async def: use the _async methods")
        with Claim(self._handle, self._name, message, Lease) as run:
            with contextlib.suppress(NotGranted):
                while True:
                    self._attempt(self._next_task(run))
            return self._status(run._call_local(_protocol.get_saga_run_status()))

    async def _drive_async(self, message: _protocol.Acquisition) -> SagaStatus:
        async with Claim(self._handle, self._name, message, Lease) as run:
            with contextlib.suppress(NotGranted):
                while True:
                    await self._attempt_async(self._next_task(run))
            return self._status(run._call_local(_protocol.get_saga_run_status()))

    def _next_task(self, run: Lease) -> Claim[MultiLease]:
        return Claim(run._native.handle(), self._name, _protocol.next_saga_task(), MultiLease)

    def _attempt(self, claim: Claim[MultiLease]) -> None:
        task = None
        try:
            with claim as task:
                function, context, is_compensation = self._prepare(task)
                try:
                    result = claim.call(function, context)
                except Exception as error:
                    report = _failure(error, isinstance(error, PermanentFailure))
                else:
                    report = self._success(None if is_compensation else result)
                task._call(report)
        except LockLost:
            # The loss of a task is not an error. The next claim fails if the run cannot continue.
            if task is None or task.lost_reason is None:
                raise

    async def _attempt_async(self, claim: Claim[MultiLease]) -> None:
        task = None
        try:
            async with claim as task:
                function, context, is_compensation = self._prepare(task)
                try:
                    result = await claim.call_async(function, context)
                except Exception as error:
                    report = _failure(error, isinstance(error, PermanentFailure))
                else:
                    report = self._success(None if is_compensation else result)
                await task._call_async(report)
        except LockLost:
            if task is None or task.lost_reason is None:
                raise

    def _prepare(self, task: MultiLease) -> tuple[Callable[..., object], SagaContext, bool]:
        """Returns the function to call, its argument, and whether it is a compensation."""
        details = task._call_local(_protocol.describe_saga_task())
        step = self._steps[details.step]
        function = step.compensate if details.is_compensation else step.action
        assert function is not None, "the core skips a step that has no compensation"
        context = SagaContext(
            saga_id=details.saga_id,
            step=details.step,
            attempt=details.attempt,
            idempotency_key=details.idempotency_key,
            action_key=details.action_key,
            fencing_token=details.fencing_token,
            input=self._decode(details.input),
            results={it.step: self._decode(it.value) for it in details.results},
            locks={it.name: it.fencing_token for it in details.locks},
            leases=task,
        )
        return function, context, details.is_compensation

    def _success(self, result: object) -> _Report:
        try:
            return _protocol.complete_saga_task(result=encode(self._codec, result))
        except Exception as error:
            # Another attempt would return the same kind of result.
            return _failure(error, True)

    def _status(self, status: records.SagaStatus) -> SagaStatus:
        return SagaStatus(
            id=status.id,
            state=status.state,
            step=status.step,
            attempts=status.attempts,
            input=self._decode(status.input),
            results={it.step: self._decode(it.value) for it in status.results},
            failed_step=status.failed_step,
            cause=status.cause,
            last_error=status.last_error,
        )

    def _decode(self, data: bytes) -> Any:
        return decode(self._codec, data or None)

    def __repr__(self) -> str:
        return f"<Saga {self._name!r}>"


def _failure(error: Exception, permanent: bool) -> _Report:
    return _protocol.fail_saga_task(error=describe(error), permanent=permanent)


def _step_spec(step: SagaStep) -> _protocol.SagaStepSpec:
    if not isinstance(step, SagaStep):
        raise TypeError(f"steps contains {describe_value(step)}: expected a SagaStep")
    require_function(step.action)
    if step.compensate is not None:
        require_function(step.compensate)
    return {
        "name": require_str("the step's name", step.name),
        "has_compensation": step.compensate is not None,
        "release_early": require_bool("release_early", step.release_early),
        "timeout": optional_duration("timeout", step.timeout),
        "lock_wait": optional_duration("lock_wait", step.lock_wait),
        "retry": saga_retry_spec("retry", step.retry),
        "compensation_retry": saga_retry_spec("compensation_retry", step.compensation_retry),
    }
