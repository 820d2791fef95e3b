"""A transaction with which too much would end is refused, and changes nothing."""

from typing import Any

import pytest

from pyconsul.api.keys.txn_limits import KEYS_MAX, KEYS_PER_RECORD
from pyconsul.model.catalog import PASSING, Check, Node, Service
from pyconsul.model.session import Session
from pyconsul.state.store import Store
from tests.kit.memory import MemoryAgent

ID = "11111111-0000-0000-0000-000000000000"
RECORDS_MAX = KEYS_MAX // KEYS_PER_RECORD
NODE = {"Node": "big", "Address": "10.0.0.1"}
DELETE_NODE = {"Node": {"Verb": "delete", "Node": NODE}}
RENAME = {"Node": {"Verb": "set", "Node": {"ID": ID, "Node": "other", "Address": "10.0.0.1"}}}
DELETE_SERVICE = {"Service": {"Verb": "delete", "Node": "big", "Service": {"ID": "s0", "Service": "web"}}}
DELETE_CHECK = {"Check": {"Verb": "delete", "Check": {"Node": "big", "CheckID": "alive"}}}
FAIL = {"Check": {"Verb": "set", "Check": {"Node": "big", "CheckID": "alive", "Name": "a", "Status": "critical"}}}
PASS = {"Check": {"Verb": "set", "Check": {"Node": "big", "CheckID": "alive", "Name": "a", "Status": "passing"}}}


def fill(store: Store, services: int, sessions: int = 0) -> None:
    """With a check of the first service, on which all sessions depend."""
    store.registration.put_node(1, Node(ID, "big", "10.0.0.1", "dc1"))
    for number in range(services):
        store.registration.put_service(1, Service("big", f"s{number}", "web"))
    store.registration.put_check(1, Check("big", "alive", "a", PASSING, service_id="s0"))
    for number in range(sessions):
        id_ = f"{number:08x}-0000-0000-0000-000000000000"
        store.sessions.create(1, Session(id_, "", "big", 0, "release", "", None, None, ["alive"]))


async def refused(api: MemoryAgent, *operations: dict[str, Any]) -> tuple[int, str]:
    answer = await api.ask("PUT", "/v1/txn", list(operations), status=409)
    (error,) = answer["Errors"]
    return error["OpIndex"], error["What"]


@pytest.mark.parametrize("operation", [DELETE_NODE, RENAME])
async def test_a_transaction_that_would_delete_or_rename_a_node_with_too_many_services_is_refused(
    operation: dict[str, Any],
) -> None:
    api = MemoryAgent()
    store = api.backend.consensus.store
    fill(store, RECORDS_MAX)
    at, why = await refused(api, {"KV": {"Verb": "set", "Key": "a", "Value": ""}}, operation)
    assert at == 1 and f"{RECORDS_MAX + 1} services and checks" in why and "/v1/catalog/deregister" in why
    assert len(store.catalog.services_of_node("big")) == RECORDS_MAX and store.kv.get(b"a") is None
    await api.ask("PUT", "/v1/txn", [DELETE_SERVICE])
    await api.ask("PUT", "/v1/txn", [operation])
    assert store.catalog.node("big") is None


async def test_renaming_a_node_with_too_many_services_is_refused() -> None:
    api = MemoryAgent()
    store = api.backend.consensus.store
    fill(store, RECORDS_MAX)
    renamed = {"ID": ID, "Node": "other", "Address": "10.0.0.1"}
    answer = await api.ask("PUT", "/v1/catalog/register", renamed, status=500)
    assert "/v1/catalog/deregister" in answer and store.catalog.node("big") is not None
    await api.ask("PUT", "/v1/catalog/register", {**renamed, "Node": "big"})
    await api.ask("PUT", "/v1/txn", [DELETE_SERVICE])
    await api.ask("PUT", "/v1/catalog/register", renamed)
    assert store.catalog.node("big") is None


@pytest.mark.parametrize("operation", [DELETE_NODE, DELETE_SERVICE, DELETE_CHECK, FAIL])
async def test_a_transaction_that_would_invalidate_too_many_sessions_of_a_check_is_refused(
    operation: dict[str, Any],
) -> None:
    api = MemoryAgent()
    store = api.backend.consensus.store
    fill(store, 1, RECORDS_MAX + 1)
    assert f"{RECORDS_MAX + 1} sessions" in (await refused(api, operation))[1]
    await api.ask("PUT", "/v1/txn", [PASS])
    assert len(store.sessions.list()) == RECORDS_MAX + 1


async def test_a_transaction_that_would_delete_a_service_with_too_many_checks_is_refused() -> None:
    api = MemoryAgent()
    store = api.backend.consensus.store
    fill(store, 1)
    for number in range(RECORDS_MAX):
        store.registration.put_check(1, Check("big", f"c{number}", "c", PASSING, service_id="s0"))
    assert f"{RECORDS_MAX + 1} services and checks" in (await refused(api, DELETE_SERVICE))[1]


async def test_a_transaction_that_would_delete_a_node_whose_sessions_lock_too_many_keys_is_refused() -> None:
    api = MemoryAgent()
    store = api.backend.consensus.store
    fill(store, 1, 2)
    for number in range(KEYS_MAX):
        store.kv.acquire(1, b"%d" % number, b"", 0, f"{number % 2:08x}-0000-0000-0000-000000000000")
    assert f"2 sessions with {KEYS_MAX} locked keys" in (await refused(api, DELETE_NODE))[1]
