"""What a leader goes on with when one of its duties cannot be done now."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from pyconsul.errors import ApplyError, OverloadedError
from pyconsul.formats import FORMAT
from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.model.catalog import CRITICAL
from pyconsul.raft.config import AddVoter
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.config import ServerConfig
from pyconsul.server.leadership.leader_loop import FAILED_GRACE_SECONDS, UNKNOWN_GRACE_SECONDS, LeaderLoop
from pyconsul.server.leadership.reconcile import MemberView, member_actions
from pyconsul.server.tags import ServerInfo
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import AutopilotConfigSet, Command, Deregister, Register
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, SystemClock
from pyconsul.testing.memory_server import MovableClock

CLIENT = MemberView("c1", "c1-id", "10.0.0.9", "node", "dc1", ALIVE, None, (2, 1, 5))
CONFIG = ServerConfig(
    node_name="s1", node_id="s1-id", datacenter="dc1", data_dir=Path("/data"), bind_address="10.0.0.1",
    advertise_address="10.0.0.1", rpc_hold_seconds=7.0, session_ttl_min_seconds=10.0,
    bootstrap_expect=1, autopilot={"MaxTrailingLogs": 7},
)  # fmt: skip


def anybody(server: ServerInfo) -> bool:
    return True


@asynccontextmanager
async def leading(
    machine: StateMachine, write: Callable[[Command[bool]], Awaitable[bool]], members: Mapping[str, MemberView],
    clock: Clock | None = None, since: float | None = None, elected: Callable[[str], None] = lambda name: None,
    may_join: Callable[[ServerInfo], bool] = anybody,
) -> AsyncIterator[tuple[LeaderLoop, asyncio.Task[None]]]:  # fmt: skip
    """A leader of these members at work."""
    raft: Any = SimpleNamespace(machine=machine, core=SimpleNamespace(configuration=Configuration(()), id="s1-id"))
    membership: Any = SimpleNamespace(leader_elected=elected, views=lambda: list(members.values()), view=members.get)
    loop = LeaderLoop(
        CONFIG,
        raft,
        clock or SystemClock(),
        logging.getLogger("test"),
        lambda: membership,
        write,
        may_join,
        lambda id_: FORMAT,
        dict,
        since,
    )
    running = asyncio.create_task(loop.run())
    try:
        yield loop, running
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def test_a_leader_on_a_full_disk_goes_on_and_writes_the_first_configuration_of_autopilot_later() -> None:
    """If the failed write stopped all the leader's duties, the catalog would show failed members as alive."""
    machine = StateMachine(Store())
    tried: list[str] = []
    written = asyncio.Event()

    async def write(command: Command[bool]) -> bool:
        tried.append(type(command).__name__)
        if tried.count("AutopilotConfigSet") < 3 and isinstance(command, AutopilotConfigSet):
            raise OverloadedError("no space left on device")
        result = machine.apply(machine.applied_index + 1, command)
        if isinstance(command, AutopilotConfigSet):
            written.set()
        assert not isinstance(result, ApplyError)
        return result

    async with leading(machine, write, {"c1": CLIENT}, elected=tried.append):
        await asyncio.wait_for(written.wait(), 10.0)
    config = "AutopilotConfigSet"
    assert tried == [config, "s1", config, Register.__name__, config]
    stored = machine.store.autopilot.config
    assert stored is not None
    assert stored.config["MaxTrailingLogs"] == 7
    assert machine.store.catalog.node("c1") is not None


async def test_a_server_of_another_cluster_at_a_voters_former_address_does_not_replace_the_voter() -> None:
    """After a restart, it has the address that a server of ours had before."""
    ours = Configuration((Server("s1-id", "10.0.0.1:8300", True), Server("s2-id", "10.0.0.2:8300", True)))
    info = ServerInfo("s2", "s2-id", "dc1", "10.0.0.12", 8300, 0, False, False, "3", "1.16.1", ALIVE)
    moved = MemberView("s2", "s2-id", "10.0.0.12", "consul", "dc1", ALIVE, info, (2, 1, 5))
    other = msgspec.structs.replace(info, name="y2", id="y2-id", host="10.0.0.2")
    stranger = msgspec.structs.replace(moved, name="y2", id="y2-id", host="10.0.0.2", server=other)
    changes: list[object] = []
    registered = asyncio.Event()

    async def write(command: Command[bool]) -> bool:
        if isinstance(command, Register) and command.node.node == "y2":
            registered.set()
        return True

    def is_ours(server: ServerInfo) -> bool:
        return server == info

    async with leading(StateMachine(Store()), write, {"s2": moved, "y2": stranger}, may_join=is_ours) as (loop, _):
        raft: Any = loop._raft
        raft.core.configuration, raft.propose_configuration = ours, changes.append
        await asyncio.wait_for(registered.wait(), 10.0)
    assert changes == [AddVoter("s2-id", "10.0.0.12:8300")]


