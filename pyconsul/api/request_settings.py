"""Defines the settings that are taken from the agent that receives a request, even if a server handles it.

A client agent sends them along with each request that it forwards.
"""

from functools import lru_cache

import msgspec
from msgspec.structs import replace

from pyconsul.config.checks import CHANGE_BYTES_MAX
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import DecodeError

SETTINGS_HEADER = b"Settings"
"""The header in which a client agent sends its settings.

No HTTP client can send it, because the header names of HTTP requests are converted to lower case.
"""

SETTINGS_MAX = 64
"""Size of the cache of decoded settings."""


class RequestSettings(msgspec.Struct, array_like=True, frozen=True):
    """The settings of the receiving agent that affect how a request is handled.

    They are encoded as an array, so a new field must go at the end and have a default.
    """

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
        """Decodes the settings that a client agent has sent, and caps their size limits at what fits the Raft log.

        Raises DecodeError if the header is malformed.
        """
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
"""Neutral settings for calls over Consul's RPC, where the agent that received the request applies its own."""
