"""Runs the cross-language scenarios in testkit/scenarios/*.json."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

import leasehold
import pytest
from conftest import (
    REDIS_URL,
    SOAK,
    TIMEOUT,
    Redis,
    first_holder,
    wait_for_waiters,
    wait_until_free,
)
from leasehold import _protocol
from leasehold._acquirable import _Acquirable
from leasehold.lease import _LeaseBase, _NamedLease
from recipe_steps import RECIPE_STEPS, describe_instances

SCENARIO_DIR = Path(__file__).parents[2] / "testkit" / "scenarios"
SCHEMA = json.loads((SCENARIO_DIR / "schema.json").read_text())["$defs"]["step"]["properties"]
#: Each store, with the needs that it does not meet.
STORES = {
    "memory": {"proxy", "processes"},
    "sqlite": {"proxy"},
    "redis": {"proxy"} if REDIS_URL else set(),
}
#: Redis runs all scenarios. The package has no logic of its own for a store, so the other stores
#: run only this group, except in a soak run and in the tests of a release.
SAMPLED_GROUP = "exclusion"
SCENARIOS: list[tuple[str, str, str, list[dict[str, Any]]]] = [
    (path.stem, scenario["name"], store, scenario["steps"])
    for path in sorted(SCENARIO_DIR.glob("*.json"))
    if path.stem != "schema"
    for scenario in json.loads(path.read_text())["scenarios"]
    for store, lacks in STORES.items()
    if store == "redis" or path.stem == SAMPLED_GROUP or SOAK or REDIS_URL
    if lacks.isdisjoint(scenario.get("needs", []))
]

HOLDER = """
import sys, leasehold
url, name, ttl = sys.argv[1:]
with leasehold.connect(url).lock(name, ttl=int(ttl) / 1000):
    print("granted", flush=True)
    sys.stdin.read()
