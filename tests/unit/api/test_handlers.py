"""Handlers without sockets: a request in, an answer out."""

import asyncio
import gzip
import json
from base64 import b64encode
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from pyconsul.api.app import App
from pyconsul.api.call import token_of
from pyconsul.api.query import Query, QueryCache
from pyconsul.codec.filters import Filters
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import (
    ApplyError,
    DiskFullError,
    LeadershipLostError,
    NoLeaderError,
    OverloadedError,
    PyconsulError,
    RpcError,
)
from pyconsul.local.events import EventBuffer
from pyconsul.logs.log_lines import text_line
from pyconsul.model.catalog import Node
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.server.backend import MemberInfo, ReadMeta, ReadMode
from pyconsul.state.fsm.commands import Command, KVSet
from pyconsul.system.clock import SystemClock
from pyconsul.system.limits import LOG_INTERVAL_SECONDS
from pyconsul.system.time_slices import BATCH_ROWS
from pyconsul.telemetry.names import CLIENT_RPC_EXCEEDED
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalConsensus
from tests.kit.memory import MemoryAgent, index_of
from tests.support.set_clock import SetClock


async def test_a_key_is_written_read_and_deleted() -> None:
    agent = MemoryAgent()
    assert (await agent.fetch("PUT", "/v1/kv/a?flags=18446744073709551615", b"x")).body == b"true"
    answer = await agent.fetch("GET", "/v1/kv/a")
    index = agent.backend.consensus.machine.applied_index
    assert json.loads(answer.body) == [
        {
            "LockIndex": 0,
            "Key": "a",
            "Flags": 18446744073709551615,
            "Value": "eA==",
            "CreateIndex": index,
            "ModifyIndex": index,
        }
    ]
    assert index_of(answer) == index
    assert (await agent.fetch("DELETE", "/v1/kv/a")).body == b"true"
    assert (await agent.fetch("GET", "/v1/kv/a")).status == 404


async def test_raw_values_are_served_as_sandboxed_plain_text() -> None:
    agent = MemoryAgent()
    await agent.fetch("PUT", "/v1/kv/page", b"<script>alert(1)</script>")
    answer = await agent.fetch("GET", "/v1/kv/page?raw")
    assert answer.body == b"<script>alert(1)</script>"
    assert answer.headers["Content-Type"] == "text/plain"
    assert answer.headers["X-Content-Type-Options"] == "nosniff"
    assert answer.headers["Content-Security-Policy"] == "sandbox"


@pytest.mark.parametrize(
    ("target", "status", "location"),
    [
        ("/v1//kv/a", 301, b"/v1/kv/a"),
        ("/v1/kv/a/../b?raw", 301, b"/v1/kv/b?raw"),
        ("/../../v1/kv/a", 301, b"/v1/kv/a"),
        ("/v1/kv/%2e%2E/x", 301, b"/v1/x"),
        ("//", 301, b"/"),
        ("///v1/kv/%3Cb%3E%20%25//", 301, b"/v1/kv/%3Cb%3E%20%25/"),
        ("/v1/kv/a/..", 301, b"/v1/kv/"),
        ("/v1/kv", 301, b"/v1/kv/"),
        ("/v1/kv/a/.b", 404, b""),
        ("/v1/kv/a...", 404, b""),
        ("/v1/kv/a/", 404, b""),
    ],
)
async def test_a_non_canonical_path_is_redirected_to_its_cleaned_form(
    target: str, status: int, location: bytes
) -> None:
    agent = MemoryAgent()
    answer = await agent.fetch("GET", target)
    assert answer.status == status
    assert answer.headers.get("Location", "").encode() == location


