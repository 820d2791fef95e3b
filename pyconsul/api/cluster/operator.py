"""Serves the Raft and autopilot endpoints below ``/v1/operator/``. See docs/operate/agents.md."""

import asyncio
from typing import Any

from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Read, Route, Write
from pyconsul.api.forwarding import OPERATOR, Forwarding
from pyconsul.api.schemas import ANY_OBJECT, DONE, ref
from pyconsul.codec.duration import SECOND, format_duration
from pyconsul.codec.fields import Reader
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.times import format_time
from pyconsul.errors import ApplyError, CallerError, DecodeError, detached
from pyconsul.model.autopilot import AUTOPILOT_REQUEST, DEFAULTS, AutopilotServer, AutopilotState
from pyconsul.model.server_health import LEFT_OUT_COPIES
from pyconsul.model.verification import Verification
from pyconsul.net.http.response import Response, json_response
from pyconsul.net.http.response_info import NO_INFO, with_warnings
from pyconsul.server.backend import ReadMode
from pyconsul.state.fsm.commands import AutopilotConfigSet
from pyconsul.state.last_backup import last_backup
from pyconsul.state.own_data import keeps_own_data, not_in_force

NEITHER = "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove"
BOTH = "Must specify only one of ?id or ?address"
NOT_INITIALIZED = "autopilot config not initialized yet"
NO_STATE = "Failed to get autopilot state: no state found"


# Raft


async def raft_configuration(call: Call) -> Response:
    """Lists the Raft peers. With ``?stale``, this server's own Raft configuration is used, so no leader is needed."""
    peers, _ = await call.at_server(call.api.consensus.raft_configuration(call.options.mode is ReadMode.STALE))
    servers = [
        {
            "ID": peer.id,
            "Node": peer.node,
            "Address": peer.address,
            "Leader": peer.leader,
            "ProtocolVersion": peer.protocol_version,
            "Voter": peer.voter,
            "LastIndex": peer.last_index,
        }
        for peer in peers
    ]
    config = call.api.config
    warnings = [not_in_force(config)] if keeps_own_data(config, call.api.consensus.store) else []
    warnings += call.api.backend.agent.gossip_warnings()
    body = {"Servers": servers, "Index": 0}  # Consul reports no index
    return json_response(body, info=with_warnings(NO_INFO, warnings))


def _one_peer(call: Call) -> None:
    by_id, by_address = "id" in call.query, "address" in call.query
    if not by_id and not by_address:
        raise CallerError(NEITHER)
    if by_id and by_address:
        raise CallerError(BOTH)


async def remove_peer(call: Call) -> Response:
    """Removes a server, named by ``id`` or ``address``, from the Raft configuration."""
    query = call.query
    await call.api.backend.operators.remove_peer(query.get("id") if "id" in query else None, query.get("address"))
    return Response(200)


async def transfer_leader(call: Call) -> Response:
    """Transfers leadership to the server ``id``, or to the most up-to-date healthy one."""
    await call.api.backend.operators.transfer_leadership(call.query.get("id"))
    return json_response({"Success": True})


async def verify(call: Call) -> Response:
    """Has the servers compare their states, and responds with the result without waiting for any repair."""
    return _verification(await call.api.backend.operators.verify())


def last_verification(call: Call) -> Response:
    """Reports the latest comparison of the servers' states that the leader has sent to this server.

    The request's consistency mode does not affect the result.
    """
    last = call.api.backend.operators.last_verification()
    if last is None:
        return json_response({"Status": "none", "Index": 0, "Time": None, "Servers": []})
    return _verification(last)


