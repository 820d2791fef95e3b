"""Provides BLAKE2b for checksums and derived IDs, even on systems in FIPS mode.

In FIPS mode, Red Hat's ``hashlib`` uses OpenSSL's BLAKE2b, which has only one digest size. The stored hashes have other
sizes, so they need Python's built-in implementation.
"""

import hashlib
from contextlib import suppress

_blake2b = hashlib.blake2b
with suppress(ImportError):
    from _blake2 import blake2b as _blake2b


def blake2b(data: bytes = b"", *, digest_size: int) -> hashlib.blake2b:
    """Returns a BLAKE2b hash object. Raises TypeError or ValueError if this build of Python forbids the hash."""
    return _blake2b(data, digest_size=digest_size, usedforsecurity=False)
