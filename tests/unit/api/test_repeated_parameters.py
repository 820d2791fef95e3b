"""A parameter that a request repeats does not multiply the work of one step of the event loop."""

import json

from pyconsul.api.catalog.ui_search import INSTANCE_SEARCH, WORDS_MAX
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Deferred, StreamedResponse
from tests.kit.memory import MemoryAgent
from tests.unit.rpc.forwarding.client_and_server import connected


async def test_a_search_with_too_many_words_is_refused() -> None:
    agent, at_limit = MemoryAgent(), f"{INSTANCE_SEARCH}?has=a" + "&lacks=b" * (WORDS_MAX - 1)
    assert (await agent.ask("GET", at_limit))["Total"] == 0
    assert await agent.ask("GET", f"{at_limit}&has=c", status=400) == "Too many words: 33. Search for at most 32"


async def test_a_service_instance_search_request_is_marked_abortable_on_servers_and_client_agents() -> None:
    async with connected() as pair:
        for app in (MemoryAgent().app, pair.app):
            search = app.handle(request := Request(b"GET", INSTANCE_SEARCH.encode(), {}))
            assert isinstance(search, Deferred) and request.is_abortable
            search.cancel()


async def test_intention_match_with_many_names_is_streamed_and_equals_single_matches() -> None:
    agent, match, names = MemoryAgent(), "/v1/connect/intentions/match?by=destination", "fedcba"
    entry = {"Kind": "service-intentions", "Name": "c", "Sources": [{"Name": "web", "Action": "deny"}]}
    await agent.ask("PUT", "/v1/config", entry)
    response = await agent.respond("GET", match + "".join(f"&name={name}" for name in names))
    assert isinstance(response, StreamedResponse)
    steps = [piece async for piece in response.pieces]
    one_by_one = [(await agent.ask("GET", f"{match}&name={name}")).popitem() for name in names]
    assert list(json.loads(b"".join(steps)).items()) == one_by_one
