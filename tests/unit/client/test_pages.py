"""Both clients iterate over keys by pages, also at servers that have none."""

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

import pyconsul
from pyconsul.api.keys import kv, kv_pages
from pyconsul.client.http.errors import AnswerError
from pyconsul.state.fsm.commands import KVSet
from pyconsul.testing.local_backend import LocalBackend
from pyconsul.testing.local_thread import running_in_thread

LONG = "p/" + "é" * 2000
KEYS = [b"p/ +&;%", b"p/a", b"p/d/1", b"p/d/2", b"p/\x80", LONG.encode(), b"p/\xfe", b"p/\xff", b"q"]


def filled() -> LocalBackend:
    backend = LocalBackend()
    for key in KEYS:
        backend.consensus.apply(KVSet(key, key[:5]))
    return backend


@pytest.fixture
def address() -> Iterator[str]:
    with running_in_thread(make=filled) as running:
        yield running.address


@pytest.mark.parametrize("paged", [100, 0, 2], ids=["pages", "no pages", "an older server takes over"])
def test_iteration_yields_each_key_once_with_or_without_server_side_paging(
    client: pyconsul.Client, paged: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    entries, names = client.kv.list("p/"), client.kv.keys("p/", "/")
    for found, expected in (
        (client.kv.iter_entries("p/", page_size=1), entries),
        (client.kv.iter_keys("p/", "/", page_size=1, stale=True), names),
        (client.kv.iter_keys("p/", "/", after="p/d/1"), names[3:]),
        (client.kv.iter_entries("p/d", after="p/d/1"), entries[3:4]),
        (client.kv.iter_entries("none"), []),
        (client.kv.iter_keys("none"), []),
    ):
        turns = iter(range(paged))
        monkeypatch.setattr(kv, "is_paged", lambda query, turns=turns: next(turns, None) is not None)
        assert list(found) == expected


async def test_the_async_client_pages_through_all_keys(address: str) -> None:
    async with pyconsul.AsyncClient(address) as client:
        assert [entry async for entry in client.kv.iter_entries(page_size=1)] == await client.kv.list()
        assert [name async for name in client.kv.iter_keys("", "/", page_size=1)] == ["p/", "q"]


def test_paging_tolerates_writes_between_pages(client: pyconsul.Client) -> None:
    names = client.kv.iter_keys("p/", page_size=2)
    assert [next(names), next(names)] == ["p/ +&;%", "p/a"]
    client.kv.delete("p/a")
    client.kv.delete("p/d/1")
    client.kv["p/0"] = client.kv["p/b"] = "new"
    assert [next(names), next(names)] == ["p/b", "p/d/2"]


def test_page_size_0_or_a_cursor_that_does_not_advance_raises_an_error(
    client: pyconsul.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(ValueError, match="at least 1, not 0"):
        list(client.kv.iter_keys(page_size=0))
    monkeypatch.setattr(kv_pages, "replace", lambda info, next_after: replace(info, next_after=b"a"))
    with pytest.raises(AnswerError, match="the page after b'a' ends with b'a'"):
        list(client.kv.iter_keys(page_size=1))
