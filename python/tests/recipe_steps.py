"""The scenario steps that need only a client. Each returns the value to compare with `expect`."""

from __future__ import annotations

import time
from collections.abc import Callable
from datetime import datetime
from typing import Any

from leasehold import Client, PermanentFailure, SagaContext, SagaStep, ServiceInstance, Tick
from leasehold.codec import JsonCodec

Step = dict[str, Any]


class Failed(Exception):
    """The error of a function that a step makes fail."""


class StepCodec(JsonCodec):
    def __init__(self, step: Step) -> None:
        self.function = step.get("function")
        self.allowed = 1 if step["do"] == "saga" else 0

    def encode(self, value: Any, /) -> bytes:
        if self.function == "unencodable" and value == "new":
            raise Failed(value)
        return super().encode(value)

    def decode(self, data: bytes, /) -> Any:
        if self.function == "undecodable" and data == b'"old"':
            self.allowed -= 1
            if self.allowed < 0:
                raise Failed(data)
        return super().decode(data)


def produce(step: Step) -> Any:
    if "note" in step:
        raise Failed(step["note"])
    return step.get("value")


def rate(client: Client, step: Step) -> object:
    limiter = client.rate_limiter(
        step["lock"], step["capacity"], step["period"] / 1000, algorithm=step.get("algorithm")
    )
    if step["do"] == "reset":
        limiter.reset()
        return "ok"
    if "wait" in step:
        return limiter.acquire(step["count"], wait=step["wait"] / 1000).remaining
    decision = (limiter.peek if step["do"] == "peek" else limiter.try_acquire)(step["count"])
    return decision.remaining if decision.allowed else "denied"


def run_once(client: Client, step: Step) -> object:
    def function(_: Tick) -> object:
        if step.get("function") == "takes_own_lock":
            with client.lock("other"), client.lock(step["lock"]):
                pass
        return produce(step)

    try:
        ran = client.run_once(step["lock"], step["period"] / 1000, function)
    except Failed:
        return "failed"
    return "ran" if ran else "skipped"


def last_run(client: Client, step: Step) -> object:
    run = client.last_run(step["lock"])
    return "none" if run is None else run.status


def schedule(client: Client, step: Step) -> object:
    ticks: list[datetime] = []
    every = step["period"] / 1000 if "period" in step else None

    @client.scheduled(step["lock"], cron=step.get("cron"), every=every)
    def job(tick: Tick) -> None:
        ticks.append(tick.scheduled_at)
        if len(ticks) == step["count"] and step.get("function") == "cancels":
            job.cancel()
            tick.lease.lost.wait()
        elif len(ticks) == step["count"]:
            job.stop()
            time.sleep(0.05)
        produce(step)

    job.run()
    assert len(set(ticks)) == step["count"]
    return "ok"


def cached(client: Client, step: Step) -> object:
    cache = client.cache(step["lock"], ttl="1h", codec=StepCodec(step))
    method = cache.get_or_compute if step["do"] == "cached" else cache.write_through
    is_recursive = step.get("function") == "takes_own_lock"
    try:
        value = method("k", lambda: method("k", int) if is_recursive else produce(step))
    except Failed:
        return "failed"
    return "absent" if value is None else value


def invalidate(client: Client, step: Step) -> object:
    client.cache(step["lock"], ttl="1h").invalidate("k")
    return "ok"


def saga(client: Client, step: Step) -> object:
    calls: list[str] = []
    function = step.get("function")

    def act(context: SagaContext) -> object:
        calls.append(context.step)
        if context.step == step.get("note"):
            raise PermanentFailure(context.step)
        if function == "takes_own_lock":
            client.lock(context.step).acquire()
        elif function == "late":
            context.leases.lost.wait()
            time.sleep(0.05)
        return "new"

    def undo(context: SagaContext) -> None:
        calls.append(f"undo {context.step}")

    timeout = 2 if function == "late" else None
    steps = [
        SagaStep(it, act, compensate=undo, locks=[it], timeout=timeout) for it in step["locks"]
    ]
    sagas = client.saga(step["lock"], steps, codec=StepCodec(step))
    statuses = sagas.recover() if step["do"] == "recover" else [sagas.run(step["who"], "old")]
    return [*calls, *(status.state for status in statuses)]


def describe_instances(instances: list[ServiceInstance]) -> list[str]:
    return [f"{it.id}={it.metadata['value']}" for it in instances]


RECIPE_STEPS: dict[str, Callable[[Client, Step], object]] = {
    "rate": rate,
    "peek": rate,
    "reset": rate,
    "run_once": run_once,
    "last_run": last_run,
    "schedule": schedule,
    "cached": cached,
    "write_through": cached,
    "invalidate": invalidate,
    "saga": saga,
    "recover": saga,
    "instances": lambda client, step: describe_instances(client.service(step["lock"]).instances()),
}
