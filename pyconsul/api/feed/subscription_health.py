"""When the health of this server ends subscriptions (docs/design/change-feed.md, "At a sick server")."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable

from pyconsul.api.context import Api
from pyconsul.api.feed.subscriber import SentAwayError
from pyconsul.errors import NoLeaderError
from pyconsul.server.backend import ReadMode

ISOLATED_SECONDS = 30.0
"""How often a server without a leader looks whether the others can have one. Gossip finds dead ones in less."""
SETTLED_SECONDS = 5.0
"""A younger subscription is not sent away then: Consul's agents report the second failure in a row."""

ISOLATED = "this server is cut off from the other servers"


class SubscriptionHealth:
    """One watcher for all subscriptions. ``wake`` makes each of them ask ``refusal`` in its turn."""

    def __init__(self, api: Api, wake: Callable[[], None]) -> None:
        self._api = api
        self._wake = wake
        self._unwatch: Callable[[], None]
        self._timer: asyncio.TimerHandle | None = None
        self._keeps_from = -math.inf
        """Subscriptions that began earlier must leave, even if they allow stale data."""

    def start(self) -> None:
        self._unwatch = self._api.consensus.health.watch(self._on_change)
        self._on_change()

    def stop(self) -> None:
        self._unwatch()
        self._keep_all()

    def refusal(self, mode: ReadMode, began: float) -> SentAwayError | None:
        """Why a subscription that began at this monotonic time must end; None if it may go on."""
        error = self._api.consensus.health.refusal(mode)
        if error is not None:
            return SentAwayError(str(error))
        return SentAwayError(f"{NoLeaderError()}: {ISOLATED}") if began < self._keeps_from else None

    def _on_change(self) -> None:
        consensus = self._api.consensus
        refuses = consensus.health.refusal(ReadMode.DEFAULT) is not None
        if refuses:
            self._wake()
        if not refuses or consensus.leader_address():
            self._keep_all()
        elif self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(ISOLATED_SECONDS, self._on_timer)

    def _keep_all(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._keeps_from = None, -math.inf

    def _on_timer(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(ISOLATED_SECONDS, self._on_timer)
        if self._others_are_a_majority():
            self._keeps_from = self._api.clock.monotonic() - SETTLED_SECONDS
            self._wake()

    def _others_are_a_majority(self) -> bool:
        """By gossip, which also reaches them through client agents."""
        backend = self._api.backend
        servers = backend.agent.members(False, "consul")
        alive = sum(server.alive and server.tags.get("id") != backend.node_id for server in servers)
        return 2 * alive > len(backend.consensus.peer_addresses())
