"""What the leader registers of members, and what it leaves as their agents have it."""

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.model.catalog import CRITICAL, PASSING, SERF_CHECK_ID, Check, Node
from pyconsul.raft.config import AddNonVoter, RemoveServer, changed
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.leadership.reconcile import (
    Action,
    AddServer,
    DropServer,
    MemberView,
    gone_actions,
    holder_of,
    member_actions,
    reaped_actions,
)
from pyconsul.server.tags import ServerInfo
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import AnyCommand, Deregister, Register
from pyconsul.state.store import Store

ADDRESSES = {"lan": "10.0.0.9", "lan_ipv4": "10.0.0.9", "wan": "192.0.2.9", "wan_ipv4": "192.0.2.9"}
META = {"consul-network-segment": "", "rack": "1"}


def member(host: str = "10.0.0.9", status: int = ALIVE) -> MemberView:
    return MemberView("c1", "c1-id", host, "node", "dc1", status, None, (2, 1, 5))


def machine(*commands: AnyCommand) -> StateMachine:
    made = StateMachine(Store())
    take(made, commands)
    return made


def take(machine: StateMachine, commands: object) -> None:
    assert isinstance(commands, list | tuple)
    for command in commands:
        result = machine.apply(machine.applied_index + 1, command)
        assert result is True, result


def actions(machine: StateMachine, view: MemberView) -> list[object]:
    return list(member_actions(view, machine.store, Configuration(()), "s1-id", "dc1"))


def own_record(machine: StateMachine) -> tuple[dict[str, str] | None, dict[str, str] | None]:
    node = machine.store.catalog.node("c1")
    assert node is not None
    return node.tagged_addresses, node.meta


def test_a_members_catalog_node_is_updated_when_its_datacenter_is_renamed() -> None:
    made = machine()
    take(made, actions(made, member()))
    renamed = msgspec.structs.replace(member(), datacenter="prod")
    take(made, member_actions(renamed, made.store, Configuration(()), "s1-id", "prod"))
    assert [node.datacenter for node in made.store.catalog.nodes()] == ["prod"]
    assert member_actions(renamed, made.store, Configuration(()), "s1-id", "prod") == []


def test_a_leader_that_has_moved_updates_its_own_address_in_raft() -> None:
    configuration = Configuration((Server("s1-id", "10.0.0.1:8300", True),))
    info = ServerInfo("s1", "s1-id", "dc1", "10.0.0.7", 8300, 0, False, False, "3", "1.16.1", ALIVE)
    moved = MemberView("s1", "s1-id", "10.0.0.7", "consul", "dc1", ALIVE, info, (2, 1, 5))
    found = member_actions(moved, machine().store, configuration, "s1-id", "dc1")
    assert AddServer(Server("s1-id", "10.0.0.7:8300", True)) in found


def test_a_new_member_is_registered_with_what_gossip_knows() -> None:
    empty = machine()
    take(empty, actions(empty, member()))
    lan = dict.fromkeys(ADDRESSES, "10.0.0.9")
    assert own_record(empty) == (lan, {"consul-network-segment": ""})
    assert actions(empty, member()) == []


def test_reconciliation_keeps_the_tagged_addresses_and_meta_that_the_agent_registered() -> None:
    failed = Check("c1", SERF_CHECK_ID, "", CRITICAL)
    known = machine(Register(Node("c1-id", "c1", "10.0.0.9", "dc1", ADDRESSES, META), None, [failed]))
    assert actions(known, member(status=FAILED)) == []
    take(known, actions(known, member()))
    check = known.store.catalog.check("c1", SERF_CHECK_ID)
    assert check is not None and check.status == PASSING
    assert own_record(known) == (ADDRESSES, META)
    moved = member("10.0.0.10")
    take(known, actions(known, moved))
    node = known.store.catalog.node("c1")
    assert node is not None and node.address == "10.0.0.10"
    assert own_record(known) == ({**ADDRESSES, "lan": "10.0.0.10", "lan_ipv4": "10.0.0.10"}, META)
    assert actions(known, moved) == []


