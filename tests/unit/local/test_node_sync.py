"""The record of the agent's own node: when it is written to the catalog, and what is left to the leader."""

import logging
from unittest.mock import AsyncMock

import msgspec
import pytest

from pyconsul.errors import NoLeaderError, PermissionDeniedError
from pyconsul.local.catalog_diff import mark_differences, mark_synced
from pyconsul.local.cluster import DirectCatalog
from pyconsul.local.services import LocalServices
from pyconsul.local.state import LocalState
from pyconsul.local.sync_schedule import NODE_SECONDS, STAGGER_SECONDS
from pyconsul.model.catalog import Node, Service
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, Deregister, Register
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, SystemClock
from pyconsul.testing.lone_server import LoneMember
from tests.support.seeds import seeded_random
from tests.unit.local.harness import WallClock, planned, state

LAN = {"lan": "10.0.0.1", "lan_ipv4": "10.0.0.1", "wan": "10.0.0.1", "wan_ipv4": "10.0.0.1"}
NODE = Node("11111111-2222-3333-4444-555555555555", "here", "10.0.0.1", "dc1", LAN, {"rack": "1"})


def changed(**fields: object) -> Node:
    return msgspec.structs.replace(NODE, **fields)


class Replicated:
    """A store that takes commands at once, or has no leader."""

    def __init__(self, *nodes: Node) -> None:
        self.machine = StateMachine(Store())
        self.leader = True
        for node in nodes:
            self.apply(Register(node))
        self.written: list[Command[bool]] = []

    @property
    def store(self) -> Store:
        return self.machine.store

    def apply(self, command: Command[bool]) -> None:
        result = self.machine.apply(self.machine.applied_index + 1, command)
        if isinstance(result, Exception):
            raise result

    async def read(self, mode: ReadMode) -> ReadMeta:
        return ReadMeta(True, 0, False)

    async def write(self, command: Command[bool]) -> bool:
        if not self.leader:
            raise NoLeaderError
        self.written.append(command)
        self.apply(command)
        return True

    def shown(self) -> Node:
        found = self.store.catalog.node("here")
        assert found is not None
        return msgspec.structs.replace(found, create_index=0, modify_index=0)


class Agent:
    """``node`` is what the agent's configuration says."""

    def __init__(self, replicated: Replicated, clock: Clock | None = None) -> None:
        self.node = NODE
        self.catalog = DirectCatalog(replicated)
        self.local = LocalServices(
            LocalState("here", seeded_random(1)), self.catalog, LoneMember(), lambda: self.node, clock or SystemClock(),
            seeded_random(1), logging.getLogger("agent"),
        )  # fmt: skip


@pytest.mark.parametrize(
    ("there", "is_written"),
    [
        (NODE, False),
        (changed(create_index=4, modify_index=9), False),
        (changed(meta={}), True),
        (changed(meta={"rack": "1", "old": "x"}), True),
        (changed(tagged_addresses=None), True),
        (changed(tagged_addresses={**LAN, "wan": "192.0.2.1"}), True),
        (changed(id=""), True),
        # The leader knows it from gossip.
        (changed(address="10.0.0.2"), False),
    ],
)
async def test_the_node_is_written_only_if_it_differs_from_the_catalog(there: Node, is_written: bool) -> None:
    replicated, here = Replicated(there), state()
    await mark_differences(here, NODE, replicated.store.catalog)
    assert here.has_changes == is_written
    assert await planned(here, NODE) == [Register(NODE)] * is_written


async def test_none_and_empty_node_meta_or_tagged_addresses_count_as_in_sync() -> None:
    replicated, here = Replicated(changed(meta=None, tagged_addresses=None)), state()
    await mark_differences(here, changed(meta={}, tagged_addresses={}), replicated.store.catalog)
    assert not here.has_changes


async def test_agent_does_not_register_its_node_if_the_catalog_lacks_it() -> None:
    here = state()
    here.dirty_node = True
    await mark_differences(here, NODE, Store().catalog)
    assert await planned(here, NODE) == []


async def test_the_node_is_written_before_its_services() -> None:
    here = state()
    here.add_service(Service("here", "web", "web"), [], 0.0)
    here.dirty_node = True
    first, last = await planned(here, NODE)
    assert first == Register(NODE)
    assert isinstance(last, Register) and last.service is not None and last.skip_node_update


def test_node_that_changes_during_its_catalog_write_stays_marked_for_sync() -> None:
    here = state()
    here.dirty_node = True
    mark_synced(here, Register(NODE), changed(meta={"rack": "2"}))
    assert here.dirty_node


async def test_full_sync_corrects_the_node_and_a_second_sync_writes_nothing() -> None:
    replicated = Replicated(changed(meta={}, tagged_addresses=None))
    agent = Agent(replicated)
    assert await agent.local.sync.sync_full()
    assert replicated.shown() == NODE
    assert await agent.local.sync.sync_full()
    assert replicated.written == [Register(NODE)]


