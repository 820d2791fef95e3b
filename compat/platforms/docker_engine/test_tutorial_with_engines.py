"""The tutorial with real Docker Engines: three hosts share their networks, lose a leader and a host, and tidy up."""

from pathlib import Path

import pytest

from compat.platforms.docker_engine import store
from compat.platforms.docker_engine.engine import Engine
from compat.platforms.docker_engine.tutorial_steps import (
    compare_shown_outputs,
    ping_by_name,
    register,
    send_large_values,
    share_a_network,
)
from compat.platforms.real_links.link import RealLinks
from tests.kit.processes import wait_for
from tests.support import tutorial

pytestmark = pytest.mark.gate


def lose_the_leader(engines: list[Engine]) -> None:
    """Only the store's: its host's engine waits until it is back."""
    leader = leading(engines)
    left = [engine for engine in engines if engine is not leader]
    leader.host.agent.kill9()
    made = {"prod_net"}
    for engine in left:
        name = f"made-on-{engine.host.name}"
        engine.docker("network", "create", "-d", "overlay", name)
        made.add(name)
        assert {frozenset(other.networks()) for other in left} == {frozenset(made)}
    tutorial.start(leader.host)
    wait_for(f"{leader.host.name} sees them too", lambda: leader.networks() == made)
    ping_by_name(engines)


def lose_a_host(engines: list[Engine]) -> list[Engine]:
    """The one with the store's leader and a running container. Returns those left."""
    lost = leading(engines)
    left = [engine for engine in engines if engine is not lost]
    lost.kill_machine()
    lost.host.agent.kill9()
    ping_by_name(left)
    left[0].docker("network", "disconnect", "--force", "prod_net", f"on-{lost.host.name}")
    return left


def leading(engines: list[Engine]) -> Engine:
    """The engine beside the store's leader, once the store can lose it."""
    wait_for("all three vote", lambda: tutorial.all_vote(engines[0].host))
    name = engines[0].host.leader()
    return next(engine for engine in engines if engine.host.name == name)


def tidy_up(engines: list[Engine]) -> None:
    for engine in engines:
        engine.docker("rm", "--force", f"on-{engine.host.name}")
    engines[0].stop()  # it may have lost threads with the last container of a network: "network is unreachable"
    engines[0].start()
    engines[0].wait_until_serving()
    for name in engines[0].networks():
        engines[0].docker("network", "rm", name)
    for engine in engines:
        assert engine.networks() == set()
    assert store.read_networks(engines[0].host) == store.saved_networks("empty")


def test_three_docker_hosts_share_a_network_through_the_loss_of_the_leader_and_a_host(
    engines: list[Engine], tmp_path: Path
) -> None:
    register(engines, tmp_path / "image.tar")
    share_a_network(engines)
    compare_shown_outputs("docker/cluster-store.md", engines, "10.0.0.2")
    lose_the_leader(engines)
    tidy_up(lose_a_host(engines))


@pytest.mark.slow
def test_three_docker_hosts_share_a_network_over_links_with_realistic_mtu_and_latency(
    real_links: RealLinks, engines: list[Engine], tmp_path: Path
) -> None:
    send_large_values(engines, real_links)
    test_three_docker_hosts_share_a_network_through_the_loss_of_the_leader_and_a_host(engines, tmp_path)
