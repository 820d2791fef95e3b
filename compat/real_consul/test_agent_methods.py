"""``consul_calls/methods.txt`` has each method that a client agent of Consul 1.12.9 calls."""

import re
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

HERE = Path(__file__).parent
SERVICES = (
    "ACL AutoConfig AutoEncrypt Catalog ConfigEntry ConnectCA Coordinate DiscoveryChain FederationState Health "
    "Intention Internal KVS Operator PreparedQuery Session Status Txn"
)
METHOD = re.compile(rf'"((?:{"|".join(SERVICES.split())})\.[A-Z][A-Za-z]+)"')
OF_CLIENTS = ("acl.go", "acl_client.go", "client.go")
"""Else, ``agent/consul`` is the server."""


def is_of_an_agent(file: Path) -> bool:
    if file.name.endswith("_test.go") or file.name.startswith("test") or file.name == "rate_limit_mappings.go":
        return False
    return "consul" not in file.parts[:-1] or file.name in OF_CLIENTS


def test_methods_txt_lists_the_rpc_methods_that_a_client_agent_calls_in_consuls_source(
    consul_source: Path,
) -> None:
    agent = consul_source / "agent"
    files = [file for file in agent.rglob("*.go") if is_of_an_agent(file.relative_to(agent))]
    called = {method for file in files for method in METHOD.findall(file.read_text())}
    listed = set((HERE.parent / "replay/consul_calls/methods.txt").read_text().split())
    assert called and called <= listed
