"""Reads files that people write. ``codec.text`` decodes them."""

from __future__ import annotations

from pyconsul.codec.text import decode_text
from pyconsul.errors import ConfigError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from os import PathLike


def read_data(path: str | PathLike[str], limit: int = -1) -> bytes:
    """The raw bytes. Raises OSError, and ConfigError for more than ``limit``."""
    with open(path, "rb") as file:  # noqa: PTH123 - commands start without pathlib
        data = file.read(limit + 1 if limit >= 0 else -1)
    if 0 <= limit < len(data):
        raise ConfigError(f"failed to parse {path}: larger than {limit} bytes")
    return data


def read_text(path: str | PathLike[str], limit: int = -1, mend: Callable[[str], str] | None = None) -> str:
    """The text of a file. Raises OSError, and ConfigError with file, line and column of bytes that are not text.

    ``mend``: see ``decode_text``.
    """
    data = read_data(path, limit)
    try:
        return decode_text(data, mend)
    except ConfigError as error:
        raise ConfigError(f"failed to parse {path}: {error}") from error