@pytest.mark.parametrize(
    ("method", "target", "body", "meant"),
    [
        ("PUT", "/v1/kv/app//x?token=secret", b"new", "/v1/kv/app/x"),
        ("PUT", "/v1/kv/app%2F%2Fx", b"new", "/v1/kv/app/x"),
        ("PUT", "/v1/kv/app/y/../x", b"", "/v1/kv/app/x"),
        ("DELETE", "/v1/kv/app//?recurse", b"", "/v1/kv/app/"),
        ("DELETE", "/v1/erase/app//?recurse", b"", "/v1/erase/app/"),
        ("DELETE", "/v1/history/app/./x", b"", "/v1/history/app/x"),
        ("PUT", "/v1/undo/app//?recurse", b"", "/v1/undo/app/"),
        ("PUT", "//v1/session/create", b'{"TTL": "10s"}', "/v1/session/create"),
        ("POST", "/v1//acl/login", b"{}", "/v1/acl/login"),
    ],
)
async def test_a_write_to_a_non_canonical_path_is_refused_if_a_redirect_could_lose_data(
    method: str, target: str, body: bytes, meant: str
) -> None:
    """After a 301, curl and requests repeat a PUT without its body, and a DELETE at a shorter prefix."""
    agent = MemoryAgent()
    await agent.fetch("PUT", "/v1/kv/app/x", b"old")
    answer = await agent.fetch(method, target, body)
    assert answer.status == 400 and "Location" not in answer.headers
    assert answer.body.startswith(b"Nothing was done") and answer.body.endswith(f"use the path {meant}".encode())
    assert (await agent.fetch("GET", "/v1/kv/app/x?raw")).body == b"old"


async def test_a_write_without_a_body_or_a_key_is_redirected_to_its_cleaned_path() -> None:
    """A heartbeat works although the agent's address ends in a slash, because the redirect loses nothing."""
    answer = await MemoryAgent().fetch("PUT", "//v1/agent/check/pass/disk?note=fine")
    assert (answer.status, answer.headers["Location"]) == (301, "/v1/agent/check/pass/disk?note=fine")


@pytest.mark.parametrize(("note", "remedy"), [("used=50%", "%25"), ("a;b", "%3B")])
async def test_an_invalid_query_is_logged_with_its_remedy_once_per_interval_and_without_its_values(
    caplog: pytest.LogCaptureFixture, note: str, remedy: str
) -> None:
    clock = SetClock(1000.0)
    agent = MemoryAgent(clock=clock)

    async def send_heartbeats() -> None:
        for _ in range(3):
            answer = await agent.fetch("PUT", f"/v1/agent/check/pass/disk?token=secret&note={note}", peer="192.0.2.1")
            assert (answer.status, answer.body) == (500, b"")

    await send_heartbeats()
    [line] = map(text_line, caplog.records)
    assert "Failed to decode query: method=PUT url=/v1/agent/check/pass/disk from=192.0.2.1 error=" in line
    assert remedy in line and "secret" not in line and note not in line
    clock.now += LOG_INTERVAL_SECONDS
    await send_heartbeats()
    assert len(caplog.records) == 2


async def test_a_redirect_body_escapes_html_in_the_url() -> None:
    answer = await MemoryAgent().fetch("GET", '/v1//kv/<script>?"><script>&')
    assert b"<script>" not in answer.body
    assert b"&amp;" in answer.body


@pytest.mark.parametrize("settings", [agent_config(), agent_config(disable_http_unprintable_char_filter=True)])
async def test_unprintable_paths_are_refused_unless_the_filter_is_disabled(settings: RuntimeConfig) -> None:
    agent = MemoryAgent(settings)
    status = 404 if settings.disable_http_unprintable_char_filter else 400
    for path in ("%00", "%7F", "%C2%A0", "%E2%80%8B", "%EE%80%80"):
        assert (await agent.fetch("GET", f"/v1/kv/a{path}")).status == status
    assert (await agent.fetch("GET", "/v1/kv/%FF%20%C3%BC")).status == 404


@pytest.mark.parametrize("character", ["\U0001fae8", "\U0001fae9"], ids=["Unicode 15", "Unicode 16"])
async def test_a_key_may_contain_characters_newer_than_pythons_unicode_database(character: str) -> None:
    path = "/v1/kv/" + "".join(f"%{byte:02X}" for byte in character.encode())
    assert (await MemoryAgent().fetch("PUT", path)).status == 200


