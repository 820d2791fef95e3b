"""Deliberate bugs in gossip and around it, each of which the simulator of whole servers must find."""

from functools import partial
from typing import Any

import pytest

from pyconsul.agent.server_lan_events import ServerLanEvents
from pyconsul.gossip.member import SwimNode
from pyconsul.gossip.messages import Dead, Suspect
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.gossip.serf import Serf
from pyconsul.gossip.swim import Swim
from tests.sim.injected_bugs import Bugs, Patch, cases, find
from tests.sim.server_cluster import run_seed
from tests.sim.servers import fault_model, nemesis
from tests.sim.servers.fault_model import MEMBERS, SECONDS, Setting

BUGS = Bugs()
bug = BUGS.expecting


@bug("sees members .* although all run")
def what_is_said_of_us_is_not_refuted(patch: Patch) -> None:
    patch.setattr(Swim, "_refute", lambda self, node, accused: None)


@bug(r"believes of s\d .* after .* \(incarnation, state\)")
def older_claims_win(patch: Patch) -> None:
    suspect = Swim.suspect

    def gullible(self: Swim, claim: Suspect) -> None:
        node = self.nodes.get(claim.node)
        if node is not None and node.name != self.me:
            node.incarnation = min(node.incarnation, claim.incarnation)
        suspect(self, claim)

    patch.setattr(Swim, "suspect", gullible)


@bug(r"has incarnation \d+ of s\d, which never had more than")
def accusers_raise_the_incarnation(patch: Patch) -> None:
    dead = Swim._dead

    def eager(self: Swim, claim: Dead, token: int | None) -> None:
        dead(self, Dead(claim.incarnation + 1, claim.node, claim.sender), token)

    patch.setattr(Swim, "_dead", eager)


@bug("sees members .* although all run|not all servers vote again")
def failed_members_are_not_tried_again(patch: Patch) -> None:
    """... and nobody tells them that they are held for dead."""
    _partition_for_long(patch)
    patch.setattr(Serf, "reconnect_target", lambda self: None)
    patch.setattr(Swim, "gossip", _gossip_to_the_living)


def _partition_for_long(patch: Patch) -> None:
    """So that both sides declare each other failed. No server restarts, since it would join the others again."""
    patch.setattr(Setting, "with_fault", lambda self, kind: kind == "partition")
    patch.setattr(nemesis, "KINDS", ["split"])
    patch.setattr(fault_model, "SPEEDS", [max(fault_model.SPEEDS)])
    patch.override(Setting, nemesis_pause=SECONDS, client_pause=0.4)


def _gossip_to_the_living(self: Swim) -> None:
    for node in self.random_nodes(self.timings.gossip_nodes, lambda node: not node.gone):
        messages = self.fetch()
        if messages:
            self.send(node.address, node.port, messages)


@bug("sees members .* although all run")
def that_we_leave_is_not_contradicted(patch: Patch) -> None:
    """A running server counts as leaving, and is not added to Raft again."""
    patch.setattr(Serf, "join_intent", lambda self: None)


@bug(r"is told member-failed of s\d after")
def a_failure_is_told_twice(patch: Patch) -> None:
    left = Serf.node_left

    def twice(self: Serf, node: SwimNode) -> None:
        left(self, node)
        member = self.members.get(node.name)
        if member is not None:
            self._emit("member-failed", member)

    patch.setattr(Serf, "node_left", twice)


@bug("cannot renew sessions: No cluster leader")
def servers_do_not_hear_of_members(patch: Patch) -> None:
    patch.setattr(ServerLanEvents, "_members_changed", lambda self, event, joined_server: None)


@bug("cannot renew sessions: No cluster leader")
def an_agent_joins_nobody(patch: Patch) -> None:
    async def alone(self: GossipPool, addresses: Any) -> tuple[int, list[str]]:
        return 1, []

    patch.setattr(GossipPool, "join", alone)


SHOWN_BY = {
    "a_failure_is_told_twice": 1,
    "accusers_raise_the_incarnation": 1,
    "that_we_leave_is_not_contradicted": 2,
    "what_is_said_of_us_is_not_refuted": 2,
}


@pytest.mark.slow
@pytest.mark.timeout(0)
@pytest.mark.parametrize(("name", "seed"), cases(BUGS, SHOWN_BY))
def test_the_server_simulator_detects_a_deliberate_bug_in_gossip_membership(name: str, seed: int) -> None:
    find(BUGS[name], partial(run_seed, gossip=MEMBERS), seed)
