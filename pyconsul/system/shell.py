"""The shell that runs the command of a lock, or the handler of a watch."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

NOT_SHELLS = ("false", "nologin", "true")
"""Programs that ignore their arguments. Service accounts have them as their login shell, and so in ``SHELL``."""


def shell_of(environ: Mapping[str, str]) -> str:
    """The program that gets a command after ``-c``."""
    return environ.get("SHELL") or "/bin/sh"


def shell_warning(environ: Mapping[str, str]) -> str:
    """A warning with its remedy if ``SHELL`` runs no commands; otherwise empty."""
    shell = shell_of(environ)
    if shell.rpartition("/")[2] not in NOT_SHELLS:
        return ""
    return f"SHELL is {shell}, which runs no commands. Set SHELL=/bin/sh"
