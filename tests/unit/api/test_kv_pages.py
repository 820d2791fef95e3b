"""``page-size`` and ``after``, without sockets."""

import asyncio
import json
import math
from collections.abc import AsyncIterator, Iterable
from functools import partial
from typing import Any

import pytest

from pyconsul.api.blocking import buffered, response_of
from pyconsul.api.keys import kv_lists, kv_pages
from pyconsul.model.kv import KVEntry
from pyconsul.net.http.response import Answer, Deferred, Response, StreamedResponse
from pyconsul.rpc.consul.methods import METHODS
from pyconsul.state import sorted_map
from pyconsul.state.fsm.commands import KVDelete, KVDeleteTree, KVSet
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MANAGEMENT, MemoryAgent, Reply, headers_of, reply_of
from tests.support.steps import steps_of
from tests.unit.rpc.federation.servers import forwarding_to

KEYS = [b"a", b"p/", b"p/ +&;%\r\n", b"p/a", b"p/d/1", b"p/d/2", b"p/e/1", b"p/\x80", b"p/\xc3\xa9", b"p/\xff", b"q"]
CONFIG = agent_config(acl={"enabled": True, "default_policy": "deny"})
LISTS = ("recurse", "keys", "keys&separator=/", "recurse&separator=/")


def load(agent: MemoryAgent, keys: Iterable[bytes], value: bytes = b"v") -> None:
    agent.store.kv.load(KVEntry(key, value, 0, 1, 1) for key in keys)


def begin(agent: MemoryAgent, target: str, secret: str = MANAGEMENT) -> Answer:
    return agent.begin("GET", f"/v1/kv/{target}", token=secret)


async def get(agent: MemoryAgent, target: str, secret: str = MANAGEMENT) -> Reply:
    return await reply_of(begin(agent, target, secret))


