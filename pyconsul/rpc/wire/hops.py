"""How often a call was passed on: datacenters that take each other for the primary would do it for ever."""

from __future__ import annotations

from pyconsul.errors import CallerError

FIELD = "Hops"
"""The count's name in the arguments of a call. Servers of Consul pass over it."""
PARAMETER = "hops"
"""The same for endpoints."""
MOST = 3
"""The secondary datacenter that is asked, the one that is named, the primary."""


def one_more(hops: int) -> dict[str, int]:
    """The field for the next server. Raises CallerError."""
    if hops >= MOST:
        raise CallerError(
            "datacenters pass this on to each other: set the same primary_datacenter on the servers of all", 500
        )
    return {FIELD: hops + 1}
