"""Looks up rows of the method table, and checks that they carry every declared parameter."""

from __future__ import annotations

from pyconsul.errors import DecodeError
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.rpc.consul.methods.binding import COMMON_PARAMETERS, Refusal, Rows, RpcBinding
from pyconsul.rpc.wire.argument import Argument

SAVE_SNAPSHOT, RESTORE_SNAPSHOT = "GET /v1/snapshot", "PUT /v1/snapshot"
"""Forwarded on connections of their own, not as calls."""


class MethodTable:
    """The first row that fits is taken. Raises ValueError if a forwarded request would lose a parameter."""

    def __init__(self, rows: Rows) -> None:
        self.by_method: dict[str, list[RpcBinding | Refusal]] = {}
        self.by_endpoint: dict[str, list[RpcBinding]] = {}
        """Only the rows that forward."""
        for row in rows:
            self.by_method.setdefault(row.method, []).append(row)
            if isinstance(row, RpcBinding):
                _check_declared(row)
                if row.respond is not None:
                    self.by_endpoint.setdefault(row.endpoint, []).append(row)
        for bindings in self.by_endpoint.values():
            _check_carried(bindings)
        for endpoint in (SAVE_SNAPSHOT, RESTORE_SNAPSHOT):
            for name in set(ENDPOINTS[endpoint].parameters) - COMMON_PARAMETERS:
                raise ValueError(f"{endpoint} declares ?{name}, which the request for a remote snapshot has to carry")

    def serving(self, method: str, argument: Argument) -> RpcBinding:
        """The row for a call. Raises DecodeError."""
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
    """``bindings``: of one endpoint. A parameter that chooses among them has its effect by that."""
    choosing = {name for binding in bindings for each in binding.mappings if each.forwards for name in each.parameters}
    for binding in bindings:
        carried = {name for each in binding.mappings for name in each.parameters} | choosing | COMMON_PARAMETERS
        for name in set(ENDPOINTS[binding.endpoint].parameters) - carried:
            raise ValueError(
                f"{binding.endpoint} declares ?{name}, which a request with ?dc= would lose. Add one of these to its "
                f'row of {binding.method} in {__package__}: text("{name}", FIELD), flag(...) or number(...) to send '
                f'it; on_reply("{name}", FUNCTION) to apply it to the reply; no_effect("{name}") if it changes nothing'
            )
