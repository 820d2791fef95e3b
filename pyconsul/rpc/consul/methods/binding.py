"""A row of the method table: one RPC method bound to one endpoint, in both directions."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from pyconsul.api.call import Call
from pyconsul.errors import CallerError
from pyconsul.net.http.response import Response
from pyconsul.rpc.consul.endpoints import ENDPOINTS, EndpointRequest
from pyconsul.rpc.consul.methods.mappings import FieldMap, Fields, read_options, text
from pyconsul.rpc.consul.methods.render import Respond
from pyconsul.rpc.consul.shapes import Shape, same
from pyconsul.rpc.wire.argument import Argument

COMMON_PARAMETERS = frozenset(("dc", "stale", "consistent", "max_stale", "index", "wait", "cached"))
"""The query parameters that every forwarded call supports without a mapping. ``cached`` is always a cache miss."""

_FILTER = text("filter", "Filter")
_OPTIONS = FieldMap(decode=read_options, into="options")


class RpcBinding:
    """A row of the method table, which binds an RPC method to an API endpoint.

    It serves incoming calls with the endpoint, and forwards HTTP requests to other datacenters as calls. ``mappings``
    translate between the call's argument and the HTTP request. The mappings for ``filter`` and the read options are
    added automatically if the endpoint declares those parameters.

    These options apply to serving a call:

    - ``served_by`` is the endpoint that serves calls, if that is not ``endpoint``, whose requests are forwarded.
    - ``field`` is the reply's field that holds the endpoint's result. If it is empty, the result's own fields go into
      the reply, beside the query metadata. If it is None, the result is the whole reply.
    - ``join`` builds the reply from the result and the query metadata, where ``field`` is not enough.
    - ``shape`` converts the result, or each item of a list, from JSON to its RPC form. A handler that encodes
      MessagePack itself (``Call.body_format``) needs no ``shape``, but must have a ``field``.
    - ``may_miss`` makes a 404 an empty result instead of an error.
    - ``request_limit`` overrides which of the rate limits applies.
    - ``error_for_404`` is the error message for a 404, if Consul words it differently in RPC than over HTTP.

    These options apply to forwarding a request:

    - ``respond`` builds the HTTP response from the reply. If it is None, the row only serves calls.
    - ``on_error`` builds the HTTP response from an error.
    - ``repeatable`` allows a retry at the next server even after a server has received the call. It is implied for
      every GET, and for endpoints that declare it.
    - ``pack`` encodes the argument from its fields, for methods whose argument is not a map.
    """

    def __init__(
        self,
        method: str,
        endpoint: str,
        *mappings: FieldMap,
        served_by: str = "",
        field: str | None = None,
        join: Callable[[Any, Fields], Any] | None = None,
        shape: Shape = same,
        may_miss: bool = False,
        request_limit: str | None = None,
        error_for_404: str = "",
        respond: Respond | None = None,
        on_error: Callable[[Call, CallerError], Response] = Call.failed,
        repeatable: bool = False,
        pack: Callable[[Fields], Any] = dict,
    ) -> None:
        self.method, self.endpoint, self.served_by = method, endpoint, served_by or endpoint
        self.field, self.join, self.shape, self.may_miss = field, join, shape, may_miss
        self.error_for_404 = error_for_404
        self.respond, self.on_error, self.pack = respond, on_error, pack
        served = ENDPOINTS[self.served_by]
        self.forwarding = served.declared.forwarding
        self.request_limit = served.request_limit if request_limit is None else request_limit
        self.repeatable = repeatable or self.forwarding.repeatable or endpoint.startswith("GET ")
        self.primary_may_serve = False
        self.declared = {*ENDPOINTS[endpoint].declared.parameters, *served.declared.parameters}
        implied = [mapping for name, mapping in (("filter", _FILTER), ("stale", _OPTIONS)) if name in self.declared]
        self.mappings = (*implied, *mappings)
        self._conditions = [each.serves for each in self.mappings if each.serves]
        self._query = [each.decode for each in self.mappings if each.decode and each.into == "query"]
        self._parts = [(each.into, each.decode) for each in self.mappings if each.decode and each.into != "query"]

    def serves(self, argument: Argument) -> bool:
        for holds in self._conditions:  # noqa: SIM110 - on the path of every call, and faster than all()
            if not holds(argument):
                return False
        return True

    def decode_request(self, argument: Argument) -> EndpointRequest:
        """Converts the argument of an incoming call to a request for the endpoint. Raises DecodeError."""
        query: list[tuple[str, str]] = []
        for decode in self._query:
            query += decode(argument)
        parts: Fields = {"query": tuple(query)}
        for into, decode in self._parts:
            parts[into] = decode(argument)
        return EndpointRequest(self.served_by, **parts)

    def forwards(self, call: Call) -> bool:
        return all(each.forwards(call) for each in self.mappings if each.forwards)

    def encode_request(self, call: Call) -> Fields:
        """Converts an HTTP request to the argument of a call. Raises CallerError.

        The fields that all calls have, such as the token and the datacenter, are left to the caller.
        """
        argument: Fields = {}
        for mapping in self.mappings:
            for field, value in (mapping.encode(call) if mapping.encode else {}).items():
                *outer, name = field.split(".")
                record = argument
                for step in outer:
                    record = record.setdefault(step, {})
                record[name] = value
        return argument

    def decode_reply(self, call: Call, reply: Any) -> Response:
        """Converts a remote server's reply to an HTTP response.

        Raises CallerError, and may raise any exception if the reply is malformed.
        """
        assert self.respond is not None
        value = reply.get(self.field) if self.field else reply
        for mapping in self.mappings:
            if mapping.apply:
                value = mapping.apply(call, value)
        return self.respond(call, value, reply)


class Refusal(NamedTuple):
    """A row of the method table that rejects the calls which no earlier row of the method serves.

    The value of the argument's ``field`` replaces ``{}`` in the message ``error``.
    """

    method: str
    error: str
    field: str = ""


Rows = Sequence[RpcBinding | Refusal]


def primary_may_serve(*rows: RpcBinding | Refusal) -> Rows:
    """Marks rows whose data belongs to the primary datacenter, and returns them.

    A server that is cut off from its leader does not refuse such calls immediately. Some of them need no leader in this
    datacenter, and the others wait for one before they fail.
    """
    for row in rows:
        if isinstance(row, RpcBinding):
            row.primary_may_serve = True
    return rows


def empty_reply(value: Any) -> Fields:
    """Discards the endpoint's result, for methods whose reply has no fields."""
    return {}


def id_reply(value: Any) -> str:
    """Returns the ID of the created record as the RPC reply, or an empty string for other writes."""
    found: str = value["ID"] if isinstance(value, dict) else ""
    return found
