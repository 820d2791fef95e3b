"""``/v1/internal/ui/catalog-changes``: a copy that is kept with it equals the catalog, as far as the token sees it."""

import asyncio
import json
import random
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.acl.rules import parse_rules
from pyconsul.api.blocking import buffered
from pyconsul.api.caller import Caller
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.state.fsm.commands import Deregister, Register
from tests.kit.memory import MemoryAgent

PATH = "/v1/internal/ui/catalog-changes"
TABLES = {"Node": "nodes", "Service": "services", "Check": "checks"}
ALL_NODES = 'node_prefix "" { policy = "read" }\n'
WEB = 'service "web" { policy = "read" }\n'


class Reader:
    """Keeps a copy as the web UI does."""

    def __init__(self, local: MemoryAgent) -> None:
        self.local, self.cursor = local, ""
        self.copy: dict[tuple[str, str, str], Any] = {}

    async def read(self, more: str = "") -> Any:
        response = await buffered(await self.local.respond("GET", f"{PATH}?cursor={self.cursor}{more}"))
        assert response.status == 200, response.body
        changes = json.loads(response.body)
        self.cursor = changes["Cursor"]
        if changes["Reset"]:
            self.copy.clear()
        tag_lists: list[list[str]] = []
        for ((kind, row),) in map(dict.items, changes["Rows"]):
            table = TABLES.get(kind) or row["Table"]
            key = table, row["Node"].lower(), "" if table == "nodes" else row.get("CheckID") or row["ID"].lower()
            if kind == "Removed":
                self.copy.pop(key, None)
                continue
            if kind == "Service" and isinstance(row["Tags"], list):
                tag_lists.append(row["Tags"])
            elif kind == "Service":
                row = row | {"Tags": tag_lists[row["Tags"]]}
            self.copy[key] = row
        return changes


def register(local: MemoryAgent, node: str, service: str = "web", status: str = "passing", **more: Any) -> None:
    check = Check("", "c", "alive", status, output=more.pop("output", ""), service_id="i")
    local.backend.consensus.apply(
        Register(Node("", node, "10.0.0.1", "dc1"), Service("", "i", service, **more), [check])
    )


def grant(local: MemoryAgent, monkeypatch: pytest.MonkeyPatch, rules: str) -> None:
    access = ResolvedToken("a", Authorizer(parse_rules(rules), default=False))
    monkeypatch.setattr(Caller, "resolve_token", lambda self, token: access)
    local.api.resolver = SimpleNamespace(prefetch=None)


async def test_catalog_changes_sets_the_reset_flag_for_a_cursor_from_another_cluster() -> None:
    lost, rebuilt = MemoryAgent(), MemoryAgent()
    register(lost, "a")
    register(rebuilt, "b")
    reader = Reader(lost)
    await reader.read()
    reader.local = rebuilt
    assert (await reader.read())["Reset"]


async def test_a_blocking_query_gets_only_the_row_that_changed() -> None:
    reader = Reader(local := MemoryAgent())
    register(local, "a")
    register(local, "b")
    assert (await reader.read())["Reset"]
    assert (await reader.read())["Rows"] == []
    blocked = asyncio.ensure_future(reader.read(f"&index={reader.cursor.partition('-')[0]}"))
    await asyncio.sleep(0)
    register(local, "b", status="critical", output="x" * 4000)
    check = {"Node": "b", "CheckID": "c", "ServiceID": "i", "Status": "critical", "Name": "alive", "Output": "x" * 512}
    assert await blocked == {"Cursor": reader.cursor, "Reset": False, "Partial": False, "Rows": [{"Check": check}]}


async def test_a_tag_list_shared_by_several_instances_is_sent_once() -> None:
    reader = Reader(local := MemoryAgent())
    for node, tags in (("a", ["x"]), ("b", ["y"]), ("c", ["y"]), ("d", ["x"])):
        register(local, node, "tagged", tags=tags)
    services = [row["Service"] for row in (await reader.read())["Rows"] if "Service" in row]
    lists = [each["Tags"] for each in services if isinstance(each["Tags"], list)]
    assert (lists.count(["x"]), lists.count(["y"])) == (1, 1)
    assert [reader.copy["services", node, "i"]["Tags"] for node in "abcd"] == [["x"], ["y"], ["y"], ["x"]]


