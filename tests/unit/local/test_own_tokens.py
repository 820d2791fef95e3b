"""The agent's own tokens: those set over HTTP go before those of the configuration, if kept also after a restart."""

import asyncio
import stat
from pathlib import Path

import pytest

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.acl.resolver import ANONYMOUS_ID, UnknownTokenError
from pyconsul.errors import StorageError
from pyconsul.local.agent_tokens import FILE, AgentTokenStore
from tests.kit.memory import MemoryAgent
from tests.unit.local.harness import token_store

pytestmark = pytest.mark.access_control


async def test_persisted_token_has_file_mode_0600_and_overrides_the_configured_token(tmp_path: Path) -> None:
    configured = AgentTokens(default="from the file", agent="agent")
    tokens = token_store(configured, tmp_path)
    await tokens.set("default", "set")
    await tokens.set("agent", "")
    assert tokens.now == AgentTokens(default="set")
    assert stat.S_IMODE((tmp_path / FILE).stat().st_mode) == 0o600
    again = token_store(configured, tmp_path)
    again.load()
    assert again.now == AgentTokens(default="set", agent="agent")
    again.configure(AgentTokens(replication="new"))
    assert again.now == AgentTokens(default="set", replication="new")


async def test_reload_discards_tokens_set_at_runtime_without_persistence() -> None:
    tokens = token_store(AgentTokens(agent="old"))
    await tokens.set("agent", "set")
    await tokens.set("default", "set")
    assert tokens.now == AgentTokens(agent="set", default="set")
    tokens.configure(AgentTokens(agent="new"))
    assert tokens.now == AgentTokens(agent="new")


async def test_several_tokens_can_be_set_concurrently(tmp_path: Path) -> None:
    tokens = AgentTokenStore(folder=tmp_path)
    for secret in map(str, range(20)):
        await asyncio.gather(*(tokens.set(name, secret) for name in ("default", "agent", "replication")))
        again = AgentTokenStore(folder=tmp_path)
        again.load()
        assert again.now == AgentTokens(default=secret, agent=secret, replication=secret)


def test_unknown_token_type_in_the_token_file_is_named_and_ignored(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('{"default": "a", "dns": "b", "later": "c"}')
    tokens = AgentTokenStore(tmp_path)
    assert tokens.load() == [f"The token later in {FILE} is unknown to pyconsul, and is not used"]
    assert tokens.now == AgentTokens(default="a", dns="b")


def test_malformed_token_file_raises_an_error_with_its_name_but_no_secret(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('{"default": ["secret"]}')
    with pytest.raises(StorageError, match=FILE) as raised:
        AgentTokenStore(tmp_path).load()
    assert "secret" not in str(raised.value)


async def test_recovery_token_resolves_only_locally_and_grants_agent_write_and_node_read() -> None:
    agent = await MemoryAgent().with_acls()
    agent.caller.node = "here"
    assert agent.caller.resolve_token("").accessor_id == ANONYMOUS_ID
    await agent.api.tokens.set("agent_recovery", "recovery")
    with pytest.raises(UnknownTokenError):
        agent.api.resolver.resolve("recovery")
    access = agent.caller.resolve_token("recovery")
    assert access.accessor_id == "agent-recovery:here"
    assert access.allows("agent:write", "here") and access.allows("node:read", "elsewhere")
    assert not access.allows("agent:read", "elsewhere") and not access.allows("key:read", "a")


@pytest.mark.parametrize("configured", ["", "configured"])
def test_agent_master_token_of_consul_1_10_gets_a_warning_unless_there_is_a_recovery_token(tmp_path, configured):
    (tmp_path / FILE).write_text('{"agent_master": "s3cret", "agent": "own"}')
    tokens = token_store(AgentTokens(agent_recovery=configured), tmp_path)
    warnings = tokens.load()
    assert tokens.now == AgentTokens(agent="own", agent_recovery=configured)
    assert ["set-agent-token recovery" in each and "s3cret" not in each for each in warnings] == (
        [] if configured else [True]
    )
