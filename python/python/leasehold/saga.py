"""Sagas: steps that are compensated if a later one fails, and resumed after a crash."""

from __future__ import annotations

import builtins
import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, TypeVar

from leasehold import _protocol, records
from leasehold._claim import Claim, Encoder, NotGranted, PermanentFailure, discard, thrown
from leasehold._functions import is_async, require_function
from leasehold._native import Handle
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
from leasehold.codec import Codec, decode, encode_checked
from leasehold.errors import LockLost
from leasehold.lease import Lease
from leasehold.multi_lock import MultiLease
from leasehold.types import Duration, SagaRetry

__all__ = ["PermanentFailure", "Saga", "SagaContext", "SagaStatus", "SagaStep"]

_T = TypeVar("_T")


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
    #: ``def`` should call ``leases.check()``. An action that returns after the loss is compensated,
    #: and is not repeated.
    leases: MultiLease


@dataclass(frozen=True)
class SagaStep:
    """One step of a saga. Its functions can run again after a crash, so make them idempotent.

    Examples:
        >>> reserve = leasehold.SagaStep("reserve", print, compensate=print, locks=["stock"])
    """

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
    """A snapshot of one saga. It is true only if the saga is completed."""

    #: The id with which it was started.
    id: str
    #: Its state.
    state: records.SagaState
    #: The step that is due, or whose compensation failed.
    step: str | None
    #: The number of attempts of that action or compensation so far.
    attempts: int
    #: The step whose action failed, which caused the compensation.
    failed_step: str | None
    #: The error of that action's last attempt.
    cause: str | None
    #: The error of the last failed attempt of ``step``.
    last_error: str | None
    # They are decoded on demand, so that one unreadable saga does not fail a listing.
    _record: records.SagaStatus = field(repr=False)
    _codec: Codec = field(repr=False, compare=False)

    def __bool__(self) -> bool:
        return self.state is records.SagaState.COMPLETED

    @property
    def input(self) -> Any:
        """The input with which it was started. Raises the codec's error, if there is one."""
        return decode(self._codec, self._record.input)

    @property
    def results(self) -> Mapping[str, Any]:
        """The results of the actions that succeeded, by step. Raises like ``input``."""
        return {it.step: decode(self._codec, it.value) for it in self._record.results}


