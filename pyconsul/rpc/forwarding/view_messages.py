"""The messages with which a server keeps the materialized view of a client agent current (docs/design/clients.md).

A *barrier* is a numbered request to confirm that the view is as fresh as a read at the server would be.

| method | argument | replies |
|---|---|---|
| ``view.open`` | [id, node, ViewKey] | any number of ViewUpdate, then a failure. The call also acts as barrier 1 |
| ``view.barrier`` | [id, number of the barrier] | none; a later update confirms the barrier |
| ``view.close`` | id | none |
"""

import msgspec

from pyconsul.formats import FORMAT_5
from pyconsul.net.method import Method
from pyconsul.server.backend import ReadMode

VIEWED_PATH = "/v1/health/service/{service}"

VIEWS_MAX = 4096
"""The maximum number of materialized views per client agent."""
VIEW_BYTES_MAX = 32 * 1024 * 1024

UNSUITABLE = "unsuitable"
"""Failure kind: no view can serve this query, so another attempt would fail too."""
REPLACED = "replaced"
"""Failure kind: the server's state was replaced, so indexes may have gone back."""


class ViewKey(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The identity of a materialized view: queries with the same key share a view.

    ``parameters`` holds the query parameters that select instances, as they appear in the query string.
    """

    service: bytes
    parameters: tuple[tuple[bytes, bytes], ...]
    secret: bytes
    mode: ReadMode


class ViewUpdate(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """An update of a materialized view: the changed instances, and the query metadata at the time of sending.

    - ``rows`` holds the changes, encoded as in api/catalog/health_stream.py.
    - ``index`` is 0 while more rows must follow before the view may be read.
    - ``barrier`` is the latest confirmed barrier. The view has everything that a read would have had to see if it had
      reached the server together with that barrier.
    - ``default_query_seconds`` and ``max_query_seconds`` are the server's settings for blocking queries.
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
