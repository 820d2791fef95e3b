"""Addresses and the host's interfaces."""

import ipaddress
from pathlib import Path

import pytest

from pyconsul.config.addresses import ListenAddress, is_any, parse_ip
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.interfaces import DefaultRoute, default_routes, host_interfaces, private_ipv4, public_ipv6


def address(name: str, ip: str, size: int, *, up: bool = True, loopback: bool = False) -> InterfaceAddress:
    return InterfaceAddress(name, ipaddress.ip_address(ip), size, up, loopback)


LO = address("lo", "127.0.0.1", 8, loopback=True)
LO6 = address("lo", "::1", 128, loopback=True)
ETH0 = address("eth0", "10.0.0.7", 24)
ETH0_6 = address("eth0", "2a00:1450::7", 64)
ETH0_LOCAL = address("eth0", "fe80::7", 64)
ETH1 = address("eth1", "192.168.1.7", 16)
ETH2 = address("eth2", "8.8.8.7", 30)
DOWN = address("eth3", "172.16.0.7", 24, up=False)


def test_advertise_candidates_are_private_ipv4_or_public_ipv6_of_interfaces_that_are_up() -> None:
    assert private_ipv4([LO, ETH0, ETH2, DOWN]) == [ETH0]
    assert private_ipv4([LO, ETH0, ETH1]) == [ETH0, ETH1]
    assert private_ipv4([LO, ETH2]) == []
    assert private_ipv4([LO]) == [LO]
    assert private_ipv4([]) == []
    assert public_ipv6([LO6, ETH0_LOCAL, ETH0_6, ETH0]) == [ETH0_6]


@pytest.mark.parametrize("ip", ["100.64.0.1", "169.254.1.1", "172.31.0.1", "192.0.0.1", "192.0.2.1", "127.5.0.1"])
def test_addresses_in_private_ranges_are_recognized(ip: str) -> None:
    assert address("x", ip, 24).private
    assert not address("x", "172.32.0.1", 24).private


def test_ip_literals_and_wildcard_addresses_are_recognized() -> None:
    assert parse_ip("[::1]") == "::1"
    assert parse_ip("0:0:0:0:0:0:0:1") == "::1"
    assert parse_ip("fe80::1%eth0") is None
    assert parse_ip("localhost") is None
    assert parse_ip("1.2.3") is None
    assert all(is_any(text) for text in ("0.0.0.0", "::", "[::]"))
    assert not is_any("") and not is_any("127.0.0.1")


def test_listen_address_formats_as_host_and_port_or_socket_path() -> None:
    assert str(ListenAddress("::1", 8500)) == "[::1]:8500"
    assert str(ListenAddress("127.0.0.1", 8500)) == "127.0.0.1:8500"
    unix = ListenAddress("/run/x", -1, unix=True)
    assert str(unix) == "/run/x" and unix.network == "unix"


def test_the_interfaces_of_this_host_include_loopback() -> None:
    found = host_interfaces()
    loopback = [one for one in found if str(one.ip) == "127.0.0.1"]
    if found:
        assert loopback and loopback[0].loopback and loopback[0].prefix_length == 8


def test_default_routes_are_read_from_the_routing_table(tmp_path: Path) -> None:
    table = tmp_path / "route"
    table.write_text(
        "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n"
        "eth0 00000000 010000C0 0003 0 0 0 00000000 0 0 0\n"
        "wg0 00000000 00000000 0001 0 0 9 00000000 0 0 0\n"
        "eth1 0000000A 00000000 0001 0 0 0 000000FF 0 0 0\n"
    )
    assert default_routes(table) == [DefaultRoute("eth0", True), DefaultRoute("wg0", False)]
    assert default_routes(tmp_path / "nosuch") == []
