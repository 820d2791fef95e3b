"""What the tutorial does with its engines, up to containers that reach each other."""

import shlex
from functools import partial
from itertools import permutations
from pathlib import Path

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import IMAGE, Engine
from compat.platforms.real_links.link import RealLinks
from tests.kit.processes import wait_for
from tests.support import tutorial
from tests.support.procedure import Procedure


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


def compare_shown_outputs(page: str, engines: list[Engine], shown_address: str) -> None:
    """Runs the page's commands that use ``prod_net``, which must exist, and compares their outputs with the page.

    ``shown_address`` is the address of the container ``web`` on the page. The container is removed at the end.
    """
    Procedure(page, "1. Start pyconsul", Path()).shows("members", engines[2].host.succeed("members"))
    images = {"nginx": f"{IMAGE} sleep 3600", "alpine": IMAGE}
    steps = Procedure(page, "3. Share a network", Path(), images)

    def run(engine: Engine, words: str) -> str:
        return engine.docker(*shlex.split(steps.command(words))[1:])

    steps.shows("network ls", run(engines[1], "network ls"))
    run(engines[1], "--name web")
    # ping prefers IPv6 if the network has it.
    address = "{{with .NetworkSettings.Networks.prod_net}}{{or .GlobalIPv6Address .IPAddress}}{{end}}"
    steps.placeholders[shown_address] = engines[1].docker("inspect", f"--format={address}", "web")
    look_up = partial(engines[2].try_docker, "exec", f"on-{engines[2].host.name}", "ping", "-c", "1", "web")
    wait_for("the third host knows the new container", lambda: look_up().returncode == 0)
    steps.shows("ping", run(engines[2], "ping"))
    engines[1].docker("rm", "--force", "web")


def ping_by_name(engines: list[Engine]) -> None:
    for one, other in permutations(engines, 2):
        said = one.docker("exec", f"on-{one.host.name}", "ping", "-c", "1", "-W", "10", f"on-{other.host.name}")
        assert "1 packets received" in said
