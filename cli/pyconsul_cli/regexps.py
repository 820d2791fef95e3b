"""Compiles the regular expressions in command-line flags, which use Go's syntax as they do in the agent.

Import this module lazily: its regex library takes longer to load than a whole command takes to run.
"""

from pyconsul.codec.pattern import Pattern
from pyconsul.errors import DecodeError
from pyconsul_cli.command import CommandError


def compile_pattern(pattern: str, prefix: str) -> Pattern:
    """Compiles a regular expression in Go's syntax.

    Raises CommandError if it is invalid, with the message ``PREFIX: error parsing regexp: REASON: `PART` ``.
    """
    try:
        return Pattern(pattern)
    except DecodeError as error:
        raise CommandError(f"{prefix}: error parsing regexp: {error}") from error