class Hosts:
    """Machines on which servers start under any name and ID, as gossip and the leader s1 see them."""

    def __init__(self) -> None:
        self.machine = machine()
        self.configuration = Configuration((Server("s1-id", "10.0.0.1:8300", True),))
        self.members: dict[str, MemberView] = {}

    def start(self, name: str, node_id: str, host: str, before: int = LEFT) -> None:
        """In place of what ran on this host, which is ``before`` now. Gossip refuses a name or ID that is in use."""
        living = [each for each in self.members.values() if each.status == ALIVE and each.host != host]
        if any(each.name == name or each.id == node_id for each in living):
            return
        for each in self.members.values():
            if each.host == host and each.status == ALIVE:
                self.members[each.name] = msgspec.structs.replace(each, status=before)
        info = ServerInfo(name, node_id, "dc1", host, 8300, 0, False, False, "3", "1.16.1", ALIVE)
        self.members[name] = MemberView(name, node_id, host, "consul", "dc1", ALIVE, info, (2, 1, 5))

    def round(self) -> list[Action]:
        """All that the leader does in one; nothing of it is refused."""
        done: list[Action] = []
        for view in self.members.values():
            if holder_of(view, self.machine.store, self.members.get) is not None:
                continue
            for action in member_actions(view, self.machine.store, self.configuration, "s1-id", "dc1"):
                done.append(action)
                if isinstance(action, AddServer):
                    self.configuration = changed(
                        self.configuration, AddNonVoter(action.server.id, action.server.address)
                    )
                elif isinstance(action, DropServer):
                    self.configuration = changed(self.configuration, RemoveServer(action.id))
                else:
                    take(self.machine, [action])
        return done


def after_a_restart(*starts: tuple[str, str, str]) -> Hosts:
    """Each start was noticed, and in the end there is nothing left to do."""
    hosts = Hosts()
    for start in starts:
        hosts.start(*start)
        hosts.round()
    assert hosts.round() == []
    return hosts


def test_a_server_that_returns_with_a_new_id_replaces_its_old_id_in_the_catalog_and_in_raft() -> None:
    hosts = after_a_restart(("s2", "old", "10.0.0.2"), ("s2", "new", "10.0.0.2"))
    node = hosts.machine.store.catalog.node("s2")
    assert node is not None and node.id == "new"
    assert [server.id for server in hosts.configuration.servers] == ["s1-id", "new"]


def test_a_renamed_server_stays_in_raft_while_its_old_name_is_forgotten() -> None:
    hosts = after_a_restart(("old", "s2-id", "10.0.0.2"), ("new", "s2-id", "10.0.0.2"))
    assert reaped_actions(hosts.members["old"], hosts.machine.store, hosts.configuration, "s1-id") == []


def test_a_server_whose_name_changes_case_stays_in_the_catalog_and_in_raft() -> None:
    hosts = after_a_restart(("web", "s2-id", "10.0.0.2"), ("Web", "s2-id", "10.0.0.2"))
    node = hosts.machine.store.catalog.node("Web")
    assert node is not None and node.node == "Web" and len(hosts.configuration.servers) == 2


def test_a_member_whose_node_name_differs_in_case_is_not_deregistered() -> None:
    made = machine()
    take(made, actions(made, member()))
    take(made, [Register(Node("c1-id", "C1", "10.0.0.9", "dc1", meta={"rack": "7"}))])
    assert [node.node for node in made.store.catalog.nodes()] == ["C1"]
    assert gone_actions(["c1"], made.store, "s1-id") == []
    assert gone_actions([], made.store, "s1-id") == [Deregister("C1")]


def test_a_copied_machine_is_registered_only_after_the_original_has_left() -> None:
    hosts = after_a_restart(("s2", "s2-id", "10.0.0.2"))
    original = hosts.members["s2"]
    hosts.members["copy"] = msgspec.structs.replace(original, name="copy", host="10.0.0.3")
    assert hosts.round() == [] and hosts.machine.store.catalog.node("s2") is not None
    hosts.members["s2"] = msgspec.structs.replace(original, status=LEFT)
    hosts.round()
    assert hosts.machine.store.catalog.node("copy") is not None


STARTS = st.tuples(
    st.sampled_from(["a", "b", "c"]), st.sampled_from(["1", "2", "3"]), st.sampled_from(["10.0.0.2", "10.0.0.3"]),
    st.sampled_from([LEFT, FAILED]),
)  # fmt: skip


@given(st.lists(st.tuples(STARTS, st.booleans()), max_size=8))
def test_reconciliation_converges_for_any_names_and_ids_of_returning_servers(
    starts: list[tuple[tuple[str, str, str, int], bool]],
) -> None:
    hosts = Hosts()
    for start, noticed in starts:
        hosts.start(*start)
        if noticed:
            hosts.round()
    for _ in range(3):
        hosts.round()
    assert hosts.round() == []
    living = {each.name: each.id for each in hosts.members.values() if each.status == ALIVE}
    nodes = {name: hosts.machine.store.catalog.node(name) for name in living}
    assert {name: node and node.id for name, node in nodes.items()} == living
    assert set(living.values()) <= {server.id for server in hosts.configuration.servers}
