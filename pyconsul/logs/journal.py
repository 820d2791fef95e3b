"""Formats log lines for systemd's journal, which reads each line's priority from a prefix. See sd-daemon(3)."""

import logging
import os
from collections.abc import Mapping
from typing import IO, Any

_PRIORITIES = ((logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6), (0, 7))
"""Pairs of a log level and its syslog priority. The numbers are literal because Windows has no ``syslog`` module."""


def is_journal(stream: IO[Any], environ: Mapping[str, str]) -> bool:
    """Whether systemd has connected this stream to the journal."""
    try:
        status = os.fstat(stream.fileno())
    except OSError, ValueError:  # The stream has no file descriptor, or is closed.
        return False
    return environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def with_priority(level: int, text: str) -> str:
    """Prefixes each line of ``text`` with the syslog priority of ``level``, such as ``<6>``."""
    prefix = next(f"<{priority}>" for least, priority in _PRIORITIES if level >= least)
    return prefix + text.replace("\n", f"\n{prefix}")
