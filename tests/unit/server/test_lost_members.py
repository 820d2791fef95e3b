"""Which former members a restarted leader takes for lost, and when."""

import asyncio

import pytest

from pyconsul.gossip.member import ALIVE, Member
from pyconsul.gossip.reconnect import Reconnect
from pyconsul.gossip.snapshot import replay
from pyconsul.raft.messages import Configuration
from pyconsul.server.leadership.lost_members import LOST_SECONDS, find_lost
from pyconsul.server.leadership.reconcile import MemberView, member_actions
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.store import Store
from pyconsul.system.clock import SystemClock
from tests.kit.virtual_time import elapsed

pytestmark = pytest.mark.virtual_time

TIMEOUT_SECONDS = 3.0


class RestartedPool:
    """``answering``: the hosts that run. None of them joins by itself."""

    def __init__(self, *former, lines=()):
        self.reconnect = Reconnect(replay([*(f"alive: {name} 10.0.0.9:8301" for name in former), *lines], False))
        self.known, self.answering = {}, set()
        self.member, self.members = self.known.get, lambda: list(self.known.values())

    def join(self, name):
        self.known[name] = Member(name, bytes(4), 8301, {}, ALIVE, bytes(6))
        self.reconnect.joined(name)

    def has_other_members(self):
        return bool(self.known)

    def unseen(self):
        return sorted(self.reconnect.unseen)

    async def seek(self, name):
        if name in self.answering:
            self.join(name)
        else:
            await asyncio.sleep(TIMEOUT_SECONDS)


def lost(pool, *nodes):
    machine = StateMachine(Store())
    for name in nodes:
        member = MemberView(name, "", "10.0.0.9", "node", "dc1", ALIVE, None, (2, 1, 5))
        for action in member_actions(member, machine.store, Configuration(()), "s1", "dc1"):
            machine.apply(machine.applied_index + 1, action)
    return asyncio.ensure_future(find_lost(pool, lambda: machine.store, SystemClock()))


async def test_a_restarted_leader_reports_as_lost_only_former_gossip_members_that_do_not_answer_in_time():
    pool = RestartedPool("back", "late", "dead", "left", "Renamed", "deregistered", "gone", lines=["not-alive: gone"])
    pool.join("back")
    pool.join("renamed")
    pool.reconnect.settle("left")  # others say so, but the catalog has missed it
    search = lost(pool, "back", "late", "dead", "left", "renamed", "restored", "gone")
    await asyncio.sleep(LOST_SECONDS - 0.1)
    pool.answering.add("late")
    assert await search == ["dead", "gone", "left"]
    assert LOST_SECONDS <= elapsed() <= LOST_SECONDS + 2 * TIMEOUT_SECONDS


async def test_the_timeout_for_lost_members_begins_when_the_leader_has_rejoined():
    pool = RestartedPool("back", "dead")
    search = lost(pool, "back", "dead")
    await asyncio.sleep(100)
    assert not search.done()
    pool.answering.add("back")
    assert await search == ["dead"]
    assert elapsed() >= 100 + LOST_SECONDS


async def test_hundreds_of_silent_hosts_are_probed_concurrently():
    names = [f"n{number}" for number in range(300)]
    pool = RestartedPool(*names)
    pool.join("back")
    assert await lost(pool, *names) == sorted(names)
    assert elapsed() < 2 * LOST_SECONDS