async def test_requests_are_checked_in_the_order_path_query_blocked_endpoint_method_source_address() -> None:
    agent = MemoryAgent(
        agent_config(http_config={"block_endpoints": ["/v1/event"], "allow_write_http_from": ["10.0.0.0/8"]})
    )
    assert (await agent.fetch("GET", "/v1/nothing?%zz")).status == 404
    assert (await agent.fetch("GET", "/v1/event/list?%zz")).status == 500
    assert (await agent.fetch("OPTIONS", "/v1/event/list")).status == 403
    assert (await agent.fetch("OPTIONS", "*")).status == 200
    assert (await agent.fetch("POST", "/v1/kv/a", peer="127.0.0.1")).status == 405
    refused = await agent.fetch("PUT", "/v1/kv/", peer="127.0.0.1")
    assert (refused.status, refused.body) == (403, b"Access is restricted")
    assert (await agent.fetch("PUT", "/v1/kv/", peer="10.1.2.3")).body == b"Missing key name"
    assert (await agent.fetch("PUT", "/v1/kv/a", peer="::ffff:10.1.2.3")).body == b"true"
    assert (await agent.fetch("GET", "/v1/kv/a", peer="127.0.0.1")).status == 200


@pytest.mark.parametrize(
    ("target", "text"),
    [
        ("/v1/kv/a?max_stale=x&stale&consistent&wait=x&index=x&ns=x", b'Invalid max_stale value "x"'),
        (
            "/v1/kv/a?stale&consistent&cached&wait=x",
            b"Cannot specify ?stale with ?consistent, conflicting semantics.",
        ),
        ("/v1/kv/a?cached&consistent&wait=x", b"Cannot specify ?cached with ?consistent, conflicting semantics."),
        ("/v1/kv/a?wait=x&index=x", b"Invalid wait time"),
        ("/v1/kv/a?index=-1&ns=x", b"Invalid index"),
        (
            "/v1/kv/a?ns=default",
            b'Invalid query parameter: "ns" - Namespaces are a Consul Enterprise feature',
        ),
        ("/v1/kv/?ns=default", b"Missing key name"),
    ],
)
async def test_invalid_read_options_are_refused_in_a_fixed_order(target: str, text: bytes) -> None:
    answer = await MemoryAgent().fetch("GET", target)
    assert (answer.status, answer.body) == (400, text)


async def test_invalid_numbers_and_conflicting_parameters_of_writes_are_refused() -> None:
    agent = MemoryAgent()
    answer = await agent.fetch("PUT", '/v1/kv/a?cas=%22x%5C"')
    assert (answer.status, answer.body) == (500, rb'strconv.ParseUint: parsing "\"x\\\"": invalid syntax')
    answer = await agent.fetch("PUT", "/v1/kv/a?flags=3&cas=0&acquire=a+b")
    assert (answer.status, answer.body) == (400, b"Conflicting flags: acquire=a+b&cas=0&flags=3")
    answer = await agent.fetch("DELETE", "/v1/kv/?recurse&cas=1")
    assert (answer.status, answer.body) == (400, b"Conflicting flags: cas=1&recurse=")


