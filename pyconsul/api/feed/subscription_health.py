"""Ends subscriptions when this server is unhealthy or isolated, so that subscribers move to another server.

See docs/design/change-feed.md, "At a sick server".
"""

import asyncio
import math
from collections.abc import Callable

from pyconsul.api.context import Api
from pyconsul.api.feed.subscriber import SentAwayError
from pyconsul.errors import NoLeaderError
from pyconsul.server.backend import ReadMode

ISOLATED_SECONDS = 30.0
"""How often a server without a leader checks whether the other servers have a quorum without it.

Gossip detects dead servers in less time than this.
"""
SETTLED_SECONDS = 5.0
"""The minimum age of a subscription that an isolated server ends.

Younger subscriptions are kept, because Consul's agents report an error after a second failure in a row.
"""

ISOLATED = "this server is cut off from the other servers"


class SubscriptionHealth:
    """A watcher of this server's health on behalf of all subscriptions.

    When subscriptions may have to end, it calls ``wake``, which makes each of them call ``refusal``.
    """

    def __init__(self, api: Api, wake: Callable[[], None]) -> None:
        self._api = api
        self._wake = wake
        self._unwatch: Callable[[], None]
        self._timer: asyncio.TimerHandle | None = None
        self._keeps_from = -math.inf
        """The cutoff for an isolated server: subscriptions that began earlier end, even if they allow stale data."""

    def start(self) -> None:
        self._unwatch = self._api.consensus.health.watch(self._on_change)
        self._on_change()

    def stop(self) -> None:
        self._unwatch()
        self._keep_all()

    def refusal(self, mode: ReadMode, began: float) -> SentAwayError | None:
        """Returns the error with which a subscription must end, or None if it may continue.

        ``began`` is the monotonic time at which the subscription started.
        """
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
        """Returns whether gossip shows a majority of the servers alive, not counting this server.

        Gossip can tell even if the other servers are unreachable from here, because client agents relay it.
        """
        backend = self._api.backend
        servers = backend.agent.members(False, "consul")
        alive = sum(server.alive and server.tags.get("id") != backend.node_id for server in servers)
        return 2 * alive > len(backend.consensus.peer_addresses())
