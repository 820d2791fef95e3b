"""Applies the load meter and the request limits to the methods of pyconsul's RPC that no endpoint serves."""

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from pyconsul.api.context import Api
from pyconsul.api.dns_accounting import subject_of_question
from pyconsul.api.load_meter import RPC, LoadMeter, RequestLabel
from pyconsul.api.request_limits import EXEMPT, READ, WRITE, RequestLimits
from pyconsul.errors import CallerError, DecodeError
from pyconsul.net.connection import FrameConnection
from pyconsul.net.method import Method
from pyconsul.net.rpc import ConnectedHandler, Reply, RpcFailure, RpcServer
from pyconsul.peer_errors import remote_error
from pyconsul.rpc.forwarding.anti_entropy import CLIENT_APPLY, CLIENT_CATALOG
from pyconsul.rpc.forwarding.ca import CLIENT_CERTIFY
from pyconsul.rpc.forwarding.dns import CLIENT_DNS
from pyconsul.rpc.forwarding.tokens import CLIENT_TOKEN
from pyconsul.server.peer_rpc.rpc_methods import APPLY, APPLY_IF, RENEW_SESSION, RENEW_SESSION_IF
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.state.fsm import commands

_OPERATIONS = {
    "KV": "KVS.Apply", "Session": "Session.Apply", "Register": "Catalog.Register", "Deregister": "Catalog.Deregister",
    "Txn": "Txn.Apply", "ConfigEntrySet": "ConfigEntry.Apply", "ConfigEntryDelete": "ConfigEntry.Delete",
    "PreparedQuery": "PreparedQuery.Apply", "Coordinate": "Coordinate.Update",
}  # fmt: skip
"""The Consul RPC method that corresponds to each Raft command, keyed by the prefix of the command's class name."""
_EXEMPT_COMMANDS = (commands.AutopilotConfigSet, commands.RestorePiece, commands.RestoreEnd)


def account_for_calls(rpc: RpcServer, api: Api) -> None:
    """Wraps the RPC handlers with rate limiting and load metering. Call it after they have been registered.

    A write that a follower forwards is metered at the follower. Token resolution is not rate-limited, because a client
    agent that cannot resolve tokens would refuse the heartbeats of its TTL checks.
    """
    limited: dict[Method[Any, Any], Callable[[Any], tuple[str, str]]] = {
        APPLY: _limit_of_command,
        RENEW_SESSION: lambda _: (WRITE, "Session.Renew"),
        APPLY_IF: lambda argument: _limit_of_command(argument.data),
        RENEW_SESSION_IF: lambda _: (WRITE, "Session.Renew"),
        CLIENT_APPLY: lambda argument: _limit_of_command(argument[1]),
        CLIENT_CATALOG: lambda _: (READ, "Catalog.NodeServiceList"),
        CLIENT_CERTIFY: lambda _: (WRITE, "ConnectCA.Sign"),
    }
    for method, limit_of in limited.items():
        rpc.wrap(method, partial(_limited, api.request_limits, limit_of))
    metered: dict[Method[Any, Any], Callable[[str, Any], RequestLabel]] = {
        CLIENT_APPLY: lambda address, given: RequestLabel(RPC, address, "", given[0], "anti-entropy write"),
        CLIENT_CATALOG: lambda address, given: RequestLabel(RPC, address, given[1], given[0], "anti-entropy read"),
        CLIENT_TOKEN: lambda address, secret: RequestLabel(RPC, address, "", secret, "token resolution"),
        CLIENT_CERTIFY: lambda address, given: RequestLabel(RPC, address, "", given[0], "ConnectCA.Sign"),
        CLIENT_DNS: lambda address, given: RequestLabel(
            RPC, address, given.node, given.secret, *subject_of_question(given.name, given.type, given.settings)
        ),
    }
    for method, label_of in metered.items():
        rpc.wrap(method, partial(_metered, api.meter, label_of))


def _limit_of_command(data: bytes) -> tuple[str, str]:
    try:
        kind = type(commands.decode(data))
    except DecodeError, RecursionError:  # A malformed command is left for the handler to reject.
        return EXEMPT, ""
    operation = next((each for start, each in _OPERATIONS.items() if kind.__name__.startswith(start)), kind.__name__)
    return EXEMPT if kind in _EXEMPT_COMMANDS else WRITE, operation


def _limited(
    limits: RequestLimits, limit_of: Callable[[Any], tuple[str, str]], handler: ConnectedHandler[Any],
    connection: FrameConnection, argument: Any, reply: Reply,
) -> None:  # fmt: skip
    if limits.is_on:
        try:
            limits.admit(*limit_of(argument))
        except CallerError as error:
            send_reply(reply, error)
            return
    handler(connection, argument, reply)


def _metered(
    meter: LoadMeter, label_of: Callable[[str, Any], RequestLabel], handler: ConnectedHandler[Any],
    connection: FrameConnection, argument: Any, reply: Reply,
) -> None:  # fmt: skip
    if not meter.is_on:
        handler(connection, argument, reply)
        return
    label = label_of(connection.address, argument)

    def count(failure: RpcFailure | None, result: bytes) -> None:
        meter.load_of(label).bytes_out += len(result)
        if failure is not None:
            meter.count_error(label, remote_error(failure.text).status)
        reply(failure, result)

    meter.count_request(label, len(msgspec.msgpack.encode(argument)))
    meter.run(label, handler, connection, argument, count)
