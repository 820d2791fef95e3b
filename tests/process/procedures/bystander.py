"""Programs at a client agent and at a server that do what real ones do during a procedure.

Each resolves a service by DNS, writes a key, holds a lock, sends TTL heartbeats, and keeps registering a second service
anew, whose check it flips.

    with Procedure(…) as page, Bystander(client, page, server=server) as bystander:
        bystander.step(2)
        bystander.allow([WRITE, CHECK], "writes fail until there is a leader")
        …

At the end of the block, all of that must work, and each interruption must be one that the page names. A section
that links to "What programs notice" in docs/operate/agents.md also names the interruptions that are listed there.
"""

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
from tests.support.procedure import Procedure

DNS, WRITE, LOCK, HEARTBEAT, CHECK = KINDS = ("DNS", "write", "lock", "heartbeat", "check")
AT_SERVER = " at the server"
"""Follows a kind in the name of a probe. The probes at the client agent are named by their kinds alone."""
RULES = """
service_prefix "web" { policy = "write" }
key_prefix "bystander/" { policy = "write" }
session_prefix "" { policy = "write" }
"""
"""What its token needs. DNS queries have no token."""
DNS_PORT, HTTPS_PORT = 8600, 8501
PAUSE_SECONDS = 0.2
RECOVERY_SECONDS_MAX = 180


class Interrupted(Exception):
    """The agent has refused a request, or given a wrong answer."""


class Undecided(Exception):
    """An attempt shows neither that something works, nor that it is interrupted."""


class Bystander:
    """Registers the service ``web`` at the agent. ``token`` and ``page`` may be changed at any time.

    A late answer is no interruption. The lock is interrupted when it is lost, or its session may not be renewed.
    A flipped check may be late, too, but must show in DNS before the next step, unless the page excuses it.
    """

    def __init__(
        self, agent: AgentProcess, page: Procedure, token: str | None = None, server: AgentProcess | None = None
    ) -> None:
        self.agent, self.page = agent, page
        self.token = agent.token if token is None else token
        self.tls: ssl.SSLContext | None = None
        self.seen: dict[tuple[str, int], str] = {}
        """The first interruption of each probe in each step."""
        self._programs = {"": _Program(self, agent, "web")}
        if server:
            self._programs[AT_SERVER] = _Program(self, server, "web-at-server")
        self._probes = {
            kind + place: probe for place, each in self._programs.items() for kind, probe in each.probes().items()
        }
        self._allowed: set[tuple[str, int]] = set()
        self._allowed_now: set[str] = set()
        self._unnamed: dict[tuple[str, int], str] = {}
        self._is_watching = False
        self._attempts = dict.fromkeys(self._probes, 0)
        self._last_success = dict.fromkeys(self._probes, 0)
        self._last_error = dict.fromkeys(self._probes, "")
        self._stopped = threading.Event()
        self._pool = ThreadPoolExecutor(len(self._probes))
        self._threads: list[Future[None]] = []

    def __enter__(self) -> Bystander:
        self.register()
        self._threads = [self._pool.submit(self._repeat, name, probe) for name, probe in self._probes.items()]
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
        self._wait_for_new_attempts(self._probes, self._attempts)
        excused = self._allowed_now | {name for name, step in self._allowed if step == self.page.step}
        self._wait_until_flipped(self._names([CHECK]) - excused)
        self.page.step = number

    def allow(
        self, kinds: str | Iterable[str], words: str, steps: Iterable[int] = (), at: AgentProcess | None = None
    ) -> None:
        """The page names an interruption with these words. It may occur in ``steps``, by default in the current one.

        ``at``: only for the program at this agent, if there is one.
        """
        self.page.names_interruption(words)
        during = list(steps) or [self.page.step]
        names = self._names([kinds] if isinstance(kinds, str) else kinds, at)
        self._allowed |= {(name, step) for name in names for step in during}

    @contextmanager
    def allowing(self, kinds: Iterable[str], words: str, at: AgentProcess | None = None) -> Iterator[None]:
        """Like ``allow``, but only during the block, and until the bystander is served again."""
        self.page.names_interruption(words)
        before = self._allowed_now
        self._allowed_now = before | self._names(kinds, at)
        yield
        self.wait_until_served()
        self._allowed_now = before

    def wait_until_served(self, *kinds: str) -> None:
        """Until a new attempt of each kind, by default of all, has succeeded. Ends a step that had interruptions."""
        self._wait_for_new_attempts(self._names(kinds or KINDS), self._last_success)
        self._wait_until_flipped(self._names({CHECK} & set(kinds or KINDS)))

    def use_https(self, ca_file: Path) -> None:
        self.tls = ssl.create_default_context(cafile=ca_file)

    def register(self, at: AgentProcess | None = None) -> None:
        """Registers the service of each program, or of that at one agent, with the current token."""
        for program in self._programs.values():
            if at in (None, program.agent):
                program.register(program.service, "passing")

    def _names(self, kinds: Iterable[str], at: AgentProcess | None = None) -> set[str]:
        return {kind + place for kind in kinds for place, each in self._programs.items() if at in (None, each.agent)}

    def _stop(self) -> None:
        self._stopped.set()
        self._pool.shutdown()
        print(f"--- interruptions during {self.page.name}: {self.seen}")

    def _wait_until_flipped(self, names: set[str]) -> None:
        """Twice, since DNS may show one of the two states by accident."""
        for _ in range(2):
            self._wait_for_new_attempts(names, self._last_success)

    def _wait_for_new_attempts(self, names: Iterable[str], numbers: dict[str, int]) -> None:
        under_way = {name: self._attempts[name] + 1 for name in names}

        def have_ended() -> bool:
            for thread in self._threads:
                if thread.done():
                    raise RuntimeError("a thread of the bystander has ended") from thread.exception()
            missing = {name: self._last_error[name] for name, number in under_way.items() if numbers[name] <= number}
            assert not missing, missing
            return True

        wait_for(f"the bystander is served after step {self.page.step}", have_ended, RECOVERY_SECONDS_MAX)

    def _repeat(self, name: str, probe: Callable[[], None]) -> None:
        while not self._stopped.wait(PAUSE_SECONDS):
            try:
                probe()
                self._last_success[name] = self._attempts[name] + 1
            except (Undecided, TimeoutError, dns.exception.Timeout) as error:
                self._last_error[name] = repr(error)
            except (Interrupted, OSError, EOFError, http.client.HTTPException) as error:
                self._last_error[name] = repr(error)
                if self._is_watching:
                    self.seen.setdefault((name, self.page.step), repr(error))
                    if name not in self._allowed_now:
                        self._unnamed.setdefault((name, self.page.step), repr(error))
            self._attempts[name] += 1


