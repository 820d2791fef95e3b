"""Peers: whose messages are accepted, where messages go, and which connections are kept."""

import msgspec
import pytest

from pyconsul.raft.config import AddNonVoter, MembershipChange, RemoveServer
from pyconsul.raft.messages import AppendRequest, VoteReply
from pyconsul.raft.progress import SendState
from pyconsul.server.config import ELECTION_TICKS
from tests.unit.server.replication.kit import Replica, ReplicaSet, address


def change(leader: Replica, what: MembershipChange) -> None:
    leader.call(leader.raft.propose_configuration, what)
    leader.call(leader.raft.wake)


def later_term(sender: str, to: str) -> AppendRequest:
    return AppendRequest(sender, to, 9, 0, 0, 0, [])


@pytest.mark.parametrize(("sender", "is_accepted"), [("a", True), ("gossiped", True), ("b", False), ("other", False)])
def test_a_member_accepts_messages_only_from_peers_and_servers_that_gossip_knows(
    cluster: ReplicaSet, sender: str, is_accepted: bool
) -> None:
    _, follower = cluster.start("ab")
    cluster.isolate(follower)
    follower.raft.peers.known_addresses.update(gossiped="g:8300", b=address("b"))
    cluster.until(lambda: not follower.core.leader_id)
    follower.receive(later_term(sender, follower.id))
    assert (follower.core.term == 9) is is_accepted


def test_a_non_members_message_is_ignored_while_there_is_a_leader_or_if_it_is_of_another_cluster(
    cluster: ReplicaSet,
) -> None:
    leader, follower = cluster.start("ab")
    for each in (leader, follower):
        each.raft.peers.known_addresses.update(gossiped="g:8300")
        each.receive(later_term("gossiped", each.id))
    follower.listener.may_follow = lambda server_id: False
    cluster.isolate(follower)
    cluster.until(lambda: not follower.core.leader_id)
    follower.receive(later_term("gossiped", follower.id))
    assert leader.core.term == follower.core.term == 2


def test_a_non_voter_forgets_a_leader_that_has_crashed(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    new = cluster.add("b")
    new.raft.peers.known_addresses["a"] = address("a")
    new.start()
    change(leader, AddNonVoter("b", address("b")))
    cluster.tick(4 * ELECTION_TICKS)
    assert new.core.leader_id == "a"
    leader.crash()
    cluster.tick(2 * ELECTION_TICKS)
    assert not new.core.leader_id


@pytest.mark.parametrize("ignored", [later_term("other", "b"), later_term("a", "other")])
def test_an_ignored_message_does_not_affect_the_next_one_of_its_batch(
    cluster: ReplicaSet, ignored: AppendRequest
) -> None:
    _, follower = cluster.start("ab")
    cluster.isolate(follower)
    follower.receive(ignored, AppendRequest("a", "b", 5, 0, 0, 0, []))
    assert follower.core.term == 5


def test_a_new_server_follows_any_leader_and_replies_once_gossip_knows_its_address(cluster: ReplicaSet) -> None:
    [leader] = cluster.start("a")
    new = cluster.add("b")
    new.start()
    change(leader, AddNonVoter(new.id, address(new.id)))
    cluster.until(lambda: new.core.leader_id == leader.id)
    assert cluster.sent_by(new, object) == []
    new.raft.peers.known_addresses[leader.id] = address(leader.id)
    cluster.until(lambda: new.core.last_index == leader.core.last_index)
    assert (leader.connections, new.connections) == ({address(new.id)}, {address(leader.id)})


def test_a_message_goes_to_the_address_from_gossip_rather_than_that_of_the_configuration(cluster: ReplicaSet) -> None:
    leader, *_ = cluster.start()
    sent = []
    leader.transport.send = lambda to, payload: sent.append((to, msgspec.msgpack.decode(payload, type=VoteReply).to))
    leader.raft.peers.known_addresses["b"] = "moved:8300"
    for to in "bcx":
        leader.raft.peers.send(VoteReply(leader.id, to, 2, False))
    assert sent == [("moved:8300", "b"), (address("c"), "c")]


def test_a_broken_connection_makes_the_leader_probe_only_the_follower_at_that_address(cluster: ReplicaSet) -> None:
    leader, follower, _ = cluster.start()
    cluster.isolate(follower)
    leader.write(b"k")
    cluster.held.clear()
    leader.call(leader.transport.on_lost, address(follower.id))
    states = {peer.id: peer.state for peer in leader.core.progress().values()}
    assert states == {"b": SendState.PROBE, "c": SendState.REPLICATE}


def test_the_leader_keeps_the_connection_to_a_removed_server_until_that_knows_of_its_removal(
    cluster: ReplicaSet,
) -> None:
    leader, follower, removed = cluster.start()
    leader.raft.peers.known_addresses[removed.id] = address(removed.id)
    cluster.isolate(removed)
    change(leader, RemoveServer(removed.id))
    cluster.tick(2)
    assert (leader.connections, follower.connections) == ({address("b"), address("c")}, {address("a")})
    cluster.release()
    cluster.tick(2)
    assert removed.core.commit_index == leader.core.configuration_index
    assert leader.connections == {address("b")}


def test_a_removed_server_that_gossip_does_not_know_learns_of_its_removal_at_its_former_address(
    cluster: ReplicaSet,
) -> None:
    leader, _, removed = cluster.start()
    change(leader, RemoveServer(removed.id))
    cluster.tick(ELECTION_TICKS + 1)
    assert removed.core.commit_index == leader.core.configuration_index and not removed.core.is_voter
    assert leader.raft.peers.address_of(removed.id) is None


def test_the_connections_to_removed_servers_that_are_silent_are_closed_each_after_an_election_timeout(
    cluster: ReplicaSet,
) -> None:
    leader, *_ = cluster.start("abcde")
    cluster.hold(lambda message: message.to in "de")
    change(leader, RemoveServer("d"))
    change(leader, RemoveServer("e"))
    cluster.tick(ELECTION_TICKS - 1)
    assert leader.connections == set(map(address, "bcde"))
    cluster.tick(2)
    assert leader.connections == set(map(address, "bc"))


def test_unused_connections_are_pruned_only_when_the_set_of_peers_changes(cluster: ReplicaSet) -> None:
    leader, _, removed = cluster.start()
    cluster.isolate(removed)
    change(leader, RemoveServer(removed.id))
    reviews: list[set[str]] = []
    leader.transport.keep_only = reviews.append
    cluster.tick(3 * ELECTION_TICKS)
    assert reviews == [{address("b")}]


def test_a_peers_new_address_replaces_its_connection_and_tells_the_listener_once(cluster: ReplicaSet) -> None:
    leader, *_ = cluster.start()
    seen = []
    leader.listener.configuration_changed = lambda: seen.append(leader.connections)
    change(leader, AddNonVoter("c", "moved:8300"))
    cluster.tick(2)
    assert seen == [{address("b"), "moved:8300"}]


def test_a_leader_keeps_leading_but_has_no_lease_while_a_quorum_is_receiving_large_messages(
    cluster: ReplicaSet,
) -> None:
    leader, *_ = cluster.start()
    cluster.hold(lambda message: True)
    for _ in range(3 * ELECTION_TICKS):
        leader.call(leader.transport.on_progress, address("b"))
        cluster.tick(1)
    assert leader.raft.is_leader and not leader.core.has_lease()
    cluster.tick(ELECTION_TICKS)
    assert not leader.raft.is_leader
