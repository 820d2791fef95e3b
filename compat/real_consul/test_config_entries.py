"""Config entries mean the same as with a real Consul, for some hundred sets of them."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest

from compat.replay.config_entries import chains, proxies
from compat.replay.config_entries.consul_server import ConfigEntryClient, OtherReasonError
from tests.kit.processes import AgentProcess
from tests.support.soak import scaled

pytestmark = pytest.mark.timeout(2400)  # Consul may have to be built

NUMBERS = [
    pytest.param(range(1000, 1060), marks=pytest.mark.slow, id="some"),
    pytest.param(range(1060, 1060 + scaled(240)), marks=pytest.mark.soak, id="more"),
]
ATTEMPTS = 200


async def mismatches(module: Any, server: ConfigEntryClient, number: int) -> list[str]:
    """If an entry breaks several chains, Consul reports a random one. Ours has to be among those that it reports."""
    for _ in range(ATTEMPTS - 1):
        with suppress(OtherReasonError):
            return await module.mismatches(module.told(server, number))
    return await module.mismatches(module.told(server, number))


@pytest.mark.parametrize("numbers", NUMBERS)
@pytest.mark.parametrize("module", [chains, proxies], ids=["chains", "proxies"])
@pytest.mark.usefixtures("reference_only")
async def test_discovery_chains_and_proxy_configs_match_consuls_for_generated_config_entries(
    start: Callable[..., AgentProcess], module: Any, numbers: range
) -> None:
    agent = start(real=True)
    server = ConfigEntryClient(agent.http_url, agent.token)
    found = {number: await mismatches(module, server, number) for number in numbers}
    assert {number: differing for number, differing in found.items() if differing} == {}