class _Program:
    """What the bystander does at one agent."""

    def __init__(self, owner: Bystander, agent: AgentProcess, service: str) -> None:
        self.agent, self.service = agent, service
        self._owner = owner
        self._lock_path = f"/v1/kv/bystander/lock-of-{service}"
        self._session = ""
        self._writes = 0
        self._is_passing = True  # what the flipped check shall be
        self._is_registered = False

    def probes(self) -> dict[str, Callable[[], None]]:
        return {DNS: self._resolve, WRITE: self._write, LOCK: self._hold_lock, HEARTBEAT: self._beat, CHECK: self._flip}

    def register(self, service: str, status: str) -> None:
        definition = {"Name": service, "Port": 80, "Check": {"TTL": "60s", "Status": status}}
        self._call("PUT", "/v1/agent/service/register", definition)

    def _query(self, service: str) -> dns.message.Message:
        """Over TCP, where a stopped agent is an error rather than silence."""
        return dns.query.tcp(dns.message.make_query(f"{service}.service.consul", "A"), self.agent.address, 30, DNS_PORT)

    def _resolve(self) -> None:
        answer = self._query(self.service)
        if not answer.answer:
            raise Interrupted(f"no records: {dns.rcode.to_text(answer.rcode())}")

    def _write(self) -> None:
        self._writes += 1
        self._call("PUT", "/v1/kv/bystander/key", self._writes)

    def _beat(self) -> None:
        self._call("PUT", f"/v1/agent/check/pass/service:{self.service}")

    def _flip(self) -> None:
        """Succeeds when DNS has followed the check, which then flips. It registers anew before each passing state."""
        service, status = f"{self.service}-flipping", "passing" if self._is_passing else "critical"
        was_registered, self._is_registered = self._is_registered, False
        if not was_registered:
            self.register(service, "critical")
        self._call("PUT", f"/v1/agent/check/update/service:{service}", {"Status": status})
        self._is_registered = True
        answer = self._query(service)
        if answer.rcode() == dns.rcode.SERVFAIL or bool(answer.answer) != self._is_passing:
            raise Undecided(f"DNS does not show that the check is {status}")
        self._is_registered, self._is_passing = self._is_passing, not self._is_passing

    def _hold_lock(self) -> None:
        try:
            if self._session:
                self._call("PUT", f"/v1/session/renew/{self._session}")
                holder = self._call("GET", f"{self._lock_path}?consistent")[0].get("Session")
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
        self._call("DELETE", self._lock_path)
        if not self._call("PUT", f"{self._lock_path}?acquire={session}"):
            raise Undecided("the lock is not free yet")
        self._session = session
        return session

    def _call(self, method: str, path: str, body: Any = None) -> Any:
        if self._owner.tls:
            link = http.client.HTTPSConnection(self.agent.address, HTTPS_PORT, timeout=30, context=self._owner.tls)
        else:
            link = http.client.HTTPConnection(self.agent.address, HTTP_PORT, timeout=30)
        try:
            headers = {"X-Consul-Token": self._owner.token}
            link.request(method, path, None if body is None else json.dumps(body), headers)
            response = link.getresponse()
            text = response.read().decode()
        finally:
            link.close()
        if response.status != 200:
            raise Interrupted(response.status, f"{method} {path}: {text}")
        return json.loads(text) if text else None
