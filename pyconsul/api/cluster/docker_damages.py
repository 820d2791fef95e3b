"""``/v1/internal/ui/docker-damages``: finds damaged Docker networks, for the web UI (docs/design/docker.md).

Consul has no such endpoint. To repair a damage, a client sends one transaction with an operation for each of its
``Changes``, with the change's ``Key``, ``Index`` and ``Flags``: ``cas`` with ``After`` as the value, or ``delete-cas``
if ``After`` is null. The transaction also has a ``check-not-exists`` for each key in ``Absent``.
"""

import asyncio
from typing import TYPE_CHECKING

from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route, UiRead
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.api.state_query import read_info
from pyconsul.codec.duration import SECOND
from pyconsul.net.http.response import Response, json_response
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.system.work_thread import WorkThread

if TYPE_CHECKING:
    from pyconsul.docker.scan import Scan

_scanning = WorkThread("docker_networks")


def _may_read_prefix(call: Call) -> None:
    """Requires read permission on every key under the prefix, because hidden keys would look like damage."""
    call.access.require("key_prefix:read", _prefix(call))


def _prefix(call: Call) -> str:
    return call.query.get("prefix") or "docker/"


async def damages(call: Call) -> Response:
    """Lists the inconsistencies in the network records that Docker keeps in the KV store.

    If the first scan finds none, the response is immediate. Otherwise a second scan follows after ``?wait``, and only
    the inconsistencies in both scans are reported. ``?prefix`` is the key prefix up to and including ``docker/``.
    """
    from pyconsul.docker.rules import SCAN_INTERVAL_SECONDS, find_damages
    from pyconsul.docker.scan import NETWORK_KEYS

    options = call.options
    root = _prefix(call) + NETWORK_KEYS
    before, meta = await _read_networks(call, options.mode, root)
    found = await _scanning.run(find_damages, before, before)
    if found:
        await asyncio.sleep(options.wait_ns / SECOND or SCAN_INTERVAL_SECONDS)
        now, meta = await _read_networks(call, options.mode, root)
        found = await _scanning.run(find_damages, before, now)
    return json_response(found, info=read_info(call.api.consensus.store.kv.index_of_prefix(root.encode()), meta))


async def _read_networks(call: Call, mode: ReadMode, root: str) -> tuple[Scan, ReadMeta]:
    from pyconsul.docker.scan import Scan

    meta = await call.read(mode)
    return await _scanning.run(Scan, root, call.api.consensus.store.kv.under(root.encode())), meta


ROUTES = (
    Route(
        "/v1/internal/ui/docker-damages",
        GET=UiRead(
            damages,
            "Lists what is damaged in the networks that Docker keeps here, with the cures, for the web UI",
            "key:read",
            "prefix wait",
            response_schema=list_of(ANY_OBJECT),
            guard=_may_read_prefix,
        ),
    ),
)
