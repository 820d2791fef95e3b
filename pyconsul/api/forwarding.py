"""What an endpoint declares about forwarding its requests: to a server, to the leader, or to another datacenter."""

from __future__ import annotations

import msgspec


class Forwarding(msgspec.Struct, frozen=True, kw_only=True):
    """The defaults suit an endpoint that reads or changes the cluster's state."""

    repeatable: bool = False
    """It may be sent again although a server may have executed it. GET and HEAD need not declare that."""

    optimistic: bool = False
    """A follower authorizes the request without catching up, and the leader checks its one write again (optimistic.py).

    The handler must make all its checks before it returns: a deferred response is taken for the result of the write.
    """

    may_wait_long: bool = False
    """It takes as long as the state is large, so it has no timeout. Blocking queries need not declare that."""

    needs_leader: bool = True
    """A sick server forwards or refuses it. False: every server answers it itself."""

    for_operators: bool = False
    """It diagnoses or repairs servers: ``?stale`` gets even a sick server's own view, and a starved one serves it."""

    exempt_from_limits: bool = False
    """``limits.request_limits`` does not apply."""


ORDINARY = Forwarding()
OPTIMISTIC = Forwarding(optimistic=True)
UNLIMITED = Forwarding(exempt_from_limits=True)
ALWAYS_SERVED = Forwarding(needs_leader=False, exempt_from_limits=True)
OPERATOR = Forwarding(for_operators=True, exempt_from_limits=True)
"""An operator needs these most when the limits are exhausted."""
