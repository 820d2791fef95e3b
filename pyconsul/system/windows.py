"""What the clients and the commands do differently on Windows. Agents do not run there."""

from __future__ import annotations

import sys

IS_WINDOWS = sys.platform == "win32"
CTRL_C_POLL_SECONDS = 0.2 if IS_WINDOWS else None
"""The longest that one wait may take. On Windows, Ctrl-C interrupts neither a socket's read nor a lock's acquire."""


def needs_unix(subject: str) -> str:
    return f"{subject} needs Linux or macOS: on Windows, run it in WSL or in a container."


class UnavailableServer:
    """``pyconsul.Server`` on Windows: a program can import it, but not create it."""

    def __init__(self, *arguments: object, **settings: object) -> None:
        raise RuntimeError(needs_unix("pyconsul.Server"))


Server = UnavailableServer
