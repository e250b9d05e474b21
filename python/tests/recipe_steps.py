"""The scenario steps that need only a client. Each returns the value to compare with `expect`."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Any

from leasehold import Client, PermanentFailure, SagaContext, SagaStep, ServiceInstance, Tick

Step = dict[str, Any]


class Failed(Exception):
    """The error of a function that a step makes fail."""


def produce(step: Step) -> Any:
    if "note" in step:
        raise Failed(step["note"])
    return step.get("value")


def rate(client: Client, step: Step) -> object:
    limiter = client.rate_limiter(
        step["lock"], step["capacity"], step["period"] / 1000, algorithm=step.get("algorithm")
    )
    if "wait" in step:
        return limiter.acquire(step["count"], wait=step["wait"] / 1000).remaining
    decision = limiter.try_acquire(step["count"])
    return decision.remaining if decision.allowed else "denied"


def run_once(client: Client, step: Step) -> object:
    try:
        ran = client.run_once(step["lock"], step["period"] / 1000, lambda _: produce(step))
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
        if len(ticks) == step["count"]:
            job.stop()
        produce(step)

    job.run()
    assert len(set(ticks)) == step["count"]
    return "ok"


def cached(client: Client, step: Step) -> object:
    cache = client.cache(step["lock"], ttl="1h")
    method = cache.get_or_compute if step["do"] == "cached" else cache.write_through
    try:
        value = method("k", lambda: produce(step))
    except Failed:
        return "failed"
    return "absent" if value is None else value


def invalidate(client: Client, step: Step) -> object:
    client.cache(step["lock"], ttl="1h").invalidate("k")
    return "ok"


def saga(client: Client, step: Step) -> object:
    calls: list[str] = []

    def act(context: SagaContext) -> None:
        calls.append(context.step)
        if context.step == step.get("note"):
            raise PermanentFailure(context.step)

    def undo(context: SagaContext) -> None:
        calls.append(f"undo {context.step}")

    steps = [SagaStep(name, act, compensate=undo, locks=[name]) for name in step["locks"]]
    status = client.saga(step["lock"], steps).run(step["who"])
    return [*calls, status.state]


def describe_instances(instances: list[ServiceInstance]) -> list[str]:
    return [f"{it.id}={it.metadata['value']}" for it in instances]


RECIPE_STEPS: dict[str, Callable[[Client, Step], object]] = {
    "rate": rate,
    "run_once": run_once,
    "last_run": last_run,
    "schedule": schedule,
    "cached": cached,
    "write_through": cached,
    "invalidate": invalidate,
    "saga": saga,
    "instances": lambda client, step: describe_instances(client.service(step["lock"]).instances()),
}
