"""Limits how often a call is forwarded. Two datacenters that each name the other as primary would loop forever."""

from pyconsul.errors import CallerError

FIELD = "Hops"
"""The hop count's field in a call's argument. Consul's servers ignore it."""
PARAMETER = "hops"
"""The query parameter that passes the hop count to an endpoint."""
HOPS_MAX = 3
"""The hop limit. The longest valid route has three datacenters: the secondary that got the request, the datacenter that
the request names, and the primary."""


def next_hop(hops: int) -> dict[str, int]:
    """Returns the incremented hop count, as a field for the forwarded call. Raises CallerError at the limit."""
    if hops >= HOPS_MAX:
        raise CallerError(
            "datacenters pass this on to each other: set the same primary_datacenter on the servers of all", 500
        )
    return {FIELD: hops + 1}
