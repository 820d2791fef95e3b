"""Programs that use the HTTP API of one agent: they read and write, watch a key, follow a stream, restore backups."""

import asyncio
import base64
import json
import re
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

from pyconsul.client.sse import Parser
from tests.sim.agents.history import BUSY_KEYS, KEYS, PREFIX, QUIET_KEY, View
from tests.sim.agents.http import Response, request
from tests.sim.agents.machine import AgentMachine
from tests.sim.runtime import Violation

if TYPE_CHECKING:
    from tests.sim.agents.cluster import AgentSimulation

NOT_APPLIED = b"No cluster leader"
"""A write that fails with these words was not carried out. Clients repeat it."""
QUIET_SECONDS = 1.0
MIRROR = "mirror"
RETRY_SECONDS = 0.25
RETRY_FIELD = re.compile(rb"^retry: ?(\d+)$", re.MULTILINE)


def _entry(fields: dict[str, Any]) -> tuple[bytes, int]:
    return base64.b64decode(fields["Value"]), fields["ModifyIndex"]


def _view(response: Response, keys: tuple[str, ...]) -> View | None:
    """What a read of these keys has found; None if it has failed."""
    if response.status not in (200, 404):
        return None
    found = json.loads(response.body) if response.status == 200 else []
    return dict.fromkeys(keys) | {each["Key"]: _entry(each) for each in found}


def _set_quiet_key(value: bytes) -> bytes:
    """A transaction that also gives the value to an instance of ``MIRROR``, so that one history judges both."""
    text = base64.b64encode(value).decode()
    operations = [
        {"KV": {"Verb": "set", "Key": QUIET_KEY, "Value": text}},
        {"Node": {"Verb": "set", "Node": {"Node": "external", "Address": "10.9.9.9"}}},
        {"Service": {"Verb": "set", "Node": "external", "Service": {"ID": MIRROR, "Service": MIRROR, "Tags": [text]}}},
    ]
    return json.dumps(operations).encode()


class _User:
    def __init__(self, cluster: AgentSimulation, at: AgentMachine) -> None:
        self.at = at
        self.cluster = cluster
        self.runtime, self.history, self.liveness = cluster.runtime, cluster.history, cluster.liveness

    @property
    def name(self) -> str:
        return f"{type(self).__name__.lower()} at {self.at.name}"

    def _failed(self, what: str, response: Response) -> None:
        self.cluster.count(f"failed: {what}")
        self.cluster.log("--", f"{self.name}: {what}: {response}")


