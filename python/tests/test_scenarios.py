"""What every language must do alike: the scenarios of testkit/scenarios/*.json, on every store."""

from __future__ import annotations

import asyncio
import json
import subprocess
import threading
import uuid
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

import leasehold
import pytest
from conftest import PATIENCE, TARGET, Redis, first_holder, nothing_left, queued
from leasehold import _protocol
from leasehold._acquirable import _Acquirable
from leasehold.lease import _LeaseBase, _NamedLease

FOLDER = Path(__file__).parents[2] / "testkit" / "scenarios"
SCHEMA = json.loads((FOLDER / "schema.json").read_text())["$defs"]["step"]["properties"]
ALL = ["memory", "sqlite", "redis"]
SCENARIOS: list[tuple[str, str, str, list[dict[str, Any]]]] = [
    (path.stem, scenario["name"], store, scenario["steps"])
    for path in sorted(FOLDER.glob("*.json"))
    if path.stem != "schema"
    for scenario in json.loads(path.read_text())["scenarios"]
    for store in scenario.get("stores", ALL)
]

Step = dict[str, Any]
OPTIONS = ("renew", "priority", "deadlock_priority", "note", "max_queue")
_T = TypeVar("_T")


@pytest.fixture(scope="module")
def played() -> Path:
    """The file for what this run plays, from which the table in FEATURES.md is made.
    Several workers append to it, so make empties it beforehand."""
    file = TARGET / "scenarios" / "python.tsv"
    file.parent.mkdir(exist_ok=True)
    return file


def seconds(step: Step, key: str) -> float | None:
    """The scenarios count in milliseconds."""
    return step[key] / 1000 if key in step else None


def code(action: Callable[[], object]) -> str:
    """ "ok", or the code of the error that `action` raises."""
    try:
        action()
    except leasehold.LockError as error:
        return error.code
    return "ok"


def number(action: Callable[[], int]) -> int | str:
    """What `action` gives, or the code of the error that it raises."""
    try:
        return action()
    except leasehold.LockError as error:
        return error.code


