"""Builds an agent's configuration on an invented host."""

import ipaddress

from pyconsul.config.addresses import HostNetwork
from pyconsul.config.build import load
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.interfaces import DefaultRoute
from pyconsul.config.runtime_config import RuntimeConfig

HOST = HostNetwork(
    lambda: [InterfaceAddress("eth0", ipaddress.ip_address("10.1.2.3"), 24)],
    lambda: [DefaultRoute("eth0")],
    lambda: True,
)


def agent(*argv: str, host: HostNetwork = HOST) -> RuntimeConfig:
    return load(["-data-dir=nowhere", *argv], network=host, hostname=lambda: "host1")
