"""``0.0.0.0`` as a client address also serves ``::1``, and no other IPv6 address."""

import errno
import ipaddress
import logging
import socket
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyconsul.agent.dns import AgentDns
from pyconsul.agent.http_listeners import HttpListeners
from pyconsul.agent.ipv6_loopback import NOT_SERVED
from pyconsul.config.addresses import HostNetwork
from pyconsul.config.build import read
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.dns.server import DnsServer
from pyconsul.errors import ConfigError, StorageError
from tests.kit.memory import MemoryAgent

LOGGER = logging.getLogger("test")


def configured(hcl: str, *ips: str) -> RuntimeConfig:
    interfaces = [InterfaceAddress("eth0", ipaddress.ip_address(ip), 8) for ip in ips]
    network = HostNetwork(lambda: interfaces, list, lambda: True)
    return read(["-data-dir=x", "-bind=127.0.0.1", "-node=a", f"-hcl={hcl}"], network=network)


async def listeners(hcl: str, monkeypatch: pytest.MonkeyPatch, error: int = 0) -> set[str]:
    """What an agent opens. ``error``: that of binding an IPv6 address."""
    opened = set()

    def bind(kind: str, host: str, port: int) -> list[tuple[str, int]]:
        if error and ":" in host:
            raise OSError(error, "")
        opened.add(f"{kind} {host} {port}")
        return [(host, port)]

    def start(hosts: list[str], port: int, tls: Any) -> list[tuple[str, int]]:
        return bind("https" if tls else "http", hosts[0], port)

    monkeypatch.setattr(DnsServer, "start_udp", AsyncMock(side_effect=lambda *where: bind("udp", *where)))
    monkeypatch.setattr(DnsServer, "start_tcp", AsyncMock(side_effect=lambda *where: bind("tcp", *where)))
    config = configured(hcl)
    http = HttpListeners(Mock(start=AsyncMock(side_effect=start), connections=[]), LOGGER)
    http.configure(config)
    await http.open(config)
    await AgentDns(Mock(), MemoryAgent(config).api, LOGGER).start(config)
    return opened


@pytest.mark.parametrize(
    ("hcl", "expected"),
    [
        ('client_addr = "0.0.0.0" ports { https = 8501 }', "http ::1 8500,https ::1 8501,tcp ::1 8600,udp ::1 8600"),
        ('addresses { dns = "0.0.0.0" }', "tcp ::1 8600,udp ::1 8600"),
        ('client_addr = "0.0.0.0" addresses { dns = "127.0.0.1" }', "http ::1 8500"),
        ('addresses { http = "::" }', "http :: 8500"),
        ('addresses { http = "0.0.0.0" https = "::1" } ports { https = 8500 }', "https ::1 8500"),
        ('client_addr = "127.0.0.1"', ""),
    ],
)
async def test_ipv4_wildcard_address_also_listens_on_ipv6_loopback_only(
    hcl: str, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert ",".join(sorted(each for each in await listeners(hcl, monkeypatch) if ":" in each)) == expected


@pytest.mark.parametrize(
    ("error", "warnings"), [(errno.EAFNOSUPPORT, 0), (errno.EADDRNOTAVAIL, 0), (errno.EADDRINUSE, 3)]
)
async def test_failure_to_bind_ipv6_loopback_is_fatal_only_if_client_addr_names_it(
    error: int, warnings: int, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    opened = await listeners('client_addr = "0.0.0.0"', monkeypatch, error)
    assert opened == {"http 0.0.0.0 8500", "udp 0.0.0.0 8600", "tcp 0.0.0.0 8600"}
    assert caplog.messages.count(NOT_SERVED) == warnings
    with pytest.raises(ConfigError, match=r"\[::1\]:8500"):
        await listeners('client_addr = "0.0.0.0 ::1"', monkeypatch, error)


async def test_dns_tcp_listener_raises_os_error_on_a_kernel_without_ipv6(monkeypatch: pytest.MonkeyPatch) -> None:
    server = DnsServer(Mock(), Mock(), Mock(), LOGGER)
    with monkeypatch.context() as patch:
        patch.setattr(socket, "socket", Mock(side_effect=OSError(errno.EAFNOSUPPORT, "no IPv6")))
        with pytest.raises(OSError, match="no IPv6"):
            await server.start_tcp("::1", 0)


@pytest.mark.parametrize(
    ("client", "allowed", "added"),
    [("0.0.0.0", "127.0.0.0/8", ("::1/128",)), ("0.0.0.0", "10.0.0.0/8", ()), ("::", "127.0.0.0/8", ())],
)
def test_allow_write_http_from_loopback_also_covers_the_implicit_ipv6_listener(
    client: str, allowed: str, added: tuple[str, ...]
) -> None:
    config = configured(f'client_addr = "{client}" http_config {{ allow_write_http_from = ["{allowed}"] }}')
    assert config.http.allow_write_http_from == (allowed, *added)


@pytest.mark.parametrize(
    ("hcl", "ips", "warns"),
    [
        ('client_addr = "0.0.0.0"', "127.0.0.1 169.254.1.1 fd00::1", True),
        ('addresses { dns = "0.0.0.0" }', "::1", True),
        ('client_addr = "0.0.0.0"', "10.0.0.1 fd00::1", False),
        ('client_addr = "0.0.0.0"', "127.0.0.1 ::1 fe80::1", False),
        ('client_addr = "::"', "127.0.0.1 fd00::1", False),
    ],
)
def test_ipv4_wildcard_address_on_an_ipv6_only_host_gives_a_warning(hcl: str, ips: str, warns: bool) -> None:
    assert any('"::" is needed' in each for each in configured(hcl, *ips.split()).warnings) == warns


def test_config_loads_when_network_interfaces_cannot_be_listed() -> None:
    network = HostNetwork(Mock(side_effect=StorageError("cannot list the network interfaces")), list, lambda: True)
    assert read(["-data-dir=x", "-bind=127.0.0.1", "-client=0.0.0.0"], network=network).addresses.http
