"""With both transports, a secret goes only to the agent, and a write succeeds only if the agent has answered it."""

import asyncio
import inspect
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import pytest

import pyconsul
from pyconsul.client import txn
from pyconsul.client.http.client import Client
from pyconsul.client.http.http1 import ChunkedBody
from pyconsul.client.http.settings import Settings
from tests.unit.cli.canned_agent import CannedAgent

Send = Callable[[str, str], bytes]
Operation = Callable[[Any], Any]
Perform = Callable[[Operation], Any]

PAGE = b"\n<html>Sign in</html>"
WRITES: dict[str, Operation] = {
    "put": lambda client: client.kv.put("a", "1"),
    "delete": lambda client: client.kv.delete("a"),
    "transaction": lambda client: client.transaction([txn.put("a", "1")]),
    "register": lambda client: client.services.register("shop"),
}
READS: dict[str, Operation] = {"get": lambda client: client.kv.get("a"), "stream": lambda client: client.follow("a")}


@pytest.fixture
def agent() -> Iterator[CannedAgent]:
    canned = CannedAgent()
    canned.more_headers = {"Location": "/v1/kv/"}
    yield canned
    canned.close()


@pytest.fixture(params=["blocking", "async"])
def perform(request: pytest.FixtureRequest, agent: CannedAgent) -> Perform:
    """Calls an operation with either client, and returns its result, or the first event of a stream."""

    def blocking(operation: Operation) -> Any:
        with pyconsul.Client(agent.address, "secret", retry_s=0) as client:
            result = operation(client)
            return next(result) if isinstance(result, Iterator) else result

    async def on_a_loop(operation: Operation) -> Any:
        async with pyconsul.AsyncClient(agent.address, "secret", retry_s=0) as client:
            result = operation(client)
            return await (result if inspect.isawaitable(result) else anext(result))

    return blocking if request.param == "blocking" else lambda operation: asyncio.run(on_a_loop(operation))


@pytest.fixture
def send(perform: Perform) -> Send:
    return lambda method, path: perform(lambda client: client.request(method, path)).body


@pytest.mark.parametrize("status", [302, 307])
@pytest.mark.parametrize("operation", WRITES | READS)
def test_a_redirect_to_another_address_is_refused_and_named_without_its_secrets(
    perform: Perform, agent: CannedAgent, operation: str, status: int
) -> None:
    with closing(CannedAgent()) as other:
        location = f"http://me:password@{other.address}/sign-in?state=1#ticket"
        agent.otherwise, agent.more_headers = (status, location.encode()), {"Location": location}
        with pytest.raises(pyconsul.StatusError) as refused:
            perform((WRITES | READS)[operation])
        assert other.requests == []
    assert str(refused.value) == (
        f"Unexpected response code: {status} (a redirect to http://{other.address}/sign-in is not followed, "
        "because only the agent's address may get the token)"
    )


@pytest.mark.parametrize("location", ["https://{}/", "//me:password@{}0/", "ftp://me:password@{}/?password#password"])
def test_another_scheme_or_port_is_another_address(send: Send, agent: CannedAgent, location: str) -> None:
    agent.otherwise, agent.more_headers = (301, b""), {"Location": location.format(agent.address)}
    with pytest.raises(pyconsul.StatusError, match=f"{agent.address}.* is not followed") as refused:
        send("GET", "/v1/kv")
    assert "password" not in str(refused.value) and len(agent.requests) == 1


def test_a_redirect_to_a_whole_url_at_the_agents_address_is_followed(send: Send, agent: CannedAgent) -> None:
    agent.otherwise, agent.more_headers = (307, b""), {"Location": f"http://{agent.address}/v1/kv/a%2Fb?c=d"}
    agent.says("PUT /v1/kv/a%2Fb?c", b"true")
    assert send("PUT", "/v1/kv/a") == b"true"
    assert agent.headers[-1]["x-consul-token"] == "secret"


def test_a_stream_follows_a_redirect_at_the_agents_address(perform: Perform, agent: CannedAgent) -> None:
    agent.says("GET /v1/stream", b"", 301)
    agent.says("GET /v1/kv/", b"arrived", 400)
    with pytest.raises(pyconsul.StatusError, match="arrived"):
        perform(READS["stream"])


@pytest.mark.parametrize("write", WRITES)
def test_a_write_follows_no_redirect_out_of_the_api(perform: Perform, agent: CannedAgent, write: str) -> None:
    agent.otherwise, agent.more_headers = (307, b""), {"Location": "/sign-in?state=1"}
    agent.says("PUT /sign-in", b"")
    with pytest.raises(pyconsul.ClientError, match="is redirected to /sign-in, which is outside the agent's API"):
        perform(WRITES[write])
    assert len(agent.requests) == 1


def test_an_upload_that_can_be_read_only_once_follows_no_redirect(agent: CannedAgent) -> None:
    agent.says("PUT /v1/snapshot", b"", 307)
    with Client(Settings(agent.address)) as client, pytest.raises(pyconsul.ClientError, match="cannot be sent twice"):
        client.put("/v1/snapshot", body=ChunkedBody(iter([b"data"]), lambda _: None))
    assert agent.requests == ["PUT /v1/snapshot"]


@pytest.mark.parametrize("page", [PAGE, b"forbidden: sign in"])
@pytest.mark.parametrize("write", WRITES)
def test_a_sign_in_page_counts_as_no_write(perform: Perform, agent: CannedAgent, write: str, page: bytes) -> None:
    agent.otherwise = 200, page
    with pytest.raises(pyconsul.AnswerError, match="is this an agent's HTTP address"):
        perform(WRITES[write])


@pytest.mark.parametrize(("write", "body"), [("put", b"true\n"), ("transaction", b'{"Results":[]}'), ("register", b"")])
def test_a_write_succeeds_at_an_agent_that_labels_all_responses_as_web_pages(
    perform: Perform, agent: CannedAgent, write: str, body: bytes
) -> None:
    agent.otherwise, agent.more_headers = (200, body), {"Content-Type": "text/html"}
    perform(WRITES[write])
    assert len(agent.requests) == 1


@pytest.mark.parametrize("body", [b"", b'{"sign_in": true}'])
@pytest.mark.parametrize("write", ["put", "delete", "transaction"])
def test_a_write_of_keys_fails_unless_the_answer_is_one_that_agents_give(
    perform: Perform, agent: CannedAgent, write: str, body: bytes
) -> None:
    agent.otherwise = 200, body
    with pytest.raises(pyconsul.AnswerError, match=r"neither true nor false|no object with the field Results"):
        perform(WRITES[write])


@pytest.mark.parametrize(
    "path",
    [
        "/v1/agent/service/register",
        "/v1/agent/check/update/service:shop",
        "/v1/agent/maintenance",
        "/v1/agent/reload",
        "/v1/agent/token/default",
        "/v1/session/create",
        "/v1/undo/a",
    ],
)
def test_a_proxys_json_counts_as_no_write(send: Send, agent: CannedAgent, path: str) -> None:
    agent.otherwise = 200, b'{"sign_in": true}'
    with pytest.raises(pyconsul.AnswerError, match="is this an agent's HTTP address"):
        send("PUT", path)


def test_an_agents_decision_about_a_connection_is_accepted(send: Send, agent: CannedAgent) -> None:
    agent.otherwise = 200, b'{"Authorized": true}'
    assert send("POST", "/v1/agent/connect/authorize") == b'{"Authorized": true}'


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
