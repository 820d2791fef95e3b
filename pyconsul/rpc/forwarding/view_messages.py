"""The messages with which a server keeps the materialized view of a client agent current (docs/design/clients.md).

| method | argument | replies |
|---|---|---|
| ``view.open`` | [id, node, ViewKey] | any number of ViewUpdate, then a failure. It is also barrier 1 |
| ``view.barrier`` | [id, number of the barrier] | none; a later update confirms it |
| ``view.close`` | id | none |
"""

from __future__ import annotations

import msgspec

from pyconsul.formats import FORMAT_5
from pyconsul.net.method import Method
from pyconsul.server.backend import ReadMode

VIEWED_PATH = "/v1/health/service/{service}"

VIEWS_MAX = 4096
"""Of one client agent."""
VIEW_BYTES_MAX = 32 * 1024 * 1024

UNSUITABLE = "unsuitable"
"""Failure kind: no view can serve this query, so another attempt would fail too."""
REPLACED = "replaced"
"""Failure kind: the server's state was replaced, so indexes may have gone back."""


class ViewKey(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What equal queries have in common. ``parameters``: those that select instances, as in the query string."""

    service: bytes
    parameters: tuple[tuple[bytes, bytes], ...]
    secret: bytes
    mode: ReadMode


class ViewUpdate(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Changes of instances, and what a read at the server would have reported when they were sent.

    - ``rows``: as in api/catalog/health_stream.py.
    - ``index``: 0 while more rows must follow before the view may be read.
    - ``barrier``: the view has all that a read must see which arrived with this barrier.
    - ``default_query_seconds``, ``max_query_seconds``: the server's settings.
    """

    rows: bytes
    index: int
    barrier: int
    known_leader: bool
    last_contact_ms: int
    default_query_seconds: float
    max_query_seconds: float


VIEW_OPEN = Method[tuple[int, str, ViewKey], ViewUpdate]("view.open", FORMAT_5)
VIEW_BARRIER = Method[tuple[int, int], None]("view.barrier", FORMAT_5)
VIEW_CLOSE = Method[int, None]("view.close", FORMAT_5)
