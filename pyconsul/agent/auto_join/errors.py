"""Errors of lookups. Those of libraries and programs may repeat credentials, so their texts are not passed on."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pyconsul.codec.duration import format_seconds
from pyconsul.codec.redact import HIDDEN
from pyconsul.errors import ConfigError, RetryError
from pyconsul.system.oserrors import errno_text

MESSAGE_CHARACTERS_MAX = 500


class DiscoveryError(RetryError):
    """A lookup failed. The text has no secrets."""


def missing_extra(package: str, extra: str) -> DiscoveryError:
    return DiscoveryError(f'the package {package} is missing: install pyconsul with its extra "{extra}"')


def no_result_within(timeout_seconds: float) -> str:
    return f"no result within {format_seconds(timeout_seconds)}"


def scrubbed(message: str, *secrets: str | None) -> str:
    """A server's message, without the secrets that it was sent."""
    for word in sorted((word for secret in secrets for word in (secret or "").split()), key=len, reverse=True):
        message = message.replace(word, HIDDEN)
    return message[:MESSAGE_CHARACTERS_MAX]


@contextmanager
def reading(what: str) -> Iterator[None]:
    """For a block that takes apart a file or a response: turns its errors into a DiscoveryError."""
    try:
        yield
    except ConfigError as error:  # of codec.text, which repeats none of the text
        raise DiscoveryError(f"{what}: {error}") from None
    except KeyError as error:
        raise DiscoveryError(f"{what}: the field {error} is missing") from None
    except (ValueError, TypeError, AttributeError, IndexError):
        raise DiscoveryError(f"{what}: invalid format") from None
    except OSError as error:
        where = f"open {error.filename}: " if error.filename else ""
        raise DiscoveryError(f"{what}: {where}{errno_text(error)}") from None
