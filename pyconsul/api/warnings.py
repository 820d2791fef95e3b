"""Reports warnings about a successful request, to the log and to the client."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from pyconsul.net.http.response_info import NO_INFO, ResponseInfo, with_warnings

log = logging.getLogger("agent.http")


def logged_warnings(about: str, warnings: Sequence[str]) -> ResponseInfo:
    """Logs all warnings, prefixed with ``about``, and returns them for the response."""
    for warning in warnings:
        log.warning(f"{about}: {warning}")
    return with_warnings(NO_INFO, warnings)
