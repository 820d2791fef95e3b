"""Limits how often a call is forwarded. Two datacenters that each name the other as primary would loop forever."""

from __future__ import annotations

from pyconsul.errors import CallerError

FIELD = "Hops"
"""The hop count's field in a call's argument. Consul's servers ignore it."""
PARAMETER = "hops"
"""Its query parameter for endpoints."""
HOPS_MAX = 3
"""The longest valid route: the secondary datacenter that got the request, the one named in it, the primary."""


def next_hop(hops: int) -> dict[str, int]:
    """The field to send to the next server. Raises CallerError at the limit."""
    if hops >= HOPS_MAX:
        raise CallerError(
            "datacenters pass this on to each other: set the same primary_datacenter on the servers of all", 500
        )
    return {FIELD: hops + 1}
