"""``/v1/snapshot``: saves and restores snapshot archives."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyconsul.api.call import Call
from pyconsul.api.context import Api
from pyconsul.api.endpoint import STREAM, Read, Route, Write
from pyconsul.api.state_query import read_head
from pyconsul.api.warning_head import warning_head
from pyconsul.errors import CallerError, DecodeError
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.system.lazy_import import import_in_thread

if TYPE_CHECKING:
    from pyconsul.server.archives import Archives

HEAD = b"Content-Type: application/x-gzip\r\n"


async def _archives(api: Api) -> Archives:
    await import_in_thread("pyconsul.server.archives")
    from pyconsul.server.archives import Archives

    return Archives(api.consensus, api.clock, api.time_slices)


async def save(call: Call) -> Response:
    saved = await (await _archives(call.api)).save(call.options.mode)
    return StreamedResponse(pieces=saved.pieces, head=HEAD + read_head(saved.last_index, saved.meta))


async def restore(call: Call) -> Response:
    if "stale" in call.query:
        raise CallerError("stale not allowed for restore", 500)
    try:
        warnings = await (await _archives(call.api)).restore(call.pieces(), call.api.config)
    except DecodeError as error:
        raise CallerError(str(error), 500) from error
    return Response(200, head=warning_head("the restored snapshot", warnings))


ROUTES = (
    Route(
        "/v1/snapshot",
        GET=Read(save, "The whole state as an archive, as Consul has it", "acl:write"),
        PUT=Write(restore, "Replaces the whole state by that of an archive", "acl:write", body=STREAM),
    ),
)
