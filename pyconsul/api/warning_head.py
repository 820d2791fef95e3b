"""Reports warnings about a successful request in the header ``X-Pyconsul-Warnings``, which other clients ignore."""

from __future__ import annotations

import json
import logging
from collections.abc import Sequence

WARNINGS_MAX = 20
CHARACTERS_MAX = 500
_NAME = b"X-Pyconsul-Warnings: "

log = logging.getLogger("agent.http")


def warning_head(about: str, warnings: Sequence[str]) -> bytes:
    """Logs all warnings, prefixed with ``about``, and returns the header for them."""
    for warning in warnings:
        log.warning(f"{about}: {warning}")
    return unlogged_head(warnings)


def unlogged_head(warnings: Sequence[str]) -> bytes:
    """The header alone: the first warnings as a JSON list in ASCII; empty if there are none."""
    first = [warning[:CHARACTERS_MAX] for warning in warnings[:WARNINGS_MAX]]
    return b"%b%b\r\n" % (_NAME, json.dumps(first).encode("ascii")) if first else b""


def warnings_in(head: bytes) -> list[str]:
    """The warnings in the headers of a response."""
    found: list[str] = json.loads(head.partition(_NAME)[2].partition(b"\r\n")[0] or b"[]")
    return found
