"""Errors of the operating system in Go's words: ``open x: no such file or directory``."""

from __future__ import annotations

import os
import signal
from contextlib import suppress

LINE_MAX = 256
"""Linux reads so many bytes of the first line of a script."""
NOT_STARTED = 127
"""How a shell ends that cannot start a program."""
_SIGNAL_WORDS = {signal.SIGKILL: "killed", signal.SIGTERM: "terminated", signal.SIGINT: "interrupt"}


def errno_text(error: OSError) -> str:
    """The reason alone: strerror's text with a small first letter, as Go keeps them."""
    text = os.strerror(error.errno) if error.errno else str(error)
    return text[:1].lower() + text[1:]


def exec_error(program: str, error: OSError) -> str:
    """Why a program cannot be started. If it is a script that is there, the system means what its first line names."""
    text = f"fork/exec {program}: {errno_text(error)}"
    first = _first_line(program) if isinstance(error, FileNotFoundError) else b""
    if not first.startswith(b"#!"):
        return text
    if first.endswith(b"\r\n"):
        return f"{text}: {_from_windows(program)}"
    return f"{text}: its first line names a program that is not there: {first.decode(errors='replace').strip()}"


def _first_line(path: str) -> bytes:
    with suppress(OSError), open(path, "rb") as file:  # noqa: PTH123 - commands start without pathlib
        return file.readline(LINE_MAX)
    return b""


def _from_windows(program: str) -> str:
    return f"the script has Windows line ends: sed -i 's/\\r$//' {program}"


def go_error(operation: str, path: str, error: OSError) -> str:
    return f"{operation} {path}: {errno_text(error)}"


def ending(code: int, command: str = "") -> str:
    """``exit status 3``, ``signal: killed``; empty for a good end. ``code`` as subprocess tells it.

    ``command``: what was to be run. Of a script from Windows, shells say that there is none.
    """
    if code == 0:
        return ""
    program = command.split()[0] if code == NOT_STARTED and command.split() else ""
    if program and _first_line(program).startswith(b"#!") and _first_line(program).endswith(b"\r\n"):
        return f"exit status {code}: {_from_windows(program)}"
    if code > 0:
        return f"exit status {code}"
    number = signal.Signals(-code)
    return f"signal: {_SIGNAL_WORDS.get(number, signal.strsignal(number) or number.name).lower()}"