class Runner:
    def __init__(self, url: str, network: Redis | None) -> None:
        #: What another process reaches the store by; the first client is behind the network.
        self.url = url
        self.network = network
        first = url if network is None else url.replace(network.direct, network.url)
        self.clients = [leasehold.connect(first), leasehold.connect(url)]
        self.others: dict[str, subprocess.Popen[str]] = {}
        self.leases: dict[str, _LeaseBase] = {}
        self.tickets: dict[str, str] = {}
        self.observers: dict[str, leasehold.LeaderObserver] = {}
        self.started: dict[str, asyncio.Task[str]] = {}
        self.asks: dict[str, asyncio.Task[str]] = {}
        # What is started goes on in a loop of its own, where it can also be cancelled.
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

    def took(self, step: Step, tenure: _LeaseBase | None) -> str:
        if tenure is None:
            return "busy"
        self.leases[step["who"]] = tenure
        return "held"

    def take(self, step: Step) -> str:
        if "latch" in step:
            return code(lambda: self.latch(step).wait(seconds(step, "wait")))
        try:
            return self.took(step, self.lock(step).acquire(step["do"] != "try"))
        except leasehold.LockError as error:
            return error.code

    async def start(self, step: Step) -> str:
        try:
            if "latch" in step:
                await self.latch(step).wait_async(seconds(step, "wait"))
                return "ok"
            return self.took(step, await self.lock(step).acquire_async())
        except leasehold.LockError as error:
            return error.code

    def resume(self, step: Step) -> str:
        ticket = self.tickets[step["holder"]] + step.get("value", "")
        try:
            lease = self.client(step).resume(ticket)
        except leasehold.LockError as error:
            return error.code
        assert lease.fencing_token == self.single(step["holder"]).fencing_token
        return self.took(step, lease)

    def each(self, step: Step) -> list[str] | str:
        """Takes each alone; the leases of those that it got are `who.lock`."""
        try:
            each = self.client(step).try_acquire_each(step["locks"]).acquire()
        except leasehold.LockError as error:
            return error.code
        found = []
        for lock, one in zip(step["locks"], each, strict=True):
            if isinstance(one, leasehold.LockError):
                found.append(one.code)
            else:
                found.append(self.took({"who": f"{step['who']}.{lock}"}, one))
        return found

    def told(self, step: Step, leader: leasehold.Leader | None) -> bool:
        """Whether this leader is what the step says."""
        if step["holder"] is None:
            return leader is None
        wanted = (self.single(step["holder"]).fencing_token, step["value"].encode())
        return leader is not None and (leader.fencing_token, leader.value) == wanted

    def single(self, who: str) -> _NamedLease:
        tenure = self.leases[who]
        assert isinstance(tenure, _NamedLease)
        return tenure

    def lease(self, who: str) -> leasehold.Lease:
        tenure = self.leases[who]
        assert isinstance(tenure, leasehold.Lease)
        return tenure

    def on_loop(self, work: Coroutine[Any, Any, _T]) -> _T:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(PATIENCE)

    async def begin(self, step: Step) -> None:
        self.started[step["who"]] = asyncio.create_task(self.start(step))

    async def ask(self, step: Step) -> str:
        try:
            returned = await self.client(step).request_release_async(
                step["lock"], reason=step.get("note", ""), grace_period=step["wait"] / 1000
            )
        except leasehold.LockError as error:
            return error.code
        return returned.status

    async def begin_ask(self, step: Step) -> None:
        self.asks[step["who"]] = asyncio.create_task(self.ask(step))

    async def returned(self, who: str) -> str:
        return await self.asks[who]

    async def outcome(self, who: str) -> str:
        """Not before the task is over: one that is cancelled goes on until it looks up."""
        try:
            return await self.started[who]
        except asyncio.CancelledError:
            return "cancelled"

    def step(self, step: Step) -> None:
        observer = self.clients[1]
        who, lock, expect = (step.get(key, "") for key in ("who", "lock", "expect"))
        match step["do"]:
            case "acquire" | "try":
                assert self.take(step) == expect
            case "start":
                self.on_loop(self.begin(step))
            case "outcome":
                assert self.on_loop(self.outcome(who)) == expect
            case "cancel":
                self.loop.call_soon_threadsafe(self.started[who].cancel)
            case "release":
                assert self.leases[who].release() == expect
            case "extend":
                assert code(lambda: self.leases[who].extend(step["ttl"] / 1000)) == expect
            case "downgrade":
                assert code(self.lease(who).downgrade) == expect
            case "upgrade":
                assert code(self.lease(who).upgrade) == expect
            case "mode":
                assert self.single(who)._call_local(_protocol.describe_lease()).mode == expect
            case "detach":
                assert code(lambda: self.tickets.update({who: self.lease(who).detach()})) == expect
            case "resume":
                assert self.resume(step) == expect
            case "holders":
                info = observer.inspect(lock)
                tokens = [self.single(name).fencing_token for name in step["order"]]
                assert sorted(it.fencing_token or 0 for it in info.holders) == sorted(tokens)
                assert info.holder_count == len(tokens)
            case "epoch":
                of = step["holder"]
                assert self.lease(who).epoch == (
                    None if of is None else self.lease(of).fencing_token
                )
            case "proclaim":
                lead = self.leases[who]
                assert isinstance(lead, leasehold.Leadership)
                assert code(lambda: lead.proclaim(step["value"])) == expect
            case "leave":
                inside = self.leases[who]
                assert isinstance(inside, leasehold.BarrierGuard)
                assert code(lambda: inside.leave(seconds(step, "wait"))) == expect
            case "each":
                assert self.each(step) == expect
            case "observe":
                self.observers[who] = self.client(step).election(lock).observe()
            case "change":
                # Of several changes in a row the last may be all that is told.
                assert any(self.told(step, leader) for leader in self.observers[who])
            case "leader":
                assert self.told(step, self.client(step).election(lock).leader())
            case "count_down":
                assert number(lambda: self.latch(step).count_down(step["count"])) == expect
            case "count":
                assert number(self.latch(step).count) == expect
            case "resize":
                slots = self.client(step).semaphore(lock, step["capacity"])
                assert code(lambda: slots.resize(step["permits"])) == expect
            case "request_release":
                self.on_loop(self.begin_ask(step))
            case "release_requested":
                assert next(self.single(who).release_requests()).reason == step["note"]
            case "request_result":
                assert self.on_loop(self.returned(who)) == expect
            case "force_release":
                fence = self.single(who).fencing_token if who else None
                assert (
                    observer.force_release(lock, reason="a test", fencing_token=fence) is not None
                ) is expect
            case "check":
                assert code(lambda: self.leases[who].check(step["min"] / 1000)) == expect
            case "held":
                assert self.leases[who].is_held() is expect
            case "lost":
                assert self.leases[who].lost.wait(PATIENCE)
                assert self.leases[who].lost_reason == expect
            case "queued":
                queued(observer, lock, step["count"])
            case "free":
                nothing_left(observer, lock)
            case "inspect":
                info = observer.inspect(lock)
                wanted = (
                    None if step["holder"] is None else self.single(step["holder"]).fencing_token
                )
                holder = first_holder(info)
                assert (holder and holder.fencing_token, info.waiter_count) == (
                    wanted,
                    step["waiting"],
                )
                if holder is not None:
                    assert holder.client.note == step.get("note", holder.client.note)
            case "fencing_tokens":
                fences = [self.single(name).fencing_token for name in step["order"]]
                assert fences == sorted(set(fences))
            case "shutdown":
                self.client(step).close(5)
            case "partition":
                assert self.network is not None
                self.network.do("black-hole")
            case "heal":
                assert self.network is not None
                self.network.do("heal")
            case "process":
                self.others[who] = self.process(step)
            case "kill":
                self.others[who].kill()
                self.others[who].wait()
            case "connect":
                assert code(lambda: leasehold.connect(step["url"])) == expect
            case other:
                pytest.fail(f"{other} is unknown")

    def process(self, step: Step) -> subprocess.Popen[str]:
        """Another process that takes the lock, or waits for it: testkit/src/bin/holder.rs."""
        words = [TARGET / "debug" / "holder", self.url, step["lock"], str(step.get("ttl", 30_000))]
        child = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        if step.get("expect") == "held":
            assert child.stdout is not None
            assert any(line.startswith("granted") for line in child.stdout)
        return child

    def end(self) -> None:
        if self.network is not None:
            self.network.do("heal")
        for child in self.others.values():
            child.kill()
            child.communicate()
        for client in self.clients:
            client.close(5)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()