@pytest.fixture
async def agent(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[MemoryAgent]:
    monkeypatch.setattr(kv_pages, "SLICE_SECONDS", math.inf)  # on a busy machine, too, a small page is made at once
    agent = await MemoryAgent(CONFIG, backend=LocalBackend(datacenter="dc2")).with_acls()
    for key in KEYS:
        agent.apply(KVSet(key, b"v"))
    yield agent
    agent.close()


def header(response: Response | Reply, name: str) -> str:
    return headers_of(response).get(f"X-Consul-{name}", "")


async def pages(get: Any, target: str, size: int) -> list[list[Any]]:
    found, after = list[list[Any]](), ""
    while not found or after:
        response = await get(f"{target}&page-size={size}&after={after}")
        found.append(json.loads(response.body))
        after = header(response, "Next-After")
    return found


def cut(whole: Reply, size: int) -> list[list[Any]]:
    rows = json.loads(whole.body)
    return [rows[at : at + size] for at in range(0, len(rows), size)]


@pytest.mark.parametrize("query", LISTS)
async def test_concatenated_pages_equal_the_unpaged_list(agent: MemoryAgent, query: str) -> None:
    whole = await get(agent, f"p/?{query}")
    for size in (1, 3, 9, 2**64 - 1):
        assert await pages(partial(get, agent), f"p/?{query}", size) == cut(whole, size)
    assert (await get(agent, f"p/?{query}&page-size=9")).headers == whole.headers


@pytest.mark.parametrize("knows_pages", [True, False])
async def test_paging_works_across_datacenters(
    agent: MemoryAgent, knows_pages: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Consul's servers send the whole list."""
    sizes = []
    for row in METHODS.by_endpoint["GET /v1/kv/{key}"]:

        def spy(call: Any, rows: Any, reply: Any, respond: Any = row.respond) -> Any:
            sizes.append(len(rows))
            return respond(call, rows, reply)

        monkeypatch.setattr(row, "respond", spy)
    if not knows_pages:
        monkeypatch.setattr(kv_pages.PageQuery, "__init__", _ignoring_pages)
    async with forwarding_to(agent) as forwarding:
        for query in LISTS:
            found = await pages(lambda target: forwarding.fetch("GET", f"/v1/kv/{target}"), f"p/?{query}", 2)
            assert found == cut(await get(agent, f"p/?{query}"), 2)
        assert (await forwarding.fetch("GET", "/v1/kv/p/?keys&page-size=2&after=p/")).status == 200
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
async def test_a_page_starts_after_the_cursor_and_sets_next_after_only_if_more_follow(
    agent: MemoryAgent, target: str, names: list[str] | None, following: str
) -> None:
    response = await get(agent, target)
    assert (response.status, json.loads(response.body or b"null")) == (404 if names is None else 200, names)
    assert header(response, "Next-After") == following and header(response, "Index")


@pytest.mark.parametrize("size", ["", "0", "-1", "1.5", "ten", str(2**64)])
async def test_an_invalid_page_size_gives_400(agent: MemoryAgent, size: str) -> None:
    response = await get(agent, f"p/?recurse&page-size={size}")
    assert response.status == 400
    assert response.body.decode().startswith(f'Invalid page-size "{size}": give a number')


@pytest.mark.parametrize(
    ("target", "more"), [("p/?recurse", "limit=1"), ("p/?keys", "after=p/d"), ("p/a?raw", "page-size=x&after=z")]
)
async def test_single_key_reads_and_lists_without_page_size_ignore_paging_parameters(
    agent: MemoryAgent, target: str, more: str
) -> None:
    plain, response = await get(agent, target), await get(agent, f"{target}&{more}")
    assert (response.status, response.body, response.headers) == (200, plain.body, plain.headers)


@pytest.mark.access_control
async def test_acl_filtered_pages_are_full_and_reveal_no_unreadable_key(agent: MemoryAgent) -> None:
    secret = (await agent.create_token('key "p/a" { policy = "read" } key_prefix "p/d/" { policy = "read" }'))[
        "SecretID"
    ]
    assert await pages(lambda target: get(agent, target, secret), "?keys", 2) == [["p/a", "p/d/1"], ["p/d/2"]]
    for prefix, filtered in (("p/", "true"), ("p/d", ""), ("p/d/", "")):
        response = await get(agent, f"{prefix}?recurse&page-size=3", secret)
        assert (header(response, "Results-Filtered-By-Acls"), header(response, "Next-After")) == (filtered, "")
    assert (await get(agent, "p/?keys&page-size=1", "")).status == 404
    assert (await get(agent, "p/?keys&page-size=1", "unknown")).status == 403


@pytest.mark.parametrize("change", [KVSet(b"p/z", b""), KVDelete(b"p/a"), KVDeleteTree(b"p"), KVDeleteTree(b"")])
async def test_a_page_blocks_until_something_changes_under_the_prefix(agent: MemoryAgent, change: Any) -> None:
    agent.apply(KVDelete(b"p/d/1"))  # its tombstone must not hide the delete of a shorter prefix
    agent.apply(KVSet(b"p/a", b"new"))
    index = header(await get(agent, "p/?keys&page-size=1"), "Index")
    agent.apply(KVSet(b"q", b"elsewhere"))
    blocked = begin(agent, f"p/?keys&page-size=1&index={index}")
    assert isinstance(blocked, Deferred) and blocked.waits_for_news
    agent.apply(change)
    later = header(await asyncio.wait_for(response_of(blocked), 10), "Index")
    assert int(later) > int(index)
    again = begin(agent, f"p/?keys&page-size=1&index={later}")
    assert isinstance(again, Deferred) and again.waits_for_news
    again.cancel()


@pytest.mark.parametrize("query", LISTS[:3])
@pytest.mark.parametrize("limit", [("SLICE_SECONDS", -1), ("UNSTREAMED_ENTRIES_MAX", 10)])
async def test_a_page_built_incrementally_is_unaffected_by_a_concurrent_delete(
    agent: MemoryAgent, query: str, limit: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_map, "BLOCK_MAX", 8)
    load(agent, (b"p/%03d/k" % number for number in range(100)))
    expected = cut(await get(agent, f"p/?{query}"), 90)[0]
    monkeypatch.setattr(kv_pages, *limit)
    monkeypatch.setattr(kv_lists, "UNSTREAMED_ENTRIES_MAX", 10)
    pending = begin(agent, f"p/?{query}&page-size=90")
    assert isinstance(pending, Deferred)
    agent.apply(KVDeleteTree(b"p/05"))
    response = await buffered(await response_of(pending))
    assert json.loads(response.body) == expected and header(response, "Next-After").startswith("p/089/")


async def test_a_page_of_large_values_is_streamed_and_unaffected_by_a_later_delete(agent: MemoryAgent) -> None:
    load(agent, [b"1", b"2", b"3", b"4"], bytes(400_000))
    response = await response_of(begin(agent, "?recurse&page-size=3"))
    agent.apply(KVDeleteTree(b""))
    assert isinstance(response, StreamedResponse) and header(response, "Next-After") == "3"
    assert [entry["Key"] for entry in json.loads((await buffered(response)).body)] == ["1", "2", "3"]


async def test_the_cost_of_a_page_does_not_grow_with_the_store(
    agent: MemoryAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_map, "BLOCK_MAX", 8)
    few = (await agent.create_token("".join(f'key "p/{folder}/0000" {{ policy = "read" }}\n' for folder in range(10))))[
        "SecretID"
    ]
    costs = []
    for per_folder in (20, 800):
        load(agent, (b"p/%d/%04d" % (folder, number) for folder in range(10) for number in range(per_folder)))
        cases = [(f"p/?{query}&page-size=5&after=p/3", secret) for query in LISTS[:3] for secret in (MANAGEMENT, few)]
        assert [len(json.loads((await get(agent, *case)).body)) for case in cases] == [5] * 6
        costs.append([steps_of(lambda case=case: begin(agent, *case)) for case in cases])  # type: ignore[misc]
    assert costs[0] == pytest.approx(costs[1], abs=4)  # a timer takes a line more for a new minimum or maximum
