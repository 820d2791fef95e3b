"""The settings that apply at the agent that receives a request. A client agent sends them with each forwarded one."""

from __future__ import annotations

from functools import lru_cache

import msgspec
from msgspec.structs import replace

from pyconsul.config.checks import CHANGE_BYTES_MAX
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import DecodeError

SETTINGS_HEADER = b"Settings"
"""Format 4; older servers ignore it. The names of an HTTP client's headers are in lower case, so none can send it."""

SETTINGS_MAX = 64
"""Size of the cache of decoded settings."""


class RequestSettings(msgspec.Struct, array_like=True, frozen=True):
    """New fields go at the end, with a default."""

    translate_wan_addrs: bool
    use_cache: bool
    disable_http_unprintable_char_filter: bool
    kv_max_value_size: int
    txn_max_req_len: int

    @classmethod
    def of(cls, config: RuntimeConfig) -> RequestSettings:
        return cls(
            config.translate_wan_addrs,
            config.http.use_cache,
            config.disable_http_unprintable_char_filter,
            config.limits.kv_max_value_size,
            config.limits.txn_max_req_len,
        )

    @staticmethod
    @lru_cache(SETTINGS_MAX)
    def decode(header: bytes) -> RequestSettings:
        """No limit in the result exceeds what the log can take. Raises DecodeError."""
        try:
            given = msgspec.msgpack.decode(header, type=RequestSettings)
        except msgspec.MsgspecError as error:
            raise DecodeError(f"unreadable settings of a client agent: {error}") from error
        return replace(
            given,
            kv_max_value_size=min(given.kv_max_value_size, CHANGE_BYTES_MAX),
            txn_max_req_len=min(given.txn_max_req_len, CHANGE_BYTES_MAX),
        )

    def encode(self) -> bytes:
        return msgspec.msgpack.encode(self)


ALREADY_APPLIED = RequestSettings(False, False, True, CHANGE_BYTES_MAX, CHANGE_BYTES_MAX)
"""For calls in Consul's RPC: the agent that received the request applies its settings itself."""
