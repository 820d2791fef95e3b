"""Warns in the log, once a day, of certificates that expire soon: after that, agents cannot connect to each other."""

import asyncio
import logging
from collections.abc import Callable, Iterable
from contextlib import suppress

from pyconsul.errors import ConfigError
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.pem import read_blocks

DAY_SECONDS = 86400.0
SOON_DAYS = 30


async def warn_of_expiry(files: Callable[[], Iterable[str]], clock: Clock, logger: logging.Logger) -> None:
    """Logs a daily warning for each file with a certificate that expires soon. Runs until it is cancelled.

    ``files`` is called each day, and returns the files that may hold certificates.
    """
    while True:
        for file, days in await asyncio.to_thread(expiring_soon, files(), clock.wall()):
            text = "A certificate ends soon, replace it" if days >= 0 else "A certificate has ended, replace it"
            logger.warning(text, extra=pairs(file=file, days_left=max(days, 0)))
        await asyncio.sleep(DAY_SECONDS)


def expiring_soon(files: Iterable[str], now_seconds: float) -> list[tuple[str, int]]:
    """Returns the files with a certificate that expires soon, each with the days left (negative once expired)."""
    wanted = sorted(set(files))
    if not wanted:
        return []
    found = []
    for file in wanted:
        expiries_seconds = _expiry_times(file)
        days = int((min(expiries_seconds) - now_seconds) // DAY_SECONDS) if expiries_seconds else SOON_DAYS
        if days < SOON_DAYS:
            found.append((file, days))
    return found


async def leaf_expiry(file: str) -> float | None:
    """Returns the Unix time at which the first certificate in a file expires, or None if there is no certificate."""
    return next(iter(await asyncio.to_thread(_expiry_times, file)), None) if file else None


def _expiry_times(file: str) -> list[float]:
    """Returns the expiry times of a file's certificates.

    The list is empty for a key file, and for an unreadable file, whose error a reload reports.
    """
    from cryptography import x509  # This package is slow to import.

    found = []
    with suppress(ConfigError):
        for block in read_blocks(file):
            with suppress(ValueError):  # A damaged certificate among others is skipped, as in the TLS setup.
                if block.is_certificate:
                    found.append(x509.load_pem_x509_certificate(block.text.encode()).not_valid_after_utc.timestamp())
    return found