class Requester(_User):
    """Begins a read and a write every ``pause_seconds``, whether or not the earlier ones have returned. Its wait is the
    time since the beginning of the newest one that has succeeded.
    """

    def __init__(self, cluster: AgentSimulation, at: AgentMachine, pause_seconds: float) -> None:
        super().__init__(cluster, at)
        self._pause_seconds = pause_seconds
        self._read_at = self._wrote_at = self.runtime.now
        self._indexes = dict.fromkeys(KEYS, 0)
        unusable = self.liveness.unusable
        self.liveness.expect("read", self, lambda: max(self._read_at, unusable.until(at)))
        self.liveness.expect("write", self, lambda: max(self._wrote_at, unusable.until(at)))

    async def run(self) -> None:
        chance = self.runtime.random
        while True:
            for work in (self._read, self._write):
                await asyncio.sleep(chance.uniform(0.4, 0.6) * self._pause_seconds)
                self.cluster.begin(work())
            if self.runtime.chance(0.5):
                self.cluster.begin(self._read_stale())

    async def _read(self) -> None:
        chance, called, floor = self.runtime.random, self.runtime.now, self.history.floor
        key = chance.choice([*BUSY_KEYS, PREFIX])
        options = ["recurse"] * (key == PREFIX) + ["consistent"] * self.runtime.chance(0.3)
        response = await request(self.at, "GET", f"/v1/kv/{key}?{'&'.join(options)}")
        view = _view(response, KEYS if key == PREFIX else (key,))
        if view is None:
            self._failed("read", response)
            return
        self.history.read(self.name, view, floor)
        self._indexes |= {key: entry[1] if entry else 0 for key, entry in view.items()}
        self._read_at = max(self._read_at, called)
        self.cluster.count("reads")

    async def _read_stale(self) -> None:
        called = self.runtime.now
        response = await request(self.at, "GET", f"/v1/kv/{PREFIX}?recurse&stale")
        view = _view(response, KEYS)
        if view is None:
            self._failed("stale read", response)
            return
        admitted = int(response.headers["x-consul-lastcontact"]) / 1000
        understated = self.history.stale_read(self.name, view, called, admitted)
        self.cluster.understated_seconds = max(self.cluster.understated_seconds, understated)
        self.cluster.count("stale reads")

    async def _write(self) -> None:
        called, value = self.runtime.now, self.cluster.new_value()
        response = await self._send_write(value)
        if response.status != 200:
            self._failed("write", response)
            if response.body.startswith(NOT_APPLIED):
                self.history.refused(self.name, value)
            return
        if response.body.strip() == b"false":
            self.history.refused(self.name, value)
        else:
            self.history.acknowledged(self.name, value)
        self._wrote_at = max(self._wrote_at, called)
        self.cluster.count("writes")

    def _send_write(self, value: bytes) -> Coroutine[Any, Any, Response]:
        chance, cluster = self.runtime.random, self.cluster
        key, other = chance.sample(BUSY_KEYS, 2)
        if self.runtime.now - cluster.quiet_key_written_at > QUIET_SECONDS:
            cluster.quiet_key_written_at = self.runtime.now
            return request(self.at, "PUT", "/v1/txn", _set_quiet_key(value))
        kind = chance.choice(["set", "set", "cas", "txn"])
        if kind == "txn":
            put = {"Verb": "set", "Key": key, "Value": base64.b64encode(value).decode()}
            operations = [{"KV": put}, {"KV": {"Verb": "delete", "Key": other}}]
            return request(self.at, "PUT", "/v1/txn", json.dumps(operations).encode())
        return request(self.at, "PUT", f"/v1/kv/{key}" + f"?cas={self._indexes[key]}" * (kind == "cas"), value)


class Watcher(_User):
    """One blocking query after the other. None may fail at a usable agent: a lock holder would give up its lock."""

    PATH = f"/v1/kv/{QUIET_KEY}"

    def __init__(self, cluster: AgentSimulation, at: AgentMachine, stale: bool = False) -> None:
        super().__init__(cluster, at)
        self._stale = stale
        self._view: View = {QUIET_KEY: None}
        self._task: asyncio.Task[None] | None = None
        self.liveness.expect("news for a stale watcher" if stale else "news for a watcher", self, self._waits_since)

    def _waits_since(self) -> float:
        return max(self.history.outdated_since(self.name, self._view), self.liveness.unusable.until(self.at))

    def _view_of(self, response: Response) -> View | None:
        return _view(response, (QUIET_KEY,))

    def begin_anew(self) -> None:
        """Forgets its index, as it has to after a recovery."""
        if self._task is not None:
            self._task.cancel()
        self._task = self.cluster.begin(self._watch())

    async def _watch(self) -> None:
        index = replacements = 0
        while True:
            replacements_before, replacements = replacements, self.history.replacements
            called, floor = self.runtime.now, self.history.floor
            target = f"{self.PATH}?index={index}" + "&stale" * self._stale
            response = await request(self.at, "GET", target, seconds_max=None)
            view = self._view_of(response)
            if view is None:
                replacements = replacements_before
                if self.liveness.unusable.until(self.at) < called:
                    raise Violation(f"{self.name}: a blocking query fails with a healthy quorum: {response}")
                self._failed("blocking query", response)
                await asyncio.sleep(RETRY_SECONDS)
                continue
            before, index, self._view = index, int(response.headers["x-consul-index"]), view
            if not self._stale:
                self.history.read(self.name, view, floor)
                if index < before and replacements_before == self.history.replacements:
                    raise Violation(f"{self.name}: its index goes back from {before} to {index}")
            self.cluster.count("blocking queries")


