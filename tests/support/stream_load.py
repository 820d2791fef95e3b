"""Writers and followers of ``/v1/stream`` that use a cluster while a test breaks it. stream_history.py checks them."""

import base64
import http.client
import json
import random
import re
import socket
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import count
from socketserver import TCPServer
from typing import Any, NamedTuple

from pyconsul import Client
from pyconsul.client.streams import StreamEvent
from tests.kit.processes import Response, request, wait_for
from tests.support import history
from tests.support.event_stream import Event, events
from tests.support.stream_history import MARKERS, Line, View

PREFIX, SERVICE, NODE = "stream/", "streamed", "external"
PATH = f"/v1/stream?kv={PREFIX}&service={SERVICE}"
INSTANCE = "instance:"
WRITERS = 2
SILENCE_S = 15.0
"""Longer than from one heartbeat to the next."""
FAILURES = (OSError, http.client.HTTPException)
LOADED = re.compile(r"restored snapshot: index=(\d+)")

now = history.CLOCK.monotonic


def shared_names(write: int) -> list[str]:
    """What all writers put and delete. A key takes at most eight writes: coalesced ones would reset followers."""
    return [*(f"{PREFIX}shared/{write // 8}/{number}" for number in range(4)), f"{INSTANCE}one", f"{INSTANCE}two"]


class Address(NamedTuple):
    """Of an agent's HTTP API. ``server``: its name; None for a client agent."""

    server: str | None
    host: str
    port: int


