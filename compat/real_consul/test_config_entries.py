"""Config entries mean the same as with a real Consul, for some hundred sets of them."""

from collections.abc import Callable
from contextlib import suppress

import pytest

from compat.real_consul.later_fields import entry_for_1_12
from compat.replay.config_entries import chains
from compat.replay.config_entries.consul_server import ConfigEntryClient, Entry, OtherReasonError, Writes
from tests.kit.processes import AgentProcess
from tests.support.soak import scaled

pytestmark = pytest.mark.timeout(2400)  # Consul may have to be built

NUMBERS = [
    pytest.param(range(1000, 1060), marks=pytest.mark.slow, id="some"),
    pytest.param(range(1060, 1060 + scaled(240)), marks=pytest.mark.soak, id="more"),
]
ATTEMPTS = 200
LATER = ".TransparentProxy: 'missing' in Consul"
"""The targets of a chain lack this field in Consul 1.12."""


class OlderClient(ConfigEntryClient):
    """Writes only the fields that Consul 1.12 has."""

    def write(self, *entries: Entry) -> Writes:
        return super().write(*map(entry_for_1_12, entries))


async def mismatches(server: ConfigEntryClient, number: int) -> list[str]:
    """If an entry breaks several chains, Consul reports a random one. Ours has to be among those that it reports."""
    for _ in range(ATTEMPTS - 1):
        with suppress(OtherReasonError):
            return await chains.mismatches(chains.told(server, number))
    return await chains.mismatches(chains.told(server, number))


@pytest.mark.parametrize("numbers", NUMBERS)
async def test_discovery_chains_match_consuls_for_generated_config_entries(
    start: Callable[..., AgentProcess], numbers: range
) -> None:
    agent = start(real=True)
    server = OlderClient(agent.http_url, agent.token)
    differing = [each for number in numbers for each in await mismatches(server, number) if LATER not in each]
    assert not differing, "\n".join(differing)