@pytest.mark.access_control
@pytest.mark.parametrize("rules", ["", ALL_NODES + WEB, 'node "n1" { policy = "read" }\n' + WEB, WEB])
@pytest.mark.parametrize("batch", [2, 256])
async def test_applying_incremental_changes_gives_the_same_catalog_as_a_full_read(
    rules: str, batch: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.system.time_slices.BATCH_ROWS", batch)
    monkeypatch.setattr("pyconsul.api.chunked_json.BATCH_ROWS", batch)
    reader, choose = Reader(local := MemoryAgent()), random.Random(batch).choice
    if rules:
        grant(local, monkeypatch, rules)
    await reader.read()
    for step in range(80):
        node, service = choose(["n1", "n2", "n3"]), choose(["web", "secret"])
        register(local, node, service, choose(["passing", "critical"]), tags=choose([None, ["a"], ["a", "b"]]))
        if step % 3 == 0:
            local.backend.consensus.apply(Deregister(choose(["n1", "N2"]), *choose([("", ""), ("i", ""), ("", "c")])))
        if step % 4 == 0:
            changes, fresh = await reader.read(), Reader(local)
            await fresh.read()
            assert reader.copy == fresh.copy, step
            assert (changes["Reset"], changes["Partial"]) == (False, bool(rules))
            assert not rules or "secret" not in str(changes)
            assert not rules or ALL_NODES in rules or "n2" not in str(changes).lower()


@pytest.mark.access_control
@pytest.mark.parametrize(
    "steps",
    [
        [("a", "web"), ("a", "WEB"), ("a", "web")],
        [("a", "web"), ("A", ""), ("a", "")],
        [("A", "web"), ("a", ""), ("A", "")],
        [("a", ""), ("A", None)],
    ],
    ids=["service", "node", "instance registered with another case", "deregistration"],
)
async def test_acl_filtering_matches_the_catalog_api_when_a_name_changes_case(
    steps: list[tuple[str, str | None]], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The catalog ignores case, and ACL rules do not. Each step has a node and a service; None deregisters."""
    reader = Reader(local := MemoryAgent())
    grant(local, monkeypatch, 'node "a" { policy = "read" }\n' + WEB)
    for number, (name, service) in enumerate(steps):
        node, instance = Node("", name, f"10.0.0.{number}", "dc1"), Service("", "i", service) if service else None
        local.backend.consensus.apply(Deregister(name, "", "") if service is None else Register(node, instance, []))
        await reader.read()
        nodes, instances = [await local.ask("GET", f"/v1/catalog/{path}") for path in ("nodes", "service/web")]
        assert [table for table, _, _ in sorted(reader.copy)] == ["nodes"] * len(nodes) + ["services"] * len(instances)


@pytest.mark.access_control
async def test_catalog_changes_sets_the_reset_flag_when_the_tokens_catalog_permissions_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    reader = Reader(local := MemoryAgent())
    register(local, "a")
    for rules, resets, sees in (
        (ALL_NODES, True, False),
        (ALL_NODES + WEB, True, True),
        (WEB + 'key "k" { policy = "write" }\n' + ALL_NODES, False, True),
        (WEB, True, False),
    ):
        grant(local, monkeypatch, rules)
        assert ((await reader.read())["Reset"], ("services", "a", "i") in reader.copy) == (resets, sees)


async def test_catalog_changes_sets_the_reset_flag_for_an_evicted_future_or_pre_snapshot_cursor(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyconsul.state.changes.changed_rows.CHANGES_MAX", 5)
    reader = Reader(local := MemoryAgent())
    await reader.read()
    register(local, "a")
    register(local, "b")
    assert (await reader.read())["Reset"], "changes were forgotten"
    reader.cursor = "999-" + reader.cursor.partition("-")[2]
    assert (await reader.read())["Reset"], "this server is behind"
    register(local, "c")
    store = local.backend.consensus.store
    contents = store.freeze()
    contents.rows = {kind: list(rows) for kind, rows in contents.rows.items()}
    store.replace(contents)
    assert (await reader.read())["Reset"], "a snapshot was installed"
    assert not (await reader.read())["Reset"]


@pytest.mark.parametrize(
    "cursor", ["x", "7", "-1-all", "7-", "9" * 5000 + "-all", "%ff-all"], ids=lambda text: text[:9]
)
async def test_an_invalid_cursor_is_refused(cursor: str) -> None:
    assert "give the Cursor of the last response" in await MemoryAgent().ask(
        "GET", f"{PATH}?cursor={cursor}", status=400
    )
