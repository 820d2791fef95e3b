"""A program at a client agent that resolves a service by DNS, writes a key and holds a lock during a procedure.

    with Procedure(…) as page, Bystander(client, page) as bystander:
        bystander.step(2)
        bystander.allow(WRITE, "writes fail until there is a leader")
        …

At the end of the block, all three must work, and each interruption must be one that the page names.
"""

from __future__ import annotations

import http.client
import json
import ssl
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import dns.exception
import dns.message
import dns.query
import dns.rcode

from tests.kit.processes import HTTP_PORT, AgentProcess, wait_for
from tests.process.procedures.page import Procedure

DNS, WRITE, LOCK = KINDS = ("DNS", "write", "lock")
RULES = """
service "web" { policy = "write" }
key_prefix "bystander/" { policy = "write" }
session_prefix "" { policy = "write" }
"""
"""What its token needs. DNS queries have no token."""
DNS_PORT, HTTPS_PORT = 8600, 8501
PAUSE_SECONDS = 0.2
RECOVERY_SECONDS_MAX = 180
_LOCK_PATH = "/v1/kv/bystander/lock"


class Interrupted(Exception):
    """The agent has refused a request, or given a wrong answer."""


class Undecided(Exception):
    """An attempt shows neither that something works, nor that it is interrupted."""