async def test_node_meta_change_is_synced_at_once_or_when_a_leader_is_back(
    caplog: pytest.LogCaptureFixture,
) -> None:
    replicated = Replicated(NODE)
    agent = Agent(replicated)
    agent.node = changed(meta={"rack": "2"})
    with caplog.at_level(logging.INFO, "agent"):
        await agent.local.node_changed()
        assert replicated.shown() == agent.node
        agent.node = changed(meta={"rack": "3"})
        replicated.leader = False
        await agent.local.node_changed()
        assert replicated.shown().meta == {"rack": "2"}
        replicated.leader = True
        assert await agent.local.sync.sync_full()
    assert replicated.shown() == agent.node
    assert [each.message for each in caplog.records].count("Synced node info") == 2


async def test_a_node_that_the_leader_registers_late_gets_its_metadata() -> None:
    replicated = Replicated()
    agent = Agent(replicated)
    assert await agent.local.sync.sync_full()
    assert replicated.written == []
    replicated.apply(Register(changed(meta={})))
    assert await agent.local.sync.sync_full()
    assert replicated.shown() == NODE
    replicated.apply(Deregister("here"))
    assert await agent.local.sync.sync_full()
    assert replicated.store.catalog.node("here") is None


@pytest.mark.parametrize("age_seconds", [0, 2 * NODE_SECONDS])
async def test_a_node_that_the_leader_registers_during_a_sync_gets_its_metadata_within_seconds(
    age_seconds: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    replicated, clock = Replicated(), WallClock()
    agent = Agent(replicated, clock)
    await agent.local.configure([(Service("here", "web", "web"), [])], [])
    write = replicated.write

    async def after_the_leader(command: Command[bool]) -> bool:
        if replicated.store.catalog.node("here") is None:
            replicated.apply(Register(changed(meta={})))
        return await write(command)

    monkeypatch.setattr(replicated, "write", after_the_leader)
    clock.passed += age_seconds
    assert await agent.local.sync.sync_full_if_due()
    assert replicated.shown().meta == {}
    clock.passed += STAGGER_SECONDS
    assert await agent.local.sync.sync_full_if_due()
    assert replicated.shown() == NODE


async def with_hidden_node(replicated: Replicated, clock: WallClock) -> Agent:
    """An agent with the service ``web``, whose token may not read its node: ACLs filter all of it from each read."""
    agent = Agent(replicated, clock)
    agent.catalog.read = AsyncMock(return_value=Replicated())
    await agent.local.configure([(Service("here", "web", "web"), [])], [])
    return agent


async def sync_for(agent: Agent, clock: WallClock, seconds: float) -> None:
    for _ in range(int(seconds)):
        clock.passed += 1
        await agent.local.sync.sync_full_if_due()


async def test_an_agent_that_may_not_read_its_node_stops_rewriting_its_services() -> None:
    replicated, clock = Replicated(NODE), WallClock()
    await sync_for(await with_hidden_node(replicated, clock), clock, NODE_SECONDS - 10)
    assert len(replicated.written) == 2


@pytest.mark.parametrize("was_registered", [False, True], ids=["first start", "removed after the first write"])
async def test_a_service_refused_for_lack_of_its_node_is_synced_within_seconds_of_the_nodes_registration(
    was_registered: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A service's token may not create the node. So a refusal does not show that the node is hidden."""
    replicated, clock = Replicated(NODE), WallClock()
    agent = await with_hidden_node(replicated, clock)
    if was_registered:
        assert await agent.local.sync.sync_changes()
    replicated.apply(Deregister("here"))
    with monkeypatch.context() as without_node:
        without_node.setattr(replicated, "write", AsyncMock(side_effect=PermissionDeniedError))
        await sync_for(agent, clock, 20)
    replicated.apply(Register(NODE))
    await sync_for(agent, clock, STAGGER_SECONDS)
    assert replicated.store.catalog.service("here", "web") is not None


async def test_a_service_whose_token_is_created_soon_after_the_start_is_written_within_seconds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    replicated, clock = Replicated(NODE), WallClock()
    agent = await with_hidden_node(replicated, clock)
    await agent.local.configure([(Service("here", name, name), []) for name in ("web", "db")], [])
    write = replicated.write

    async def deny_db(command: Command[bool]) -> bool:
        if isinstance(command, Register) and command.service is not None and command.service.id == "db":
            raise PermissionDeniedError
        return await write(command)

    with monkeypatch.context() as without_token:
        without_token.setattr(replicated, "write", deny_db)
        await sync_for(agent, clock, 12)
    await sync_for(agent, clock, STAGGER_SECONDS)
    assert replicated.store.catalog.service("here", "db") is not None
    replicated.written.clear()
    await sync_for(agent, clock, NODE_SECONDS / 2)
    assert not replicated.written