async def test_a_member_that_failed_before_the_election_turns_critical_only_after_a_grace_period() -> None:
    """Servers that restart after an outage count as failed for a moment: their sessions must outlive that."""
    machine = StateMachine(Store())
    members = {name: msgspec.structs.replace(CLIENT, name=name, id=f"{name}-id") for name in ("before", "later")}
    for member in members.values():
        for action in member_actions(member, machine.store, Configuration(()), "s1-id", "dc1"):
            assert isinstance(action, Register)
            machine.apply(machine.applied_index + 1, action)
    failed = {name: msgspec.structs.replace(member, status=FAILED) for name, member in members.items()}
    members["before"] = failed["before"]
    critical: asyncio.Queue[str] = asyncio.Queue()

    async def write(command: Command[bool]) -> bool:
        machine.apply(machine.applied_index + 1, command)
        if isinstance(command, Register) and command.checks[0].status == CRITICAL:
            critical.put_nowait(command.node.node)
        return True

    clock = MovableClock()
    async with leading(machine, write, members, clock) as (loop, _):
        await asyncio.sleep(0)
        members["later"] = failed["later"]
        loop.reconcile_soon(["later"])
        assert await asyncio.wait_for(critical.get(), 10.0) == "later"
        assert critical.empty()
        clock.offset_s += FAILED_GRACE_SECONDS
        loop.reconcile_soon()
        assert await asyncio.wait_for(critical.get(), 10.0) == "before"


@pytest.mark.parametrize("turns", range(5))
async def test_the_leader_loop_can_be_cancelled_at_any_moment_of_a_wake_up(turns: int) -> None:
    machine = StateMachine(Store())

    async def write(command: Command[bool]) -> bool:
        machine.apply(machine.applied_index + 1, command)
        return True

    async def pass_turns(number: int) -> None:
        for _ in range(number):
            await asyncio.sleep(0)

    async with leading(machine, write, {}) as (loop, running):
        await pass_turns(10)
        loop.reconcile_soon()
        await pass_turns(turns)
        running.cancel()
        await pass_turns(10)
        assert running.cancelled(), running


async def test_a_leader_past_its_grace_period_deregisters_nodes_unknown_to_gossip_at_once() -> None:
    machine = StateMachine(Store())
    for action in member_actions(CLIENT, machine.store, Configuration(()), "s1-id", "dc1"):
        assert isinstance(action, Register)
        machine.apply(machine.applied_index + 1, action)
    removed = asyncio.Event()

    async def write(command: Command[bool]) -> bool:
        if command == Deregister("c1"):
            removed.set()
        return True

    async with leading(machine, write, {}, since=SystemClock().monotonic() - UNKNOWN_GRACE_SECONDS):
        await asyncio.wait_for(removed.wait(), 10.0)


async def test_the_log_says_whether_a_member_joined_failed_left_or_was_reaped(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "test")
    machine, members = StateMachine(Store()), {}

    async def write(command: Command[bool]) -> Any:
        return machine.apply(machine.applied_index + 1, command)

    async with leading(machine, write, members) as (loop, _):
        for status in (ALIVE, FAILED, LEFT, ALIVE):
            await loop._reconcile_members([msgspec.structs.replace(CLIENT, status=status)], members.get)
        await loop.members_reaped([CLIENT])
    assert [(record.message, *record.__dict__["pairs"].values()) for record in caplog.records] == [
        ("member joined, marking health alive", "c1"),
        ("member failed, marking health critical", "c1"),
        ("deregistering member", "c1", "left"),
        ("member joined, marking health alive", "c1"),
        ("deregistering member", "c1", "reaped"),
    ]
