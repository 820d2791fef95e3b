"""The door that every request goes through: what endpoints declare is looked at before their handlers run."""

import asyncio
import random
from typing import Any

import pytest

from pyconsul.api.app import App
from pyconsul.api.cache.cached_connect import FROM_CACHE
from pyconsul.api.endpoint import Endpoint, LocalDatacenterRead
from pyconsul.api.routes import ROUTES
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response
from pyconsul.rpc.forwarding.client_side import ClientRpc, HttpExchange
from pyconsul.rpc.forwarding.server_list import ServerList
from pyconsul.server.tokens import TokenResolver
from pyconsul.system.clock import SystemClock
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MemoryAgent, headers_of

pytestmark = pytest.mark.access_control

ENDPOINTS = [(route, method, endpoint) for route in ROUTES for method, endpoint in route.endpoints.items()]
OF_THE_CLUSTER = [
    pytest.param(route.path, method, endpoint, id=f"{method.decode()} {route.template}")
    for route, method, endpoint in ENDPOINTS
    if "dc" in endpoint.declared.parameters and not isinstance(endpoint, LocalDatacenterRead)
]


def make_app() -> App:
    """With access control, because some endpoints are closed without it."""
    backend = LocalBackend()
    resolver = TokenResolver(lambda: backend.consensus.store, SystemClock(), "dc1", default=True)
    return MemoryAgent(backend=backend, resolver=resolver).app


def ask(app: App, method: bytes, target: bytes, endpoint: Endpoint, headers: dict[bytes, bytes] | None = None) -> bytes:
    """The text of a refusal, which never has to be waited for."""
    body = b"[]" if b"/txn" in target or b"/acl/authorize" in target else b"{}"
    answer = app.handle(Request(method, target, headers or {}, body, len(body)))
    assert isinstance(answer, Response), "a handler has run"
    assert (
        headers_of(answer).items() >= headers_of(Response(500, info=endpoint.declared.error_info)).items()
        or answer.status == 400
    )
    return answer.body


@pytest.mark.parametrize(("path", "method", "endpoint"), OF_THE_CLUSTER)
async def test_an_unknown_datacenter_is_refused_before_any_handler(
    path: bytes, method: bytes, endpoint: Endpoint
) -> None:
    target = path + (b"x" if path.endswith(b"/") else b"")
    refusal = b"Cannot stream from datacenter" if path == b"/v1/stream" else b"No path to datacenter"
    assert ask(make_app(), method, target + b"?id=x&kv&dc=elsewhere", endpoint).partition(b' "')[0] == refusal


@pytest.mark.parametrize(("path", "method", "endpoint"), OF_THE_CLUSTER)
async def test_conflicting_consistency_modes_are_reported_before_other_parameter_errors(
    path: bytes, method: bytes, endpoint: Endpoint
) -> None:
    if not endpoint.consistency:
        return
    target = path + (b"x" if path.endswith(b"/") else b"")
    app = make_app()
    text = ask(app, method, target + b"?stale&consistent&ns=x&dc=elsewhere", endpoint)
    assert text == b"Cannot specify ?stale with ?consistent, conflicting semantics."
    assert ask(app, method, target, endpoint, {b"cache-control": b"max-age=x"}) == b"Invalid Cache-Control header."


async def test_a_client_agent_forwards_all_but_local_and_cached_endpoints() -> None:
    sent = []

    class Asking(ClientRpc):
        def http(self, node: str, method: bytes, target: bytes, *others: Any) -> HttpExchange:
            sent.append((method, target))
            return super().http(node, method, target, *others)

    chance = random.Random(1)
    asking = Asking(ServerList(chance), SystemClock(), chance, 0.0)
    app = MemoryAgent(servers=asking).app
    for route, method, endpoint in ENDPOINTS:
        if endpoint.agent_local and method != b"GET":
            continue  # they would change this agent
        target = route.path + b"?stale&consistent"
        answer = app.handle(Request(method, target))
        if asyncio.iscoroutine(answer):
            answer.close()
        assert ((method, target) in sent) is not (endpoint.agent_local or route.template in FROM_CACHE), target
