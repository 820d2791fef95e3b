"""The size limits and timeouts of an HTTP server."""

from __future__ import annotations

import msgspec

HEADER_BYTES_MAX = 1_048_576

HEADER_SLACK_BYTES = 4096
"""How much more than ``max_header_bytes`` the request line and headers together may take."""


class ServerSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Sizes are in bytes."""

    max_header_bytes: int
    """0: HEADER_BYTES_MAX."""
    http_max_conns_per_client: int
    """0: no limit."""
    http_roomy_conns_per_client: int = 0
    """Further connections of an address count even small buffers against budgets of their own. 0: none does."""
    header_timeout_s: float = 10.0
    """From the first byte of a request to the end of its headers."""
    body_idle_timeout_s: float = 30.0
    body_timeout_s: float = 300.0
    write_idle_timeout_s: float = 60.0
    """How long a client may read nothing of a response."""

    @property
    def head_bytes_max(self) -> int:
        return (self.max_header_bytes or HEADER_BYTES_MAX) + HEADER_SLACK_BYTES
