"""Handles ``/v1/operator/top``: measures the load of one server or of all at once, and merges their reports."""

import asyncio
from contextlib import suppress

import msgspec

from pyconsul.api.call import Call
from pyconsul.api.endpoint import Read, Route
from pyconsul.api.forwarding import OPERATOR
from pyconsul.api.schemas import ANY_OBJECT, TEXT
from pyconsul.api.top.groupings import GROUPINGS, Groupings
from pyconsul.api.top.measurement import measure
from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, DecodeError, PyconsulError
from pyconsul.model.top import SECONDS_MAX, SECONDS_MIN, ServerLoad, TopOptions, TopReport
from pyconsul.net.http.response import Response, json_response


async def top(call: Call) -> Response:
    api, seconds, prefix = call.api, _seconds(call), call.query.raw("prefix")
    servers = await _servers(call)

    async def report_of(node: str, address: str) -> TopReport:
        options = TopOptions(seconds, prefix, with_state=(node, address) == servers[0])
        try:
            if not address:
                return await measure(api, call.effective_token, options)
            return await api.server.measure_server(address, call.effective_token, options)
        except PyconsulError as error:
            return TopReport(seconds, [ServerLoad(node, str(error))])

    reports = await asyncio.gather(*(report_of(*server) for server in servers))
    call.authorize()  # the token may have been revoked meanwhile
    return json_response(msgspec.to_builtins(_merged(reports, prefix)))


def _seconds(call: Call) -> float:
    text = call.query.get("duration") or "1s"
    with suppress(DecodeError):
        if SECONDS_MIN <= (seconds := parse_duration(text) / SECOND) <= SECONDS_MAX:
            return seconds
    raise CallerError(f"Invalid duration {quote(text)}: give one from 10ms to {SECONDS_MAX}s, such as 3s")


async def _servers(call: Call) -> list[tuple[str, str]]:
    """Returns the name and address of each server to measure.

    If the local server is among them, it comes first and has an empty address.
    """
    backend, wanted = call.api.backend, call.query.get("server")
    peers, _ = await call.api.consensus.raft_configuration(True)
    known = [(backend.node_name, ""), *((peer.node, peer.address) for peer in peers if peer.id != backend.node_id)]
    found = [server for server in known if wanted.lower() in ("", server[0].lower())]
    if not found:
        raise CallerError(f"Unknown server {quote(wanted)}: give one of {', '.join(sorted(dict(known)))}")
    return found


def _merged(reports: list[TopReport], prefix: bytes) -> TopReport:
    groupings = Groupings(prefix)
    for report in reports:
        for grouping in GROUPINGS:
            for row in report.by.get(grouping, ()):
                groupings.add(grouping, row, row)
    servers = sorted((server for report in reports for server in report.servers), key=lambda server: server.node)
    return msgspec.structs.replace(reports[0], servers=servers, by=groupings.heaviest())


ROUTES = (
    Route(
        "/v1/operator/top",
        GET=Read(
            top,
            "Who loads the servers, and what takes their memory",
            "operator:read",
            "duration prefix server",
            ANY_OBJECT,
            forwarding=OPERATOR,
            is_abortable=True,
            own_parameters={
                "duration": (TEXT, f"How long to measure: 1s by default, at most {SECONDS_MAX}s"),
                "prefix": (TEXT, "Group keys by the folder that follows this prefix"),
                "server": (TEXT, "Node name of the server to measure; all by default"),
            },
        ),
    ),
)