class HealthWatcher(Watcher):
    """Watches the service that mirrors the key. A client agent serves that from a materialized view."""

    PATH = f"/v1/health/service/{MIRROR}"

    def _view_of(self, response: Response) -> View | None:
        if response.status != 200:
            return None
        self.cluster.count(f"health by {response.headers['x-consul-query-backend']}")
        services = [each["Service"] for each in json.loads(response.body)]
        return {QUIET_KEY: next(((base64.b64decode(each["Tags"][0]), each["ModifyIndex"]) for each in services), None)}


class Reader(_User):
    """Follows all keys by ``/v1/stream``. After an end it waits as long as it was told, and resumes at the next of its
    ``agents``.
    """

    def __init__(self, cluster: AgentSimulation, agents: list[AgentMachine]) -> None:
        super().__init__(cluster, agents[0])
        self._agents = agents
        self._view: View = dict.fromkeys(KEYS)
        self._snapshot: View = dict.fromkeys(KEYS)
        self._positions: list[int] = []
        self._last_id, self._timeline = 0, ""
        self._retry_seconds = RETRY_SECONDS
        self._excused_until = 0.0
        self._parser = Parser()
        self.liveness.expect("event of a stream", self, self._waits_since)

    def _waits_since(self) -> float:
        excused = min(self.runtime.now, self.liveness.silent.until(self.at))
        self._excused_until = max(self._excused_until, excused)
        return max(self.history.outdated_since(self.name, self._view), self._excused_until)

    async def run(self) -> None:
        while True:
            self._parser, self._snapshot = Parser(), dict.fromkeys(KEYS)
            target = f"/v1/stream?kv={PREFIX}&timeline={self._timeline}&index={self._last_id}"
            response = await request(self.at, "GET", target, seconds_max=None, on_data=self._received)
            self._failed("stream", response)
            await asyncio.sleep(self._retry_seconds)
            self.at = self._agents[(self._agents.index(self.at) + 1) % len(self._agents)]

    def _received(self, data: bytes) -> None:
        if retry := RETRY_FIELD.search(data):
            self._retry_seconds = int(retry[1]) / 1000
        for message in self._parser.feed(data):
            if message.id is not None:
                self._last_id = int(message.id)
            if message.event is not None and message.data is not None:
                self._handle(message.event.decode(), json.loads(message.data))

    def _handle(self, event: str, data: dict[str, Any]) -> None:
        self.cluster.count(f"stream events: {event}")
        self._timeline = data.get("Timeline", self._timeline)
        changes = {
            each["KV"]["Key"]: _entry(each["KV"]) if each["Op"] == "put" else None for each in data.get("Changes", ())
        }
        if event == "change":
            self._view = {**self._view, **changes}
            self._positions = self.history.change(self.name, self._positions, self._view, data["Index"])
        elif event == "snapshot":
            self._snapshot = {**self._snapshot, **changes}
        elif event == "end-of-snapshot":
            if self._positions:
                raise Violation(f"{self.name}: a second snapshot without a reset")
            self._view = self._snapshot
            self._positions = self.history.snapshot(self.name, self._view, data["Index"])
        elif event == "reset":
            self._snapshot, self._positions = dict.fromkeys(KEYS), []
        if event in ("reset", "end"):
            self.cluster.log("--", f"{self.name}: {event}: {data}")


async def restore_backups(cluster: AgentSimulation) -> None:
    """Saves a snapshot at any agent, and restores it a little later at any other, whatever is sick meanwhile."""
    chance, agents = cluster.runtime.random, [*cluster.servers, *cluster.clients]
    while True:
        saved = await request(chance.choice(agents), "GET", "/v1/snapshot")
        await asyncio.sleep(chance.uniform(0.5, 5.0))
        if saved.status == 200:
            at = chance.choice(agents)
            cluster.history.restores_possible += 1
            restored = await request(at, "PUT", "/v1/snapshot", saved.body)
            if restored.body.startswith(NOT_APPLIED):
                cluster.history.restore_refused()
            cluster.log("--", f"restore at {at.name}: {restored}")
            cluster.count("restores" if restored.status == 200 else "failed restores")
