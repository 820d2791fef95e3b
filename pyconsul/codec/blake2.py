"""BLAKE2b for checksums and derived IDs, also in FIPS mode.

There, Red Hat's ``hashlib`` has OpenSSL's variant, with one digest size only. Stored hashes need Python's own.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress

_blake2b = hashlib.blake2b
with suppress(ImportError):
    from _blake2 import blake2b as _blake2b


def blake2b(data: bytes = b"", *, digest_size: int) -> hashlib.blake2b:
    """Raises TypeError or ValueError if this Python forbids it."""
    return _blake2b(data, digest_size=digest_size, usedforsecurity=False)
