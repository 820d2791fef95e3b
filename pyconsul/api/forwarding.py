"""Defines the rules by which an endpoint's requests are forwarded to a server, the leader or another datacenter."""

import msgspec


class Forwarding(msgspec.Struct, frozen=True, kw_only=True):
    """An endpoint's rules for forwarding, retrying and rate-limiting its requests.

    The defaults suit an endpoint that reads or changes the cluster's state.
    """

    repeatable: bool = False
    """Whether a request may be retried even if a server may have executed it. GET and HEAD need not declare this."""

    optimistic: bool = False
    """Whether a follower may authorize a request without catching up, because the leader checks the write again.

    The handler must make only one write, and finish all its checks before it returns, since a deferred response is
    treated as the result of that write. See optimistic.py.
    """

    may_wait_long: bool = False
    """Whether a request has no timeout, because its duration grows with the size of the state.

    Blocking queries need not declare this.
    """

    needs_leader: bool = True
    """Whether an unhealthy server forwards or refuses a request. If False, every server answers it itself."""

    for_operators: bool = False
    """Whether the endpoint is used to diagnose or repair servers.

    If so, ``?stale`` returns a server's own view even if it is unhealthy, and a CPU-starved server still responds.
    """

    exempt_from_limits: bool = False
    """Whether requests are exempt from the rate limits in ``limits.request_limits``."""


ORDINARY = Forwarding()
OPTIMISTIC = Forwarding(optimistic=True)
UNLIMITED = Forwarding(exempt_from_limits=True)
ALWAYS_SERVED = Forwarding(needs_leader=False, exempt_from_limits=True)
OPERATOR = Forwarding(for_operators=True, exempt_from_limits=True)
"""The rules for operator endpoints, which have no rate limit because they are needed most during an overload."""