class StreamLoad:
    """``lines`` is the history."""

    def __init__(self, servers: Sequence[Address], client_agent: Address, token: str, seed: int) -> None:
        self.servers = servers
        self.client_agent = client_agent
        self.token = token
        self.chance = random.Random(seed)
        self.lines: list[Line] = []
        self._ids = count(1)
        self._seen: Counter[str] = Counter()
        """The last index of each follower."""
        self._stop_writing = threading.Event()
        self._stop = threading.Event()
        self.absence = threading.Lock()
        """One follower is connected only with this lock, so that it misses what happens under it, as each restore."""

    @contextmanager
    def running(self) -> Iterator[None]:
        """The cluster must be whole at the end of the block: the followers then catch up."""
        node = json.dumps({"Node": NODE, "Address": "127.0.0.1"}).encode()
        wait_for("a node for the instances", lambda: self._ask("PUT", "/v1/catalog/register", node))
        followers: dict[str, Callable[[str], None]] = {
            "steady": partial(self._follow, self.servers, None),
            "moving": partial(self._follow, self.servers, 0.5, lock=self.absence),
            "moving, stale": partial(self._follow, self.servers, 0.5, query="&stale"),
            "mostly away": partial(self._follow, self.servers, 0.3, away_s=8.0),
            "starting anew": partial(self._follow, self.servers, 0.5, forgets=0.3),
            "behind a client agent": partial(self._follow, [self.client_agent], 2.0),
        }
        with ExitStack() as stack:
            recorder = Recorder(self.lines, "Python client")
            proxies = [stack.enter_context(breaking_proxy(server, recorder, self.chance)) for server in self.servers]
            client = Client(proxies[0], self.token, retry_s=600.0)
            followers[recorder.follower] = partial(self._iterate, client, proxies[1:], recorder)
            pool = stack.enter_context(ThreadPoolExecutor(WRITERS + len(followers)))
            stack.callback(client.close)
            writers = [pool.submit(self._keep_writing) for _ in range(WRITERS)]
            following = [pool.submit(follow, name) for name, follow in followers.items()]
            try:
                yield
                self._stop_writing.set()
                for writer in writers:
                    writer.result()
                last = self._write_surely()
                final = wait_for("the final state", self._final_state)
                self.lines.append(final)
                with suppress(AssertionError):  # the checker says who is behind, and what it has missed
                    wait_for("all catch up", lambda: all(self._seen[name] >= last for name in followers))
            finally:
                self._stop_writing.set()
                self._stop.set()
                with suppress(*FAILURES):
                    self._write(self.servers)  # wakes the followers
        for follower in following:
            follower.result()

    def note_snapshots(self, server: str, log: str) -> None:
        self.lines += [{"kind": "loaded", "server": server, "index": int(index)} for index in LOADED.findall(log)]

    def restore(self, servers: Sequence[Address]) -> None:
        """Saves a snapshot through these servers, and restores it after a write, which shows whether that happened."""
        saved = wait_for("a snapshot", lambda: self._ask("GET", "/v1/snapshot", servers=servers))
        line: Line = {"kind": "restore", "snapshot": int(saved.headers["x-consul-index"])}
        undone = self._write_surely(servers)

        def restored() -> bool:
            with suppress(AssertionError, *FAILURES):  # the outcome is unknown
                self._ask("PUT", "/v1/snapshot", saved.body, servers, timeout_s=30.0)
            self._write_surely(servers)
            line.update(wait_for("the keys", partial(self._keys, servers)), returned=now())
            return all(index != undone for _, index in line["view"].values())

        with self.absence:
            line["called"] = now()
            wait_for("a restore", restored)
        self.lines.append(line)

    def _ask(
        self, method: str, path: str, body: bytes = b"", servers: Sequence[Address] = (), timeout_s: float = 10.0
    ) -> Response:
        _, host, port = self.chance.choice(servers or self.servers)
        response = request(host, method, path, body, timeout_s, port, self.token)
        assert response.status == 200, f"{method} {path}: {response}"
        return response

    def _keys(self, servers: Sequence[Address] = ()) -> Line:
        response = self._ask("GET", f"/v1/kv/{PREFIX}?recurse&consistent", servers=servers)
        view = dict(named({"Op": "put", "KV": entry}) for entry in response.json())
        return {"index": int(response.headers["x-consul-index"]), "view": view}

    def _final_state(self) -> Line | None:
        """None if a late write has come between the reads."""
        keys = self._keys()
        instances = self._ask("GET", f"/v1/health/service/{SERVICE}?consistent").json()
        view = keys["view"] | dict(named({"Op": "put", "Instance": each}) for each in instances)
        return {"kind": "final", "index": keys["index"], "view": view} if self._keys() == keys else None

    def _keep_writing(self) -> None:
        while not self._stop_writing.wait(0.04):
            self._write(self.servers)

    def _write_surely(self, servers: Sequence[Address] = ()) -> int:
        return int(wait_for("a write", lambda: self._write(servers or self.servers).get("index")))

    def _write(self, servers: Sequence[Address]) -> Line:
        """Mostly a transaction on keys and instances, sometimes a plain PUT."""
        id_ = f"{next(self._ids):06}"
        names = self.chance.sample(shared_names(int(id_)), self.chance.randrange(5))
        put, delete = [MARKERS + id_, *names[::2]], names[1::2]
        line: Line = {"kind": "write", "id": id_, "put": put, "delete": delete, "called": now()}
        self.lines.append(line)
        operations = [operation("set", name, id_) for name in put] + [operation("delete", name) for name in delete]
        with suppress(AssertionError, *FAILURES):  # the outcome is unknown
            if names:
                response = self._ask("PUT", "/v1/txn", json.dumps(operations).encode(), servers, timeout_s=2.0)
                line["index"] = response.json()["Results"][0]["KV"]["ModifyIndex"]
            else:
                self._ask("PUT", f"/v1/kv/{MARKERS}{id_}", id_.encode(), servers, timeout_s=2.0)
            line["acknowledged"] = True
        return line

    def _follow(
        self,
        agents: Sequence[Address],
        stays_s: float | None,
        name: str,
        query: str = "",
        forgets: float = 0.0,
        away_s: float = 0.0,
        lock: threading.Lock | None = None,
    ) -> None:
        """Resumes as EventSource does, at any of ``agents``: after about ``stays_s``, or when the stream ends.

        ``forgets``: how likely it starts without a position. ``away_s``: the longest pause between two connections.
        """
        lock = lock or threading.Lock()
        recorder = Recorder(self.lines, name)
        position: int | None = None
        while not self._stop.wait(self.chance.uniform(0.05, 0.5)):
            self._stop_writing.wait(self.chance.uniform(0, away_s))
            if self.chance.random() < forgets:
                position, recorder.view = None, {}
                recorder.note("start")
            agent = self.chance.choice(agents)
            headers = {"X-Consul-Token": self.token} | ({} if position is None else {"Last-Event-ID": str(position)})
            connection = http.client.HTTPConnection(agent.host, agent.port, timeout=2.0 if stays_s else SILENCE_S)
            with lock, closing(connection), suppress(*FAILURES):
                connection.request("GET", PATH + query, headers=headers)
                response = connection.getresponse()
                if response.status != 200:
                    assert response.status == 500, f"{name}: {response.status} {response.read()!r}"
                    continue
                recorder.note("connect", server=agent.server)
                until = now() + self.chance.uniform(0, 2 * stays_s) if stays_s else float("inf")
                for event in events(response):
                    recorder.record(event)
                    position = position if event.id is None else event.id
                    self._seen[name] = position or 0
                    if now() > until or self._stop.is_set():
                        break

    def _iterate(self, client: Client, addresses: list[str], recorder: Recorder, name: str) -> None:
        for event in client.follow(PREFIX, SERVICE, addresses=addresses):
            recorder.record_of_client(event)
            self._seen[name] = event.index


