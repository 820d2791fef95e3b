"""Chooses the shell that runs the child command of ``pyconsul lock`` and the handlers of watches."""

lazy from collections.abc import Mapping

NOT_SHELLS = ("false", "nologin", "true")
"""Login shells that run no commands. Service accounts often have one of them in ``SHELL``."""


def shell_of(environ: Mapping[str, str]) -> str:
    """Returns the shell with which to run commands (``-c``): ``SHELL``, or ``/bin/sh`` by default."""
    return environ.get("SHELL") or "/bin/sh"


def shell_warning(environ: Mapping[str, str]) -> str:
    """Returns a warning if ``SHELL`` is a program that runs no commands, such as ``nologin``, and "" otherwise."""
    shell = shell_of(environ)
    if shell.rpartition("/")[2] not in NOT_SHELLS:
        return ""
    return f"SHELL is {shell}, which runs no commands. Set SHELL=/bin/sh"
