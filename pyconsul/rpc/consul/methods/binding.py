"""A row of the method table: one RPC method bound to one endpoint, in both directions."""

from __future__ import annotations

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
"""Every forwarded call carries these; ``cached`` is always a miss."""

_FILTER = text("filter", "Filter")
_OPTIONS = FieldMap(decode=read_options, into="options")


class RpcBinding:
    """``mappings``: between the argument and the request. Those of ``filter`` and the read options are added if the
    endpoint declares them.

    Serving a call:

    - ``served_by``: another endpoint serves it than the one that is forwarded.
    - ``field``: of the reply, holds the response's value. Empty: the value's fields are the reply's, beside the query
      meta. None: the value is the reply. ``join``: makes the reply of value and query meta, where no field would do.
    - ``shape``: converts the value, or each item of a list. ``may_miss``: 404 is an empty value, not an error.
      A handler that encodes MessagePack itself (``Call.body_format``) needs no ``shape``, but must have a ``field``.
    - ``request_limit``: if it is not that of the endpoint.
    - ``error_for_404``: the error of the reply, if Consul words it differently than over HTTP.

    Forwarding a request:

    - ``respond``: makes the response of the reply. None: the row only serves. ``on_error``: the same for an error.
    - ``repeatable``: the next server may be tried after one has got the call. True for every GET, and if the
      endpoint declares it.
    - ``pack``: makes the argument of its fields, if it is no map.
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
        self.forwarding = served.forwarding
        self.request_limit = served.request_limit if request_limit is None else request_limit
        self.repeatable = repeatable or self.forwarding.repeatable or endpoint.startswith("GET ")
        self.primary_may_serve = False
        self.declared = {*ENDPOINTS[endpoint].parameters, *served.parameters}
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
        """Raises DecodeError."""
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
        """The argument, without the fields that all have. Raises CallerError."""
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
        """Raises CallerError, or any exception if the reply is malformed."""
        assert self.respond is not None
        value = reply.get(self.field) if self.field else reply
        for mapping in self.mappings:
            if mapping.apply:
                value = mapping.apply(call, value)
        return self.respond(call, value, reply)


class Refusal(NamedTuple):
    """A row for the calls that no binding before it serves. The value of ``field`` replaces ``{}`` in ``error``."""

    method: str
    error: str
    field: str = ""


Rows = Sequence[RpcBinding | Refusal]


def primary_may_serve(*rows: RpcBinding | Refusal) -> Rows:
    """Marks rows about the primary datacenter's data. A server that is cut off does not refuse their calls at once:
    some need no leader here, and the others are held before they fail.
    """
    for row in rows:
        if isinstance(row, RpcBinding):
            row.primary_may_serve = True
    return rows


def empty_reply(value: Any) -> Fields:
    """The shape of a reply without fields."""
    return {}


def id_reply(value: Any) -> str:
    """The shape of a reply that is the ID of what was created, and empty for other writes."""
    found: str = value["ID"] if isinstance(value, dict) else ""
    return found
