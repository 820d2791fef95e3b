"""The function ``move`` of docs/how-to/move-keys.md, while somebody else changes the keys."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

import pyconsul
from pyconsul.client.txn import Operation
from pyconsul.testing.memory_server import server
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/how-to/move-keys.md").read_text("utf-8")


def move_of(client: object) -> Callable[[str, str], None]:
    """Returns the page's function, which then uses this client."""
    [imports] = re.findall(r"^from pyconsul.client.txn .*", PAGE, re.MULTILINE)
    [function] = re.findall(r"^def move.*\n(?: .*\n)+", PAGE, re.MULTILINE)
    names: dict[str, Any] = {"client": client}
    exec(f"{imports}\n{function}", names)
    move: Callable[[str, str], None] = names["move"]
    return move


@pytest.mark.parametrize("change", ["deleted", "overwritten"])
def test_nothing_is_moved_if_an_old_key_changes_after_it_was_read(change: str) -> None:
    """A delete with an index succeeds if the key is missing, so alone it would bring a deleted key back."""
    with server() as consul:
        client = consul.client

        def change_first(operations: Sequence[Operation]) -> None:
            if change == "deleted":
                del client.kv["old/a"]
            else:
                client.kv["old/a"] = "2"
            client.transaction(operations)

        client.kv["old/a"] = client.kv["old/b"] = "1"
        with pytest.raises(pyconsul.TransactionError):
            move_of(SimpleNamespace(kv=client.kv, transaction=change_first))("old/", "new/")
        assert not client.kv.list("new/")


def test_one_transaction_moves_as_many_keys_as_the_page_says() -> None:
    [most] = map(int, re.findall(r"\(#in-one-transaction\) \| up to (\d+)", PAGE))
    with server() as consul:
        for number in range(most):
            consul.client.kv[f"old/{number}"] = "1"
        move_of(consul.client)("old/", "new/")
        assert (len(consul.client.kv.list("new/")), len(consul.client.kv.list("old/"))) == (most, 0)
