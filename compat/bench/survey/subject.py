"""What the survey's subjects have in common: one program's agents, the requests to them, and the form of a row."""

import base64
import itertools
import json
import os
import resource
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import quote

from compat.bench.peers import MANAGEMENT_TOKEN, PeerProcess, Pyconsul
from compat.bench.survey.connection import Connection

CONNECTIONS = 16
TXN_OPERATIONS_MAX = 64
BLOCKED_AFTER_SECONDS = 0.05
"""The time that an agent gets to take the blocking queries, before the change that wakes them."""
VALUE = base64.b64encode(b"v" * 100).decode()

Action = Callable[[], object]


class Done(NamedTuple):
    """The result of an action that consists of several operations."""

    operations: float


class Row(NamedTuple):
    """A line of the table. A turn runs ``action`` up to ``times`` times, inside ``setting``, which is not measured.

    An action is one operation, unless it returns ``Done``. With ``warms_up``, it runs once before the first turn.
    ``is_continuous`` says that the agents work for as long as the setting lasts, so that nobody waits for them to rest.
    """

    title: str
    action: Action
    times: int = 10
    turns: int = 2
    setting: Callable[[], AbstractContextManager[object]] = nullcontext
    warms_up: bool = True
    is_continuous: bool = False


def after(preparation: Action) -> Callable[[], AbstractContextManager[object]]:
    """Returns a row's setting that needs no cleaning up."""
    return lambda: nullcontext(preparation())


def filtered(path: str, expression: str) -> str:
    return f"{path}?filter={quote(expression)}"


class Subject:
    """One program's agents with the data for some rows. A subclass's docstring describes them at scale 1.

    Requests go to ``agent``. Reads send the token ``reader`` if there is one, and all else the management token.
    """

    name = ""
    has_acls = False
    agent: PeerProcess
    connection: Connection

    def __init__(self, peer: Pyconsul, scale: float) -> None:
        self.peer = peer
        self.reader = ""
        self.agents: list[PeerProcess] = []
        self.cleanup = ExitStack()
        self.next_number = itertools.count(1).__next__
        self._scale = scale
        self._ended_seconds = 0.0

    # What a subclass defines

    def settings(self) -> dict[str, Any]:
        """Returns further configuration for the agents."""
        return {}

    def fill(self) -> None:
        raise NotImplementedError

    def rows(self) -> list[Row]:
        """May be called before the agents run."""
        raise NotImplementedError

    # The agents

    @contextmanager
    def running(self) -> Iterator[None]:
        peer = self.peer
        settings = {"performance": {"raft_multiplier": 1}, "retry_interval": "1s", **self.settings()}
        if self.has_acls:
            peer.token = MANAGEMENT_TOKEN
            tokens = {"initial_management": peer.token, "agent": peer.token}
            settings["acl"] = {"enabled": True, "default_policy": "deny", "tokens": tokens}
        peer.folder.mkdir(parents=True)
        (file := peer.folder / "settings.json").write_text(json.dumps(settings), encoding="utf-8")
        peer.flags = [f"-config-file={file}"]
        with peer.running(1) as (server,), self.cleanup:
            self.talk_to(server)
            self.fill()
            yield

    def talk_to(self, agent: PeerProcess) -> None:
        self.agents.append(agent)
        self.agent, self.connection = agent, self.cleanup.enter_context(closing(Connection(agent)))

    def restart_agent(self) -> None:
        """Kills the agent, and starts it again without waiting for it."""
        self._ended_seconds += self.agent.processor_seconds()
        self.agent.kill()
        self.connection.close()
        self.agent.start()

    def processor_seconds(self) -> float:
        """What all agents and all commands have used so far."""
        return self._ended_seconds + sum(agent.processor_seconds() for agent in self.agents)

    def scaled(self, count: int) -> int:
        return max(1, round(count * self._scale))

    # Requests

    def get(self, path: str) -> bytes:
        return self.connection.call("GET", path, token=self.reader)

    def put(self, path: str, body: object = None) -> bytes:
        return self.connection.call("PUT", path, body)

    @contextmanager
    def connections(self, count: int, token: str = "") -> Iterator[list[Connection]]:
        with ExitStack() as stack:
            yield [stack.enter_context(closing(Connection(self.agent, token))) for _ in range(count)]

    def put_all(self, requests: Iterable[tuple[str, object]], at_once: int = CONNECTIONS) -> list[bytes]:
        """Sends each path with its body, and returns the responses in the same order."""
        responses, waiting = [], iter(requests)
        with self.connections(at_once) as connections:
            while batch := list(zip(connections, waiting, strict=False)):
                for connection, (path, body) in batch:
                    connection.send("PUT", path, body)
                responses += [connection.receive() for connection, _ in batch]
        return responses

    def transact(self, operations: Iterable[object], at_once: int = 4) -> None:
        """With ``at_once=1``, the operations are applied in their order."""
        waiting = iter(operations)
        parts = iter(lambda: list(itertools.islice(waiting, TXN_OPERATIONS_MAX)), [])
        self.put_all((("/v1/txn", part) for part in parts), at_once)

    def write_keys(self, keys: Iterable[str]) -> None:
        self.transact({"KV": {"Verb": "set", "Key": key, "Value": VALUE}} for key in keys)

    def create_reader(self, rules: str) -> None:
        self.put("/v1/acl/policy", {"Name": "reader", "Rules": rules})
        self.reader = json.loads(self.put("/v1/acl/token", {"Policies": [{"Name": "reader"}]}))["SecretID"]

    def run_command(self, line: str) -> None:
        variables = {
            **os.environ,
            "CONSUL_HTTP_ADDR": f"{self.agent.address}:{self.agent.http_port}",
            "CONSUL_HTTP_TOKEN": self.peer.token,
        }
        before = _children_seconds()
        subprocess.run([*self.peer.program(), *line.split()], env=variables, stdout=subprocess.DEVNULL, check=True)
        self._ended_seconds += _children_seconds() - before

    # The usual kinds of row

    def reading(self, title: str, path: str, change: Action | None = None, times: int = 10) -> Row:
        """One operation is the change, if there is one, and a read."""

        def action() -> None:
            if change is not None:
                change()
            self.get(path)

        return Row(title, action, times)

    def watching(self, title: str, path: str, change: Action, watchers: int, times: int = 5) -> Row:
        """One operation is the change, and the responses to all blocking queries that it wakes."""
        connections: list[Connection] = []

        @contextmanager
        def setting() -> Iterator[None]:
            self.get(path)
            with self.connections(watchers, self.reader) as connections[:]:
                for connection in connections:
                    connection.index = self.connection.index
                yield

        def action() -> None:
            for connection in connections:
                connection.send_blocking(path)
            time.sleep(BLOCKED_AFTER_SECONDS)
            change()
            for connection in connections:
                connection.receive()

        return Row(title, action, times, setting=setting)

    def command(self, line: str, times: int = 1) -> Row:
        """The command's own CPU time counts with that of the agents."""
        return Row(f"command `{line}`", partial(self.run_command, line), times, warms_up=times > 1)


def _children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
