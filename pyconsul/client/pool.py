"""The connection pool of both transports: decides which connection a request gets, and which idle ones to close.

An agent limits the connections of one address, and all programs of a host share that address. Consul's default limit is
200. So a client must not hoard connections, and must not let its own requests use up those that keep its locks and
registrations alive.
"""

import json
import math
from collections.abc import Iterator
from contextlib import suppress

from pyconsul.client.http.client import Answer
from pyconsul.client.transport import Call

IDLE_KEPT = 4
"""How many idle connections to an agent stay open when the load has passed."""
IDLE_SECONDS = 2.0
"""How long the idle connections beyond ``IDLE_KEPT`` stay open. A steady load reuses them sooner."""
HTTPS_IDLE_SECONDS = 12.0
"""``IDLE_SECONDS`` for HTTPS, whose handshakes are costly. It is below the default ``retry_s``, so that other programs
are still retrying when the connections of a burst close."""
SPARE_SECONDS = 120.0
"""How long after its latest renewal or heartbeat a session or check that was never ended counts as abandoned."""
REFUSED_SECONDS = 1.0
"""For how long the agent must have refused all requests before some of them may borrow the spare connection."""
LOANS = 3
"""How many requests may then borrow it in a row: enough to create a session, read a lock's key and acquire it."""
TRIM_INTERVAL_SECONDS = 0.5
"""How often a transport looks for connections to close, while it has more idle ones than ``IDLE_KEPT``."""

VITAL_PATHS = ("/v1/session/renew/", "/v1/session/destroy/", "/v1/agent/check/", "/v1/agent/service/")
"""The paths of the writes that keep a session or a service instance alive, or end it."""
CREATION_PATH = "/v1/session/create"
KEEPING_PATHS = ("/v1/session/renew/", *(f"/v1/agent/check/{verb}/" for verb in ("update", "pass", "warn", "fail")))
"""The paths of renewals and heartbeats, which the ID of the session or check follows."""


def _is_vital(call: Call) -> bool:
    """Returns whether a request is a renewal or a heartbeat, or gives up a lock, a session or a service instance."""
    return call.releases or (call.method == "PUT" and call.path.startswith(VITAL_PATHS))


