"""Lines for systemd's journal, which reads their priority from a prefix. See sd-daemon(3)."""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from typing import IO, Any

_PRIORITIES = ((logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6), (0, 7))
"""Syslog's priorities; Windows has no ``syslog`` module."""


def priority(level: int) -> int:
    """The syslog priority of a log level."""
    return next(priority for least, priority in _PRIORITIES if level >= least)


def is_journal(stream: IO[Any], environ: Mapping[str, str]) -> bool:
    """Whether systemd has connected this stream to the journal."""
    try:
        status = os.fstat(stream.fileno())
    except (OSError, ValueError):  # no file, or closed
        return False
    return environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def with_priority(level: int, text: str) -> str:
    """The text with a prefix on each line."""
    prefix = f"<{priority(level)}>"
    return prefix + text.replace("\n", f"\n{prefix}")
