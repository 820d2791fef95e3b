"""The tutorial "Containers as services" works word for word, with a real Engine, Compose and Traefik."""

import re
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from compat import downloads
from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.plugin import PluginHost, plugin_hosts
from tests.kit.processes import wait_for
from tests.support.paths import ROOT
from tests.support.reader import FILE_NAME, blocks_in
from tests.support.shown_output import assert_shown, commands_with_output

pytestmark = pytest.mark.slow

PAGE = ROOT / "docs/docker/container-services.md"
ANSWERS = "/run/answers"
"""Stands for the page's file in /tmp, which the simulated hosts share with the real machine."""
LOADER = Path("/lib64/ld-linux-x86-64.so.2")
"""All that Traefik needs in its image."""
LAN_RESOLVER = "dnsmasq --bind-interfaces --no-resolv --no-hosts --user=root --pid-file=/run/dnsmasq.pid --local=/#/"
TERMINAL = f'mkdir -p /run/shop; cd /run/shop; PATH="{Path(sys.executable).parent}:$PATH"'


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[dict[str, PluginHost]]:
    """The hosts as the tutorial before this one leaves them, by name. The third is also the LAN's name server."""
    path, compose = package.fetched_engine("current"), downloads.current_compose()
    package.write_image(tmp_path / "image.tar")
    with tarfile.open(tmp_path / "traefik.tar", "w") as image:
        image.add(downloads.traefik(), "traefik")
        image.add(LOADER.resolve(), LOADER)
    with plugin_hosts(tmp_path, path, tmp_path / "image.tar", flags=("-resolve",)) as made:
        made[2].shell(f"{LAN_RESOLVER} --listen-address={made[2].host.address}")
        made[0].create_network("prod_net")
        for host in made:
            host.shell(f"rm -f /etc/resolv.conf; echo nameserver {made[2].host.address} >/etc/resolv.conf")
            host.shell(f"mkdir -p ~/.docker/cli-plugins; ln -s {compose} ~/.docker/cli-plugins/docker-compose")
            wait_for("the network is shared", partial(host.has_network, "prod_net"))
        made[0].docker("import", '--change=ENTRYPOINT ["/traefik"]', str(tmp_path / "traefik.tar"), "traefik:v3.7")
        yield {host.host.name: host for host in made}


def type_in(host: PluginHost, command: str, shown: str = "") -> bool:
    """Runs a command, which must succeed, and print what the page shows if that is anything."""
    done = host.engine.run("bash", "-c", f"{TERMINAL}\n{command}", timeout_s=180)
    print(f"{host.host.name}$ {command}\n{done.stdout}{done.stderr}", end="")
    assert done.returncode == 0, command
    if shown.strip():
        assert_shown(done.stdout, shown, command)
    return True


@contextmanager
def second_terminal(host: PluginHost, loop: str) -> Iterator[None]:
    """Runs the page's loop of requests, from its first answer until it has one of the new version."""
    process = host.start_process("loop", ["bash", "-c", loop], subprocess.DEVNULL)
    wait_for("the first answer", partial(type_in, host, f"test -s {ANSWERS}"))
    yield
    wait_for("the new version answers", partial(type_in, host, f"grep -q 'version 2' {ANSWERS}"))
    host.signal("loop", "TERM")
    process.wait(20)


def test_the_tutorial_deploys_a_new_version_on_two_hosts_behind_traefik_without_a_lost_request(hosts) -> None:
    """A command that shows an output is repeated until it prints that, since a reader is slower than this test."""
    commands = []
    for block in blocks_in(PAGE.read_text(encoding="utf-8").replace("/tmp/answers", ANSWERS)):
        if name := FILE_NAME.search(block.kind):
            for host in hosts.values():
                type_in(host, f"cat >{name[1]} <<'END'\n{block.text}END")
        else:
            prompts = re.findall(r"^(\w+)\$ ", block.text, re.MULTILINE)
            commands += zip(prompts, commands_with_output(block.text), strict=True)
    assert len(commands) > 15
    with ExitStack() as background:
        for name, (command, shown) in commands:
            if command.startswith("while "):
                background.enter_context(second_terminal(hosts[name], command))
                continue
            if command.startswith("sort "):
                background.close()
            if shown.strip():
                wait_for(command, partial(type_in, hosts[name], command, shown))
            else:
                type_in(hosts[name], command)
            if "VERSION=3" in command:
                wait_for("maintenance has ended", lambda: hosts["docker1"].status().count(":80  passing") == 2)
