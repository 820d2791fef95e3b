"""Regular expressions given as flags, in Go's syntax, as the agent understands them.

Import it lazily: its library takes longer to load than a whole command takes to run.
"""

from __future__ import annotations

from pyconsul.codec.pattern import Pattern
from pyconsul.errors import DecodeError
from pyconsul_cli.command import CommandError


def compile_pattern(pattern: str, prefix: str) -> Pattern:
    """Raises CommandError: ``PREFIX: error parsing regexp: REASON: `PART` ``."""
    try:
        return Pattern(pattern)
    except DecodeError as error:
        raise CommandError(f"{prefix}: error parsing regexp: {error}") from error
