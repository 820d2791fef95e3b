"""Serves ``/v1/internal/ui/health-summary`` and ``check-history``, which show what is failing, and since when.

Consul has neither endpoint. health_summary.py defines the terms. ``Since`` is when an outage began, or when a check got
its status. It is null if that time is not known, and always while ``RecordsTimes`` is false: before data format 5.
"""

from collections.abc import Callable, Sequence
from typing import Any

from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.call import Call
from pyconsul.api.catalog.health_summary import STATES, CheckTimes, HealthSummary, ServiceEffect, check_times
from pyconsul.api.chunked_json import chunked_object_response, encode_rows
from pyconsul.api.endpoint import Route, UiRead
from pyconsul.api.guards import filtered
from pyconsul.api.schemas import ANY_OBJECT, TEXT
from pyconsul.api.state_query import read_info
from pyconsul.codec import json
from pyconsul.codec.times import format_time
from pyconsul.errors import CallerError
from pyconsul.model.catalog import Check
from pyconsul.net.http.response import Response
from pyconsul.state.status_history import changes_in, key_of
from pyconsul.system.time_slices import in_batches


async def health_summary(call: Call) -> Response:
    await call.caller.time_slices.next()
    meta = await call.read()
    store, acl_filter = call.api.consensus.store, AclFilter(call.access)
    index = max(store.catalog.node_services_index, store.catalog.checks_index)
    summary = HealthSummary(store, acl_filter, _now_ms(call), call.query.get("service"), call.query.get("node"))
    for _ in summary.steps():
        await call.caller.time_slices.next()
    services = await _encode_items(call, summary.services, _serialize_effect)
    frame = b'{"RecordsTimes":%b,"Services":[%b],"Checks":[]}' % (json.encode(store.status_history.on), services)
    checks = encode_rows(summary.checks, _serialize_check)
    return chunked_object_response(frame, b"Checks", checks, acl_filter.report(read_info(index, meta)))


async def check_history(call: Call) -> Response:
    if not call.query.get("node"):
        raise CallerError("Missing node name: give it as ?node=NAME")
    await call.caller.time_slices.next()
    meta = await call.read()
    store, acl_filter, now_ms = call.api.consensus.store, AclFilter(call.access), _now_ms(call)
    checks: list[Check] = []
    of_node, index = store.catalog.checks_of_node(call.query.get("node")), store.catalog.checks_index
    rows = {
        check.check_id: store.status_history.checks.rows.get(key_of(check.node, check.check_id)) for check in of_node
    }
    for _ in in_batches(of_node, lambda some: checks.extend(acl_filter.rows(some))):
        await call.caller.time_slices.next()

    def serialize(check: Check) -> dict[str, Any]:
        changes = changes_in(rows[check.check_id])
        listed = [{"At": _time(each.at), "Status": each.status, "Registered": each.registered} for each in changes]
        return _serialize_check(check_times(check, changes, now_ms)) | {"Changes": listed}

    frame = json.encode({"RecordsTimes": store.status_history.on, "Checks": []})
    info = acl_filter.report(read_info(index, meta))
    return chunked_object_response(frame, b"Checks", encode_rows(checks, serialize), info)


async def _encode_items[T](call: Call, rows: Sequence[T], serialize: Callable[[T], Any]) -> bytes:
    """Encodes the rows as a JSON list without the enclosing brackets, yielding to the event loop between batches."""
    parts: list[bytes] = []
    for _ in in_batches(rows, lambda some: parts.append(json.encode(list(map(serialize, some)))[1:-1])):
        await call.caller.time_slices.next()
    return b",".join(parts)


def _now_ms(call: Call) -> int:
    return int(call.api.clock.wall() * 1000)


def _time(at_ms: int) -> str | None:
    return format_time(at_ms * 1_000_000) if at_ms else None


def _serialize_effect(effect: ServiceEffect) -> dict[str, Any]:
    counts = dict(zip(STATES, effect.counts, strict=True))
    return {"Name": effect.name, "Instances": sum(effect.counts), **counts, "Since": _time(effect.since)}


def _serialize_check(times: CheckTimes) -> dict[str, Any]:
    check, changes, flaps = times
    return {
        "Node": check.node,
        "CheckID": check.check_id,
        "Name": check.name,
        "ServiceID": check.service_id,
        "ServiceName": check.service_name if check.service_id else "",
        "Status": check.status,
        "Since": _time(changes[0].at) if changes else None,
        "Flapping": {"Changes": flaps, "Since": _time(changes[flaps - 1].at)} if flaps else None,
    }


NAMES = {"service": (TEXT, "Only what concerns this service"), "node": (TEXT, "Only what concerns this node")}
"""Here these parameters are names, whereas other endpoints take regular expressions."""

ROUTES = (
    Route(
        "/v1/internal/ui/health-summary",
        GET=UiRead(
            health_summary,
            "The services without a passing instance, the degraded ones, and the checks that fail or flap",
            "node:read service:read",
            "service node",
            ANY_OBJECT,
            guard=filtered,
            own_parameters=NAMES,
        ),
    ),
    Route(
        "/v1/internal/ui/check-history",
        GET=UiRead(
            check_history,
            "The recent changes of status of the checks on a node",
            "node:read service:read",
            "node",
            ANY_OBJECT,
            guard=filtered,
            own_parameters=NAMES,
        ),
    ),
)
