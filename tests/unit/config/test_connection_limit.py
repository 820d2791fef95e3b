"""The default of ``limits.http_max_conns_per_client`` follows the agent's file descriptors; a set value does not."""

import resource

import pytest

from pyconsul.agent.info.debug_config import debug_config
from pyconsul.config.reload import reloaded
from pyconsul.errors import ConfigError
from pyconsul.system.descriptors import FILE_RESERVE, unreserved
from pyconsul.testing.config import agent_config


def allow_files(monkeypatch: pytest.MonkeyPatch, hard: int) -> None:
    """Imitates the limits of an agent that has started with this hard limit of open files."""
    soft = hard if hard == resource.RLIM_INFINITY else hard - FILE_RESERVE
    monkeypatch.setattr(resource, "getrlimit", lambda _: (soft, hard))


@pytest.mark.parametrize(
    ("files", "limit"),
    [(resource.RLIM_INFINITY, 6000), (65_536, 6000), (16_384, 3960), (4096, 888), (1024, 200), (220, 200), (128, 200)],
)
def test_default_connection_limit_scales_with_the_open_file_limit_and_is_in_debug_config(
    monkeypatch: pytest.MonkeyPatch, files: int, limit: int
) -> None:
    allow_files(monkeypatch, files)
    assert debug_config(agent_config(), "")["HTTPMaxConnsPerClient"] == limit


@pytest.mark.parametrize("files", [1024, 1200, 2048, 4096, 16_384, 18_544, 24_544, 65_536])
def test_three_addresses_at_the_default_limit_leave_descriptors_for_other_clients(
    monkeypatch: pytest.MonkeyPatch, files: int
) -> None:
    allow_files(monkeypatch, files)
    assert unreserved(from_agent=False) - 3 * agent_config().limits.http_max_conns_per_client >= 144


@pytest.mark.parametrize("value", [-1, 0, 1, 200, 1000])
def test_explicit_limit_applies_on_reload_and_removing_it_restores_the_default(
    monkeypatch: pytest.MonkeyPatch, value: int
) -> None:
    allow_files(monkeypatch, 4096)
    with_value, pending = reloaded(agent_config(), agent_config(limits={"http_max_conns_per_client": value}))
    assert with_value.limits.http_max_conns_per_client == value and not pending
    assert reloaded(with_value, agent_config())[0].limits.http_max_conns_per_client == 888


def test_explicit_connection_limit_of_6000_is_refused_if_the_open_file_limit_is_lower(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    allow_files(monkeypatch, 1024)
    with pytest.raises(ConfigError, match="6000 needs at least 6020"):
        agent_config(limits={"http_max_conns_per_client": 6000})
