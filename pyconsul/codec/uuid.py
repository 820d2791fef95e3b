"""Validates UUID strings, and derives deterministic UUIDs from other strings."""

import hashlib
import re

_uuid = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")


def is_uuid(text: str) -> bool:
    return _uuid.fullmatch(text) is not None


def derived_uuid(*parts: str) -> str:
    """Derives a UUID by hashing the given strings, so that every server gets the same UUID for the same input."""
    digits = hashlib.sha256("\0".join(parts).encode("utf-8", "surrogateescape")).hexdigest()
    return "-".join(digits[begin:end] for begin, end in ((0, 8), (8, 12), (12, 16), (16, 20), (20, 32)))
