"""The last view of the store in a file, so that names resolve after a restart of the plugin without agent or quorum.

It may be old, so it serves lookups only: never allocation or reconciliation.
"""

from __future__ import annotations

import logging
from pathlib import Path

import msgspec

from pyconsul.docker_network.overlay.view import View
from pyconsul.errors import DecodeError, StorageError
from pyconsul.model.kv import KVEntry
from pyconsul.storage.files import Files, Guard, replace_file
from pyconsul.system.log import pairs

NAME = "view.json"

logger = logging.getLogger("docker-network")


def load_view(folder: Path) -> View:
    """Empty if the file is missing or damaged. It blocks."""
    try:
        return View(msgspec.json.decode((folder / NAME).read_bytes(), type=list[KVEntry]))
    except FileNotFoundError:
        return View(())
    except (OSError, msgspec.MsgspecError, DecodeError) as error:
        logger.warning("Ignoring a damaged file", extra=pairs(file=folder / NAME, error=error))
        return View(())


def save_view(folder: Path, view: View) -> None:
    """Only logs a failure. It blocks."""
    try:
        replace_file(Files(), Guard(), folder / NAME, msgspec.json.encode(view.entries()), sync_dir=False)
    except StorageError as error:
        logger.warning("Cannot save the names of containers for the next start", extra=pairs(error=error))