class Saga:
    """The definition of a saga, from ``client.saga(name, steps)``.

    The error of a step is not raised: check ``state`` in the returned status. After a cancellation,
    ``LockLost`` or a store error, the saga is unfinished, and any process can resume it. Steps that
    are ``async def`` need the ``_async`` methods, which run a ``def`` in a thread.

    Examples:
        >>> orders = client.saga("order", [leasehold.SagaStep("charge", lambda task: "paid")])
        >>> print(orders.run("order-42", {"item": "sku:7"}).state)
        completed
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

        A step's error is not raised, so test the result: it is true only if the saga is completed.
        If the id exists, it waits until no other process runs that saga, and then continues it or
        returns its outcome.

        Args:
            id: 1 to 256 bytes.
            input: What every step receives. Encoded, it and the results have at most 32 KiB.

        Raises:
            InvalidInput: If the id exists with another input or other steps, or has values that
                the codec cannot decode.
            LockLost: If this process has lost the right to run the saga.

        Examples:
            >>> orders = client.saga("order", [leasehold.SagaStep("charge", lambda task: "paid")])
            >>> orders.run("order-42", {"item": "sku:7"}).results
            {'charge': 'paid'}
        """
        return _required(self._drive(self._handle, self._start(id, input)))

    async def run_async(self, id: str, input: object = None) -> SagaStatus:
        """Like ``run``, for asyncio."""
        return _required(await self._drive_async(self._handle, self._start(id, input)))

    def resume(self, id: str) -> SagaStatus | None:
        """Continues an existing saga like ``run``. Returns ``None`` if it is being run."""
        with contextlib.suppress(NotGranted):
            return self._drive(self._handle, _protocol.resume_saga(id=require_str("id", id)))
        return None

    async def resume_async(self, id: str) -> SagaStatus | None:
        """Like ``resume``, for asyncio."""
        resume = _protocol.resume_saga(id=require_str("id", id))
        with contextlib.suppress(NotGranted):
            return await self._drive_async(self._handle, resume)
        return None

    def retry(self, id: str) -> SagaStatus:
        """Continues a failed saga, with new attempts for the compensation that failed."""
        return _required(self._drive(self._handle, _protocol.retry_saga(id=require_str("id", id))))

    async def retry_async(self, id: str) -> SagaStatus:
        """Like ``retry``, for asyncio."""
        retry = _protocol.retry_saga(id=require_str("id", id))
        return _required(await self._drive_async(self._handle, retry))

    def recover(self) -> builtins.list[SagaStatus]:
        """Resumes each unfinished saga that no process runs. Call it at startup and regularly.

        Returns the sagas that it has finished. One that cannot be continued is logged and skipped.

        Examples:
            >>> orders = client.saga("order", [leasehold.SagaStep("charge", lambda task: "paid")])
            >>> orders.recover()
            []
        """
        recovery = open_handle(self._handle, _protocol.open_saga_recovery(), self._name)
        statuses = []
        with contextlib.suppress(NotGranted):
            while True:
                # The core has logged the loss of a saga's lease.
                with contextlib.suppress(LockLost):
                    statuses.append(self._drive(recovery, _protocol.next_recovered_saga()))
        return [status for status in statuses if status is not None]

    async def recover_async(self) -> builtins.list[SagaStatus]:
        """Like ``recover``, for asyncio."""
        recovery = open_handle(self._handle, _protocol.open_saga_recovery(), self._name)
        statuses = []
        with contextlib.suppress(NotGranted):
            while True:
                with contextlib.suppress(LockLost):
                    statuses.append(
                        await self._drive_async(recovery, _protocol.next_recovered_saga())
                    )
        return [status for status in statuses if status is not None]

    def status(self, id: str) -> SagaStatus | None:
        """Returns the status of a saga, or ``None`` if it does not exist or has expired."""
        found = call(self._handle, _protocol.get_saga_status(id=require_str("id", id)), self._name)
        return self._status(found) if found else None

    async def status_async(self, id: str) -> SagaStatus | None:
        """Like ``status``, for asyncio."""
        request = _protocol.get_saga_status(id=require_str("id", id))
        found = await call_async(self._handle, request, self._name)
        return self._status(found) if found else None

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
        return _protocol.start_saga(
            id=require_str("id", id), input=self._encode(input), locks=locks
        )

    def _drive(self, source: Handle, message: _protocol.Acquisition) -> SagaStatus | None:
        for step in self._steps.values():
            if is_async(step.action) or is_async(step.compensate):
                raise TypeError(f"step {step.name!r} has an async def: use the _async methods")
        with Claim(source, self._name, message, Lease) as run:
            with contextlib.suppress(NotGranted):
                while True:
                    with self._next_task(run) as claim:
                        self._attempt(claim)
            return self._outcome(run)

    async def _drive_async(
        self, source: Handle, message: _protocol.Acquisition
    ) -> SagaStatus | None:
        async with Claim(source, self._name, message, Lease) as run:
            with contextlib.suppress(NotGranted):
                while True:
                    with self._next_task(run) as claim:
                        await self._attempt_async(claim)
            return self._outcome(run)

    def _attempt(self, claim: Claim[MultiLease]) -> None:
        with claim as task:
            try:
                function, context, encode = self._prepare(task)
            except Exception as error:
                task._call(_protocol.report_undecodable(error=thrown(error)))
            else:
                claim.run(task, function, context, encode=encode)

    async def _attempt_async(self, claim: Claim[MultiLease]) -> None:
        async with claim as task:
            try:
                function, context, encode = self._prepare(task)
            except Exception as error:
                await task._call_async(_protocol.report_undecodable(error=thrown(error)))
            else:
                await claim.run_async(task, function, context, encode=encode)

    @contextlib.contextmanager
    def _next_task(self, run: Lease) -> Iterator[Claim[MultiLease]]:
        """Ignores the error of a task. The next claim fails if the run cannot continue."""
        claim = Claim(run._native.handle(), self._name, _protocol.next_saga_task(), MultiLease)
        try:
            yield claim
        except Exception:
            if claim.lease is None:
                raise

    def _prepare(self, task: MultiLease) -> tuple[Callable[..., object], SagaContext, Encoder]:
        """Returns the function to call, its argument, and the encoder of its value."""
        details = task._call_local(_protocol.describe_saga_task())
        step = self._steps[details.step]
        context = SagaContext(
            saga_id=details.saga_id,
            step=details.step,
            attempt=details.attempt,
            idempotency_key=details.idempotency_key,
            action_key=details.action_key,
            fencing_token=details.fencing_token,
            input=decode(self._codec, details.input),
            results={it.step: decode(self._codec, it.value) for it in details.results},
            locks={it.name: it.fencing_token for it in details.locks},
            leases=task,
        )
        if details.is_compensation:
            return _required(step.compensate), context, discard
        return step.action, context, self._encode

    def _encode(self, value: object) -> bytes | None:
        return encode_checked(self._codec, value)[0]

    def _outcome(self, run: Lease) -> SagaStatus | None:
        outcome = run._call_local(_protocol.get_saga_outcome())
        return self._status(outcome) if outcome else None

    def _status(self, status: records.SagaStatus) -> SagaStatus:
        return SagaStatus(
            id=status.id,
            state=status.state,
            step=status.step,
            attempts=status.attempts,
            failed_step=status.failed_step,
            cause=status.cause,
            last_error=status.last_error,
            _record=status,
            _codec=self._codec,
        )

    def __repr__(self) -> str:
        return f"<Saga {self._name!r}>"


def _required(value: _T | None) -> _T:
    assert value is not None, "the core rules that out"
    return value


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
