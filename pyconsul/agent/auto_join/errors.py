"""The errors of auto-join lookups.

Messages of libraries, programs and servers that may hold credentials are left out or redacted.
"""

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
    """Returns a server's error message, shortened and with the given secrets redacted."""
    for word in sorted((word for secret in secrets for word in (secret or "").split()), key=len, reverse=True):
        message = message.replace(word, HIDDEN)
    return message[:MESSAGE_CHARACTERS_MAX]


@contextmanager
def reading(what: str) -> Iterator[None]:
    """Turns the errors of a block that parses a file or a response into a DiscoveryError about ``what``."""
    try:
        yield
    except ConfigError as error:  # This error comes from codec.text, whose messages quote none of the input.
        raise DiscoveryError(f"{what}: {error}") from None
    except KeyError as error:
        raise DiscoveryError(f"{what}: the field {error} is missing") from None
    except ValueError, TypeError, AttributeError, IndexError:
        raise DiscoveryError(f"{what}: invalid format") from None
    except OSError as error:
        where = f"open {error.filename}: " if error.filename else ""
        raise DiscoveryError(f"{what}: {where}{errno_text(error)}") from None
