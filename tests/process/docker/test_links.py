"""Finding the host's own address among the network devices of many containers."""

import subprocess
import sys

import pytest

from tests.support import netns

PROGRAM = """
from pyroute2 import IPRoute
from pyconsul.docker_network.links import devices_with

class Counting:
    def get_addr(self, **options):
        listed = list(netlink.get_addr(**options))
        print(len(listed))
        return listed

with IPRoute() as netlink:
    for number in range(300):
        netlink.addr("add", index=1, address=f"fe80::{number + 1}", prefixlen=64)
    print(devices_with(Counting(), "127.0.0.1"))
"""


@pytest.mark.linux
def test_the_ipv6_addresses_of_containers_are_not_listed_since_a_long_list_gets_interrupted():
    """With 230 containers on a host, an interrupted list has made the start of the next one fail."""
    if reason := netns.reason_against():
        pytest.skip(reason)
    command = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, "-c", PROGRAM]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["1", "[1]"], done.stderr