class Bystander:
    """Registers the service ``web`` at the agent. ``agent``, ``token`` and ``page`` may be changed at any time.

    A late answer is no interruption. The lock is interrupted when it is lost, or its session may not be renewed.
    """

    def __init__(self, agent: AgentProcess, page: Procedure, token: str | None = None) -> None:
        self.agent, self.page = agent, page
        self.token = agent.token if token is None else token
        self.seen: dict[tuple[str, int], str] = {}
        """The first interruption of each kind in each step."""
        self._allowed: set[tuple[str, int]] = set()
        self._allowed_now: set[str] = set()
        self._unnamed: dict[tuple[str, int], str] = {}
        self._tls: ssl.SSLContext | None = None
        self._session = ""
        self._is_watching = False
        self._attempts = dict.fromkeys(KINDS, 0)
        self._last_success = dict.fromkeys(KINDS, 0)
        self._last_error = dict.fromkeys(KINDS, "")
        self._stopped = threading.Event()
        self._pool = ThreadPoolExecutor(len(KINDS))
        self._threads: list[Future[None]] = []

    def __enter__(self) -> Bystander:
        self.register()
        probes = {DNS: self._resolve, WRITE: self._write, LOCK: self._hold_lock}
        self._threads = [self._pool.submit(self._repeat, kind, probe) for kind, probe in probes.items()]
        try:
            self.wait_until_served()
        except BaseException:
            self._stop()
            raise
        self._is_watching = True
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None:
                self.wait_until_served()
        finally:
            self._stop()
        unnamed = {key: error for key, error in self._unnamed.items() if key not in self._allowed}
        assert kind or not unnamed, f"{self.page.name} does not name these interruptions (kind, step): {unnamed}"

    def step(self, number: int) -> None:
        """Begins a step of the page, once each kind has been tried in the state that the last step has left."""
        self._wait_for_new_attempts(KINDS, self._attempts)
        self.page.step = number

    def allow(self, kinds: str | Iterable[str], words: str, steps: Iterable[int] = ()) -> None:
        """The page names an interruption with these words. It may occur in ``steps``, by default in the current one."""
        self.page.says(words)
        during = list(steps) or [self.page.step]
        self._allowed |= {(kind, step) for kind in ([kinds] if isinstance(kinds, str) else kinds) for step in during}

    @contextmanager
    def allowing(self, kinds: Iterable[str], words: str) -> Iterator[None]:
        """Like ``allow``, but only during the block, and until the bystander is served again."""
        self.page.says(words)
        self._allowed_now = set(kinds)
        yield
        self.wait_until_served()
        self._allowed_now = set()

    def wait_until_served(self, *kinds: str) -> None:
        """Until a new attempt of each kind, by default of all, has succeeded. Ends a step that had interruptions."""
        self._wait_for_new_attempts(kinds or KINDS, self._last_success)

    def use_https(self, ca_file: Path) -> None:
        self._tls = ssl.create_default_context(cafile=ca_file)

    def register(self) -> None:
        """Registers the service, with the current token."""
        service = {"Name": "web", "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}}
        self._call("PUT", "/v1/agent/service/register", service)

    def _stop(self) -> None:
        self._stopped.set()
        self._pool.shutdown()
        print(f"--- interruptions during {self.page.name}: {self.seen}")

    def _wait_for_new_attempts(self, kinds: Iterable[str], numbers: dict[str, int]) -> None:
        under_way = {kind: self._attempts[kind] + 1 for kind in kinds}

        def have_ended() -> bool:
            for thread in self._threads:
                if thread.done():
                    raise RuntimeError("a thread of the bystander has ended") from thread.exception()
            missing = {kind: self._last_error[kind] for kind, number in under_way.items() if numbers[kind] <= number}
            assert not missing, missing
            return True

        wait_for(f"the bystander is served after step {self.page.step}", have_ended, RECOVERY_SECONDS_MAX)

    def _repeat(self, kind: str, probe: Callable[[], None]) -> None:
        while not self._stopped.wait(PAUSE_SECONDS):
            try:
                probe()
                self._last_success[kind] = self._attempts[kind] + 1
            except (Undecided, TimeoutError, dns.exception.Timeout) as error:
                self._last_error[kind] = repr(error)
            except (Interrupted, OSError, EOFError, http.client.HTTPException) as error:
                self._last_error[kind] = repr(error)
                if self._is_watching:
                    self.seen.setdefault((kind, self.page.step), repr(error))
                    if kind not in self._allowed_now:
                        self._unnamed.setdefault((kind, self.page.step), repr(error))
            self._attempts[kind] += 1

    def _resolve(self) -> None:
        """Over TCP, where a stopped agent is an error rather than silence."""
        answer = dns.query.tcp(dns.message.make_query("web.service.consul", "A"), self.agent.address, 30, DNS_PORT)
        if not answer.answer:
            raise Interrupted(f"no records: {dns.rcode.to_text(answer.rcode())}")

    def _write(self) -> None:
        self._call("PUT", "/v1/kv/bystander/key", self._attempts[WRITE])

    def _hold_lock(self) -> None:
        try:
            if self._session:
                self._call("PUT", f"/v1/session/renew/{self._session}")
                holder = self._call("GET", f"{_LOCK_PATH}?consistent")[0].get("Session")
            else:
                holder = self._acquire()
        except (OSError, http.client.HTTPException) as error:
            raise Undecided(repr(error)) from error
        except Interrupted as error:
            if error.args[0] >= 500:
                raise Undecided(repr(error)) from error
            if error.args[0] == 404:
                self._session = ""
            raise
        if holder != self._session:
            self._session = ""
            raise Interrupted(f"the lock's holder is {holder}")

    def _acquire(self) -> str:
        """Deletes the key first, which a restore may have given back to an earlier session."""
        session = self._call("PUT", "/v1/session/create", {"TTL": "120s", "LockDelay": "1ms"})["ID"]
        self._call("DELETE", _LOCK_PATH)
        if not self._call("PUT", f"{_LOCK_PATH}?acquire={session}"):
            raise Undecided("the lock is not free yet")
        self._session = session
        return session

    def _call(self, method: str, path: str, body: Any = None) -> Any:
        if self._tls:
            link = http.client.HTTPSConnection(self.agent.address, HTTPS_PORT, timeout=30, context=self._tls)
        else:
            link = http.client.HTTPConnection(self.agent.address, HTTP_PORT, timeout=30)
        try:
            link.request(method, path, None if body is None else json.dumps(body), {"X-Consul-Token": self.token})
            response = link.getresponse()
            text = response.read().decode()
        finally:
            link.close()
        if response.status != 200:
            raise Interrupted(response.status, f"{method} {path}: {text}")
        return json.loads(text) if text else None