"""

Step = dict[str, Any]
OPTIONS = ("renew", "priority", "deadlock_priority", "note", "max_queue", "on_unavailable")
_T = TypeVar("_T")


def seconds(step: Step, key: str) -> float | None:
    """Converts a scenario duration from milliseconds to seconds."""
    return step[key] / 1000 if key in step else None


def error_code(action: Callable[[], object]) -> str:
    """Returns "ok", or the code of the error that `action` raises."""
    try:
        action()
    except leasehold.LockError as error:
        return error.code
    return "ok"


def value_or_error_code(action: Callable[[], _T]) -> _T | str:
    """Returns the result of `action`, or the code of the error that it raises."""
    try:
        return action()
    except leasehold.LockError as error:
        return error.code


class ScenarioRunner:
    def __init__(self, url: str, network: Redis | None) -> None:
        #: The direct URL, used by helper processes. Only the first client goes through the proxy.
        self.url = url
        self.network = network
        first = url if network is None else url.replace(network.direct_url, network.url)
        self.clients = [leasehold.connect(first), leasehold.connect(url)]
        self.processes: dict[str, subprocess.Popen[str]] = {}
        self.leases: dict[str, _LeaseBase] = {}
        self.tickets: dict[str, str] = {}
        self.observers: dict[str, leasehold.LeaderObserver] = {}
        self.watchers: dict[str, leasehold.ServiceWatcher] = {}
        self.started: dict[str, asyncio.Task[str]] = {}
        self.release_requests: dict[str, asyncio.Task[str]] = {}
        # `start` steps run on a background loop, where they can be cancelled.
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    def client(self, step: Step) -> leasehold.Client:
        client: leasehold.Client = self.clients[step.get("client", 1) - 1]
        return client

    def lock(self, step: Step) -> _Acquirable[Any]:
        options: dict[str, Any] = {
            key: value
            for key in ("ttl", "wait", "max_hold", "min_hold")
            if (value := seconds(step, key)) is not None
        }
        options |= {key: step[key] for key in OPTIONS if key in step}
        if "owner" in step:
            options["owner"] = leasehold.Owner(step["owner"])
        client, name = self.client(step), step.get("lock", "")
        if step.get("batched"):
            return client.batcher().lock(name, **options)
        if "value" in step:
            return client.election(name).campaign(step["value"], **options)
        if "parties" in step:
            return client.double_barrier(name, step["parties"], **options)
        if "locks" in step:
            wait = options.pop("wait", None)
            locks = [client.lock(one, **options) for one in step["locks"]]
            return client.multi_lock(locks, wait=wait)
        if "permits" in step:
            slots = client.semaphore(name, step["capacity"], **options)
            return slots.permits(step["permits"])
        if "read" in step:
            return client.rwlock(name, **options).read()
        return client.lock(name, **options)

    def latch(self, step: Step) -> leasehold.CountDownLatch:
        return self.client(step).count_down_latch(step["lock"], step["latch"])

    def record_lease(self, step: Step, lease: _LeaseBase | None) -> str:
        if lease is None:
            return "busy"
        self.leases[step["who"]] = lease
        return "held"

    def acquire(self, step: Step) -> str:
        if "latch" in step:
            return error_code(lambda: self.latch(step).wait(seconds(step, "wait")))
        try:
            return self.record_lease(step, self.lock(step).acquire(step["do"] != "try"))
        except leasehold.LockError as error:
            return error.code

    async def start(self, step: Step) -> str:
        try:
            if "latch" in step:
                await self.latch(step).wait_async(seconds(step, "wait"))
                return "ok"
            return self.record_lease(step, await self.lock(step).acquire_async())
        except leasehold.LockError as error:
            return error.code

    def resume(self, step: Step) -> str:
        ticket = self.tickets[step["holder"]] + step.get("value", "")
        try:
            lease = self.client(step).resume(ticket)
        except leasehold.LockError as error:
            return error.code
        assert lease.fencing_token == self.named_lease(step["holder"]).fencing_token
        return self.record_lease(step, lease)

    def each(self, step: Step) -> list[str] | str:
        """Tries each lock independently, and records the acquired leases as `who.lock`."""
        try:
            each = self.client(step).try_acquire_each(step["locks"]).acquire()
        except leasehold.LockError as error:
            return error.code
        found = []
        for index, lock in enumerate(step["locks"]):
            if lock in each.errors:
                found.append(each.errors[lock].code)
            else:
                found.append(self.record_lease({"who": f"{step['who']}.{lock}"}, each[index]))
        return found

    def leader_matches(self, step: Step, leader: leasehold.Leader | None) -> bool:
        """Returns whether `leader` is the one that the step expects."""
        if step["holder"] is None:
            return leader is None
        expected = (self.named_lease(step["holder"]).fencing_token, step["value"].encode())
        return leader is not None and (leader.fencing_token, leader.value) == expected

    def named_lease(self, who: str) -> _NamedLease:
        lease = self.leases[who]
        assert isinstance(lease, _NamedLease)
        return lease

    def lease(self, who: str) -> leasehold.Lease:
        lease = self.leases[who]
        assert isinstance(lease, leasehold.Lease)
        return lease

    def on_loop(self, work: Coroutine[Any, Any, _T]) -> _T:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(TIMEOUT)

    async def spawn_acquire(self, step: Step) -> None:
        self.started[step["who"]] = asyncio.create_task(self.start(step))

    async def request_release(self, step: Step) -> str:
        try:
            result = await self.client(step).request_release_async(
                step["lock"], reason=step.get("note", ""), grace_period=step["wait"] / 1000
            )
        except leasehold.LockError as error:
            return error.code
        return result.status

    async def spawn_release_request(self, step: Step) -> None:
        self.release_requests[step["who"]] = asyncio.create_task(self.request_release(step))

    async def request_result(self, who: str) -> str:
        return await self.release_requests[who]

    async def outcome(self, who: str) -> str:
        """Waits for the task to finish, because cancellation takes effect asynchronously."""
        try:
            return await self.started[who]
        except asyncio.CancelledError:
            return "cancelled"

    def step(self, step: Step) -> None:
        observer = self.clients[1]
        who, lock, expect = (step.get(key, "") for key in ("who", "lock", "expect"))
        match step["do"]:
            case "acquire" | "try":
                assert self.acquire(step) == expect
            case "start":
                self.on_loop(self.spawn_acquire(step))
            case "outcome":
                assert self.on_loop(self.outcome(who)) == expect
            case "cancel":
                self.loop.call_soon_threadsafe(self.started[who].cancel)
            case "release":
                assert self.leases[who].release() == expect
            case "extend":
                assert error_code(lambda: self.leases[who].extend(step["ttl"] / 1000)) == expect
            case "downgrade":
                assert error_code(self.lease(who).downgrade) == expect
            case "upgrade":
                assert error_code(self.lease(who).upgrade) == expect
            case "mode":
                assert self.named_lease(who)._call_local(_protocol.describe_lease()).mode == expect
            case "degraded":
                assert self.lease(who).degraded is expect
            case "fencing_token":
                assert error_code(lambda: self.named_lease(who).fencing_token) == expect
            case "detach":
                assert (
                    error_code(lambda: self.tickets.update({who: self.lease(who).detach()}))
                    == expect
                )
            case "resume":
                assert self.resume(step) == expect
            case "holders":
                info = observer.inspect(lock)
                tokens = [self.named_lease(name).fencing_token for name in step["order"]]
                assert sorted(it.fencing_token or 0 for it in info.holders) == sorted(tokens)
                assert info.holder_count == len(tokens)
            case "epoch":
                holder_name = step["holder"]
                epoch = self.lease(who).epoch
                if holder_name is None:
                    assert epoch is None
                else:
                    assert epoch is not None
                    assert epoch >= self.lease(holder_name).fencing_token
            case "proclaim":
                leadership = self.leases[who]
                assert isinstance(leadership, leasehold.Leadership)
                assert error_code(lambda: leadership.proclaim(step["value"])) == expect
            case "leave":
                guard = self.leases[who]
                assert isinstance(guard, leasehold.BarrierGuard)
                assert error_code(lambda: guard.leave(seconds(step, "wait"))) == expect
            case "each":
                assert self.each(step) == expect
            case "observe":
                self.observers[who] = self.client(step).election(lock).observe()
            case "change":
                # Consecutive changes may be coalesced, so the observer may yield only the last.
                assert any(self.leader_matches(step, leader) for leader in self.observers[who])
            case "leader":
                assert self.leader_matches(step, self.client(step).election(lock).leader())
            case "count_down":
                assert (
                    value_or_error_code(lambda: self.latch(step).count_down(step["count"]))
                    == expect
                )
            case "count":
                assert value_or_error_code(self.latch(step).count) == expect
            case "resize":
                slots = self.client(step).semaphore(lock, step["capacity"])
                assert error_code(lambda: slots.resize(step["permits"])) == expect
            case "request_release":
                self.on_loop(self.spawn_release_request(step))
            case "release_requested":
                assert next(self.named_lease(who).release_requests()).reason == step["note"]
            case "request_result":
                assert self.on_loop(self.request_result(who)) == expect
            case "force_release":
                token = self.named_lease(who).fencing_token if who else None
                assert (
                    observer.force_release(lock, reason="a test", fencing_token=token)
                ) is expect
            case "check":
                assert error_code(lambda: self.leases[who].check(step["min"] / 1000)) == expect
            case "held":
                assert self.leases[who].is_held() is expect
            case "lost":
                assert self.leases[who].lost.wait(TIMEOUT)
                assert self.leases[who].lost_reason == expect
            case "queued":
                wait_for_waiters(observer, lock, step["count"])
            case "free":
                wait_until_free(observer, lock)
            case "inspect":
                info = observer.inspect(lock)
                expected = (
                    None
                    if step["holder"] is None
                    else self.named_lease(step["holder"]).fencing_token
                )
                holder = first_holder(info)
                assert (holder and holder.fencing_token, info.waiter_count) == (
                    expected,
                    step["waiting"],
                )
                if holder is not None:
                    assert holder.client.note == step.get("note", holder.client.note)
            case "fencing_tokens":
                tokens = [self.named_lease(name).fencing_token for name in step["order"]]
                assert tokens == sorted(set(tokens))
            case "shutdown":
                self.client(step).close(0.2)
            case "partition":
                assert self.network is not None
                self.network.command("black-hole")
            case "heal":
                assert self.network is not None
                self.network.command("heal")
            case "process":
                self.processes[who] = self.process(step)
            case "kill":
                self.processes[who].kill()
                self.processes[who].wait()
            case "connect":
                assert error_code(lambda: leasehold.connect(step["url"])) == expect
            case "register":
                service = self.client(step).service(lock)
                instance = service.register(id=who, metadata={"value": step["value"]})
                assert (self.record_lease(step, instance), instance.id) == (expect, who)
            case "set_metadata":
                registered = self.leases[who]
                assert isinstance(registered, leasehold.Registration)
                metadata = {"value": step["value"]}
                assert error_code(lambda: registered.set_metadata(metadata)) == expect
            case "watch":
                self.watchers[who] = self.client(step).service(lock).watch()
            case "watched":
                assert any(describe_instances(it) == step["order"] for it in self.watchers[who])
            case action if action in RECIPE_STEPS:
                run = RECIPE_STEPS[action]
                assert value_or_error_code(lambda: run(self.client(step), step)) == expect
            case other:
                pytest.fail(f"unknown step: {other}")

    def process(self, step: Step) -> subprocess.Popen[str]:
        """Starts a process that acquires the lock or waits for it."""
        ttl = str(step.get("ttl", 30_000))
        command = [sys.executable, "-c", HOLDER, self.url, step["lock"], ttl]
        child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        if step.get("expect") == "held":
            assert child.stdout is not None
            assert any(line.startswith("granted") for line in child.stdout)
        return child

    def stop(self) -> None:
        if self.network is not None:
            self.network.command("heal")
        for child in self.processes.values():
            child.kill()
            child.communicate()
        for client in self.clients:
            client.close(0.2)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()


@pytest.mark.parametrize(
    ("store", "steps"),
    [(store, steps) for _, _, store, steps in SCENARIOS],
    ids=[f"{group}: {name}-{store}" for group, name, store, _ in SCENARIOS],
)
def test_scenario(
    store: str,
    steps: list[Step],
    request: pytest.FixtureRequest,
    tmp_path: Path,
) -> None:
    network: Redis | None = None
    if store == "memory":
        url = f"memory://{uuid.uuid4()}"
    elif store == "sqlite":
        url = f"sqlite://{tmp_path}/locks.db"
    elif REDIS_URL:
        url = f"{REDIS_URL}?prefix={uuid.uuid4()}:"
    else:
        network = request.getfixturevalue("shared_redis")
        assert network is not None
        url = f"{network.direct_url}?prefix={uuid.uuid4()}:"
    runner = ScenarioRunner(url, network)
    try:
        for number, step in enumerate(steps, 1):
            try:
                runner.step(step)
            except AssertionError as error:
                raise AssertionError(f"step {number}: {step}: {error}") from error
    finally:
        runner.stop()


def test_every_step_matches_schema() -> None:
    steps = [step for *_, steps in SCENARIOS for step in steps]
    assert len(SCENARIOS) >= 3 * 40
    for step in steps:
        assert step["do"] in SCHEMA["do"]["enum"]
        assert set(step) <= set(SCHEMA)
