"""Validates node and service metadata, and the metadata filters of prepared queries."""

import re
from collections.abc import Callable, Mapping

from pyconsul.model.catalog import Service

PAIRS_MAX = 64
KEY_BYTES_MAX = 128
VALUE_BYTES_MAX = 512
RESERVED_PREFIX = "consul-"
_GATEWAY_KEYS = frozenset({"consul-wan-federation"})
_KEY = re.compile(r"[a-zA-Z0-9_-]+")


def service_meta_error(service: Service) -> str | None:
    """Validates a service's metadata. Returns Consul's message for the first error, or None."""
    is_gateway = service.kind == "mesh-gateway"
    return _error(service.meta or {}, lambda key: is_gateway and key in _GATEWAY_KEYS)


def node_meta_error(meta: Mapping[str, str]) -> str | None:
    """Validates an agent's configured node metadata. Returns Consul's message for the first error, or None."""
    return _error(meta, lambda key: False)


def meta_filter_error(meta: Mapping[str, str]) -> str | None:
    """Validates a metadata filter. Returns Consul's message for the first error, or None.

    A filter may use Consul's reserved keys.
    """
    return _error(meta, lambda key: True)


def _error(meta: Mapping[str, str], may_be_reserved: Callable[[str], bool]) -> str | None:
    if len(meta) > PAIRS_MAX:
        return f"Node metadata cannot contain more than {PAIRS_MAX} key/value pairs"
    for key, value in meta.items():
        why = _pair_error(key, value, may_be_reserved)
        if why is not None:
            return f"Couldn't load metadata pair ('{key}', '{value}'): {why}"
    return None


def _pair_error(key: str, value: str, may_be_reserved: Callable[[str], bool]) -> str | None:
    if not key:
        return "Key cannot be blank"
    if not _KEY.fullmatch(key):
        return "Key contains invalid characters"
    if len(key) > KEY_BYTES_MAX:
        return f"Key is too long (limit: {KEY_BYTES_MAX} characters)"
    if key.startswith(RESERVED_PREFIX) and not may_be_reserved(key):
        return f"Key prefix '{RESERVED_PREFIX}' is reserved for internal use"
    if len(value.encode("utf-8", "surrogatepass")) > VALUE_BYTES_MAX:
        return f"Value is too long (limit: {VALUE_BYTES_MAX} characters)"
    return None
