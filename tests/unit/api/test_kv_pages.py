"""``page-size`` and ``after``, without sockets."""

from __future__ import annotations

import asyncio
import json
import math
import re
from collections.abc import AsyncIterator, Iterable
from typing import Any

import pytest

from pyconsul.api.blocking import buffered, response_of
from pyconsul.api.keys import kv_lists, kv_pages
from pyconsul.model.kv import KVEntry
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Deferred, Response, StreamedResponse
from pyconsul.rpc.consul.methods import METHODS
from pyconsul.state import sorted_map
from pyconsul.state.fsm.commands import KVDelete, KVDeleteTree, KVSet
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend, local_server
from tests.support.steps import steps_of
from tests.unit.rpc.federation.servers import SECRET, Server, forwarding_to

KEYS = [b"a", b"p/", b"p/ +&;%\r\n", b"p/a", b"p/d/1", b"p/d/2", b"p/e/1", b"p/\x80", b"p/\xc3\xa9", b"p/\xff", b"q"]
ACL = {"enabled": True, "default_policy": "deny"}
LISTS = ("recurse", "keys", "keys&separator=/", "recurse&separator=/")


class Site:
    def __init__(self, backend: LocalBackend, server: Server) -> None:
        self.backend, self.server, self.apply = backend, server, backend.consensus.apply

    def load(self, keys: Iterable[bytes], value: bytes = b"v") -> None:
        self.backend.consensus.store.kv.load(KVEntry(key, value, 0, 1, 1) for key in keys)

    def begin(self, target: str, secret: str = SECRET) -> Answer:
        return self.server.app.handle(
            Request(b"GET", f"/v1/kv/{target}".encode(), {b"x-consul-token": secret.encode()})
        )

    async def get(self, target: str, secret: str = SECRET) -> Response:
        return await buffered(await response_of(self.begin(target, secret)))

    async def token(self, rules: str) -> str:
        await self.server.ask("PUT", "/v1/acl/policy", json.dumps({"Name": "p", "Rules": rules}).encode())
        made = await self.server.ask("PUT", "/v1/acl/token", b'{"Policies": [{"Name": "p"}]}')
        return str(json.loads(made.body)["SecretID"])


