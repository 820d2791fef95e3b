"""Labels the calls of Consul's RPC, so that the load meter and the rate limit metrics can attribute them."""

from collections.abc import Callable
from contextlib import suppress

import msgpack

from pyconsul.api.call import Call
from pyconsul.api.load_meter import RPC, UNKNOWN_ROUTE, MeteredSlices, RequestLabel
from pyconsul.errors import CallerError, DecodeError
from pyconsul.peer_errors import remote_error
from pyconsul.rpc.consul.config_entries import argument_of
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.rpc.consul.handlers import HANDLERS, REQUEST
from pyconsul.rpc.consul.methods import METHODS, RpcBinding
from pyconsul.rpc.wire.calls import RpcCall

_METHOD_OF = {
    row.served_by: row.method for rows in METHODS.by_method.values() for row in rows if isinstance(row, RpcBinding)
}
_HEAD_BYTES_MAX = 4096


def operation_of(call: Call) -> str:
    """Returns the name of the Consul RPC method that corresponds to an API request, or its route if there is none."""
    route = call.access_rules.route
    with suppress(CallerError):  # An invalid request is left for its handler to reject.
        for binding in METHODS.by_endpoint.get(route, ()):
            if binding.forwards(call):
                return binding.method
    return _METHOD_OF.get(route, route)


def label_of(call: RpcCall, address: str) -> RequestLabel:
    """Returns the label under which the load meter counts an RPC call.

    The call is attributed to the HTTP route that serves it, like the same request from a pyconsul agent.
    """
    secret = ""
    try:
        argument = argument_of(call.argument)
        secret = argument.token
        if call.method == REQUEST and (endpoint := ENDPOINTS.get(argument.text("Endpoint"))):
            name = argument.data("Argument")
        else:
            request = METHODS.serving(call.method, argument).decode_request(argument)
            endpoint, name = ENDPOINTS[request.endpoint], request.argument
    except CallerError, DecodeError, RecursionError:
        return RequestLabel(RPC, address, "", secret, call.method if call.method in HANDLERS else UNKNOWN_ROUTE)
    return endpoint.label(RPC, address, "", secret, name)


def counting(
    done: Callable[[bytes | bytearray], None], time_slices: MeteredSlices
) -> Callable[[bytes | bytearray], None]:
    """Wraps the reply callback ``done``, so that the load meter records the size and any error of the reply."""

    def count(reply: bytes | bytearray) -> None:
        time_slices.count_sent(len(reply))
        head = msgpack.Unpacker(read_size=_HEAD_BYTES_MAX, unicode_errors="replace")
        head.feed(reply[:_HEAD_BYTES_MAX])
        if error := next(head, {"Error": "too long to read"})["Error"]:
            time_slices.meter.count_error(time_slices.label, remote_error(error).status)
        done(reply)

    return count
