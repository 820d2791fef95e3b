"""Config entries of the configuration are written once, and never over those of users."""

import logging

import pytest

from pyconsul.errors import NotYetError
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.server.leadership import retry
from pyconsul.server.leadership.bootstrap_entries import write_bootstrap_entries
from pyconsul.state.fsm.commands import Command, ConfigEntrySet
from pyconsul.system.clock import SystemClock
from pyconsul.system.retry import RetryPolicy
from pyconsul.testing.local_backend import LocalConsensus


class OldServers(LocalConsensus):
    """One of them does not know config entries for a while."""

    refusals = 2

    async def write[R](self, command: Command[R]) -> R:
        if self.refusals:
            self.refusals -= 1
            raise NotYetError("server n2 has to be upgraded first")
        return await super().write(command)


ENTRIES = [ConfigEntry("service-defaults", name, {"Protocol": "http"}) for name in ("web", "db")]


async def test_only_missing_config_entries_are_written() -> None:
    consensus = LocalConsensus(SystemClock(), "n", "", "")
    await consensus.write(ConfigEntrySet(ConfigEntry("service-defaults", "db", {"Protocol": "tcp"})))
    await write_bootstrap_entries(consensus, ENTRIES, logging.getLogger("test"))
    index = consensus.machine.applied_index
    await write_bootstrap_entries(consensus, ENTRIES, logging.getLogger("test"))
    assert consensus.machine.applied_index == index
    entries = consensus.store.config_entries.of_kind("service-defaults")
    assert {entry.name: entry.fields["Protocol"] for entry in entries} == {"web": "http", "db": "tcp"}


async def test_bootstrap_entries_wait_for_an_upgrade_and_log_that_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(retry, "UPGRADE_RETRY", RetryPolicy(0.0))
    caplog.set_level(logging.INFO)
    consensus = OldServers(SystemClock(), "n", "", "")
    await write_bootstrap_entries(consensus, ENTRIES, logging.getLogger("test"))
    assert len(consensus.store.config_entries.of_kind("service-defaults")) == 2
    assert [record.levelname for record in caplog.records] == ["INFO"]
