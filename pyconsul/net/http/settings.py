"""The size limits and timeouts of an HTTP server."""

import msgspec

HEADER_BYTES_MAX = 1_048_576

HEADER_SLACK_BYTES = 4096
"""How much more than ``max_header_bytes`` the request line and headers together may take."""


class ServerSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The limits of an HTTP server. Sizes are in bytes, and timeouts in seconds."""

    max_header_bytes: int
    """The maximum size of a request's headers. 0 selects the default, ``HEADER_BYTES_MAX``."""
    http_max_conns_per_client: int
    """The maximum number of connections per client address. 0 means no limit."""
    http_roomy_conns_per_client: int = 0
    """How many connections per client address get the normal buffer limits. 0 means all of them.

    On further connections, even small buffers count against a separate memory budget.
    """
    header_timeout_s: float = 10.0
    """The time allowed from the first byte of a request to the end of its headers."""
    body_idle_timeout_s: float = 30.0
    body_timeout_s: float = 300.0
    write_idle_timeout_s: float = 60.0
    """How long a client may go without reading any of a pending response before it is disconnected."""

    @property
    def head_bytes_max(self) -> int:
        return (self.max_header_bytes or HEADER_BYTES_MAX) + HEADER_SLACK_BYTES
