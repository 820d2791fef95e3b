"""What encrypts between hosts, on two hosts without an engine."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from compat.platforms.docker_engine.machine import Machine
from tests.kit.processes import wait_for
from tests.support import netns

DO = """
import json, sys
from pyconsul.docker_network.wireguard import Wireguard
name, address, *given = sys.argv[1:]
print(getattr(Wireguard(address), name)(*map(json.loads, given)))
"""
HANDSHAKES = ("ip", "netns", "exec", "pyconsul.encrypted", "wg", "show", "all", "latest-handshakes")


def run_on(host: Machine, *command: str) -> str:
    done = subprocess.run([*host.prefix, *command], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def has_met_another(host: Machine) -> bool:
    return not run_on(host, *HANDSHAKES).endswith("\t0")


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("wg") or not shutil.which("wireguard-go"), reason="there is no WireGuard here")
def test_wireguard_peers_complete_the_handshake_before_any_traffic(tmp_path: Path) -> None:
    """Whoever hears last of the other begins. A first packet that had to wait for a second attempt would be lost."""
    reason = netns.reason_against()
    if reason:
        pytest.skip(reason)
    with netns.three_hosts() as namespaces:
        places = dict(zip(netns.ADDRESSES, namespaces[:2], strict=False))
        hosts = {
            address: Machine(f"host{number}", netns.in_namespace(place), tmp_path / place)
            for number, (address, place) in enumerate(places.items())
        }
        try:
            for address, host in hosts.items():
                run_on(host, sys.executable, "-c", DO, "make", address)
            keys = {address: run_on(host, sys.executable, "-c", DO, "key", address) for address, host in hosts.items()}
            for address, host in hosts.items():
                others = {other: key for other, key in keys.items() if other != address}
                run_on(host, sys.executable, "-c", DO, "set_peers", address, json.dumps(others))
            for host in hosts.values():
                wait_for("they have met", partial(has_met_another, host))
        finally:
            for host in hosts.values():
                host.kill()