class Pool[C]:
    """The idle connections of a client to one agent. It opens and closes none itself, and never makes a request wait.

    While the client has a session or sends heartbeats, the connection that was returned last is a *spare*, which only
    vital requests may take. The agent has accepted that connection already, so they get through even if it
    refuses all new ones. If the spare is taken or breaks, the next connection that is returned replaces it. The spare
    may be a program's only connection, so a program that gets nothing but refusals may now and then borrow it.

    Threads may share a pool. It has no lock: one that another thread holds during a fork would stay locked in the child
    forever. Instead, each change is a single operation on a list or dictionary.
    """

    def __init__(self, is_encrypted: bool = False) -> None:
        self._idle_seconds = HTTPS_IDLE_SECONDS if is_encrypted else IDLE_SECONDS
        self._leftover_seconds = HTTPS_IDLE_SECONDS if is_encrypted else 0.0
        self._idle: list[tuple[float, C]] = []
        """Each connection with the time of its return, the latest last. Broken ones come first."""
        self._kept_alive: dict[str, float] = {}
        """The IDs of the sessions and checks that need the spare, each with the time of its latest request."""
        self._swept_at = -math.inf
        """When the abandoned IDs were last removed from ``_kept_alive``."""
        self._keeps_spare = False
        self._had_spare = False
        """Whether a spare was kept since ``take_leftovers`` last noted the end of one."""
        self._has_leftovers = False
        """Whether the connections that ended sessions and registrations have needed are still open."""
        self._spare_ended_at = -math.inf
        self._refused_since = math.inf
        """When the agent first refused a connection after its latest response to an ordinary request."""
        self._loans = 0
        """How many more ordinary requests may borrow the spare. Blocking queries and background threads never do. Nor
        does any request of a watch: it retries without end, so it would take the spare again and again."""
        self._doubts_idle = False
        """Whether the latest renewal, heartbeat or release got no response. The next one then connects anew: a firewall
        that has silently dropped one connection has dropped the idle ones too, and a session has no time to try them
        all."""

    def take(self, call: Call, leave: int = 0) -> C | None:
        """Removes and returns a connection for a request. None means that the caller must open one.

        Recently used connections are preferred, so that unneeded ones stay idle and expire. An ordinary request leaves
        the spare connection and ``leave`` more in the pool; renewals, heartbeats and releases may take any.
        """
        is_vital = _is_vital(call)
        if not self._keeps_spare and call.path.startswith((CREATION_PATH, *KEEPING_PATHS)):
            self._keeps_spare = True
            # The spare is an extra connection, since the agent may refuse new ones to other requests later. A creation
            # leaves one in the pool anyway, as any ordinary request does.
            if is_vital:
                return None
        try:
            # Only a connection that is marked as broken will do, because it reconnects when it is used.
            if is_vital and self._doubts_idle:
                return self._idle.pop(0)[1] if self._idle[0][0] == -math.inf else None
            if self._loans > 0 and not (is_vital or leave or call.watches) and "index" not in dict(call.query):
                self._loans -= 1
                return self._idle.pop()[1]
            return self._idle.pop(-1 if is_vital else -1 - self._keeps_spare - leave)[1]
        except IndexError:
            return None

    def put(self, connection: C, call: Call, answer: Answer | None, now: float) -> None:
        """Takes a connection back after its request. ``answer`` is None if the request has failed.

        A connection that is broken, or that the agent has refused, does not become the spare. It connects again when it
        is used next.
        """
        if _is_vital(call):
            self._doubts_idle = answer is None
        elif answer is not None:
            self._refused_since = min(self._refused_since, now) if answer.status == 429 else math.inf
            if now >= self._refused_since + REFUSED_SECONDS:
                self._loans = LOANS
        if answer is None or answer.headers.get("connection", "").lower() == "close":
            self._idle.insert(0, (-math.inf, connection))
        else:
            self._idle.append((now, connection))
        self._track(call, answer, now)

    def _track(self, call: Call, answer: Answer | None, now: float) -> None:
        """Notes which session or check a request has begun, kept alive or ended, and whether any needs the spare."""
        if not self._kept_alive and call.path != CREATION_PATH and not _is_vital(call):
            return
        if call.path == CREATION_PATH and answer is not None:
            with suppress(ValueError, LookupError, TypeError):  # The body of an error has no ID.
                self._kept_alive[json.loads(answer.body)["ID"]] = now
        elif call.path.startswith(KEEPING_PATHS):
            self._kept_alive[call.path.split("/", 5)[-1]] = now
        elif call.path.startswith("/v1/session/destroy/"):
            self._kept_alive.pop(call.path.split("/", 4)[-1], None)
        elif call.path.startswith("/v1/agent/service/deregister/"):
            self._kept_alive.pop("service:" + call.path.split("/", 5)[-1], None)
        if now >= self._swept_at + TRIM_INTERVAL_SECONDS:  # A program may have thousands of sessions.
            self._swept_at = now
            for name, latest in self._kept_alive.copy().items():
                if latest < now - SPARE_SECONDS:
                    self._kept_alive.pop(name, None)
        self._had_spare |= self._keeps_spare
        self._keeps_spare = bool(self._kept_alive)

    def take_leftovers(self, now: float) -> Iterator[C]:
        """Removes and yields all connections but one, for the caller to close, once the spare has become unnecessary.

        With HTTPS, a program that takes locks in quick succession keeps them until it pauses, to save a handshake for
        each lock. A program with surplus connections has other uses for them, and leaves them to ``take_expired``.
        """
        if self._keeps_spare:
            return
        previous = self._spare_ended_at
        if self._had_spare:
            self._had_spare, self._has_leftovers, self._spare_ended_at = False, True, now
        if self._has_leftovers and previous <= now - self._leftover_seconds:
            self._has_leftovers = False
            with suppress(IndexError):
                while not self.has_surplus:
                    yield self._idle.pop(-2)[1]

    def take_unused_since(self, since: float) -> Iterator[C]:
        """Removes and yields the connections that were idle all the time after ``since``, except for the spare."""
        with suppress(IndexError):
            while len(self._idle) > self._keeps_spare and self._idle[0][0] <= since:
                yield self._idle.pop(0)[1]

    @property
    def has_surplus(self) -> bool:
        """Whether more than ``IDLE_KEPT`` connections are idle."""
        return len(self._idle) > IDLE_KEPT

    def take_expired(self, now: float) -> Iterator[C]:
        """Removes and yields the surplus connections that have been idle for too long, for the caller to close."""
        with suppress(IndexError):  # Other threads may empty the list meanwhile.
            while self.has_surplus and self._idle[0][0] <= now - self._idle_seconds:
                yield self._idle.pop(0)[1]

    def take_all(self) -> Iterator[C]:
        """Removes and yields all connections, for the caller to close."""
        with suppress(IndexError):
            while True:
                yield self._idle.pop()[1]
