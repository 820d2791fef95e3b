"""Checks whether a name is a valid DNS label. Other names are allowed, but cannot be discovered over DNS."""

import re

from pyconsul.codec.quote import quote

LABEL_BYTES_MAX = 63
_has_invalid = re.compile(r"[^A-Za-z0-9-]").search


def dns_label_warning(what: str, name: str) -> str:
    """Returns Consul's warning for a name that is not a valid DNS label, or "" for a valid one.

    ``what`` begins the message, and says what kind of name it is.
    """
    if _has_invalid(name):
        why = "invalid characters. Valid characters include all alpha-numerics and dashes."
    elif not 0 < len(name) <= LABEL_BYTES_MAX:
        why = f"it being too long. Valid lengths are between 1 and {LABEL_BYTES_MAX} bytes."
    else:
        return ""
    return f"{what} {quote(name)} will not be discoverable via DNS due to {why}"
