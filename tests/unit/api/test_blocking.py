"""Waiting reads: what wakes them, what does not, and what they leave behind."""

import asyncio
import json

import pytest

from pyconsul.api.blocking import BlockedRequest, response_of
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.model.catalog import CRITICAL, PASSING, Check, Node, Service
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Deferred, Response
from pyconsul.state.fsm.commands import (
    ConfigEntrySet,
    Deregister,
    KVDelete,
    KVDeleteTree,
    KVOp,
    KVSet,
    Register,
    SessionDestroy,
    Txn,
)
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent, index_of
from tests.kit.virtual_time import until


class Pending:
    """A GET whose response may be there or not."""

    def __init__(self, agent: MemoryAgent, target: str) -> None:
        answer = agent.begin("GET", target)
        self.deferred = answer if isinstance(answer, Deferred) else None
        self.response = answer if isinstance(answer, Response) else None
        if self.deferred is not None:
            self.deferred.then(self._done)

    def _done(self, response: Response) -> None:
        assert self.response is None, "answered twice"
        self.response = response

    @property
    def done(self) -> bool:
        return self.response is not None

    @property
    def answer_index(self) -> int:
        assert self.response is not None
        return index_of(self.response)


async def settle() -> None:
    """Lets everything run that is due."""
    for _ in range(3):
        await asyncio.sleep(0)


async def test_a_blocking_query_on_a_key_wakes_only_when_that_key_changes() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", b"1"))
    pending = Pending(agent, f"/v1/kv/a?index={agent.store.applied_index}")
    for command in (KVSet(b"b", b"1"), KVSet(b"a", b"1"), KVDelete(b"none"), KVSet(b"ab", b"1")):
        agent.apply(command)
        await settle()
        assert not pending.done
    agent.apply(KVSet(b"a", b"2"))
    await settle()
    assert pending.answer_index == agent.store.applied_index
    assert len(agent.store.watches) == 0


async def test_a_blocking_query_sees_a_transaction_atomically() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a/1", b"1"))
    pending = Pending(agent, f"/v1/kv/a?recurse&index={agent.store.applied_index}")
    agent.apply(Txn([KVOp("set", b"a/1", b"2"), KVOp("set", b"a/2", b"2"), KVOp("delete", b"a/1")]))
    await settle()
    assert pending.response is not None
    assert [entry["Key"] for entry in json.loads(pending.response.body)] == ["a/2"]


async def test_a_tree_delete_wakes_blocking_lists_of_enclosing_prefixes_only() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a/x/1", b"1"))
    index = agent.store.applied_index
    above, keys, beside = (
        Pending(agent, f"/v1/kv/{target}&index={index}") for target in ("a?recurse", "a?keys", "b?keys")
    )
    agent.apply(KVDeleteTree(b"a/x/"))
    await settle()
    assert above.done and keys.done and above.response is not None and above.response.status == 404
    assert above.answer_index == agent.store.applied_index
    beside_deferred = beside.deferred
    assert not beside.done and beside_deferred is not None
    beside_deferred.cancel()
    assert len(agent.store.watches) == 0


async def test_a_blocking_query_with_an_outdated_or_zero_index_returns_at_once() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", b"1"))
    assert Pending(agent, f"/v1/kv/a?index={agent.store.applied_index - 1}&wait=10m").done
    assert Pending(agent, "/v1/kv/a?index=0&wait=10m").done


async def test_a_blocking_query_that_times_out_returns_the_unchanged_result() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", b"1"))
    pending = Pending(agent, f"/v1/kv/a?raw&index={agent.store.applied_index}&wait=1ms")
    await until(lambda: pending.done)
    assert pending.response is not None and pending.response.body == b"1"
    assert pending.answer_index == agent.store.applied_index
    assert len(agent.store.watches) == 0


async def test_a_query_with_a_future_index_blocks_and_times_out_with_the_current_index() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", b"1"))
    pending = Pending(agent, "/v1/kv/a?index=18446744073709551615&wait=5m")
    agent.apply(KVSet(b"a", b"2"))
    await settle()
    assert not pending.done and pending.deferred is not None
    pending.deferred.hurry()  # as at the end of its time
    assert pending.answer_index == agent.store.applied_index


@pytest.mark.storage
async def test_a_snapshot_restore_wakes_a_blocking_query_with_the_restored_index() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", b"1"))
    chunks = list(agent.backend.consensus.machine.snapshot())
    agent.apply(KVSet(b"a", b"2"))
    early = agent.store.applied_index - 1
    pending = Pending(agent, f"/v1/kv/a?index={agent.store.applied_index}&wait=5m")
    agent.backend.consensus.machine.restore(chunks)
    await settle()
    assert pending.answer_index == early and len(agent.store.watches) == 0


async def test_one_write_wakes_all_blocking_queries_on_its_key_and_frees_their_watches() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", b"1"))
    readers = [Pending(agent, f"/v1/kv/a?index={agent.store.applied_index}") for _ in range(1000)]
    assert len(agent.store.watches) == 1000
    agent.apply(KVSet(b"a", b"2"))
    await until(lambda: all(reader.done for reader in readers))
    assert len(agent.store.watches) == 0


async def test_shutdown_ends_a_blocking_query_at_once() -> None:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", b"1"))
    pending = Pending(agent, f"/v1/kv/a?index={agent.store.applied_index}")
    assert pending.deferred is not None
    pending.deferred.hurry()
    assert pending.done and len(agent.store.watches) == 0
    pending.deferred.hurry()
    pending.deferred.cancel()


