"""A new leader writes the config entries of ``config_entries.bootstrap``, unless they exist."""

import logging
from collections.abc import Sequence

from pyconsul.errors import PyconsulError
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.unsupported import entry_warnings
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.fsm.commands import ConfigEntrySet


async def write_bootstrap_entries(
    consensus: ConsensusApi, entries: Sequence[ConfigEntry], logger: logging.Logger
) -> None:
    """Writes each of the config entries that does not exist yet, and retries until all of them exist."""
    retry = Retry(logger, "config entries of the configuration are not written yet")
    for entry in entries:
        for warning in entry_warnings(entry):
            logger.warning(f"config_entries.bootstrap: {warning}")
        while consensus.store.config_entries.get(entry.kind, entry.name) is None:
            try:
                await consensus.write(ConfigEntrySet(entry, cas_index=0))
            except PyconsulError as error:
                await retry.wait(error)
