"""A redirect never turns a write into a read, or into a write of something else: with both transports."""

import asyncio
from collections.abc import Callable, Iterator

import pytest

import pyconsul
from tests.unit.cli.canned_agent import CannedAgent

Send = Callable[[str, str], bytes]


@pytest.fixture
def agent() -> Iterator[CannedAgent]:
    canned = CannedAgent()
    canned.more_headers = {"Location": "/v1/kv/"}
    yield canned
    canned.close()


@pytest.fixture(params=["blocking", "async"])
def send(request: pytest.FixtureRequest, agent: CannedAgent) -> Send:
    def blocking(method: str, path: str) -> bytes:
        with pyconsul.Client(agent.address) as client:
            return client.request(method, path).body

    async def on_a_loop(method: str, path: str) -> bytes:
        async with pyconsul.AsyncClient(agent.address) as client:
            return (await client.request(method, path)).body

    return blocking if request.param == "blocking" else lambda method, path: asyncio.run(on_a_loop(method, path))


def test_a_redirected_write_fails_at_once(send: Send, agent: CannedAgent) -> None:
    for method in ("PUT", "POST", "DELETE"):
        for status in (301, 302, 303):
            agent.requests.clear()
            agent.says(f"{method} /v1/kv", b"", status)
            with pytest.raises(pyconsul.ClientError, match="/v1/kv is redirected to /v1/kv/,"):
                send(method, "/v1/kv")
            assert agent.requests == [f"{method} /v1/kv"]


@pytest.mark.parametrize(("method", "status"), [("GET", 301), ("PUT", 307), ("DELETE", 308)])
def test_redirects_that_keep_the_method_are_followed(send: Send, agent: CannedAgent, method: str, status: int) -> None:
    agent.says(f"{method} /v1/kv", b"", status)
    agent.says(f"{method} /v1/kv/", b"true")
    assert send(method, "/v1/kv") == b"true"


def test_write_to_an_unclean_path_is_refused_naming_the_path_it_would_redirect_to(
    send: Send, agent: CannedAgent
) -> None:
    with pytest.raises(pyconsul.ClientError, match="agents take /v1/kv/app// for /v1/kv/app/, so"):
        send("DELETE", "/v1/kv/app//")
    assert agent.requests == []


def test_key_with_a_leading_slash_is_refused_with_the_corrected_key(send: Send) -> None:
    with pytest.raises(pyconsul.ClientError, match=r"^a key does not begin with a slash: .* write 'a'"):
        send("PUT", "/v1/kv//a")


def test_acl_disabled_error_has_a_note_on_how_to_enable_acls(send: Send, agent: CannedAgent) -> None:
    agent.says("PUT /v1/acl/bootstrap", b"ACL support disabled", 401)
    with pytest.raises(pyconsul.StatusError) as refused:
        send("PUT", "/v1/acl/bootstrap")
    assert str(refused.value) == "Unexpected response code: 401 (ACL support disabled)"
    assert "acl { enabled = true }" in refused.value.__notes__[0]