@pytest.mark.parametrize(("seconds_each", "status", "tried"), [(0.000001, 200, 201), (0.01, 400, 5)])
async def test_a_filter_expression_that_exceeds_its_cpu_time_limit_fails_the_request(
    seconds_each: float, status: int, tried: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = MemoryAgent()
    for number in range(200):
        agent.backend.consensus.store.registration.put_node(number + 1, Node("", f"n{number:03}", "1.1.1.1", "dc1"))
    count = 0

    def fits(self: Filters, text: str) -> Callable[[Node], bool]:
        def test(node: Node) -> bool:
            nonlocal count
            count += 1
            return node.node == "n007"

        return test

    monkeypatch.setattr(Filters, "compile", fits)
    monkeypatch.setattr("pyconsul.api.record_filter.thread_time", lambda: count * seconds_each)
    answer = await agent.fetch("GET", "/v1/catalog/nodes?filter=any")
    assert (answer.status, count) == (status, tried)
    assert (b"n007" if status == 200 else b"given up after 5 records") in answer.body


async def test_acquire_is_refused_above_the_limit_of_keys_per_session(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.state.locks.SESSION_KEYS_MAX", 1)
    agent = MemoryAgent()
    await agent.fetch("PUT", "/v1/catalog/register", b'{"Node": "n", "Address": "1.1.1.1"}')
    created = await agent.fetch("PUT", "/v1/session/create", b'{"Node": "n", "NodeChecks": []}')
    session = json.loads(created.body)["ID"]
    for _ in range(2):
        assert (await agent.fetch("PUT", f"/v1/kv/a?acquire={session}")).body == b"true"
    refused = await agent.fetch("PUT", f"/v1/kv/b?acquire={session}")
    assert refused.status == 400 and b"use another session" in refused.body
    lock = {"KV": {"Verb": "lock", "Key": "b", "Session": session}}
    refused = await agent.fetch("PUT", "/v1/txn", json.dumps([lock]).encode())
    assert refused.status == 409 and b"use another session" in refused.body


async def test_an_unknown_datacenter_gives_no_path_to_datacenter() -> None:
    agent = MemoryAgent()
    for method, target in (("GET", "/v1/kv/a"), ("PUT", "/v1/kv/a"), ("PUT", "/v1/session/create")):
        answer = await agent.fetch(method, f"{target}?dc=nowhere")
        assert (answer.status, answer.body) == (500, b"No path to datacenter")
    assert (await agent.fetch("GET", "/v1/kv/a?dc=dc1")).status == 404


async def test_responses_are_compressed_and_indented_on_request() -> None:
    agent = MemoryAgent()
    await agent.fetch("PUT", "/v1/kv/a", b"x" * 2000)
    data = await agent.wire("GET", "/v1/kv/a?pretty", headers={"Accept-Encoding": "deflate, gzip;q=0.5"})
    head, _, body = data.partition(b"\r\n\r\n")
    assert b"Content-Encoding: gzip" in head and b"Content-Length: %d" % len(body) in head
    assert gzip.decompress(body).endswith(b"    }\n]\n")
    for refused in ("gzip;q=0", "gzip;q=x", "deflate", "xgzip"):
        assert b"Content-Encoding" not in await agent.wire("GET", "/v1/kv/a", headers={"Accept-Encoding": refused})


async def test_a_head_response_has_a_content_length_but_no_body() -> None:
    data = await MemoryAgent().wire("HEAD", "/v1/kv/a")
    assert data.startswith(b"HTTP/1.1 405 ")
    assert b"Content-Length: 23\r\n" in data and data.endswith(b"\r\n\r\n")


async def test_configured_headers_cannot_inject_header_lines() -> None:
    agent = MemoryAgent(agent_config(http_config={"response_headers": {"x-a\r\nb": "1\r\nSet-Cookie: x"}}))
    data = await agent.wire("GET", "/v1/nothing")
    assert b"X-Ab: 1  Set-Cookie: x\r\n" in data


async def test_a_reload_applies_a_new_block_endpoints_setting() -> None:
    agent = MemoryAgent()
    agent.app.configure(agent_config(http_config={"block_endpoints": ["/v1/kv"]}))
    assert (await agent.fetch("GET", "/v1/kv/a")).status == 403


async def test_session_create_refuses_an_invalid_body_with_an_error_naming_the_problem() -> None:
    agent = MemoryAgent()
    for body, status, text in (
        (b'{"TTL":"5s"}', 500, b"Invalid Session TTL '5000000000', must be between [10s=24h0m0s]"),
        (b'{"TTL":"abc"}', 500, b"Session TTL 'abc' invalid: time: invalid duration \"abc\""),
        (b'{"Behavior":"x"}', 500, b"Invalid Behavior setting 'x'"),
        (b'{"Node":""}', 500, b"Must provide Node"),
        (b'{"Node":"other"}', 500, b"apply failed: Missing node registration"),
        (b"{", 400, b"Request decode failed: unexpected EOF"),
        (b"[]", 400, b"Request decode failed: json: cannot unmarshal array into Go value of type object"),
        (b"[" * 100_000, 400, b"Request decode failed: exceeded max depth"),
        (b"1" * 100_000, 400, None),
    ):
        answer = await agent.fetch("PUT", "/v1/session/create", body)
        assert answer.status == status, body[:50]
        assert text is None or answer.body == text
    answer = await agent.fetch("PUT", "/v1/session/create", b'{"name":"a","NAME":"b","ttl":"10s","Unknown":1} trailing')
    session_id = json.loads(answer.body)["ID"]
    shown = json.loads((await agent.fetch("GET", f"/v1/session/info/{session_id.upper()}")).body)
    assert (shown[0]["Name"], shown[0]["TTL"]) == ("b", "10s")
    agent.backend.consensus.close()


async def test_the_error_of_a_write_forwarded_to_the_leader_starts_with_rpc_error_making_call() -> None:
    agent = MemoryAgent()
    agent.api.consensus = Failing(ApplyError("invalid session"), forwarded=True)
    answer = await agent.fetch("PUT", "/v1/kv/a")
    assert (answer.status, answer.body) == (500, b"rpc error making call: raft apply failed: invalid session")


@pytest.mark.consensus
@pytest.mark.parametrize(
    ("error", "text"),
    [
        (NoLeaderError(), b"No cluster leader"),
        (LeadershipLostError(), b"leadership lost while committing log"),
        (OverloadedError("too many writes"), b"too many writes"),
        (RpcError("connection refused", sent=False), b"rpc error making call: connection refused"),
        (RpcError("rpc error getting client: x", sent=False), b"rpc error getting client: x"),
        (DiskFullError("no space left on /data"), b"no space left on /data"),
        (ZeroDivisionError("secret"), b"internal error"),
        (OSError(28, "secret"), b"internal error: the agent has no space left in its data directory or in TMPDIR"),
    ],
)
async def test_consensus_errors_become_status_500_or_503(error: Exception, text: bytes) -> None:
    agent = MemoryAgent()
    agent.api.consensus = Failing(error)
    for method, target in (
        ("PUT", "/v1/kv/a"),
        ("GET", "/v1/kv/a"),
        ("PUT", "/v1/session/create"),
        ("GET", "/v1/session/list"),
        ("GET", "/v1/catalog/nodes"),
        ("PUT", "/v1/event/fire/x"),
    ):
        answer = await agent.fetch(method, target)
        assert (answer.status, answer.body) == (503 if isinstance(error, OverloadedError) else 500, text), target
    body = json.dumps([{"KV": {"Verb": "get", "Key": "a"}}]).encode()
    assert (await agent.fetch("PUT", "/v1/txn", body)).body == text


class Failing(LocalConsensus):
    """A consensus that answers everything with one error."""

    def __init__(self, error: Exception, forwarded: bool = False) -> None:
        super().__init__(SystemClock(), "local", "id", "127.0.0.1:8300")
        self._error = error
        if forwarded:
            error.forwarded = True  # type: ignore[attr-defined]

    def read_now(self, mode: ReadMode) -> ReadMeta | None:
        return None

    def read_then(self, mode: ReadMode, done: Any) -> None:
        if not isinstance(self._error, PyconsulError):
            raise self._error
        asyncio.get_running_loop().call_soon(done, self._error)

    async def read(self, mode: ReadMode) -> ReadMeta:
        raise self._error

    def submit[R](self, command: Command[R], done: Callable[[R | PyconsulError], None], *more: object) -> None:
        if not isinstance(self._error, PyconsulError):
            raise self._error
        asyncio.get_running_loop().call_soon(done, self._error)

    def apply[R](self, command: Command[R]) -> R | PyconsulError:
        return NoLeaderError()


async def test_a_read_that_waits_for_consensus_returns_its_value_and_the_last_contact_header() -> None:
    agent = MemoryAgent()

    class Later(LocalConsensus):
        def read_now(self, mode: ReadMode) -> ReadMeta | None:
            return None

        def read_then(self, mode: ReadMode, done: Any) -> None:
            meta = ReadMeta(True, 7 if mode is ReadMode.STALE else 0, False)
            asyncio.get_running_loop().call_soon(done, meta)

    later = Later(SystemClock(), "local", "id", "127.0.0.1:8300")
    later.apply(KVSet(b"a", b"1"))
    agent.api.consensus = later
    assert (await agent.fetch("GET", "/v1/kv/a?raw&stale")).body == b"1"
    assert (await agent.fetch("GET", "/v1/kv/a?stale")).headers["X-Consul-Lastcontact"] == "7"


async def test_user_events_are_validated_fired_and_listed() -> None:
    agent = MemoryAgent()
    fired = json.loads((await agent.fetch("PUT", "/v1/event/fire/deploy/now?node=loc", b"\x00x")).body)
    assert (fired["Name"], fired["Payload"], fired["LTime"]) == ("deploy/now", b64encode(b"\x00x").decode(), 0)
    await agent.fetch("PUT", "/v1/event/fire/other?node=elsewhere")
    await agent.fetch("PUT", "/v1/event/fire/_rexec")
    await asyncio.sleep(0)
    listed = json.loads((await agent.fetch("GET", "/v1/event/list")).body)
    assert [event["ID"] for event in listed] == [fired["ID"]]
    assert listed[0]["LTime"] == 1
    answer = await agent.fetch("PUT", "/v1/event/fire/x", b"x" * 513)
    assert answer.status == 500 and b"user event exceeds configured limit" in answer.body
    answer = await agent.fetch("PUT", "/v1/event/fire/x?node=(")
    assert answer.status == 500 and answer.body.startswith(b"Invalid node filter: error parsing regexp: ")


async def test_only_the_last_256_events_are_kept() -> None:
    agent = MemoryAgent()
    for number in range(300):
        await agent.fetch("PUT", f"/v1/event/fire/e{number}")
        await asyncio.sleep(0)
    listed = json.loads((await agent.fetch("GET", "/v1/event/list")).body)
    assert [listed[0]["Name"], listed[-1]["Name"], len(listed)] == ["e44", "e299", 256]


async def test_malformed_user_events_from_gossip_are_dropped() -> None:
    events = EventBuffer()
    assert events.receive("consul:event:x", b"\xff\x00garbage", 1, "n", {}) is None
    assert events.receive("consul:new-leader", b"x", 1, "n", {}) is None
    assert len(events) == 0


@pytest.mark.access_control
def test_token_precedence_is_query_then_x_consul_token_then_bearer() -> None:
    for query, headers, token in (
        (b"token=q", {b"x-consul-token": b"h", b"authorization": b"Bearer b"}, "q"),
        (b"", {b"x-consul-token": b"h", b"authorization": b"Bearer b"}, "h"),
        (b"", {b"authorization": b"bearer b"}, "b"),
        (b"", {b"authorization": b"Basic b"}, ""),
        (b"", {}, ""),
    ):
        assert token_of(Query.parse(query), headers) == token


async def test_a_registration_shows_in_catalog_and_health() -> None:
    agent = MemoryAgent()
    body = json.dumps(
        {
            "Node": "n1",
            "Address": "10.0.0.1",
            "NodeMeta": {"rack": "1"},
            "Service": {"Service": "web", "Tags": ["A"], "Port": 80, "Weights": {"Passing": 0}},
            "Checks": [{"Name": "c", "ServiceID": "web", "Status": "passing", "Definition": {"TTL": "10s", "X": 1}}],
        }
    ).encode()
    assert (await agent.fetch("PUT", "/v1/catalog/register", body)).body == b"true"

    async def get(target: str) -> Any:
        answer = await agent.fetch("GET", target)
        assert answer.status == 200, answer
        return json.loads(answer.body)

    assert [node["Node"] for node in await get("/v1/catalog/nodes")] == ["local", "n1"]
    assert [node["Node"] for node in await get("/v1/catalog/nodes?node-meta=rack:1")] == ["n1"]
    assert await get("/v1/catalog/services") == {"consul": [], "web": ["A"]}
    assert await get("/v1/catalog/services?node-meta=rack:1") == {"web": ["A"]}
    [instance] = await get("/v1/catalog/service/web?tag=a")
    assert instance["ServiceWeights"] == {"Passing": 1, "Warning": 1}
    assert await get("/v1/catalog/service/web?tag=b") == []
    assert (await get("/v1/catalog/node/n1"))["Services"]["web"]["Port"] == 80
    assert await get("/v1/catalog/node/none") is None
    [check] = await get("/v1/health/checks/web")
    assert (check["Type"], check["Definition"]) == ("ttl", {"TTL": 10_000_000_000})
    assert len(await get("/v1/health/service/web?passing")) == 1
    assert (await agent.fetch("GET", "/v1/health/service/web?passing=x")).body == b"Invalid value for ?passing"
    assert [check["CheckID"] for check in await get("/v1/health/state/any?node-meta=rack:1")] == ["c"]
    assert [check["CheckID"] for check in await get("/v1/health/node/local")] == ["serfHealth"]
    answer = await agent.fetch("PUT", "/v1/catalog/register", b'{"Node":"n1","Addres":"x"}')
    assert (answer.status, answer.body) == (400, b'Request decode failed: json: unknown field "Addres"')
    for body, text in (
        (b"{}", b"Must provide node"),
        (b'{"Node":"x"}', b"Must provide address if SkipNodeUpdate is not set"),
        (b'{"Node":"x","Address":"1","ID":"y"}', b"Bad node ID: uuid string is wrong length"),
        (
            b'{"Node":"x","Address":"1","Service":{"ID":"y"}}',
            b"Must provide service name (Service.Service) when service ID is provided",
        ),
        (b'{"Node":"x","Address":"1","Datacenter":"y"}', b"No path to datacenter"),
    ):
        answer = await agent.fetch("PUT", "/v1/catalog/register", body)
        assert (answer.status, answer.body) == (500, text)
    assert (await agent.fetch("PUT", "/v1/catalog/deregister", b'{"Node":"n1"}')).body == b"true"
    assert await get("/v1/health/service/web") == []


async def test_a_long_member_list_is_built_in_batches_that_yield_to_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    agent, built = MemoryAgent(), []
    (own,) = agent.backend.agent.members(False)

    def members(wan: bool) -> Iterator[MemberInfo]:
        for number in range(3 * BATCH_ROWS):
            built.append(number)
            yield msgspec.structs.replace(own, name=f"m{number}")

    monkeypatch.setattr(agent.backend.agent, "members", members)
    asking = asyncio.create_task(agent.respond("GET", "/v1/agent/members?filter=Name!=m1"))
    seen = set()
    while not asking.done():
        seen.add(len(built))
        await asyncio.sleep(0)
    assert {BATCH_ROWS, 2 * BATCH_ROWS} <= seen
    answer = asking.result()
    assert isinstance(answer, StreamedResponse)
    names = [member["Name"] async for piece in answer.pieces if piece for member in json.loads(piece)]
    assert names == [f"m{number}" for number in built if number != 1]


async def test_agent_membership_reload_and_raft_configuration_endpoints_return_the_backends_results() -> None:
    agent = MemoryAgent()
    members = json.loads((await agent.fetch("GET", "/v1/agent/members")).body)
    assert [(member["Name"], member["Status"]) for member in members] == [("local", 1)]
    members = json.loads((await agent.fetch("GET", "/v1/agent/members?wan=0")).body)
    assert [member["Name"] for member in members] == ["local.dc1"]
    assert (await agent.fetch("GET", "/v1/agent/members?segment=x")).status == 500
    assert (await agent.fetch("GET", "/v1/agent/members?segment=x&wan=1")).status == 400
    assert json.loads((await agent.fetch("GET", "/v1/agent/self")).body)["Config"]["NodeName"] == "local"
    assert (await agent.fetch("PUT", "/v1/agent/join/127.0.0.1")).status == 200
    assert (await agent.fetch("PUT", "/v1/agent/join/10.9.9.9")).status == 500
    answer = await agent.fetch("PUT", "/v1/agent/force-leave/none")
    assert (answer.status, answer.body) == (500, b"agent: No node found with name 'none'")
    assert (await agent.fetch("PUT", "/v1/agent/reload")).status == 200
    assert (await agent.fetch("PUT", "/v1/agent/leave")).status == 200 and agent.backend.agent.left
    [server] = json.loads((await agent.fetch("GET", "/v1/operator/raft/configuration")).body)["Servers"]
    assert (server["Node"], server["Leader"], server["ProtocolVersion"], server["Voter"]) == ("local", True, "3", True)


async def test_the_root_redirects_to_the_web_ui_only_if_it_is_enabled() -> None:
    assert (await MemoryAgent().fetch("GET", "/")).body.startswith(b"Consul Agent: UI disabled.")
    for path, is_ui in (("/ui", True), ("/ui/dc1/kv", True), ("/uix", False)):
        missing = await MemoryAgent().fetch("GET", path)
        assert missing.status == 404 and missing.body.startswith(b"Invalid URL path: if attempting")
        assert (b"Start the agent with -ui" in missing.body) is is_ui
    agent = MemoryAgent(agent_config(ui_config={"enabled": True}))
    assert (await agent.fetch("GET", "/")).headers["Location"] == "/ui/"
    assert (await agent.fetch("GET", "/ui/")).status == 404
    agent.app = App(agent.api, ui=SimpleNamespace(path=b"/ui/", serve=lambda request, rest: Response(200, rest)))
    assert (await agent.fetch("GET", "/ui/index.html")).body == b"index.html"
    assert (await agent.fetch("GET", "/ui")).headers["Location"] == "/ui/"


async def test_requests_above_rpc_rate_get_429_except_on_agent_endpoints() -> None:
    agent = MemoryAgent()
    clock = SetClock()
    agent.api.clock = clock
    agent.app.configure(agent_config(limits={"rpc_rate": 2.0, "rpc_max_burst": 3}))
    for _ in range(3):
        assert (await agent.fetch("PUT", "/v1/kv/a", b"1")).status == 200
    refused = await agent.fetch("PUT", "/v1/kv/a", b"1")
    assert (refused.status, refused.body, refused.headers) == (429, b"", {})
    read = await agent.fetch("GET", "/v1/catalog/nodes")
    assert read.status == 429 and read.headers["X-Consul-Index"] == "1"
    assert (await agent.fetch("GET", "/v1/agent/services")).status == 200, "the agent's own do not count"
    clock.now += 0.5
    assert (await agent.fetch("GET", "/v1/kv/a")).status == 200
    assert (await agent.fetch("GET", "/v1/kv/a")).status == 429
    clock.now += 100.0
    assert [(await agent.fetch("GET", "/v1/kv/a")).status for _ in range(4)] == [200, 200, 200, 429]
    assert agent.api.metrics.count(CLIENT_RPC_EXCEEDED).total == 4
    agent.app.configure(agent_config())
    assert (await agent.fetch("GET", "/v1/kv/a")).status == 200


async def test_a_repeated_query_string_gives_the_same_response_as_on_its_first_use() -> None:
    agent = MemoryAgent()
    for key in ("a", "a/b"):
        await agent.fetch("PUT", f"/v1/kv/{key}", b"1")
    queries = ["recurse", "keys", "raw", "consistent", "stale", "pretty", "recurse&pretty", "stale&consistent"]
    queries += ["cached", "cached&consistent", "dc=", "dc=elsewhere", "%72aw", "raw;", ""]
    first = [await agent.fetch("GET", f"/v1/kv/a?{query}") for query in queries]
    again = [await agent.fetch("GET", f"/v1/kv/a?{query}") for query in queries]
    assert first == again
    assert len({(each.status, each.body) for each in first}) >= 7


def test_the_cache_of_query_strings_is_bounded() -> None:
    flags = QueryCache()
    for number in range(2 * QueryCache.ENTRIES_MAX):
        raw = b"flag%d" % number
        flags.keep(raw, Query.parse(raw))
    flags.keep(b"a=1", Query.parse(b"a=1"))
    long = QueryCache()
    long.keep(b"a" * 1000, Query.parse(b"a" * 1000))
    assert long.find(b"a" * 1000) is None
    assert flags.find(b"flag0") is not None
    assert flags.find(b"flag%d" % QueryCache.ENTRIES_MAX) is None
    assert flags.find(b"a=1") is None


@pytest.mark.access_control
def test_the_query_string_cache_keeps_the_newest_blocking_queries_but_no_tokens() -> None:
    cache = QueryCache()
    queries = [b"index=%d" % number for number in range(2 * QueryCache.ENTRIES_MAX)]
    for raw in (b"recurse", *queries, b"index=1&%74oken=secret"):
        cache.keep(raw, Query.parse(raw))
    assert [raw for raw in queries if cache.find(raw)] == queries[QueryCache.ENTRIES_MAX :]
    assert cache.find(b"recurse") is not None
    assert cache.find(b"index=1&%74oken=secret") is None


def test_the_query_string_cache_keeps_a_ttl_unless_it_comes_with_an_index_that_will_not_repeat() -> None:
    cache = QueryCache()
    for raw in (b"ttl=30s", b"ttl=30s&cas=7"):
        cache.keep(raw, Query.parse(raw))
    assert cache.find(b"ttl=30s") is not None and cache.find(b"ttl=30s&cas=7") is None


async def test_a_name_that_is_too_long_for_the_regexp_of_a_query_template_is_refused() -> None:
    api, template = MemoryAgent(), {"Type": "name_prefix_match", "Regexp": "(a?b?){200}z"}
    await api.ask("POST", "/v1/query", {"Name": "a", "Template": template, "Service": {"Service": "web"}})
    response = await api.respond("GET", f"/v1/query/{'ab' * 2000}/execute")
    assert (response.status, response.body) == (500, b"Bad Regexp: expression too large for so long a text")
