"""The driver options of a network."""

import pytest

from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.options import MTU, check_options
from pyconsul.docker_network.overlay.records import Network


def network(options, subnet6=""):
    return Network(7, "10.77.0.0/24", "10.77.0.1", "docker1", options=options, subnet6=subnet6)


@pytest.mark.parametrize("text", ["", "-1", "1400.0", "big", "117", "65536", "9" * 5000, "\N{SUPERSCRIPT TWO}"])
def test_an_invalid_mtu_is_refused_with_the_valid_range(text):
    with pytest.raises(Refused, match="use a number from 118 to 65535"):
        check_options(network({MTU: text}))


def test_the_least_mtu_leaves_room_for_ipv6_inside_vxlan_and_wireguard():
    check_options(network({MTU: "1410", "encrypted": ""}, "fd00::/64"))
    with pytest.raises(Refused, match="from 1410"):
        check_options(network({MTU: "1409", "encrypted": ""}, "fd00::/64"))


def test_an_unknown_option_is_refused():
    with pytest.raises(Refused, match="no option mtu, only encrypted and com"):
        check_options(network({"mtu": "1300"}))
