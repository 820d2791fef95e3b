"""The connection pool of both transports: decides which connection a request gets, and which idle ones to close.

An agent limits the connections of one address, and all programs of a host share that address. Consul's default limit is
200. So a client must not hoard connections, and must not let its own requests use up those that keep its locks and
registrations alive.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import suppress
from typing import Generic, TypeVar

from pyconsul.client.http.client import Answer
from pyconsul.client.transport import Call

C = TypeVar("C")

IDLE_KEPT = 4
"""How many idle connections to an agent stay open when the load has passed."""
IDLE_SECONDS = 2.0
"""How long the idle connections beyond ``IDLE_KEPT`` stay open. A steady load reuses them sooner."""
TRIM_INTERVAL_SECONDS = 0.5
"""How often a transport looks for connections to close, while it has more idle ones than ``IDLE_KEPT``."""

VITAL_PATHS = ("/v1/session/renew/", "/v1/session/destroy/", "/v1/agent/check/", "/v1/agent/service/")
"""The paths of the writes that keep a session or a service instance alive, or end it."""


def _is_vital(call: Call) -> bool:
    """Returns whether a request is a renewal or a heartbeat, or gives up a lock, a session or a service instance."""
    return call.releases or (call.method == "PUT" and call.path.startswith(VITAL_PATHS))


class Pool(Generic[C]):
    """The idle connections of a client to one agent. It opens and closes none itself, and never makes a request wait.

    Once the client has a session or a registration, the connection that was returned last is a *spare*, which only
    vital requests may take. The agent has accepted that connection already, so they get through even if it
    refuses all new ones. If the spare is taken or breaks, the next connection that is returned replaces it.

    Threads may share a pool. It has no lock: one that another thread holds during a fork would stay locked in the child
    forever. Instead, each change is a single operation on a list.
    """

    def __init__(self) -> None:
        self._idle: list[tuple[float, C]] = []
        """Each connection with the time of its return, the latest last. Broken ones come first."""
        self._keeps_spare = False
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
        if not self._keeps_spare and (is_vital or call.path == "/v1/session/create"):
            self._keeps_spare = True
            # The spare is opened as an extra connection, since the agent may refuse new ones to other requests later.
            return None
        try:
            # Only a connection that is marked as broken will do, because it reconnects when it is used.
            if is_vital and self._doubts_idle:
                return self._idle.pop(0)[1] if self._idle[0][0] == -math.inf else None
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
        if answer is None or answer.headers.get("connection", "").lower() == "close":
            self._idle.insert(0, (-math.inf, connection))
        else:
            self._idle.append((now, connection))

    @property
    def has_surplus(self) -> bool:
        """Whether more than ``IDLE_KEPT`` connections are idle."""
        return len(self._idle) > IDLE_KEPT

    def take_expired(self, now: float) -> Iterator[C]:
        """Removes and yields the surplus connections that have been idle for too long, for the caller to close."""
        with suppress(IndexError):  # Other threads may empty the list meanwhile.
            while self.has_surplus and self._idle[0][0] <= now - IDLE_SECONDS:
                yield self._idle.pop(0)[1]

    def take_all(self) -> Iterator[C]:
        """Removes and yields all connections, for the caller to close."""
        with suppress(IndexError):
            while True:
                yield self._idle.pop()[1]
