"""Callers that speak no HTTP ask the same endpoints."""

import json
from typing import Any

from pyconsul.api.blocking import response_of
from pyconsul.api.endpoint import Endpoint
from pyconsul.api.query import ReadOptions
from pyconsul.api.routes import ROUTES
from pyconsul.net.http.response import Deferred
from tests.kit.memory import MemoryAgent


def endpoint(method: str, path: str) -> Endpoint:
    return next(route.endpoints[method.encode()] for route in ROUTES if route.template == path)


async def test_invoking_an_endpoint_directly_gives_the_same_result_as_http() -> None:
    agent = MemoryAgent()
    for number in range(3):
        node: dict[str, Any] = {
            "Node": f"n{number}",
            "Address": "10.0.0.1",
            "Service": {"Service": "web", "Tags": ["a"]},
        }
        await agent.ask("PUT", "/v1/catalog/register", node)
    asked = endpoint("GET", "/v1/health/service/{service}").invoke(
        agent.caller, b"web", filter='Node.Node == "n1"', near="_agent", more=[("tag", "a"), ("passing", "")]
    )
    answer = await response_of(asked)
    shown = await agent.ask("GET", "/v1/health/service/web?filter=Node.Node==n1&near=_agent&tag=a&passing")
    assert json.loads(answer.body) == shown
    assert [each["Node"]["Node"] for each in shown] == ["n1"]


async def test_a_directly_invoked_read_with_an_index_blocks_until_a_change() -> None:
    agent = MemoryAgent()
    index = agent.backend.consensus.machine.applied_index
    waiting = endpoint("GET", "/v1/kv/{key}").invoke(agent.caller, b"a", ReadOptions(index=max(index, 1)))
    assert isinstance(waiting, Deferred) and waiting.waits_for_news
    written = endpoint("PUT", "/v1/kv/{key}").invoke(agent.caller, b"a", body=b"1")
    assert (await response_of(written)).body == b"true"
    assert json.loads((await response_of(waiting)).body)[0]["Value"] == "MQ=="


async def test_a_direct_call_with_an_unknown_datacenter_or_no_service_name_gets_an_error_response() -> None:
    agent = MemoryAgent()
    answer = await response_of(
        endpoint("GET", "/v1/health/service/{service}").invoke(agent.caller, b"web", datacenter="dc9")
    )
    assert (answer.status, answer.body) == (500, b"No path to datacenter")
    answer = await response_of(endpoint("GET", "/v1/health/service/{service}").invoke(agent.caller))
    assert (answer.status, answer.body) == (400, b"Missing service name")