@pytest.fixture
async def site(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(kv_pages, "SLICE_SECONDS", math.inf)  # on a busy machine, too, a small page is made at once
    backend = LocalBackend(datacenter="dc2", management_secret=SECRET)
    site = Site(backend, Server((await local_server(agent_config(acl=ACL), backend)).app))
    for key in KEYS:
        site.apply(KVSet(key, b"v"))
    yield site
    backend.consensus.close()


def header(response: Response, name: str) -> str:
    found = re.search(f"X-Consul-{name}: (.*)\r\n", response.head.decode())
    return found[1] if found else ""


async def pages(get: Any, target: str, size: int) -> list[list[Any]]:
    found, after = list[list[Any]](), ""
    while not found or after:
        response = await get(f"{target}&page-size={size}&after={after}")
        found.append(json.loads(response.body))
        after = header(response, "Next-After")
    return found


def cut(whole: Response, size: int) -> list[list[Any]]:
    rows = json.loads(whole.body)
    return [rows[at : at + size] for at in range(0, len(rows), size)]


@pytest.mark.parametrize("query", LISTS)
async def test_the_pages_are_the_whole_list(site: Site, query: str) -> None:
    whole = await site.get(f"p/?{query}")
    for size in (1, 3, 9, 2**64 - 1):
        assert await pages(site.get, f"p/?{query}", size) == cut(whole, size)
    assert (await site.get(f"p/?{query}&page-size=9")).head == whole.head


@pytest.mark.parametrize("knows_pages", [True, False])
async def test_pages_of_another_datacenter(site: Site, knows_pages: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Consul's servers send the whole list."""
    sizes = []
    for row in METHODS.by_endpoint["GET /v1/kv/{key}"]:

        def spy(call: Any, rows: Any, reply: Any, respond: Any = row.respond) -> Any:
            sizes.append(len(rows))
            return respond(call, rows, reply)

        monkeypatch.setattr(row, "respond", spy)
    if not knows_pages:
        monkeypatch.setattr(kv_pages.PageQuery, "__init__", _ignoring_pages)
    async with forwarding_to(site.backend) as forwarding:
        for query in LISTS:
            found = await pages(lambda target: forwarding.ask("GET", f"/v1/kv/{target}"), f"p/?{query}", 2)
            assert found == cut(await site.get(f"p/?{query}"), 2)
        assert (await forwarding.ask("GET", "/v1/kv/p/?keys&page-size=2&after=p/")).status == 200
    assert max(sizes) == (2 if knows_pages else 9)


def _ignoring_pages(query: kv_pages.PageQuery, call: Any) -> None:
    call.query = type(call.query)([pair for pair in call.query.pairs if pair[0] != b"after"])
    query._call, query._size = call, 100


@pytest.mark.parametrize(
    ("target", "names", "following"),
    [
        ("p/?keys&page-size=1&after=a", ["p/"], "p/"),
        ("p/?keys&page-size=1&after=p/", ["p/ +&;%\r\n"], "p/%20%2B%26%3B%25%0D%0A"),
        ("p/?keys&page-size=1&after=p/b&separator=/", ["p/d/"], "p/d/"),
        ("p/?keys&page-size=1&after=p/d/1&separator=/", ["p/e/"], "p/e/"),
        ("p/?keys&page-size=1&after=p/f", ["p/\ufffd"], "p/%80"),
        ("p/d?keys&page-size=2", ["p/d/1", "p/d/2"], ""),
        ("?keys&page-size=1&after=z", [], ""),
        ("p/?keys&page-size=1&after=p0", None, ""),
        ("none?recurse&page-size=1", None, ""),
    ],
)
async def test_where_a_page_begins_and_ends(site: Site, target: str, names: list[str] | None, following: str) -> None:
    response = await site.get(target)
    assert (response.status, json.loads(response.body or b"null")) == (404 if names is None else 200, names)
    assert header(response, "Next-After") == following and header(response, "Index")


@pytest.mark.parametrize("size", ["", "0", "-1", "1.5", "ten", str(2**64)])
async def test_an_invalid_size_is_refused(site: Site, size: str) -> None:
    response = await site.get(f"p/?recurse&page-size={size}")
    assert response.status == 400
    assert response.body.decode().startswith(f'Invalid page-size "{size}": give a number')


@pytest.mark.parametrize(
    ("target", "more"), [("p/?recurse", "limit=1"), ("p/?keys", "after=p/d"), ("p/a?raw", "page-size=x&after=z")]
)
async def test_other_requests_ignore_the_parameters(site: Site, target: str, more: str) -> None:
    plain, response = await site.get(target), await site.get(f"{target}&{more}")
    assert (response.status, response.body, response.head) == (200, plain.body, plain.head)


async def test_a_token_gets_full_pages_and_no_name_that_it_may_not_read(site: Site) -> None:
    secret = await site.token('key "p/a" { policy = "read" } key_prefix "p/d/" { policy = "read" }')
    assert await pages(lambda target: site.get(target, secret), "?keys", 2) == [["p/a", "p/d/1"], ["p/d/2"]]
    for prefix, filtered in (("p/", "true"), ("p/d", ""), ("p/d/", "")):
        response = await site.get(f"{prefix}?recurse&page-size=3", secret)
        assert (header(response, "Results-Filtered-By-Acls"), header(response, "Next-After")) == (filtered, "")
    assert (await site.get("p/?keys&page-size=1", "")).status == 404
    assert (await site.get("p/?keys&page-size=1", "unknown")).status == 403


@pytest.mark.parametrize("change", [KVSet(b"p/z", b""), KVDelete(b"p/a"), KVDeleteTree(b"p"), KVDeleteTree(b"")])
async def test_a_page_blocks_until_something_changes_under_the_prefix(site: Site, change: Any) -> None:
    site.apply(KVDelete(b"p/d/1"))  # its tombstone must not hide the delete of a shorter prefix
    site.apply(KVSet(b"p/a", b"new"))
    index = header(await site.get("p/?keys&page-size=1"), "Index")
    site.apply(KVSet(b"q", b"elsewhere"))
    blocked = site.begin(f"p/?keys&page-size=1&index={index}")
    assert isinstance(blocked, Deferred) and blocked.waits_for_news
    site.apply(change)
    later = header(await asyncio.wait_for(response_of(blocked), 10), "Index")
    assert int(later) > int(index)
    again = site.begin(f"p/?keys&page-size=1&index={later}")
    assert isinstance(again, Deferred) and again.waits_for_news
    again.cancel()


@pytest.mark.parametrize("query", LISTS[:3])
@pytest.mark.parametrize("limit", [("SLICE_SECONDS", -1), ("UNSTREAMED_ENTRIES_MAX", 10)])
async def test_a_large_page_is_made_in_steps_of_one_state(
    site: Site, query: str, limit: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_map, "BLOCK_MAX", 8)
    site.load(b"p/%03d/k" % number for number in range(100))
    expected = cut(await site.get(f"p/?{query}"), 90)[0]
    monkeypatch.setattr(kv_pages, *limit)
    monkeypatch.setattr(kv_lists, "UNSTREAMED_ENTRIES_MAX", 10)
    pending = site.begin(f"p/?{query}&page-size=90")
    assert isinstance(pending, Deferred)
    site.apply(KVDeleteTree(b"p/05"))
    response = await buffered(await response_of(pending))
    assert json.loads(response.body) == expected and header(response, "Next-After").startswith("p/089/")


async def test_large_values_are_streamed(site: Site) -> None:
    site.load([b"1", b"2", b"3", b"4"], bytes(400_000))
    response = await response_of(site.begin("?recurse&page-size=3"))
    site.apply(KVDeleteTree(b""))
    assert isinstance(response, StreamedResponse) and header(response, "Next-After") == "3"
    assert [entry["Key"] for entry in json.loads((await buffered(response)).body)] == ["1", "2", "3"]


async def test_the_cost_follows_the_page(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorted_map, "BLOCK_MAX", 8)
    few = await site.token("".join(f'key "p/{folder}/0000" {{ policy = "read" }}\n' for folder in range(10)))
    costs = []
    for per_folder in (20, 800):
        site.load(b"p/%d/%04d" % (folder, number) for folder in range(10) for number in range(per_folder))
        cases = [(f"p/?{query}&page-size=5&after=p/3", secret) for query in LISTS[:3] for secret in (SECRET, few)]
        assert [len(json.loads((await site.get(*case)).body)) for case in cases] == [5] * 6
        costs.append([steps_of(lambda case=case: site.begin(*case)) for case in cases])  # type: ignore[misc]
    assert costs[0] == pytest.approx(costs[1], abs=4)  # a timer takes a line more for a new minimum or maximum
