"""Address templates: the results of go-sockaddr, and what an agent does where earlier versions had another one."""

from __future__ import annotations

from ipaddress import ip_interface

import pytest

from pyconsul.config.addresses import HostNetwork
from pyconsul.config.build import read
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.interfaces import DefaultRoute
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.templates import legacy
from pyconsul.config.templates.expand import expand
from pyconsul.config.templates.sockaddr import evaluate
from pyconsul.errors import ConfigError

NAMES = ("lo", "eth0", "eth1", "eth2", "eth3")


def address(name: str, text: str) -> InterfaceAddress:
    given, flags = ip_interface(text), frozenset(() if name == "lo" else ("broadcast",))
    index = NAMES.index(name.partition(":")[0])
    return InterfaceAddress(name, given.ip, given.network.prefixlen, name != "eth3", name == "lo", flags, index)


ADDRESSES = [
    address("lo", "127.0.0.1/8"),
    address("lo", "10.255.0.3/32"),
    address("eth0", "10.0.0.7/24"),
    address("eth1", "192.168.1.7/16"),
    address("eth2:1", "8.8.8.5/30"),
    address("eth3", "172.16.0.7/12"),
    address("lo", "::1/128"),
    address("eth0", "fd00::7/64"),
    address("eth0", "fe80::7/64"),
    address("eth2", "2a00::7/64"),
]
"""In the order of getifaddrs. eth3 is down."""
HOST = HostNetwork(lambda: ADDRESSES, lambda: [DefaultRoute("eth2", False), DefaultRoute("eth0")], lambda: True)
ALL, V4 = "GetAllInterfaces | ", 'GetAllInterfaces | include "type" "IPv4" | '
V6, FIRST, EACH = 'GetAllInterfaces | include "type" "IPv6" | ', ' | attr "address"', ' | join "address" " "'
GLOBAL = 'include "flags" "global unicast"'


@pytest.mark.parametrize(
    ("pipeline", "now", "before"),
    [
        ("GetPrivateIP", "10.0.0.7", "10.0.0.7"),
        ("GetPrivateIPs", "172.16.0.7 192.168.1.7 10.0.0.7 10.255.0.3 fd00::7", "192.168.1.7 10.0.0.7 fd00::7"),
        ("GetPublicIPs", "8.8.8.5 2a00::7", "8.8.8.5 2a00::7"),
        ('GetInterfaceIP "lo"', "10.255.0.3", ""),
        ('GetInterfaceIP "^eth2$"', "8.8.8.5", "2a00::7"),
        ('GetInterfaceIP "eth[[:digit:]]{1}$" | printf "%s:1"', "172.16.0.7:1", None),
        ('GetInterfaceIPs "eth0"', "10.0.0.7 fd00::7 fe80::7", "10.0.0.7 fd00::7 fe80::7"),
        ("GetDefaultInterfaces | limit 2" + EACH, "10.0.0.7 fd00::7", "10.0.0.7 fd00::7"),
        (ALL + "limit 3" + EACH, "127.0.0.1 10.255.0.3 ::1", "127.0.0.1 10.255.0.3 10.0.0.7"),
        (V6 + GLOBAL + EACH, "fd00::7 2a00::7", "::1 fd00::7 fe80::7 2a00::7"),
        (V6 + 'exclude "flags" "link-local unicast|loopback"' + EACH, "fd00::7 2a00::7", None),
        (V4 + 'include "flags" "up|forwardable"' + FIRST, "127.0.0.1", "10.0.0.7"),
        (V6 + 'include "rfc" "4193|4291"' + EACH, "fd00::7 ::1 fe80::7", None),
        (V4 + 'include "network" "192.168.1.0/24"' + FIRST, "", "192.168.1.7"),
        (V4 + 'include "address" "/16$"' + FIRST, "192.168.1.7", ""),
        (ALL + 'include "type" "IPv4|IPv6" | include "size" "24"' + FIRST, "10.0.0.7", ""),
        (ALL + 'sort "-size"' + FIRST, "10.255.0.3", "::1"),
        (V4 + 'sort "-private,name" | unique "name" | offset -2 | join "name" ","', "eth3,lo", "eth3,lo"),
        ('GetPrivateInterfaces | attr "network"', "10.0.0.0", "10.0.0.0/24"),
        ('GetPrivateInterfaces | attr "size"', "256", "24"),
        ('GetPrivateInterfaces | attr "flags"', "up|broadcast", None),
        ('GetPrivateInterfaces | math "network" "-2"' + FIRST, "10.0.0.254", None),
        ('GetPrivateInterfaces | math "address" "+256"' + FIRST, "10.0.1.7", None),
        ('GetPrivateInterfaces | math "mask" "8" | attr "string"', "10.0.0.0/8", None),
        ("(GetPrivateIP)", "10.0.0.7", None),
    ],
)
def test_current_and_legacy_template_evaluators_each_give_their_expected_addresses(
    pipeline: str, now: str, before: str | None
) -> None:
    template = f"{{{{ {pipeline} }}}}"
    assert (evaluate(template, HOST), legacy.evaluate(template, HOST)) == (now, before)