def _verification(result: Verification) -> Response:
    servers = [
        {
            "ID": server.id,
            "Node": server.node,
            "Status": server.status,
            "Tables": server.tables,
            "Detail": server.detail,
            "InService": server.in_service,
            "Copies": server.copies,
        }
        for server in result.servers
    ]
    time = format_time(result.at_ns // SECOND * SECOND)
    return json_response({"Status": result.status, "Index": result.index, "Time": time, "Servers": servers})


# Autopilot


async def autopilot_configuration(call: Call) -> Response:
    meta = await call.read()
    stored = call.api.consensus.store.autopilot.config
    if stored is None:
        missing = CallerError(NOT_INITIALIZED, 500)
        missing.forwarded = call.caller.is_forwarded(meta)
        raise detached(missing)
    return json_response(stored.serialize())


def parse_cas(text: str) -> int:
    try:
        return parse_uint(text)
    except DecodeError as error:
        raise CallerError(f"Error parsing cas value: {error}") from error


async def set_autopilot_configuration(call: Call) -> Response:
    """Replaces the autopilot configuration, and responds with whether it was written.

    With ``?cas``, it is written only if the stored ModifyIndex matches.
    """
    cas_index = parse_cas(call.query.get("cas")) if "cas" in call.query else -1
    try:
        written = await call.write(AutopilotConfigSet({**DEFAULTS, **call.fields}, cas_index))
    except ApplyError as error:
        raise CallerError(str(error), 500) from error
    return json_response(written)


async def autopilot_health(call: Call) -> Response:
    """Reports the health of all servers. The status is 429 instead of 200 if any of them is unhealthy."""
    state = await call.api.backend.operators.autopilot_state(call.options.mode is ReadMode.STALE)
    if state is None:
        return json_response({"Healthy": False, "FailureTolerance": 0, "Servers": None}, 429)
    servers = [_health_fields(server) | _problem_fields(state, server) for server in state.servers]
    if "warnings" in call.query:
        await asyncio.gather(*(_add_warnings(call, server) for server in servers))
    health: dict[str, Any] = {"Healthy": state.healthy, "FailureTolerance": state.failure_tolerance, "Servers": servers}
    if (backup := last_backup(call.api.consensus.store)) is not None:
        health["LastBackup"] = {"Time": backup.time, "Saved": backup.saved}
    return json_response(health, 200 if state.healthy else 429)


async def _add_warnings(call: Call, server: dict[str, Any]) -> None:
    found = await call.api.backend.operators.capacity_warnings(server["ID"], server["Address"])
    if copies := found.pop(LEFT_OUT_COPIES, ""):
        server["LeftOutCopies"] = copies
    if found:
        server["Warnings"] = [{"Kind": kind, "Reason": reason} for kind, reason in found.items()]


async def autopilot_state(call: Call) -> Response:
    state = await call.api.backend.operators.autopilot_state(call.options.mode is ReadMode.STALE)
    if state is None:
        raise CallerError(NO_STATE, 500)
    leader = [server.id for server in state.servers if server.leader]
    others = sorted(server.id for server in state.servers if server.voter and not server.leader)
    return json_response(
        {
            "Healthy": state.healthy,
            "FailureTolerance": state.failure_tolerance,
            "OptimisticFailureTolerance": state.failure_tolerance,
            "Servers": {server.id: _state_fields(server) | _problem_fields(state, server) for server in state.servers},
            "Leader": leader[0] if leader else "",
            "Voters": [*(server.id for server in state.servers if server.leader and server.voter), *others],
            **({"StoredData": state.stored.serialize()} if state.stored else {}),
        }
    )


def _problem_fields(state: AutopilotState, server: AutopilotServer) -> dict[str, Any]:
    """Returns the ``Problems`` field for a server's entry in an autopilot response.

    The field is omitted if the server has no problems, so that the entry has the same fields as in Consul.
    """
    problems = [
        {"Kind": each.kind, "Reason": each.reason, "Since": format_time(each.since_ns // SECOND * SECOND)}
        for each in state.problems.get(server.id, ())
    ]
    return {"Problems": problems} if problems else {}


def _health_fields(server: AutopilotServer) -> dict[str, Any]:
    return {
        "ID": server.id,
        "Name": server.name,
        "Address": server.address,
        "SerfStatus": server.node_status,
        "Version": server.version,
        "Leader": server.leader,
        "LastContact": format_duration(server.last_contact_ns),
        "LastTerm": server.last_term,
        "LastIndex": server.last_index,
        "Healthy": server.healthy,
        "Voter": server.voter,
        "StableSince": format_time(server.stable_since_ns // SECOND * SECOND),
    }


def _state_fields(server: AutopilotServer) -> dict[str, Any]:
    return {
        "ID": server.id,
        "Name": server.name,
        "Address": server.address,
        "NodeStatus": server.node_status,
        "Version": server.version,
        "LastContact": format_duration(server.last_contact_ns),
        "LastTerm": server.last_term,
        "LastIndex": server.last_index,
        "Healthy": server.healthy,
        "StableSince": format_time(server.stable_since_ns),
        "ReadReplica": server.read_replica,
        "Status": "leader" if server.leader else "voter" if server.voter else "non-voter",
        "Meta": server.meta,
        "DataFormat": server.format,
        "PyconsulVersion": server.release,
        "NodeType": "read-replica" if server.read_replica else "voter",
    }


_PEERS = "/v1/operator/raft"
_AUTOPILOT = "/v1/operator/autopilot"

_VERIFY = (verify, "Verifies that all servers have the same state", "operator:write", "", ref("Verification"))
_LONG = Forwarding(may_wait_long=True, for_operators=True, exempt_from_limits=True)

ROUTES = (
    Route(
        f"{_PEERS}/configuration",
        GET=Read(
            raft_configuration, "The Raft peers", "operator:read", response_schema=ANY_OBJECT, forwarding=OPERATOR
        ),
    ),
    Route(
        f"{_PEERS}/peer",
        DELETE=Write(
            remove_peer, "Removes a Raft peer", "operator:write", "id address", check=_one_peer, forwarding=OPERATOR
        ),
    ),
    Route(
        f"{_PEERS}/transfer-leader",
        POST=Write(transfer_leader, "Hands leadership on", "operator:write", "id", ANY_OBJECT, forwarding=OPERATOR),
    ),
    Route(
        f"{_PEERS}/verify",
        GET=Read(
            last_verification,
            "The result of the last verification",
            "operator:read",
            "",
            ref("Verification"),
            forwarding=OPERATOR,
        ),
        POST=Write(*_VERIFY, forwarding=_LONG),
        PUT=Write(*_VERIFY, forwarding=_LONG),
    ),
    Route(
        f"{_AUTOPILOT}/configuration",
        GET=Read(
            autopilot_configuration,
            "Autopilot's configuration",
            "operator:read",
            response_schema=ANY_OBJECT,
            forwarding=OPERATOR,
        ),
        PUT=Write(
            set_autopilot_configuration,
            "Replaces autopilot's configuration",
            "operator:write",
            "cas",
            DONE,
            Body(
                Reader(AUTOPILOT_REQUEST, go="api.AutopilotConfiguration"),
                error_prefix="Error parsing autopilot config: ",
            ),
            forwarding=OPERATOR,
        ),
    ),
    Route(
        f"{_AUTOPILOT}/health",
        GET=Read(
            autopilot_health,
            "The health of the servers",
            "operator:read",
            "warnings",
            response_schema=ANY_OBJECT,
            statuses={429: "A server is not healthy; the body is the same"},
            forwarding=OPERATOR,
        ),
    ),
    Route(
        f"{_AUTOPILOT}/state",
        GET=Read(
            autopilot_state,
            "Autopilot's view of the servers",
            "operator:read",
            response_schema=ANY_OBJECT,
            forwarding=OPERATOR,
        ),
    ),
)