@pytest.mark.parametrize(
    ("group", "name", "store", "steps"),
    SCENARIOS,
    ids=[f"{group}: {name}-{store}" for group, name, store, _ in SCENARIOS],
)
def test_scenario(
    group: str,
    name: str,
    store: str,
    steps: list[Step],
    played: Path,
    request: pytest.FixtureRequest,
    tmp_path: Path,
) -> None:
    network: Redis | None = None
    if store == "memory":
        url = f"memory://{uuid.uuid4()}"
    elif store == "sqlite":
        url = f"sqlite://{tmp_path}/locks.db"
    else:
        network = request.getfixturevalue("one_redis")
        assert network is not None
        url = f"{network.direct}?prefix={uuid.uuid4()}:"
    runner = Runner(url, network)
    try:
        for number, step in enumerate(steps, 1):
            try:
                runner.step(step)
            except AssertionError as error:
                raise AssertionError(f"step {number}: {step}: {error}") from error
    finally:
        runner.end()
    with played.open("a") as file:
        file.write(f"{group}\t{name}\t{store}\n")


def test_every_step_is_of_the_schema() -> None:
    steps = [step for *_, steps in SCENARIOS for step in steps]
    assert len(SCENARIOS) >= 3 * 40
    for step in steps:
        assert step["do"] in SCHEMA["do"]["enum"]
        assert set(step) <= set(SCHEMA)