@pytest.mark.parametrize(
    "stage",
    [
        'attr "nope"',
        'include "nope" "x"',
        'include "name" "("',
        'include "rfc" "1"',
        'include "flags" "nope"',
        'include "network" "x"',
        'sort "nope"',
        'limit "x"',
        'math "address" "1"',
        'math "mask" "33"',
    ],
)
def test_template_invalid_for_both_current_and_legacy_evaluators_is_refused(stage: str) -> None:
    with pytest.raises(ConfigError, match=r"^template: "):
        expand("client_addr", f"{{{{ {ALL}{stage}{FIRST} }}}}", HOST)


@pytest.mark.parametrize(
    ("key", "pipeline", "used", "unused"),
    [
        # The agent was on loopback, did not start, or stays in the same kind of network.
        ("bind_addr", V6 + GLOBAL + FIRST, "fd00::7", "::1"),
        ("bind_addr", 'GetInterfaceIP "lo"', "10.255.0.3", "no address"),
        ("serf_lan", 'GetPrivateInterfaces | include "type" "IPv4" | sort "-size"' + FIRST, "10.255.0.3", "10.0.0.7"),
        # Consul's result would stop the agent, cut it off, or expose it.
        ("bind_addr", V4 + 'include "network" "192.168.1.0/24"' + FIRST, "192.168.1.7", "no address"),
        ("bind_addr", 'GetPrivateInterfaces | limit "1"', "10.0.0.7", "no address"),
        ("bind_addr", V4 + 'include "flags" "up|forwardable"' + FIRST, "10.0.0.7", "127.0.0.1"),
        ("bind_addr", 'GetInterfaceIP "eth"', "192.168.1.7", "172.16.0.7"),
        ("serf_wan", 'GetInterfaceIP "^eth2$"', "2a00::7", "8.8.8.5"),
        ("bind_addr", V6 + 'exclude "name" "eth0" | ' + GLOBAL + FIRST, "::1", "2a00::7"),
        # Listeners for clients never move, unless they could not be opened.
        ("client_addr", V6 + GLOBAL + FIRST, "::1", "fd00::7"),
        ("addresses.dns", 'GetInterfaceIP "lo"', "", "10.255.0.3"),
        ("client_addr", V6 + GLOBAL + EACH, "fd00::7 2a00::7", "::1 fd00::7 fe80::7 2a00::7"),
        ("retry_join", 'GetInterfaceIP "eth"', "172.16.0.7", "192.168.1.7"),
        ("recursors", V4 + 'include "network" "192.168.1.0/24"' + FIRST, "192.168.1.7", "no address"),
        ("client_addr", f"({V6}{GLOBAL}{FIRST})", "fd00::7", None),
        ("bind_addr", "GetPrivateIP", "10.0.0.7", None),
    ],
)  # fmt: skip
def test_template_whose_legacy_result_differs_warns_with_both_addresses(
    key: str, pipeline: str, used: str, unused: str | None
) -> None:
    text, warning = expand(key, f"{{{{ {pipeline} }}}}", HOST)
    assert text == used
    assert (used in warning and unused in warning and warning.startswith(key)) if unused else not warning


def configured(*arguments: str) -> RuntimeConfig:
    return read(["-data-dir=x", "-node=a", "-bind=10.0.0.7", *arguments], network=HOST)


def test_changed_template_result_warns_once_per_config_key() -> None:
    config = configured('-advertise={{ GetInterfaceIP "lo" }}')
    assert config.addresses.advertise == "10.255.0.3" and len(config.warnings) == 1


def test_template_warning_hides_secrets_in_a_retry_join_command() -> None:
    config = configured('-retry-join=exec=find SECRET {{ GetInterfaceIP "eth" }}')
    [warning] = config.warnings
    assert config.join.retry == ("exec=find SECRET 172.16.0.7",) and "SECRET" not in warning


def test_exec_join_command_keeps_non_address_templates_unexpanded() -> None:
    entry = "exec=docker ps --format '{{range .}}{{println}}{{end}}'"
    assert configured(f"-retry-join={entry}").join.retry == (entry,)