class Recorder:
    """Adds a follower's events to the history. The parts of a snapshot become one line."""

    def __init__(self, lines: list[Line], follower: str) -> None:
        self.lines = lines
        self.follower = follower
        self.view: View = {}
        self._indexes: dict[str, int] = {}

    def note(self, kind: str, **fields: Any) -> None:
        self.lines.append({"kind": kind, "follower": self.follower, **fields})

    def record(self, event: Event) -> None:
        if event.name == "end":
            assert event.data["Status"] == 500, event
        elif event.name:
            assert event.name in ("snapshot", "reset") or event.id == event.data["Index"], event
            changes = [named(change) for change in event.data.get("Changes", ())]
            self._add(event.name, event.id, changes, event.data.get("Reason", ""))
        elif event.id is not None:
            self.note("heartbeat", index=event.id)

    def record_of_client(self, event: StreamEvent) -> None:
        """Its instances have no index, so they get that of their write's marker."""
        changes: list[tuple[str, Any]] = [
            (key, entry and [entry.text, entry.modify_index]) for key, entry in event.keys
        ]
        self._indexes.update(value for _, value in changes if value)
        for change in event.instances:
            id_ = change.instance.meta["write"] if change.instance else ""
            changes.append((INSTANCE + change.id, [id_, self._indexes[id_]] if id_ else None))
        self._add(event.kind, event.index, changes, event.reason)

    def _add(self, kind: str, index: int | None, changes: list[tuple[str, Any]], reason: str) -> None:
        if kind == "snapshot":
            assert not any(name in self.view for name, _ in changes), f"{self.follower}: a snapshot repeats itself"
            self.view.update(changes)
        elif kind == "change":
            self.note("change", index=index, changes=changes)
        elif kind == "reset":
            self.note("reset", at=now(), reason=reason)
            self.view = {}
        else:
            self.note("snapshot", index=index, view=self.view)
            self.view = {}


@contextmanager
def breaking_proxy(server: Address, recorder: Recorder, chance: random.Random) -> Iterator[str]:
    """The address of a proxy that notes each connection, and breaks it within seconds, in the middle of an event."""

    def forward(client: socket.socket, *_: object) -> None:
        with suppress(OSError), socket.create_connection((server.host, server.port), timeout=2.0) as upstream:
            upstream.sendall(client.recv(65536))
            recorder.note("connect", server=server.server)
            until = now() + chance.uniform(0, 2.0)
            while (data := upstream.recv(65536)) and now() < until:
                client.sendall(data)
            client.sendall(data[: chance.randint(0, len(data))])

    with TCPServer(("127.0.0.1", 0), forward) as proxy:  # type: ignore[arg-type]
        threading.Thread(target=proxy.serve_forever, args=(0.05,)).start()
        try:
            yield f"127.0.0.1:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()


def operation(verb: str, name: str, id_: str = "") -> dict[str, Any]:
    if name.startswith(INSTANCE):
        service = {"ID": name.removeprefix(INSTANCE), "Service": SERVICE, "Meta": {"write": id_}}
        return {"Service": {"Verb": verb, "Node": NODE, "Service": service}}
    return {"KV": {"Verb": verb, "Key": name, "Value": base64.b64encode(id_.encode()).decode()}}


def named(change: dict[str, Any]) -> tuple[str, Any]:
    """A change of the stream, as the history has it."""
    is_put = change["Op"] == "put"
    if entry := change.get("KV"):
        return entry["Key"], [history.decoded(entry["Value"]), entry["ModifyIndex"]] if is_put else None
    service = change["Instance"]["Service"]
    return INSTANCE + service["ID"], [service["Meta"]["write"], service["ModifyIndex"]] if is_put else None
