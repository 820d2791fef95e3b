"""An agent refuses definitions that would make an instance's checks repeat too much of its name and tags."""

from pathlib import Path
from typing import Any

import pytest

from pyconsul.agent.definitions import register_configured
from pyconsul.agent.validation import check_all
from pyconsul.errors import ConfigError
from pyconsul.model import instance_size
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.server.requests.instance_gate import InstanceGate
from pyconsul.state.fsm.commands import Register
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent
from tests.unit.local.harness import AgentOnDisk, Replicated, passing, service

TAGS = ["t" * 1000] * 100
CHECKS_MAX = 10
TOO_LARGE = "and the limit is 1 MiB"


@pytest.fixture(autouse=True)
def low_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(instance_size, "REPEATED_BYTES_MAX", 1 << 20)


def web(checks: int, tags: list[str] = TAGS) -> dict[str, Any]:
    return {"name": "web", "tags": tags, "checks": [{"ttl": "1h"}] * checks}


async def assert_refused(agent: MemoryAgent, target: str, body: dict[str, Any]) -> None:
    before = await agent.ask("GET", "/v1/agent/checks"), await agent.ask("GET", "/v1/agent/services")
    reply = await agent.fetch("PUT", target, body)
    assert reply.status == 400 and TOO_LARGE.encode() in reply.body
    assert before == (await agent.ask("GET", "/v1/agent/checks"), await agent.ask("GET", "/v1/agent/services"))


async def test_registration_is_refused_with_nothing_changed() -> None:
    agent, register = MemoryAgent(), "/v1/agent/service/register"
    await assert_refused(agent, register, web(CHECKS_MAX + 1))
    await agent.ask("PUT", register, web(CHECKS_MAX + 1, tags=[]))
    await assert_refused(agent, register, web(0))
    await agent.ask("PUT", register + "?replace-existing-checks", web(CHECKS_MAX))
    await assert_refused(agent, "/v1/agent/check/register", {"Name": "more", "ServiceID": "web", "TTL": "1h"})
    await agent.ask("PUT", "/v1/agent/service/maintenance/web?enable=true")
    await agent.ask("PUT", register, web(CHECKS_MAX))


async def test_stored_service_above_the_limit_can_be_registered_again(monkeypatch: pytest.MonkeyPatch) -> None:
    agent, register = MemoryAgent(), "/v1/agent/service/register"
    with monkeypatch.context() as higher_limit:
        higher_limit.setattr(instance_size, "REPEATED_BYTES_MAX", 1 << 30)
        await agent.ask("PUT", register, web(2 * CHECKS_MAX))
    await agent.ask("PUT", register, {**web(2 * CHECKS_MAX), "port": 81})
    await assert_refused(agent, register, web(2 * CHECKS_MAX + 1))


async def test_configuration_is_refused_by_validation_and_by_a_reload() -> None:
    agent = MemoryAgent()
    config = agent_config(services=[web(CHECKS_MAX)], checks=[{"name": "more", "service_id": "web", "ttl": "1h"}])
    with pytest.raises(ConfigError, match=TOO_LARGE):
        check_all(config)
    with pytest.raises(ConfigError, match=TOO_LARGE):
        await register_configured(agent.app.api.local, config)
    assert "web" not in await agent.ask("GET", "/v1/agent/services")


class LimitedCatalog(Replicated):
    """A catalog whose leader checks the size of instances."""

    async def write(self, command: Any) -> bool:
        if isinstance(command, Register):
            admitted = InstanceGate().admit(command, self.store.catalog, lambda _: None)
            if isinstance(admitted, Exception):
                raise admitted
        return await super().write(command)


async def test_a_stored_instance_that_no_longer_fits_the_catalog_never_passes_there_while_it_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent, names = AgentOnDisk(tmp_path), [f"c{number}" for number in range(3 * CHECKS_MAX)]
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(instance_size, "REPEATED_BYTES_MAX", 1 << 30)
        await agent.start()
        await agent.here.register_service(service(tags=TAGS), [passing(name, "web") for name in names])
    agent.catalog = LimitedCatalog()
    await agent.start()
    for name in names:
        await agent.here.update_ttl(name, CRITICAL, "")
        await agent.here.sync.sync_changes()
        assert agent.healthy() == set()
        await agent.here.update_ttl(name, PASSING, "")
        await agent.here.sync.sync_changes()
    await agent.here.sync.sync_full()
    assert "is too large" in agent.here.sync.refusal_of("web")
