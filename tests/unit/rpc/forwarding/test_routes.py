"""What a client agent adds to the requests that it passes on."""

from typing import Any, cast

import pytest

from pyconsul.api.request_metrics import RequestMetrics
from pyconsul.api.routes import ROUTES
from pyconsul.net.http.request import Request
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import CLIENT_HEADER
from pyconsul.rpc.forwarding.routes import client_routes
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import CLIENT_RPC
from tests.kit.memory import MemoryAgent, headers_of


class Passed:
    """Instead of a connection to a server."""

    def __init__(self) -> None:
        self.headers: dict[bytes, bytes] = {}

    def http(self, node: str, method: bytes, target: bytes, headers: dict[bytes, bytes], *rest: Any) -> None:
        self.headers = headers


@pytest.mark.parametrize(
    ("path", "given", "passed"),
    [
        (b"/v1/query/db/execute", {}, b"10.0.0.7"),
        (b"/v1/query/db/execute", {b"x-forwarded-for": b"10.0.0.8"}, b"10.0.0.8"),
        (b"/v1/catalog/nodes", {}, None),
    ],
)
async def test_x_forwarded_for_is_sent_for_prepared_queries_but_not_for_catalog_reads(
    path: bytes, given: dict[bytes, bytes], passed: bytes | None
) -> None:
    rpc = Passed()
    app = MemoryAgent(servers=cast(ClientRpc, rpc)).app
    app.handle(Request(b"GET", path, given, peer="10.0.0.7"))
    assert rpc.headers.get(b"x-forwarded-for") == passed


async def test_a_forwarded_write_carries_the_address_of_its_client() -> None:
    rpc = Passed()
    app = MemoryAgent(servers=cast(ClientRpc, rpc)).app
    app.handle(Request(b"PUT", b"/v1/kv/a", {CLIENT_HEADER: b"somebody else"}, peer="10.0.0.7"))
    assert rpc.headers[CLIENT_HEADER] == b"10.0.0.7"


async def test_a_client_agent_refuses_wrong_methods_as_a_server_does() -> None:
    agent = MemoryAgent()
    client = MemoryAgent(servers=cast(ClientRpc, Passed())).app
    for method, path in ((b"OPTIONS", b"/v1/query/x"), (b"POST", b"/v1/query/x/explain"), (b"PUT", b"/v1/query")):
        answers = [cast(Any, app.handle(Request(method, path))) for app in (agent.app, client)]
        assert headers_of(answers[0]) == headers_of(answers[1])
        assert (answers[0].status, answers[0].body) == (answers[1].status, answers[1].body)


def test_the_http_layer_does_not_count_a_forwarded_request_in_the_client_rpc_metric() -> None:
    """The connection to the servers counts it."""
    metrics = Metrics()
    times = RequestMetrics(metrics)
    for routes in (ROUTES, client_routes(ROUTES, cast(ClientRpc, Passed()))):
        [endpoint] = [route.endpoints[b"GET"] for route in routes if route.template == "/v1/catalog/nodes"]
        times.take([(Request(b"GET", b"/v1/catalog/nodes", subject=endpoint), 0.0, "")], 0.0)
    assert metrics.count(CLIENT_RPC).total == 1