async def test_destroying_a_session_wakes_session_queries_but_not_catalog_queries() -> None:
    agent = MemoryAgent()
    created = await response_of(agent.app.handle(Request(b"PUT", b"/v1/session/create")))
    session_id = json.loads(created.body)["ID"]
    index = agent.store.applied_index
    one, everything, of_node, nodes = (
        Pending(agent, f"/v1/{target}?index={index}")
        for target in (f"session/info/{session_id}", "session/list", "session/node/LOCAL", "catalog/nodes")
    )
    agent.apply(SessionDestroy(session_id))
    await settle()
    assert one.response is not None and one.response.body == b"[]"
    assert everything.done and of_node.done and not nodes.done
    assert nodes.deferred is not None
    nodes.deferred.cancel()
    assert len(agent.store.watches) == 0


NODE, WEB = Node("", "n", "10.0.0.1", "dc1"), Service("n", "w", "web")
CHANGES = (
    Register(NODE, None, [], False),
    Register(NODE, WEB, [Check("", "c", "c", status=PASSING, service_id="w")], False),
    Register(NODE, None, [Check("", "c", "c", status=CRITICAL, service_id="w")], True),
    Register(Node("", "n", "10.0.0.2", "dc1"), None, [], False),
    Register(NODE, Service("n", "p", "p", kind="connect-proxy", proxy={"DestinationServiceName": "web"}), [], False),
    KVSet(b"a/b", b"1"),
    KVDelete(b"a/b"),
    ConfigEntrySet(ConfigEntry("service-defaults", "web", {"Protocol": "http"}), -1),
    Deregister("n", check_id="c"),
    Deregister("n", service_id="w"),
    Deregister("n"),
)
READS = """catalog/nodes catalog/services catalog/service/web catalog/node/n catalog/node-services/n catalog/connect/web
    health/service/web health/service/web?passing health/connect/web health/node/n health/checks/web
    health/state/critical kv/a/b kv/a/?recurse kv/a/?keys config/service-defaults config/service-defaults/web"""


@pytest.mark.parametrize("read", READS.split())
async def test_a_blocking_query_returns_on_every_change_of_its_result(read: str) -> None:
    agent = MemoryAgent()
    target = f"/v1/{read}{'&' if '?' in read else '?'}"
    before = Pending(agent, target)
    for change in CHANGES:
        pending = Pending(agent, f"{target}index={before.answer_index}")
        agent.apply(change)
        await settle()
        after = Pending(agent, target)
        assert after.response is not None and before.response is not None
        assert pending.done or after.response.body == before.response.body, change
        if pending.deferred is not None and not pending.done:
            pending.deferred.cancel()
        before = after


async def test_a_check_change_wakes_only_queries_on_its_service_or_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """5,000 reads about 500 services, each on a node of its own."""
    agent, woken = MemoryAgent(), []
    real = BlockedRequest._woken

    def counted(waiting: BlockedRequest) -> None:
        woken.append(waiting)
        real(waiting)

    monkeypatch.setattr(BlockedRequest, "_woken", counted)

    def register(number: int, status: str) -> None:
        check = Check("", "alive", "alive", status, service_id="one")
        node, service = Node("", f"n{number}", "10.0.0.1", "dc1"), Service("", "one", f"app{number}")
        agent.apply(Register(node, service, [check], False))

    for number in range(500):
        register(number, PASSING)
    by_service, by_node = ("health/service", "catalog/service", "health/checks"), ("health/node", "catalog/node")
    targets = [f"{path}/app" for path in by_service] + [f"{path}/n" for path in by_node]
    waiting = {
        (target, number, client): Pending(agent, f"/v1/{target}{number}?index={agent.store.applied_index}")
        for client in range(2)
        for number in range(500)
        for target in targets
    }
    assert len(waiting) == len(agent.store.watches) == 5000
    register(7, CRITICAL)
    await until(lambda: sum(pending.done for pending in waiting.values()) == 8)
    assert len(woken) == 10
    answered = {target for target, pending in waiting.items() if pending.done}
    assert {number for _, number, _ in answered} == {7}
    assert "catalog/node/n" not in {path for path, _, _ in answered}, "it does not show checks"
    assert len(agent.store.watches) == 5000 - 8


async def test_the_event_list_blocks_only_while_its_index_equals_the_requested_index() -> None:
    agent = MemoryAgent()
    agent.backend.agent.deliver = lambda name, payload, time: agent.api.events.receive(name, payload, time, "local", {})
    pending, named = Pending(agent, "/v1/event/list?index=1"), Pending(agent, "/v1/event/list?index=1&name=b")
    await response_of(agent.app.handle(Request(b"PUT", b"/v1/event/fire/a")))
    await settle()
    assert pending.done and not named.done
    assert Pending(agent, "/v1/event/list?index=2").done
    assert named.deferred is not None
    named.deferred.cancel()


@pytest.mark.parametrize(
    ("settings", "wait"),
    [(agent_config(max_query_time="1ms"), "&wait=5m"), (agent_config(default_query_time="1ms"), "")],
)
async def test_a_blocking_query_times_out_after_the_configured_default_or_maximum_query_time(
    settings: RuntimeConfig, wait: str
) -> None:
    agent = MemoryAgent(settings)
    pending = Pending(agent, f"/v1/kv/a?index={agent.store.applied_index}{wait}")
    await until(lambda: pending.done)


async def test_a_query_that_starts_blocking_after_shutdown_has_begun_is_answered_at_once() -> None:
    class Pending(Deferred):
        def hurry(self) -> None:
            self.resolve(Response(204))

    found: list[Response] = []
    following = Deferred()
    following.then(found.append)
    following.hurry()
    following.follow(Pending())
    assert [answer.status for answer in found] == [204]
