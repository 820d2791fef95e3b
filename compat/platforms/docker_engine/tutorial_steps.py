"""What the tutorial does with its engines, up to containers that reach each other."""

from __future__ import annotations

from functools import partial
from itertools import permutations
from pathlib import Path

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import Engine
from compat.platforms.real_links.link import RealLinks
from tests.kit.processes import wait_for
from tests.support import tutorial


def send_large_values(engines: list[Engine], links: RealLinks) -> None:
    """Through the server of each host. The engines' own values fit in a packet or two."""
    hosts, value = [engine.host for engine in engines], "0123456789" * 5000
    wait_for("all three vote", lambda: tutorial.all_vote(hosts[0]))
    for host in hosts:
        host.succeed("kv", "put", "large", value)
        assert host.read("large") == value
    hosts[0].succeed("kv", "delete", "large")
    assert min(links.full_packets(host.address) for host in hosts) >= 30


def register(engines: list[Engine], image: Path) -> None:
    """One after the other: an engine does not try again to meet one that was just starting."""
    package.write_image(image)
    for engine in engines:
        engine.start()
        engine.wait_until_serving()
        engine.import_image(image)
    for one, other in permutations(engines, 2):
        wait_for(f"{one.host.name} reads {other.key}", partial(one.host.read, other.key))
        wait_for(f"{one.host.name} meets {other.host.name}", partial(one.has_met, other))


def share_a_network(engines: list[Engine]) -> None:
    engines[0].docker("network", "create", "-d", "overlay", "prod_net")
    for engine in engines:
        assert engine.networks() == {"prod_net"}
        engine.run_container(f"on-{engine.host.name}", "prod_net")
    ping_by_name(engines)


def ping_by_name(engines: list[Engine]) -> None:
    for one, other in permutations(engines, 2):
        said = one.docker("exec", f"on-{one.host.name}", "ping", "-c", "1", "-W", "10", f"on-{other.host.name}")
        assert "1 packets received" in said
