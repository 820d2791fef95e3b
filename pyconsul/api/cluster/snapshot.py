"""``/v1/snapshot``: saves and restores snapshot archives."""

from pyconsul.api.call import Call
from pyconsul.api.endpoint import STREAM, Read, Route, Write
from pyconsul.api.errors import error_response
from pyconsul.api.forwarding import Forwarding
from pyconsul.api.state_query import read_info
from pyconsul.api.warnings import logged_warnings
from pyconsul.errors import ApplyError, CallerError, DecodeError, RetryError
from pyconsul.net.http.response import Response, StreamedResponse

HEAD = b"Content-Type: application/x-gzip\r\n"


async def save(call: Call) -> Response:
    archives = await call.api.backend.archives(call.caller.time_slices)
    saved = await call.at_server(archives.save(call.options.mode))
    return StreamedResponse(pieces=saved.pieces, head=HEAD, info=read_info(saved.last_index, saved.meta))


async def restore(call: Call) -> Response:
    if "stale" in call.query:
        raise CallerError("stale not allowed for restore", 500)
    archives = await call.api.backend.archives(call.caller.time_slices)
    try:
        warnings = await archives.restore(call.pieces(), call.api.config)
    except DecodeError as error:
        raise CallerError(str(error), 500) from error
    except (ApplyError, RetryError) as error:
        return error_response(call.caller.from_server(error))
    return Response(200, info=logged_warnings("the restored snapshot", warnings))


_LONG = Forwarding(may_wait_long=True, exempt_from_limits=True)

ROUTES = (
    Route(
        "/v1/snapshot",
        GET=Read(save, "The whole state as an archive, as Consul has it", "acl:write", forwarding=_LONG),
        PUT=Write(
            restore, "Replaces the whole state by that of an archive", "acl:write", body=STREAM, forwarding=_LONG
        ),
    ),
)
