"""Looks up rows of the RPC method table, and checks that forwarding a request loses none of its query parameters."""

from pyconsul.errors import DecodeError
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.rpc.consul.methods.binding import COMMON_PARAMETERS, Refusal, Rows, RpcBinding
from pyconsul.rpc.wire.argument import Argument

SAVE_SNAPSHOT, RESTORE_SNAPSHOT = "GET /v1/snapshot", "PUT /v1/snapshot"
"""The snapshot endpoints, which are forwarded on dedicated connections instead of as RPC calls."""


class MethodTable:
    """The bindings of all RPC methods, indexed by method and by endpoint. The first matching row is used.

    The constructor raises ValueError if a forwarded request would lose a query parameter.
    """

    def __init__(self, rows: Rows) -> None:
        self.by_method: dict[str, list[RpcBinding | Refusal]] = {}
        self.by_endpoint: dict[str, list[RpcBinding]] = {}
        """The rows that can forward an HTTP request to another datacenter, by endpoint."""
        for row in rows:
            self.by_method.setdefault(row.method, []).append(row)
            if isinstance(row, RpcBinding):
                _check_declared(row)
                if row.respond is not None:
                    self.by_endpoint.setdefault(row.endpoint, []).append(row)
        for bindings in self.by_endpoint.values():
            _check_carried(bindings)
        for endpoint in (SAVE_SNAPSHOT, RESTORE_SNAPSHOT):
            for name in set(ENDPOINTS[endpoint].declared.parameters) - COMMON_PARAMETERS:
                raise ValueError(f"{endpoint} declares ?{name}, which the request for a remote snapshot has to carry")

    def serving(self, method: str, argument: Argument) -> RpcBinding:
        """Returns the row that serves a call. Raises DecodeError if there is none."""
        for row in self.by_method.get(method, ()):
            if isinstance(row, Refusal):
                raise DecodeError(row.error.format(argument.text(row.field)))
            if row.serves(argument):
                return row
        raise DecodeError(f"rpc: can't find method {method}")


def _check_declared(binding: RpcBinding) -> None:
    for name in {name for each in binding.mappings for name in each.parameters} - binding.declared:
        raise ValueError(
            f"the row of {binding.method} maps ?{name}, which {binding.endpoint} does not declare: "
            "declare it there, or take it out of the row"
        )


def _check_carried(bindings: list[RpcBinding]) -> None:
    """Checks that each binding of one endpoint handles all of the endpoint's query parameters. Raises ValueError.

    A parameter that selects among the bindings counts as handled by all of them.
    """
    choosing = {name for binding in bindings for each in binding.mappings if each.forwards for name in each.parameters}
    for binding in bindings:
        carried = {name for each in binding.mappings for name in each.parameters} | choosing | COMMON_PARAMETERS
        for name in set(ENDPOINTS[binding.endpoint].declared.parameters) - carried:
            raise ValueError(
                f"{binding.endpoint} declares ?{name}, which a request with ?dc= would lose. Add one of these to its "
                f'row of {binding.method} in {__package__}: text("{name}", FIELD), flag(...) or number(...) to send '
                f'it; on_reply("{name}", FUNCTION) to apply it to the reply; no_effect("{name}") if it changes nothing'
            )
