"""What a pool that keeps apart from Consul's servers tells, to whom, and when it warns."""

import pytest

from pyconsul.gossip.core import NO_MEMBERS
from pyconsul.gossip.foreign import SENTINEL
from pyconsul.gossip.member import VERSIONS
from pyconsul.gossip.messages import STATE_ALIVE, STATE_DEAD, Alive, NodeState, PushPull
from pyconsul.gossip.mixing import LEADS_MAX, REMEDY, TRIES
from pyconsul.gossip.pool.config import lan_merge_check
from pyconsul.gossip.serf_messages import LeaveIntent, SerfState, encode_tags
from pyconsul.net.http.response_info import WARNING_CHARACTERS_MAX
from pyconsul.version import BUILD_TAG
from tests.unit.gossip.harness import Bench, address_of

CONSUL = "1.16.1:"


def agent(number: int, role: str = "node", build: str = CONSUL, state: int = STATE_ALIVE, name: str = "") -> NodeState:
    meta = encode_tags({"role": role, "dc": "dc1", "build": build})
    return NodeState(name or f"p{number}", address_of(number), 8301, meta, 1, state, VERSIONS)


def claim(node: NodeState) -> Alive:
    return Alive(node.incarnation, node.name, node.address, node.port, node.meta, node.versions)


def join(node: NodeState, clock: int) -> PushPull:
    return PushPull(True, (node,), SerfState(clock, {}, (), 1, (), 1).encode())


def server(**options: object) -> Bench:
    bench = Bench(keeps_apart=True, merge_check=lan_merge_check("me", "id", "dc1"), **options)  # type: ignore[arg-type]
    bench.core.serf.set_tags({"role": "consul", "dc": "dc1", "build": BUILD_TAG})
    return bench


@pytest.mark.parametrize(
    ("reply", "repeats"),
    [
        ((agent(1, build=BUILD_TAG), agent(2)), False),
        ((agent(1), agent(2, build=BUILD_TAG)), True),
        ((agent(2), agent(3, build=BUILD_TAG)), True),  # the peer advertises another address
        ((agent(2, state=STATE_DEAD), agent(3, build=BUILD_TAG)), False),
    ],
)
def test_join_takes_a_second_push_pull_only_if_the_peer_is_a_consul_agent(
    reply: tuple[NodeState], repeats: bool
) -> None:
    bench = server()
    first = bench.core.open_join(bench.now, address_of(1), 8301, True)
    second = bench.core.stream_reply(bench.now, first.id, PushPull(True, reply))
    assert (second is not None) == repeats
    if second is not None:
        assert b"pyconsul migrate" in first.message and b"pyconsul migrate" not in second.message
        assert bench.core.stream_reply(bench.now, second.id, PushPull(True, reply)) is None


def test_fake_member_that_repels_consul_servers_is_not_merged_and_does_not_affect_a_real_namesake() -> None:
    told, bench = server().state(to_stranger=True), server()
    assert bench.core.serve(bench.now, told) == bench.core.swim.state(True)
    assert set(bench.core.swim.nodes) == {"me"}
    bench.hear(claim(agent(1, name=SENTINEL)))
    bench.core.serve(bench.now, told)
    assert bench.node(SENTINEL).alive


def test_push_pull_that_lists_a_consul_server_exchanges_no_members() -> None:
    bench = server()
    assert bench.core.serve(bench.now, PushPull(False, (agent(1), agent(2, "consul")))) == NO_MEMBERS
    assert set(bench.core.swim.nodes) == {"me"}


@pytest.mark.parametrize(
    ("state", "doubtful"),
    [
        (join(agent(1), clock=5), True),
        (join(agent(1), clock=1), False),
        (join(agent(1, build=BUILD_TAG), clock=5), False),
        (join(agent(2), clock=5), False),  # a member
        (join(agent(3), clock=5), False),  # a member before our restart
        (join(agent(4), clock=5), False),  # it has left, as at every ordinary restart
        (join(agent(9), clock=5), False),  # its address is not allowed
    ],
)
def test_only_an_unknown_consul_agent_with_an_advanced_serf_clock_is_a_suspicious_joiner(
    state: PushPull, doubtful: bool
) -> None:
    bench = server(snapshot_lines=["alive: p3 10.0.0.3:8301"], allowed=lambda address: address != address_of(9))
    bench.hear(claim(agent(2)), claim(agent(4)))
    bench.core.serve(bench.now, PushPull(False, (agent(4, state=STATE_DEAD),)))
    bench.advance(30.0)
    bench.hear_serf(LeaveIntent(9, "p4"))
    assert bench.core.doubtful_joiner(state) == ((state.nodes[0].address, 8301) if doubtful else None)


def test_unconfirmed_gossip_of_consul_servers_causes_no_warning_and_few_push_pulls() -> None:
    bench = server()
    for number in range(2, 100):
        bench.hear(claim(agent(number, "consul")))
    reads = 0
    while bench.streams:
        (read,) = bench.streams
        bench.forget()
        bench.core.stream_reply(bench.now, read.id, PushPull(False, (agent(2, "consul"),)))
        reads += 1
        assert read.message == NO_MEMBERS and not bench.core.mixing.warning
        bench.advance(1.0)
    assert reads == LEADS_MAX * TRIES


def test_mixed_cluster_warning_is_shortened_to_the_header_limit_and_keeps_its_remedy() -> None:
    bench = server()
    others = [agent(n, "consul" if n < 9 else "node", name=f"{n}" * 80) for n in range(1, 200)]
    bench.hear(claim(others[0]))
    bench.core.stream_reply(bench.now, bench.streams[0].id, PushPull(False, (*bench.state().nodes, *others)))
    warning = bench.core.mixing.warning
    assert warning.endswith(f" and 190 more. {REMEDY}") and len(warning) <= WARNING_CHARACTERS_MAX
