"""The settings that apply at the agent that receives a request. A client agent sends them with each forwarded one."""

from __future__ import annotations

import msgspec

from pyconsul.config.checks import CHANGE_BYTES_MAX
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import DecodeError

SETTINGS_HEADER = b"Settings"
"""Format 4; older servers ignore it. The names of an HTTP client's headers are in lower case, so none can send it."""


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

    @classmethod
    def decode(cls, header: bytes) -> RequestSettings:
        """Raises DecodeError."""
        try:
            return msgspec.msgpack.decode(header, type=cls)
        except msgspec.MsgspecError as error:
            raise DecodeError(f"unreadable settings of a client agent: {error}") from error

    def encode(self) -> bytes:
        return msgspec.msgpack.encode(self)

    def applied_to(self, config: RuntimeConfig) -> RuntimeConfig:
        change = msgspec.structs.replace
        return change(
            config,
            translate_wan_addrs=self.translate_wan_addrs,
            disable_http_unprintable_char_filter=self.disable_http_unprintable_char_filter,
            http=change(config.http, use_cache=self.use_cache),
            limits=change(
                config.limits,
                kv_max_value_size=min(self.kv_max_value_size, CHANGE_BYTES_MAX),
                txn_max_req_len=min(self.txn_max_req_len, CHANGE_BYTES_MAX),
            ),
        )


ALREADY_APPLIED = RequestSettings(False, False, True, CHANGE_BYTES_MAX, CHANGE_BYTES_MAX)
"""For calls in Consul's RPC: the agent that received the request applies its settings itself."""
